//! Sends the messages of openraft, and checks the replies before it sees them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{Either, select};
use futures_util::stream::{self, Stream, StreamExt};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, stream_append_sequential};
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{RaftNetworkFactory, RaftNetworkV2};
use tidings_proto::limits::REPEATS_MAX;

use super::Peers;
use super::message::{Append, Candidacy, ENTRIES_BYTES_MAX, Part, Reply, Request};
use crate::cluster::Lane;
use crate::machine::locked;
use crate::model::{Voter, VoterId};
use crate::raft::Types;
use crate::raft::format::{Entry, EntryId, Format, Snapshot, SnapshotData, Vote};
use crate::raft::storage::Log;

/// The ways from one replica to the others. Clones share what they know.
#[derive(Clone)]
pub(crate) struct Links {
    peers: Arc<dyn Peers>,
    log: Log,
    heartbeat: Duration,
    acknowledged: Arc<Mutex<Acknowledged>>,
    has_majority: Arc<AtomicBool>,
}

/// The way to one replica, for one task of openraft.
pub(crate) struct Link {
    links: Links,
    to: Voter,
    /// For appends. Other messages have a fixed lane.
    lane: Lane,
    /// The last message got no reply.
    is_silent: bool,
}

/// What the followers have acknowledged in the last term that this replica has led.
#[derive(Default)]
struct Acknowledged {
    term: u64,
    followers: BTreeMap<VoterId, Follower>,
}

#[derive(Clone, Copy, Default)]
struct Follower {
    holds: Option<EntryId>,
    rolled_back: bool,
    /// How long its disk had flushed nothing, according to its last answer.
    stalled_for: Duration,
}

type Sent<T> = Result<T, RPCError<Types>>;

impl Links {
    pub(crate) fn new(peers: Arc<dyn Peers>, log: Log, heartbeat: Duration) -> Links {
        Links { peers, log, heartbeat, acknowledged: Arc::default(), has_majority: Arc::default() }
    }

    /// Heartbeats carry this, so that followers know the age of their copies.
    pub(crate) fn set_has_majority(&self, has: bool) {
        self.has_majority.store(has, Ordering::Relaxed);
    }

    pub(crate) fn stalled_for(&self, term: u64, id: VoterId) -> Duration {
        self.follower(term, id, |follower| follower.stalled_for)
    }

    /// Whether the follower has lost entries that it had acknowledged in this term, or has others.
    pub(crate) fn is_rolled_back(&self, term: u64, id: VoterId) -> bool {
        self.follower(term, id, |follower| follower.rolled_back)
    }

    fn follower<R>(&self, term: u64, id: VoterId, visit: impl FnOnce(&mut Follower) -> R) -> R {
        let mut acknowledged = locked(&self.acknowledged);
        if term < acknowledged.term {
            return visit(&mut Follower::default());
        }
        if term > acknowledged.term {
            *acknowledged = Acknowledged { term, followers: BTreeMap::new() };
        }
        visit(acknowledged.followers.entry(id).or_default())
    }

    fn link(&self, id: VoterId, name: &str, lane: Lane) -> Link {
        Link {
            links: self.clone(),
            to: Voter { name: name.to_owned(), id },
            lane,
            is_silent: false,
        }
    }
}

impl RaftNetworkFactory<Types> for Links {
    type Network = Link;

    async fn new_client(&mut self, id: VoterId, name: &String) -> Link {
        self.link(id, name, Lane::Replication)
    }

    async fn new_heartbeat_client(&mut self, id: VoterId, name: &String) -> Link {
        self.link(id, name, Lane::Heartbeats)
    }
}

impl RaftNetworkV2<Types> for Link {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Sent<AppendResult<Types>> {
        if self.lane != Lane::Heartbeats {
            return self.send_entries(request).await;
        }

        // Openraft sends no further heartbeat while one waits. Without this limit, the follower
        // would campaign because a single heartbeat or its reply was lost.
        let answered = tokio::time::timeout(option.hard_ttl(), self.send_entries(request)).await;
        answered.unwrap_or_else(|_| Err(unreachable("does not answer")))
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Sent<BoxStream<'s, Sent<AppendResult<Types>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        stream_append_sequential(self, Box::pin(without_needless(requests)), option)
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Sent<VoteResponse<Types>> {
        self.canvass(Request::Vote, request).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _: RPCOption,
    ) -> Sent<VoteResponse<Types>> {
        self.canvass(Request::PreVote, request).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        match select(pin!(cancel), pin!(self.send_snapshot(vote, snapshot))).await {
            Either::Left((closed, _)) => Err(closed.into()),
            Either::Right((sent, _)) => Ok(SnapshotResponse::new(sent?)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _: RPCOption,
    ) -> Sent<TransferLeaderResponse<Types>> {
        let (vote, to) = (*request.from_leader(), *request.to_node_id());
        let request = Request::HandOver { vote, to, last: request.last_log_id().copied() };
        self.call(Lane::Heartbeats, request, 0).await.map(|_| Ok(()))
    }

    /// A restarted voter campaigns after three heartbeats at the earliest.
    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(self.links.heartbeat)))
    }
}

