//! The messages between replicas, and the checks that keep absurd ones away from openraft.

use std::time::Duration;

use crate::limits::{MESSAGE_BYTES_MAX, STATE_BYTES_MAX};
use crate::model::VoterId;
use crate::raft::format::{Checksum, Entry, EntryId, Format, SnapshotMeta, Vote};
use tidings_proto::wire::record::{Appended, Bytes, record, variants};

/// The entries of one message. The rest is room for the other fields and for the envelope.
pub(crate) const ENTRIES_BYTES_MAX: usize = MESSAGE_BYTES_MAX - 4096;
/// The encoding of a state is smaller than the size that it counts, so this is generous.
const SNAPSHOT_BYTES_MAX: u64 = 2 * STATE_BYTES_MAX;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Request {
    Append(Append),
    PreVote(Candidacy),
    Vote(Candidacy),
    Snapshot(Part),
    /// The leader asks `to` to campaign as soon as it has the entry `last`.
    HandOver {
        vote: Vote,
        to: VoterId,
        last: Option<EntryId>,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Append {
    pub(super) vote: Vote,
    pub(super) previous: Option<EntryId>,
    pub(super) committed: Option<EntryId>,
    pub(super) entries: Vec<Entry>,
    /// Only a heartbeat has this: whether its leader has a majority. A message without entries can
    /// also ask whether the log matches, and the answer to that has to wait for the disk.
    pub(super) has_majority: Appended<bool>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Candidacy {
    pub(super) vote: Vote,
    pub(super) last: Option<EntryId>,
    /// The leader has asked for this election, so its lease does not count.
    pub(super) invited: bool,
}

/// A part of a snapshot. The one at offset 0 begins a transfer anew.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Part {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) checksum: Checksum,
    pub(super) length: u64,
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Reply {
    Accepted,
    /// The log lacks the entry before those that were sent.
    Conflict,
    /// The sender leads no more.
    Superseded {
        vote: Vote,
    },
    Voted {
        vote: Vote,
        granted: bool,
        last: Option<EntryId>,
    },
    /// The receiver has another history than the sender, so some disks were rolled back.
    Diverged,
    /// The answer to a heartbeat while the disk is busy. It confirms the vote, and no entry.
    Flushing {
        stalled_for: Duration,
    },
}

variants!(Format for Request {
    1 Append(append),
    2 PreVote(candidacy),
    3 Vote(candidacy),
    4 Snapshot(part),
    5 HandOver { vote, to, last },
});
record!(Format for Append { vote, previous, committed, entries, has_majority });
record!(Format for Candidacy { vote, last, invited });
record!(Format for Part { vote, meta, checksum, length, offset, bytes });
variants!(Format for Reply {
    1 Accepted,
    2 Conflict,
    3 Superseded { vote },
    4 Voted { vote, granted, last },
    5 Diverged,
    6 Flushing { stalled_for },
});

impl Request {
    /// `None`: it is malformed, or no replica would send it to `receiver`. Openraft asserts much
    /// of what is checked here.
    pub(super) fn receive(bytes: &[u8], receiver: VoterId) -> Option<Request> {
        let request = Request::decode(bytes).ok()?;
        let (vote, is_possible) = match &request {
            Request::Append(append) => (&append.vote, append.is_possible()),
            Request::PreVote(Candidacy { vote, last, .. })
            | Request::Vote(Candidacy { vote, last, .. }) => {
                (vote, !vote.committed && last.is_none_or(|last| term(last) < vote.leader_id.term))
            }
            Request::Snapshot(part) => (&part.vote, part.is_possible()),
            Request::HandOver { vote, last, .. } => (vote, could_hold(vote, *last)),
        };
        let sender = vote.leader_id;
        (is_possible && sender.term > 0 && sender.voted_for != receiver).then_some(request)
    }

    /// The voter that it claims to come from.
    pub(super) fn sender(&self) -> VoterId {
        self.vote().leader_id.voted_for
    }

    pub(super) fn vote(&self) -> &Vote {
        let (Request::Append(Append { vote, .. })
        | Request::PreVote(Candidacy { vote, .. })
        | Request::Vote(Candidacy { vote, .. })
        | Request::Snapshot(Part { vote, .. })
        | Request::HandOver { vote, .. }) = self;
        vote
    }
}

impl Append {
    pub(super) fn empty(vote: Vote) -> Append {
        let has_majority = Appended(None);
        Append { vote, previous: None, committed: None, entries: Vec::new(), has_majority }
    }

    pub(super) fn is_heartbeat(&self) -> bool {
        self.entries.is_empty() && self.has_majority.0.is_some()
    }

    /// The entry with which the receiver's log agrees after this message.
    pub(super) fn last(&self) -> Option<EntryId> {
        self.entries.last().map(|entry| entry.log_id).or(self.previous)
    }

    /// Whether one log can hold all entries of this message, and that one too.
    pub(super) fn agrees_with(&self, other: Option<EntryId>) -> bool {
        agree(self.previous, other)
            && self.entries.iter().all(|entry| agree(Some(entry.log_id), other))
    }

    fn is_possible(&self) -> bool {
        let mut before = self.previous;
        let consecutive = self.entries.iter().all(|Entry { log_id, .. }| {
            let before = before.replace(*log_id);
            log_id.index == before.map_or(0, |id| id.index + 1) && agree(before, Some(*log_id))
        });
        consecutive
            && could_hold(&self.vote, self.last())
            && could_hold(&self.vote, self.committed)
            && self.agrees_with(self.committed)
    }
}

impl Part {
    fn is_possible(&self) -> bool {
        let (last, voters) = (self.meta.last_log_id, &self.meta.last_membership);
        let changed = *voters.log_id();
        could_hold(&self.vote, last)
            && (changed.is_some() && changed <= last && agree(changed, last))
            && !voters.membership().get_joint_config().is_empty()
            && self.length <= SNAPSHOT_BYTES_MAX
            && self.offset.saturating_add(self.bytes.len() as u64) <= self.length
    }
}

/// Whether one log can hold both entries: it has one at each position, and its terms never fall.
pub(super) fn agree(one: Option<EntryId>, other: Option<EntryId>) -> bool {
    one.zip(other).is_none_or(|(one, other)| one.cmp(&other) == one.index.cmp(&other.index))
}

/// Whether this is the vote of a leader whose log can hold the entry.
fn could_hold(vote: &Vote, entry: Option<EntryId>) -> bool {
    vote.committed && entry.is_none_or(|entry| term(entry) <= vote.leader_id.term)
}

fn term(entry: EntryId) -> u64 {
    entry.leader_id.term
}

/// For the tests of who may send it: the heartbeat of a leader.
#[cfg(feature = "_trials")]
pub(crate) fn heartbeat(leader: VoterId, term: u64) -> Vec<u8> {
    let vote = Vote::new_committed(term, leader);
    Request::Append(Append::empty(vote)).encode()
}

/// For the fuzz target: decodes any bytes as a message, and says whether they are one.
///
/// # Panics
///
/// If a message changes when it is encoded and decoded again.
#[cfg(feature = "_trials")]
pub fn decode_message(bytes: &[u8]) -> bool {
    let (request, reply) = (Request::receive(bytes, VoterId(0)), Reply::decode(bytes).ok());
    if let Some(request) = &request {
        assert_eq!(Request::decode(&request.encode()).ok().as_ref(), Some(request));
    }
    if let Some(reply) = &reply {
        assert_eq!(Reply::decode(&reply.encode()).ok().as_ref(), Some(reply));
    }
    request.is_some() || reply.is_some()
}
