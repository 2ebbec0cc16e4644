//! Gossip: which updates a packet carries, when packets are sent, which updates peers can pull, the
//! order of user events, and the path that an update has taken.

pub mod audience;
mod congestion;
pub mod event_parts;
pub mod events;
pub(crate) mod fetches;
pub mod forwarded;
pub mod interest;
pub mod link;
pub mod packing;
pub mod pull;
pub mod queue;
pub mod retry_budget;
mod round_trip;
pub mod rounds;
pub mod surge;
pub mod trail;
pub mod tree;
