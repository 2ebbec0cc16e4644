//! The Raft log of Tidings: sessions, locks and keys under strong prefixes.
//!
//! Programs use this crate through `tidings::strong`. Its own interface is not stable.
//!
//! | module | contains |
//! |---|---|
//! | [`model`] | keys, sessions, operations and the commands of the log |
//! | [`state`] | the state machine, without I/O |
//! | [`machine`] | the state as the tasks of a voter share it, and who waits for changes |
//! | [`cluster`] | what consensus needs from its node: members, streams and gossip |
//! | [`access`] | the tokens that requests carry, and their rights |
//! | [`raft`] | the only code that names openraft: runtime, storage and network |
//! | [`service`] | requests from any node, the duties of the leader, and operations |
//!
//! Each module uses only those above it.

pub mod access;
pub mod cluster;
pub mod error;
pub mod limits;
pub mod machine;
pub mod model;
pub mod raft;
pub mod service;
pub mod state;

pub use error::Error;
pub use service::{Consensus, Settings};
