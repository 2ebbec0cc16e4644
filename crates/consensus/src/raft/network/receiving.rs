//! Answers the messages of other replicas, and collects the parts of a snapshot.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use openraft::async_runtime::WatchReceiver;
use openraft::raft::{
    AppendEntriesRequest, AppendError, TransferLeaderRequest, VoteRequest, VoteResponse,
};
use tidings_proto::flow::transfer::longest_time;
use tokio::time::Instant;

use super::heartbeats::Heartbeats;
use super::message::{Append, Candidacy, ENTRIES_BYTES_MAX, Part, Reply, Request, agree};
use super::sending::PART_BYTES;
use crate::machine::locked;
use crate::raft::format::{Checksum, EntryId, Format, Snapshot, SnapshotParts, Vote};
use crate::raft::freshness::Freshness;
use crate::raft::storage::Log;
use crate::raft::{Raft, Types};

pub(crate) struct Inbox {
    pub(in crate::raft) freshness: Freshness,
    heartbeats: Heartbeats,
    /// There is room for one snapshot.
    arriving: Mutex<Option<Arriving>>,
    installed: AtomicU64,
}

struct Arriving {
    from: Vote,
    checksum: Checksum,
    parts: SnapshotParts,
    last_part: Instant,
}

/// What a replica knew a moment ago. Its vote and its committed entry only rise.
struct Known {
    term: u64,
    vote: Vote,
    committed: Option<EntryId>,
    last: Option<u64>,
}

impl Inbox {
    pub(crate) fn new(heartbeat: Duration) -> Inbox {
        let (freshness, arriving, installed) = Default::default();
        Inbox { freshness, heartbeats: Heartbeats::new(heartbeat), arriving, installed }
    }

    /// `None`: the message was malformed, absurd or in the name of another voter, or Raft has
    /// stopped.
    pub(crate) async fn answer(
        &self,
        raft: &Raft,
        log: &Log,
        message: &[u8],
        is_sender: impl Fn(&str) -> bool,
    ) -> Option<Vec<u8>> {
        let request = Request::receive(message, *raft.node_id())?;
        // A replica that lags does not know a new voter, and must still follow it.
        let voters = raft.metrics().borrow_watched().membership_config.clone();
        if voters.membership().get_node(&request.sender()).is_some_and(|name| !is_sender(name)) {
            return None;
        }
        let reply = match request {
            Request::Append(append) if append.entries.is_empty() => {
                Box::pin(self.take_empty(raft, log, append)).await?
            }
            Request::Append(append) => take_entries(raft, log, append).await?,
            Request::PreVote(candidacy) => {
                let request = vote_request(candidacy, Known::by(raft).vote);
                voted(raft.pre_vote(request).await.ok()?)
            }
            Request::Vote(candidacy) => {
                let request = vote_request(candidacy, Known::by(raft).vote);
                voted(raft.vote(request).await.ok()?)
            }
            Request::Snapshot(part) => Box::pin(self.take_part(raft, part)).await?,
            Request::HandOver { vote, to, last } => {
                let request = TransferLeaderRequest::new(vote, to, last);
                Box::pin(raft.handle_transfer_leader(request)).await.ok()?.ok()?;
                Reply::Accepted
            }
        };
        Some(reply.encode())
    }

    pub(crate) fn snapshots_installed(&self) -> u64 {
        self.installed.load(Ordering::Relaxed)
    }

    /// Frees a snapshot of which no part has arrived for this long, besides the time for its bytes.
    pub(crate) fn expire(&self, pause: Duration) {
        let limit = pause + longest_time(PART_BYTES);
        locked(&self.arriving).take_if(|arriving| arriving.last_part.elapsed() > limit);
    }

    async fn take_empty(&self, raft: &Raft, log: &Log, append: Append) -> Option<Reply> {
        let Append { vote, committed, has_majority, .. } = append;
        let is_heartbeat = append.is_heartbeat();
        let after_flush = async {
            let reply = take_entries(raft, log, append).await?;
            // Raft does not wait for later entries than `previous`. But the leader takes this reply
            // for a working disk, and would send those entries again and again to one that hangs.
            if reply == Reply::Accepted {
                log.wait_for_disk().await;
            }
            Some(reply)
        };
        let reply = match is_heartbeat {
            true => self.heartbeats.answer(raft, log, vote, after_flush).await?,
            false => after_flush.await?,
        };

        if let Some(committed) = committed.filter(|_| has_majority.0 != Some(false))
            && matches!(reply, Reply::Accepted | Reply::Flushing { .. })
        {
            let applied = raft.metrics().borrow_watched().last_applied;
            self.freshness.note(committed.index, applied.map_or(0, |entry| entry.index));
        }
        Some(reply)
    }

