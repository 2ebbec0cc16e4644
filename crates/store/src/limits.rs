//! The fixed limits of the store.

/// A longer key is refused.
pub const KEY_BYTES_MAX: usize = 4096;
/// Databases have the numbers below this, and any other is refused.
pub const DATABASES: usize = 16;
/// A longer value or edit is refused. So is an addition that makes a set or a hash longer, if that
/// cannot be split.
pub const VALUE_BYTES_MAX: usize = tidings_proto::limits::VALUE_BYTES_MAX;
/// The same for a string.
pub const STRING_BYTES_MAX: usize = 3 * VALUE_BYTES_MAX;

/// The same for a set or a hash that is split into pieces.
pub const COLLECTION_BYTES_MAX: usize = 32 << 20;
/// Unordered additions to a split value are refused while so much waits to be moved into its pieces.
pub(crate) const HEAD_BYTES_MAX: usize = 2 << 20;
/// A transaction is refused if the pieces that it needs are longer. A single edit is divided.
pub(crate) const PIECES_BYTES_MAX: usize = 3 << 20;
/// A single edit is also divided if it needs more pieces of a value above [`VALUE_BYTES_MAX`], so that
/// no batch holds up other keys for long.
pub(crate) const EDIT_PIECES_MAX: usize = 256;
/// Concurrent additions can take a record beyond [`VALUE_BYTES_MAX`]. Owners refuse to go past this.
pub const RECORD_BYTES_MAX: usize = 4 << 20;
/// A transaction is refused if it is longer, or the records of its keys, or its results.
pub const TRANSACTION_BYTES_MAX: usize = 2 << 20;

/// The same for the values that its steps read or copy in full, each time that they do.
pub(crate) const TRANSACTION_WORK_MAX: usize = 64 << 20;

/// A leader proposes no longer batch, and its commands fail. The limits above leave room for this.
pub(crate) const BATCH_BYTES_MAX: usize = 7 << 20;

/// A longer result is not kept. If its answer is lost, the outcome of the command is unknown.
pub(crate) const RECEIPT_BYTES_MAX: usize = 4 << 10;

/// The same for all results in a partition whose senders may still wait for them.
pub(crate) const RECEIPTS_BYTES_MAX: usize = 256 << 10;

/// No packet is longer, so a driver refuses longer ones.
pub const PACKET_BYTES_MAX: usize = 8 << 20;
/// The longest lifetime of a key: 1,000 years.
pub const LIFETIME_MS_MAX: u64 = 1000 * 366 * 86_400_000;
/// A layout with more members is refused.
pub const MEMBERS_MAX: usize = 128;
/// A layout with more owners for each partition is refused.
pub const COPIES_MAX: usize = 7;

/// Requests that one node coordinates at once. Further ones fail with `Error::Busy`.
pub const REQUESTS_MAX: usize = 8192;
/// Reads that are under way in bundles, beside those requests. Further ones become such requests.
pub(crate) const BUNDLED_READS_MAX: usize = 2048;
/// Further keys go into another bundle, and an owner refuses a question with more.
pub(crate) const BUNDLE_KEYS_MAX: usize = 256;
/// A longer record gets an ordinary read.
pub(crate) const BUNDLED_RECORD_BYTES_MAX: usize = 8 << 10;
/// Answers that wait for the disk. An owner refuses further calls that would have to wait.
pub(crate) const WAITING_ANSWERS_MAX: usize = 65_536;
/// Reads that wait for an unfinished batch. An owner refuses further ones that would have to wait.
pub(crate) const HELD_READS_MAX: usize = 8192;
/// Calls that wait for cold keys or pages, and their bytes. An owner refuses further such calls.
pub(crate) const PARKED_CALLS_MAX: usize = 16_384;
/// The fetches that the driver has at once. Further ones take turns.
pub(crate) const KEY_FETCHES_MAX: usize = 128;
pub(crate) const PAGE_FETCHES_MAX: usize = 8;
/// Bytes of the keys that a node remembers for one member that has missed writes. Beyond them, it
/// asks that member to compare sums instead.
pub(crate) const HINT_BYTES_MAX: usize = 4 << 20;
/// Bytes of the removed elements and fields that a shadow names, or of all for a split value. Beyond
/// them, it forgets the oldest, and reports no conflict about those.
pub(crate) const SHADOW_REMOVALS_BYTES_MAX: usize = VALUE_BYTES_MAX;
