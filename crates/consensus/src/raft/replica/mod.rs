//! A running member of the Raft group.

mod hanging;
#[cfg(test)]
mod pauses;
#[cfg(test)]
mod rig;
mod status;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::errors::{ClientWriteError, InitializeError, RaftError as Failed};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{ChangeMembers, Config, ReadPolicy, SnapshotPolicy, StepDownPolicy};
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::network::{ENTRIES_BYTES_MAX, Inbox, Links, Peers};
use super::storage::Log;
use super::{Raft, Store, Tasks, Types};
use crate::Error;
use crate::machine::Machine;
use crate::model::{Command, Outcome, Voter, VoterId};
use status::Metrics;
pub(crate) use status::ReplicaStatus;
use tidings_proto::wire::record::Wire;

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

/// Callers set the deadlines; every future can be dropped.
pub(crate) struct Replica {
    shared: Arc<Shared>,
    machine: Arc<Machine>,
    tasks: Tasks,
    helpers: [AbortHandle; 3],
}

/// What the replica shares with its tasks.
struct Shared {
    raft: Raft,
    metrics: WatchReceiverOf<Types, Metrics>,
    heartbeat: Duration,
    inbox: Inbox,
    links: Links,
    log: Log,
    changes: Arc<Notify>,
    /// This leader has long been without a majority, and sends no heartbeats for a while.
    is_resting: AtomicBool,
}

impl Replica {
    /// The store has a founding. Call this and all other methods within `tasks`.
    pub(crate) async fn start(
        store: Store,
        timing: Timing,
        peers: Arc<dyn Peers>,
        tasks: &Tasks,
    ) -> Result<Replica, String> {
        let config = Arc::new(config(timing).validate().map_err(|error| error.to_string())?);
        let (log, state_machine, machine) = store.parts().await?;
        let links = Links::new(peers, log.clone(), timing.heartbeat);
        let starting =
            Box::pin(Raft::new(store.id(), config, links.clone(), log.clone(), state_machine));
        let raft = starting.await.map_err(|error| error.to_string())?;
        let shared = Arc::new(Shared {
            metrics: raft.metrics(),
            raft,
            heartbeat: timing.heartbeat,
            inbox: Inbox::new(timing.heartbeat),
            links,
            log,
            changes: Arc::default(),
            is_resting: AtomicBool::new(false),
        });
        let helpers = [
            tasks.spawn(shared.clone().beat(store)),
            tasks.spawn(shared.clone().report_changes()),
            tasks.spawn(shared.clone().watch_disk()),
        ];
        let replica = Replica { shared, machine, tasks: tasks.clone(), helpers };
        // The metrics are empty until Raft has taken its first turn.
        replica.shared.call(replica.shared.raft.is_initialized()).await;
        Ok(replica)
    }

    pub(crate) fn machine(&self) -> &Arc<Machine> {
        &self.machine
    }

    /// Writes the first entry. Does nothing if this voter has an entry or a vote already.
    pub(crate) async fn initialize(&self, voters: &[Voter]) -> Result<(), String> {
        let names: BTreeMap<_, _> = voters.iter().map(|it| (it.id, it.name.clone())).collect();
        match self.shared.call(self.shared.raft.initialize(names)).await {
            Some(Ok(()) | Err(Failed::APIError(InitializeError::NotAllowed(_)))) => Ok(()),
            Some(Err(error)) => Err(error.to_string()),
            None => Err(self.status().failure.unwrap_or_else(|| "Raft has stopped".to_owned())),
        }
    }

    /// Answers a message of another replica. `None`: it was malformed, or Raft has stopped.
    /// `is_sender` says whether it has come from the member of a name.
    pub(crate) async fn answer(
        &self,
        message: &[u8],
        is_sender: impl Fn(&str) -> bool,
    ) -> Option<Vec<u8>> {
        let Shared { inbox, raft, log, .. } = &*self.shared;
        self.shared.call(inbox.answer(raft, log, message, is_sender)).await?
    }