    async fn take_part(&self, raft: &Raft, part: Part) -> Option<Reply> {
        let known = Known::by(raft);
        if part.vote.leader_id.term < known.term {
            return Some(Reply::Superseded { vote: known.vote });
        }
        // Raft might never answer a second leader, because it would wait to flush a lower vote.
        if !agree(part.meta.last_log_id, known.committed) || known.has_other_leader(&part.vote) {
            return Some(Reply::Diverged);
        }
        let Some(parts) = self.collect(&part).ok()? else { return Some(Reply::Accepted) };
        let is_news = part.meta.last_log_id > known.committed;
        let snapshot = Snapshot { meta: part.meta, snapshot: parts.finish(part.checksum)? };
        let vote = raft.install_full_snapshot(part.vote, snapshot).await.ok()?.vote;
        if vote != part.vote {
            return Some(Reply::Superseded { vote });
        }
        self.installed.fetch_add(u64::from(is_news), Ordering::Relaxed);
        Some(Reply::Accepted)
    }

    /// Returns all parts with the last one. Fails if the part does not continue the transfer.
    fn collect(&self, part: &Part) -> Result<Option<SnapshotParts>, ()> {
        let mut slot = locked(&self.arriving);
        let (from, checksum, last_part) = (part.vote, part.checksum, Instant::now());
        if part.offset == 0 {
            *slot = Some(Arriving { from, checksum, parts: SnapshotParts::default(), last_part });
        }
        let arriving = slot.as_mut().ok_or(())?;
        let expected = (arriving.from, arriving.checksum, arriving.parts.len() as u64);
        // The leader repeats a part whose reply was lost.
        if part.offset > 0 && expected == (from, checksum, part.offset + part.bytes.len() as u64) {
            return Ok(None);
        }
        if expected != (from, checksum, part.offset) {
            return Err(());
        }
        arriving.parts.push(&part.bytes);
        arriving.last_part = last_part;
        let whole = slot.take_if(|arriving| arriving.parts.len() as u64 == part.length);
        Ok(whole.map(|arriving| arriving.parts))
    }
}

async fn take_entries(raft: &Raft, log: &Log, append: Append) -> Option<Reply> {
    let known = Known::by(raft);
    if append.vote.leader_id.term < known.term {
        return Some(Reply::Superseded { vote: known.vote });
    }
    if known.contradicts(&append) || has_other_entries(log, &append, known.last).await? {
        return Some(Reply::Diverged);
    }
    // Openraft would apply up to any position, so it learns only of one that this log reaches.
    let reaches = append.previous.map(|entry| entry.index) <= known.last;
    let leader_commit = append.committed.min(append.last()).filter(|_| reaches);
    let Append { vote, previous: prev_log_id, entries, .. } = append;
    let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
    match raft.append_entries(request).await.ok()? {
        Ok(_) => Some(Reply::Accepted),
        Err(AppendError::Conflict { .. }) => Some(Reply::Conflict),
        Err(AppendError::HigherVote(vote)) => Some(Reply::Superseded { vote }),
    }
}

/// Raft takes entries with the same term and position for the same. After a rollback, a term can be
/// used twice.
async fn has_other_entries(log: &Log, append: &Append, last: Option<u64>) -> Option<bool> {
    let first = append.entries.first().map(|entry| entry.log_id.index);
    let Some(first) = first.filter(|first| Some(*first) <= last) else { return Some(false) };
    let own = log.read(first..first + append.entries.len() as u64, ENTRIES_BYTES_MAX).await.ok()?;
    Some(own.iter().any(|own| {
        let sent = &append.entries[(own.log_id.index - first) as usize];
        sent.log_id == own.log_id && sent != own
    }))
}

/// An invitation sets aside only the lease of the leader that gave it, and openraft wants that
/// leader's vote. The message need not name it: an invited candidate campaigns in the very next
/// term, and a term has one leader. A replica that follows another term keeps its lease.
fn vote_request(candidacy: Candidacy, own: Vote) -> VoteRequest<Types> {
    let Candidacy { vote, last, invited } = candidacy;
    let follows_inviter = invited && own.leader_id.term + 1 == vote.leader_id.term;
    let inviter = follows_inviter.then_some(Vote { committed: true, ..own });

    VoteRequest { vote, last_log_id: last, leadership_transfer_from: inviter }
}

fn voted(response: VoteResponse<Types>) -> Reply {
    Reply::Voted { vote: response.vote, granted: response.vote_granted, last: response.last_log_id }
}

impl Known {
    /// Whether the message denies a committed entry, or comes from a second leader of this term.
    fn contradicts(&self, append: &Append) -> bool {
        !append.agrees_with(self.committed)
            || !agree(append.committed, self.committed)
            || self.has_other_leader(&append.vote)
    }

    fn has_other_leader(&self, vote: &Vote) -> bool {
        let own = self.vote.leader_id;
        let sent = vote.leader_id;
        self.vote.committed && own.term == sent.term && own.voted_for != sent.voted_for
    }

    fn by(raft: &Raft) -> Known {
        let metrics = raft.metrics();
        let metrics = metrics.borrow_watched();
        Known {
            term: metrics.current_term,
            vote: metrics.vote,
            committed: metrics.local_committed,
            last: metrics.last_log_index,
        }
    }
}
