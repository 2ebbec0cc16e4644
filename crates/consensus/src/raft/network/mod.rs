//! Carries Raft's messages over [`Peers`], in our own encoding.

mod heartbeats;
mod message;
mod receiving;
mod sending;
#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::cluster::{Lane, Later};
use crate::model::Voter;
pub(super) use message::ENTRIES_BYTES_MAX;
#[cfg(feature = "_trials")]
pub use message::decode_message;
#[cfg(feature = "_trials")]
pub(crate) use message::heartbeat;
pub(super) use receiving::Inbox;
pub(super) use sending::Links;

/// Carries Raft's messages. The receiver passes them to [`Replica::answer`](super::Replica::answer).
pub(crate) trait Peers: Send + Sync + 'static {
    /// `None`: there was no answer in time, or the node is not this voter of this log any more. A
    /// message has at most `MESSAGE_BYTES_MAX` less 1,024 bytes. Calls may overtake each other.
    /// The limit is extended while a slow message makes progress.
    fn call<'a>(
        &'a self,
        to: &'a Voter,
        lane: Lane,
        message: Vec<u8>,
        limit: Duration,
    ) -> Later<'a, Option<Vec<u8>>>;
}