    pub(crate) async fn propose(
        &self,
        command: Arc<Command>,
    ) -> Result<Result<Outcome, Error>, RaftError> {
        // An entry that fits in no message would block the log for good.
        let bytes = command.encode().len();
        if bytes > ENTRIES_BYTES_MAX {
            let reason = format!("a write has {bytes} bytes, and the limit is {ENTRIES_BYTES_MAX}");
            return Ok(Err(Error::Invalid { reason }));
        }
        // If Raft had to wait for a paused disk, it would send no heartbeats.
        let is_jammed =
            self.shared.log.is_congested() && self.stalled_for() > self.shared.heartbeat;
        if is_jammed || !self.shared.is_running() {
            return Err(RaftError::NotLeader);
        }
        match self.shared.call(self.shared.raft.client_write(command)).await {
            Some(Ok(written)) => Ok(written.data),
            // This comes only before the append. Afterwards, it is `LogEntryDiscarded`.
            Some(Err(Failed::APIError(ClientWriteError::ForwardToLeader(_)))) => {
                Err(RaftError::NotLeader)
            }
            _ => Err(RaftError::Unknown),
        }
    }

    /// ReadIndex: returns the term once a majority has confirmed this leader after the call, and the
    /// machine has applied all that was committed before it. Concurrent calls share their rounds.
    pub(crate) async fn confirm(&self) -> Option<u64> {
        if self.shared.is_resting.load(Ordering::Relaxed) && self.leading().is_none() {
            return None;
        }
        let confirming = self.shared.raft.ensure_linearizable(ReadPolicy::ReadIndex);
        Some(self.shared.call(confirming).await?.ok()?.committed_leader_id().term)
    }

    /// Cheap enough for every write: the term in which this replica leads, if a majority has
    /// acknowledged that within the longest election timeout.
    pub(crate) fn leading(&self) -> Option<u64> {
        self.shared.leading(&self.shared.metrics.borrow_watched())
    }

    pub(crate) fn status(&self) -> ReplicaStatus {
        self.shared.status()
    }

