//! The times on which nodes rely together, in heartbeats of 100 ms, or 500 ms in a wide network.

/// A node with sessions or waiting reads contacts the leader this often.
pub(super) const CONTACT_BEATS: u32 = 5;
/// If the leader does not answer in this time, the node asks the other voters too.
pub(super) const DOUBT_BEATS: u32 = 3;
/// Without a confirmed contact for this long, the requests of a node fail.
pub(super) const LEASE_BEATS: u32 = 25;
/// The leader ends the sessions of a failed node after this silence. It is longer than the lease, so
/// that their holders notice first.
pub(super) const NODE_SILENCE_BEATS: u32 = 30;
/// A voter that has not answered the leader for this long is silent.
pub(super) const VOTER_SILENCE_BEATS: u32 = 30;
/// How long an operation waits for one member.
pub(super) const MEMBER_BEATS: u32 = 100;
/// How long a backup or a new voter may take to copy the whole state.
pub(super) const COPY_BEATS: u32 = 6000;
/// A long list that nobody reads is kept at least this long, and at most twice as long.
pub(super) const LIST_BEATS: u32 = 30;