impl Link {
    /// Waits `extra` heartbeats longer than for other messages of this size.
    async fn call(&mut self, lane: Lane, request: Request, extra: u32) -> Sent<Reply> {
        let message = request.encode();
        let vote = *request.vote();
        drop(request);
        let heartbeats = PATIENCE + extra + (message.len() / BYTES_PER_HEARTBEAT_MIN) as u32;
        let limit = self.links.heartbeat * heartbeats;
        let reply = self.links.peers.call(&self.to, lane, message, limit).await;
        let reply = reply.and_then(|reply| Reply::decode(&reply).ok());
        self.is_silent = reply.is_none();
        if reply == Some(Reply::Diverged) {
            self.follower(&vote, |follower| follower.rolled_back = true);
            return Err(unreachable("has another history"));
        }
        reply.ok_or_else(|| unreachable("does not answer"))
    }

    /// Sends as many of the entries as fit in one message.
    async fn send_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
    ) -> Sent<AppendResult<Types>> {
        let AppendEntriesRequest { vote, prev_log_id: previous, mut entries, .. } = request;
        let mut empty =
            Append { previous, committed: request.leader_commit, ..Append::empty(vote) };
        // On this lane, openraft takes a success only as a confirmation of its vote.
        if self.lane == Lane::Heartbeats {
            empty.has_majority = self.links.has_majority.load(Ordering::Relaxed).into();
        }

        // The entries may still be waiting for a slow disk. So they are not sent again until the
        // follower answers an empty message, which it does only after its flush.
        if self.is_silent
            && !entries.is_empty()
            && let Err(refusal) = self.append(empty.clone()).await?
        {
            return Ok(Err(refusal));
        }

        entries.truncate(fitting(&entries));
        self.append(Append { entries, ..empty }).await
    }

    /// A success names the last entry of the message.
    async fn append(&mut self, append: Append) -> Sent<AppendResult<Types>> {
        let (vote, previous, last) = (append.vote, append.previous, append.last());
        let before = self.follower(&vote, |follower| *follower);
        if before.rolled_back {
            return Err(unreachable("has lost entries"));
        }
        let is_unproven = previous > before.holds && self.lane == Lane::Replication;
        let append = if is_unproven { self.with_overlap(append).await? } else { append };
        let is_heartbeat = append.is_heartbeat();
        match self.call(self.lane, Request::Append(append), 0).await? {
            Reply::Flushing { stalled_for } if is_heartbeat => {
                self.follower(&vote, |follower| follower.stalled_for = stalled_for);
                Ok(Ok(last))
            }
            Reply::Accepted => {
                self.acknowledge(&vote, last);
                Ok(Ok(last))
            }
            // Openraft asserts that no log shrinks.
            Reply::Conflict if previous.is_some() && previous <= before.holds => {
                self.follower(&vote, |follower| follower.rolled_back = true);
                Err(unreachable("has lost entries"))
            }
            Reply::Conflict if self.lane == Lane::Replication => {
                let log_id = previous.ok_or_else(|| unreachable("gives an impossible reply"))?;
                Ok(Err(AppendError::Conflict { log_id, hint: None }))
            }
            reply => Ok(Err(AppendError::HigherVote(superseding(&vote, reply)?))),
        }
    }

    /// Repeats some entries that the follower should have, so that it can compare their content.
    async fn with_overlap(&self, append: Append) -> Sent<Append> {
        let Some(previous) = append.previous else { return Ok(append) };
        let range = previous.index.saturating_sub(OVERLAP)..previous.index + 1;
        let read = self.links.log.read(range, PART_BYTES).await;
        let mut entries = read.map_err(|error| unreachable(&error.to_string()))?;
        if entries.last().map(|entry| entry.log_id) != Some(previous) {
            return Ok(append);
        }
        let previous = Some(entries.remove(0).log_id);
        entries.extend(append.entries.iter().cloned());
        let fits = fitting(&entries) >= entries.len();
        Ok(if fits { Append { previous, entries, ..append } } else { append })
    }

    async fn canvass(
        &mut self,
        kind: fn(Candidacy) -> Request,
        request: VoteRequest<Types>,
    ) -> Sent<VoteResponse<Types>> {
        let VoteRequest { vote, last_log_id: last, leadership_transfer_from } = request;
        let invited = leadership_transfer_from.is_some();

        match self.call(Lane::Heartbeats, kind(Candidacy { vote, last, invited }), 0).await? {
            Reply::Voted { vote, granted, last } => Ok(VoteResponse::new(vote, last, granted)),
            _ => Err(unreachable("gives an impossible reply")),
        }
    }

    /// Returns the vote of the follower.
    async fn send_snapshot(&mut self, vote: Vote, snapshot: Snapshot) -> Sent<Vote> {
        let sent = self.send_parts(vote, snapshot).await;
        if sent.is_err() {
            // Openraft loads the snapshot for each attempt, so the next waits for a sign of life.
            self.wait_for_follower(vote).await;
        }
        sent
    }

    async fn wait_for_follower(&mut self, vote: Vote) {
        while self.append(Append::empty(vote)).await.is_err() {
            tokio::time::sleep(self.links.heartbeat).await;
        }
    }

    /// Repeats a part after a short outage, so that the earlier ones need not travel again.
    async fn send_part(&mut self, part: Part, extra: u32) -> Sent<Reply> {
        let mut repeats_left = if part.offset > 0 { REPEATS_MAX } else { 0 };
        loop {
            let reply = self.call(Lane::Replication, Request::Snapshot(part.clone()), extra).await;
            if !self.is_silent || repeats_left == 0 {
                return reply;
            }

            repeats_left -= 1;
            let patience = self.links.heartbeat * OUTAGE_MAX;
            if tokio::time::timeout(patience, self.wait_for_follower(part.vote)).await.is_err() {
                return reply;
            }
        }
    }

    async fn send_parts(&mut self, vote: Vote, snapshot: Snapshot) -> Sent<Vote> {
        let Snapshot { meta, snapshot: data } = snapshot;
        let (checksum, length) = (data.checksum(), data.bytes().len());
        for offset in (0..length.max(1)).step_by(PART_BYTES) {
            let end = length.min(offset + PART_BYTES);
            let part = Part {
                vote,
                meta: meta.clone(),
                checksum,
                length: length as u64,
                offset: offset as u64,
                bytes: data.bytes()[offset..end].into(),
            };
            // The follower installs the snapshot before it answers the last part.
            let extra =
                if end == length { INSTALLING + length / BYTES_PER_HEARTBEAT_MIN } else { 0 };
            match self.send_part(part, extra as u32).await? {
                Reply::Accepted => {}
                reply => return superseding(&vote, reply),
            }
        }
        self.acknowledge(&vote, meta.last_log_id);
        Ok(vote)
    }

    fn acknowledge(&self, vote: &Vote, entry: Option<EntryId>) {
        self.follower(vote, |follower| {
            (follower.holds, follower.stalled_for) = (follower.holds.max(entry), Duration::ZERO);
        });
    }

    fn follower<R>(&self, vote: &Vote, visit: impl FnOnce(&mut Follower) -> R) -> R {
        self.links.follower(vote.leader_id.term, self.to.id, visit)
    }
}