    /// How long entries have waited for the disk without a flush.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.shared.log.stalled_for()
    }

    /// The copy has all that was committed this long ago. `None`: it may be of any age.
    pub(crate) fn age(&self) -> Option<Duration> {
        let metrics = self.shared.metrics.borrow_watched();
        self.shared.inbox.freshness.age(metrics.last_applied.map_or(0, |entry| entry.index))
    }

    /// Whether a leader with a majority, which may be this replica, was heard too recently for an
    /// election to be due.
    pub(crate) fn knows_leader(&self) -> bool {
        let limit = self.shared.heartbeat * 2 * LEASE;
        self.shared.inbox.freshness.silence().is_some_and(|silence| silence < limit)
    }

    /// The name of the leader, if that is another replica, and was heard recently.
    pub(crate) fn followed(&self) -> Option<String> {
        let metrics = self.shared.metrics.borrow_watched();
        let leader =
            metrics.current_leader.filter(|id| *id != metrics.id && self.knows_leader())?;
        metrics.membership_config.membership().get_node(&leader).cloned()
    }

    /// How many snapshots of a leader this replica has installed since its start.
    pub(crate) fn snapshots_installed(&self) -> u64 {
        self.shared.inbox.snapshots_installed()
    }

    /// Completes when the term, the leader, the voters, `failure` or the answer of `leading` may
    /// have changed since this call.
    pub(crate) fn next_change(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.changes.clone().notified_owned()
    }

    /// Returns when the entry is committed, without waiting for the learner to catch up.
    pub(crate) async fn add_learner(&self, learner: &Voter) -> Result<(), RaftError> {
        self.change(ChangeMembers::AddNodes([(learner.id, learner.name.clone())].into())).await
    }

    pub(crate) async fn rename(&self, voter: &Voter) -> Result<(), RaftError> {
        self.change(ChangeMembers::SetNodes([(voter.id, voter.name.clone())].into())).await
    }

    pub(crate) async fn remove_learner(&self, learner: VoterId) -> Result<(), RaftError> {
        self.change(ChangeMembers::RemoveNodes([learner].into())).await
    }

    /// Makes exactly these voters or learners the voters, and drops the other voters. Other learners
    /// stay. It is a joint change, unless each old majority shares a voter with each new one.
    pub(crate) async fn set_voters(&self, voters: &[VoterId]) -> Result<(), RaftError> {
        self.change(ChangeMembers::ReplaceAllVoters(voters.iter().copied().collect())).await
    }

    /// Completes a joint change that an earlier leader has begun.
    pub(crate) async fn finish_joint(&self) -> Result<(), RaftError> {
        self.change(ChangeMembers::AddVoterIds(BTreeSet::new())).await
    }

    /// Gossip suspects the leader. If its lease has run out, begins an election with a pre-vote.
    pub(crate) async fn campaign(&self) {
        // Without a leader, an election is under way, and a second one would only disturb it.
        if self.shared.metrics.borrow_watched().current_leader.is_some() {
            self.shared.call(self.shared.raft.trigger().elect(true)).await;
        }
    }

    /// Asks the most advanced voter to take over, and returns without waiting for that. From then on,
    /// this replica no longer campaigns by itself.
    pub(crate) async fn retire(&self) {
        // If the invitation is lost, it could otherwise win the next term, just before it stops.
        self.shared.raft.runtime_config().elect(false);
        self.hand_over().await;
    }

    /// Asks the most advanced voter to take over, and returns without waiting for that.
    pub(crate) async fn hand_over(&self) {
        self.shared.hand_over().await;
    }

    /// Stops Raft. The store stays open.
    pub(crate) async fn stop(&self) {
        let (raft, (done, stopped)) = (self.shared.raft.clone(), tokio::sync::oneshot::channel());
        // In a task of its own, because openraft's wait for its end must not be cancelled.
        self.tasks.spawn(async move { _ = done.send(raft.shutdown().await) });
        _ = stopped.await;
    }

    /// `NotLeader` also stands for a change that is refused, such as one during another.
    async fn change(&self, change: ChangeMembers<VoterId, String>) -> Result<(), RaftError> {
        // A leader that has removed itself leads a moment longer, but openraft asserts that it
        // makes no further change.
        let ReplicaStatus { leads, voters, .. } = self.status();
        if !leads || voters.iter().all(|voter| voter.id != *self.shared.raft.node_id()) {
            return Err(RaftError::NotLeader);
        }
        // A joint change has two entries, and the second can be refused after the first.
        let is_single = !matches!(change, ChangeMembers::ReplaceAllVoters(_));
        match self.shared.call(Box::pin(self.shared.raft.change_membership(change, false))).await {
            Some(Ok(written)) => {
                // The answer overtakes the metrics, and `status` must show the change as committed.
                let mut metrics = self.shared.metrics.clone();
                while metrics.borrow_watched().last_applied < Some(written.log_id) {
                    metrics.changed().await.map_err(|_| RaftError::Unknown)?;
                }
                Ok(())
            }
            Some(Err(Failed::APIError(
                ClientWriteError::ForwardToLeader(_) | ClientWriteError::ChangeMembershipError(_),
            ))) if is_single => Err(RaftError::NotLeader),
            _ => Err(RaftError::Unknown),
        }
    }
}

/// Raft ends with its last handle.
impl Drop for Replica {
    fn drop(&mut self) {
        self.helpers.iter().for_each(AbortHandle::abort);
    }
}

