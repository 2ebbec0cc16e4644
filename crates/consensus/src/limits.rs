//! The fixed limits of consensus. A request beyond one is refused, and changes nothing.

use std::time::Duration;

pub use tidings_proto::limits::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

/// Operations in one transaction.
pub const OPERATIONS_MAX: usize = 128;
/// Keys and values of one transaction together.
pub const TRANSACTION_BYTES_MAX: usize = 1024 * 1024;
/// The entries that one transaction reads, counted as in [`STATE_BYTES_MAX`].
pub const RESULT_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// One command that imports keys, as encoded.
pub const IMPORT_BYTES_MAX: usize = 3 * TRANSACTION_BYTES_MAX / 2;
/// Deleted keys that the state remembers by name, and also spans of older ones. Joining them raises
/// the indexes of the prefixes and missing keys in between.
pub const DELETIONS_MAX: usize = 4096;
/// Keys, values and sessions, with their bookkeeping. A full state still accepts what shrinks it.
pub const STATE_BYTES_MAX: u64 = 256 * 1024 * 1024;
pub const SESSIONS_MAX: usize = 16_384;
/// The name, the node and the checks of one session together.
pub const SESSION_BYTES_MAX: usize = 4096;
pub const TTL_MIN: Duration = Duration::from_secs(10);
pub const TTL_MAX: Duration = Duration::from_secs(24 * 3600);
/// A longer lock delay is cut to this, as in Consul.
pub const LOCK_DELAY_MAX: Duration = Duration::from_secs(60);
pub const PREFIXES_MAX: usize = 64;
pub const VOTERS_MAX: usize = 7;
/// One message on a stream. Longer replies and snapshots are sent in parts.
pub const MESSAGE_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Keys that one read examines when people look around. Its answer says where to go on.
pub const BROWSE_STEP_MAX: usize = 8192;
/// What such a read returns of each value.
pub const HEAD_BYTES_MAX: usize = 320;
