//! What a limit counts, for those limits that some code treats in a way of their own.
//!
//! The public errors and alarms name it by a text. Code writes and matches only these constants.

pub const ENTRIES: &str = "entries";
pub const WRITERS: &str = "writers";
pub const STATE_BYTES: &str = "state bytes";
pub const KEYSPACE_BYTES: &str = "keyspace bytes";
pub const MEMORY: &str = "bytes of memory";
pub const TAGS: &str = "tags";
pub const RECEIPTS: &str = "receipts";
pub const DOCUMENT_KEYS: &str = "keys in a signed document";
pub const DOCUMENT_BYTES: &str = "bytes in a signed document";
