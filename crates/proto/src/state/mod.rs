//! Replicated state: the entries of keyspaces, how concurrent writes are merged, and which writes
//! this node has applied.

pub mod causal;
pub mod census;
pub mod conflict;
pub mod corruption;
pub mod crdt;
pub mod deletes;
pub mod delta;
pub mod disk;
pub mod entry;
pub mod epochs;
pub mod expiry;
pub mod fields;
pub mod flag;
pub mod garbage;
pub mod groups;
pub mod holdings;
pub mod lifetime;
pub mod memory;
mod rescue;
pub mod room;
pub mod store;
pub mod unsaved;
pub mod write_set;
mod writers;