/// After each commit, openraft sends a request without entries, and new entries would have to wait
/// for its reply. So it waits briefly for them instead, and is dropped if they come.
fn without_needless(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Unpin,
) -> impl Stream<Item = AppendEntriesRequest<Types>> {
    stream::unfold(requests.fuse(), |mut requests| async {
        let mut request = requests.next().await?;
        let deadline = tokio::time::Instant::now() + LINGER;
        while request.entries.is_empty()
            && let Ok(Some(next)) = tokio::time::timeout_at(deadline, requests.next()).await
        {
            request = next;
        }
        Some((request, requests))
    })
}

/// How many of the entries one message takes: at least one, and further ones up to `PART_BYTES`.
fn fitting(entries: &[Entry]) -> usize {
    if entries.len() <= 1 {
        return entries.len();
    }
    let mut encoded = Vec::new();
    let fit = entries.iter().take_while(|entry| {
        entry.put(&mut encoded);
        encoded.len() <= PART_BYTES
    });
    fit.count().max(1)
}

/// The vote that ends the leadership of `own`, if the reply has one.
fn superseding(own: &Vote, reply: Reply) -> Sent<Vote> {
    match reply {
        // A follower's word must not make this replica the leader of a later term.
        Reply::Superseded { vote } if vote.leader_id.term > own.leader_id.term => {
            let is_own = vote.leader_id.voted_for == own.leader_id.voted_for;
            if is_own { Err(unreachable("names this replica in a later term")) } else { Ok(vote) }
        }
        _ => Err(unreachable("gives an impossible reply")),
    }
}

fn unreachable(reason: &str) -> RPCError<Types> {
    Unreachable::from_string(reason).into()
}

/// The bytes of a part of a snapshot, and of a batch of entries.
pub(super) const PART_BYTES: usize = ENTRIES_BYTES_MAX / 4;
/// The heartbeats that a reply may take, which includes a flush.
const PATIENCE: u32 = 20;
/// The heartbeats for which a half-sent snapshot stays in memory for a silent follower.
const OUTAGE_MAX: u32 = 600;
/// The further heartbeats that the installation of a small snapshot may take.
const INSTALLING: usize = 30;
/// The slowest disk for which deadlines leave time.
const BYTES_PER_HEARTBEAT_MIN: usize = 32 * 1024;
/// The entries that a follower compares before a leader builds on its log.
const OVERLAP: u64 = 8;
const LINGER: Duration = Duration::from_millis(1);
