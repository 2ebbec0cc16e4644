//! A running member of the Raft group.

use std::sync::Arc;
use std::time::Duration;

use super::{Store, Tasks};
use crate::Error;
use crate::cluster::{Lane, Later};
use crate::machine::Machine;
use crate::model::{Command, Outcome, Voter, VoterId};

/// Carries Raft's messages. The receiver passes them to [`Replica::answer`].
pub(crate) trait Peers: Send + Sync + 'static {
    /// `None`: there was no answer in time, or the node is not this voter of this log any more. A
    /// message has at most `MESSAGE_BYTES_MAX` less 1,024 bytes. Calls may overtake each other.
    fn call<'a>(
        &'a self,
        to: &'a Voter,
        lane: Lane,
        message: Vec<u8>,
        limit: Duration,
    ) -> Later<'a, Option<Vec<u8>>>;
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Timing {
    /// Election timeouts are three to six times this.
    pub(crate) heartbeat: Duration,
    pub(crate) snapshot_entries: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum RaftError {
    /// Nothing happened. Never used for a command that is or was in any log and may yet commit.
    NotLeader,
    /// The command or the change may still commit.
    Unknown,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaStatus {
    pub(crate) term: u64,
    pub(crate) leader: Option<VoterId>,
    pub(crate) leads: bool,
    /// On the leader: the time since a majority last acknowledged it.
    pub(crate) quorum_age: Option<Duration>,
    /// During a joint change, those of both configurations.
    pub(crate) voters: Vec<Voter>,
    pub(crate) learners: Vec<Voter>,
    pub(crate) is_joint: bool,
    /// The position of the entry with this configuration. It is committed if it is applied.
    pub(crate) voters_position: u64,
    /// Positions in the log.
    pub(crate) last: u64,
    pub(crate) applied: u64,
    /// On the leader: the other voters and the learners.
    pub(crate) progress: Vec<Progress>,
    /// Why Raft has stopped by itself, such as an error of the disk.
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) id: VoterId,
    pub(crate) matched: u64,
    /// The time since its last answer in this term.
    pub(crate) silence: Option<Duration>,
    /// Its log has become shorter than it had acknowledged.
    pub(crate) rolled_back: bool,
}

/// Callers set the deadlines; every future can be dropped.
pub(crate) struct Replica {}

impl Replica {
    /// The store has a founding. Call this and all other methods within `tasks`.
    pub(crate) async fn start(
        store: Store,
        timing: Timing,
        peers: Arc<dyn Peers>,
        tasks: &Tasks,
    ) -> Result<Replica, String> {
        todo!()
    }
    pub(crate) fn machine(&self) -> &Arc<Machine> {
        todo!()
    }
    /// Writes the first entry. Does nothing if this voter has an entry or a vote already.
    pub(crate) async fn initialize(&self, voters: &[Voter]) -> Result<(), String> {
        todo!()
    }
    /// Answers a message of another replica. `None`: it was malformed, or Raft has stopped.
    pub(crate) async fn answer(&self, message: &[u8]) -> Option<Vec<u8>> {
        todo!()
    }
    pub(crate) async fn propose(
        &self,
        command: Arc<Command>,
    ) -> Result<Result<Outcome, Error>, RaftError> {
        todo!()
    }
    /// ReadIndex: returns the term once a majority has confirmed this leader after the call, and the
    /// machine has applied all that was committed before it. Concurrent calls share their rounds.
    pub(crate) async fn confirm(&self) -> Option<u64> {
        todo!()
    }
    /// Cheap enough for every write: the term in which this replica leads, if a majority has
    /// acknowledged that within the longest election timeout.
    pub(crate) fn leading(&self) -> Option<u64> {
        todo!()
    }
    pub(crate) fn status(&self) -> ReplicaStatus {
        todo!()
    }
    /// Completes when the term, the leader, the voters or `failure` may have changed since this call.
    pub(crate) fn next_change(&self) -> impl Future<Output = ()> + Send + use<> {
        async {}
    }
    /// Returns when the entry is committed, without waiting for the learner to catch up.
    pub(crate) async fn add_learner(&self, learner: &Voter) -> Result<(), RaftError> {
        todo!()
    }
    pub(crate) async fn remove_learner(&self, learner: VoterId) -> Result<(), RaftError> {
        todo!()
    }
    /// Makes exactly these voters or learners the voters, in one joint change, and drops the others.
    pub(crate) async fn set_voters(&self, voters: &[VoterId]) -> Result<(), RaftError> {
        todo!()
    }
    /// Completes a joint change that an earlier leader has begun.
    pub(crate) async fn finish_joint(&self) -> Result<(), RaftError> {
        todo!()
    }
    /// Gossip suspects the leader. If its lease has run out, begins an election with a pre-vote.
    pub(crate) async fn campaign(&self) {
        todo!()
    }
    /// Asks the most advanced voter to take over, and returns without waiting for that.
    pub(crate) async fn hand_over(&self) {
        todo!()
    }
    /// Stops Raft. The store stays open.
    pub(crate) async fn stop(&self) {
        todo!()
    }
}