impl Shared {
    /// Waits for openraft, unless it has stopped. Then its calls would wait for the end of its
    /// task, and after one such wait was dropped, the next would panic.
    async fn call<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        poll_fn(|context| {
            if self.is_running() {
                future.as_mut().poll(context).map(Some)
            } else {
                Poll::Ready(None)
            }
        })
        .await
    }

    fn is_running(&self) -> bool {
        self.metrics.borrow_watched().running_state.is_ok()
    }

    fn leading(&self, metrics: &Metrics) -> Option<u64> {
        let age = status::quorum_age(metrics)?;
        (age < self.heartbeat * LEASE).then_some(metrics.current_term)
    }

    fn status(&self) -> ReplicaStatus {
        ReplicaStatus::new(&self.metrics.borrow_watched(), &self.links)
    }

    async fn hand_over(&self) {
        let ReplicaStatus { voters, progress, .. } = self.status();
        let lease = self.heartbeat * LEASE;
        let fit = progress.iter().filter(|other| {
            voters.iter().any(|voter| voter.id == other.id)
                && other.silence.is_some_and(|silence| silence < lease)
                && !other.rolled_back
        });
        let best = fit.max_by_key(|other| (other.matched, std::cmp::Reverse(other.silence)));
        if let Some(best) = best {
            self.call(self.raft.trigger().transfer_leader(best.id)).await;
        }
    }

    /// Sends the heartbeats. Openraft's own timer would give each only one interval for its reply.
    async fn beat(self: Arc<Self>, store: Store) {
        let mut without_quorum = 0;
        while self.is_running() {
            tokio::time::sleep(self.heartbeat).await;
            let (leads, has_quorum, applied) = {
                let metrics = self.metrics.borrow_watched();
                (metrics.state.is_leader(), self.leading(&metrics).is_some(), metrics.last_applied)
            };
            self.links.set_has_majority(has_quorum);
            if let Some(applied) = applied.filter(|_| has_quorum) {
                self.inbox.freshness.note(applied.index, applied.index);
            }
            without_quorum = if leads && !has_quorum { without_quorum + 1 } else { 0 };
            // Those who still hear this leader refuse to vote, and a majority may need them.
            let rests = without_quorum / REST % 2 == 1;
            self.is_resting.store(rests, Ordering::Relaxed);
            if leads && !rests {
                self.call(self.raft.trigger().heartbeat()).await;
            }
            if store.wants_snapshot() {
                self.call(self.raft.trigger().snapshot()).await;
            }
            self.inbox.expire(self.heartbeat * SNAPSHOT_PAUSE_MAX);
        }
    }

    async fn report_changes(self: Arc<Self>) {
        let (mut metrics, mut reported) = (self.metrics.clone(), None);
        while metrics.changed().await.is_ok() {
            let now = metrics.borrow_watched();
            let voters = *now.membership_config.log_id();
            let role = (now.current_term, now.current_leader, now.state, self.leading(&now));
            drop(now);
            if reported.replace((role, voters)) != Some((role, voters)) {
                self.changes.notify_waiters();
            }
        }
        self.changes.notify_waiters();
    }
}

fn config(timing: Timing) -> Config {
    let heartbeat = timing.heartbeat.as_millis() as u64;
    Config {
        election_timeout_min: 3 * heartbeat,
        election_timeout_max: u64::from(LEASE) * heartbeat,
        // `beat` sends the heartbeats, so this is only how long each waits for its reply.
        heartbeat_interval: 5 * heartbeat / 2,
        enable_heartbeat: false,
        enable_pre_vote: Some(true),
        // A restarted leader would otherwise campaign at once, without a pre-vote. Its higher term
        // would then depose a successor that the others have elected meanwhile.
        enable_leader_restore: Some(false),
        allow_log_reversion: Some(false),
        removed_leader_step_down: StepDownPolicy::After(heartbeat),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(timing.snapshot_entries),
        // Few, because each can have a megabyte. Entries on their way to a follower stay anyway.
        max_in_snapshot_log_to_keep: (timing.snapshot_entries / 4).min(64),
        // Queues allocate as they fill. That of notifications keeps its large default, because
        // Raft writes to it too, and would wait for itself if it were full.
        api_channel_size: Some(1024),
        ..Config::default()
    }
}

/// In heartbeats: the longest election timeout, for which followers refuse to vote for another.
const LEASE: u32 = 6;
/// In heartbeats: how long a leader without a majority tries, and then rests, by turns. A rest
/// outlasts a lease and an election timeout.
const REST: u64 = 15;
/// In heartbeats: after this time without a part, the transfer of a snapshot is given up.
const SNAPSHOT_PAUSE_MAX: u32 = 100;
