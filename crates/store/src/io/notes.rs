//! The keys on the disk that the store shares with the code that keeps its files.

use tidings_proto::wire::record::{Wire, record};

use crate::slot::Partition;

/// The format and the id. They never change, so a copy of them can replace damaged ones.
pub const IDENTITY: [[u8; 4]; 2] = [[0xFF, b'f', 0, 0], [0xFF, b'i', 0, 0]];
/// How the keys of pending batches begin. Each batch writes one, and only a new leader reads it.
pub const PENDING: [u8; 2] = [0xFF, b'w'];
/// Whoever salvages damaged files adds this key, with a text that names the file and the damage.
/// Any other key may then be missing or have an earlier value, but none has a false one.
pub const DAMAGE_FOUND: [u8; 4] = [0xFF, b'd', 0, 0];
/// The store turns [`DAMAGE_FOUND`] into this at its start. The commit that deletes it says that
/// all partitions are repaired, so the damaged files are not needed any more. After a forced
/// repair it stays, with an empty text.
pub const DAMAGE_UNDER_REPAIR: [u8; 4] = [0xFF, b'e', 0, 0];
/// While this key exists, the ledger and the index agree with the records. The files hide it
/// after a commit of a release that does not keep those.
pub const TOTALS: [u8; 4] = [0xFF, b't', 0, 0];
/// How the keys of the stored sums begin. Only a start reads them.
pub const LEDGER: [u8; 2] = [0xFF, b'x'];
/// How the entries of the index of deadlines and tombstones begin. No note comes after them.
pub const INDEX: [u8; 2] = [0xFF, b'y'];
pub const INDEX_END: [u8; 2] = [0xFF, b'z'];

/// The value of [`TOTALS`].
pub(crate) struct Totals {
    /// Also of the ledger and the index. With another one, both are built anew.
    pub(crate) version: u64,
    pub(crate) ring_id: u64,
    /// Where the sweep goes on after a start.
    pub(crate) swept: Partition,
    /// About how many keys the records and the index have, and their bytes with the values.
    pub(crate) entries: u64,
    pub(crate) bytes: u64,
}

impl Totals {
    pub(crate) const VERSION: u64 = 1;

    pub(crate) fn parse(bytes: &[u8]) -> Option<Totals> {
        Totals::decode(bytes).ok().filter(|totals| totals.version == Totals::VERSION)
    }
}

record!(Totals { version, ring_id, swept, entries, bytes });
