//! One address that the search has asked or is about to ask, and its last answer.

use std::net::SocketAddr;
use std::time::Duration;

use super::{ROUND, WantedAnswer};
use crate::anti_entropy::digest::InSync;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::JoinFailure;

#[derive(Debug)]
pub(super) struct SearchContact {
    pub addr: SocketAddr,
    pub origin: ContactOrigin,
    pub weight: Weight,
    pub request: RequestStage,
    /// It stays while a further request is pending.
    pub answer: LastAnswer,
    pub first_asked: Time,
    pub last_asked: Time,
    /// What the last request has asked for.
    pub wanted: WantedAnswer,
    pub lists_asked: u32,
    /// Whether the host has accepted the connection of the last request.
    pub is_connected: bool,
    pub last_timeout: Option<TimedOut>,
    /// How often this node has answered there itself.
    pub own_answers: u32,
}

/// A seed may lead to an empty cluster or to a restored one, but another address only to this node's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ContactOrigin {
    Seed,
    Member,
}

/// How long the silence of an address holds up a bootstrap.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Weight {
    /// Not at all. Otherwise the polls of dead hosts would hold it up for good.
    Poll,
    /// For a moment.
    Optional,
    /// Until the request has timed out.
    Required,
}

/// Why a request has got no answer in time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimedOut {
    Silent,
    /// Its host has accepted the connection, so the process has a queue of requests, or is paused.
    Busy,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RequestStage {
    Unasked,
    /// The present round repeats it.
    Due,
    Pending,
    Ended,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastAnswer {
    Nothing,
    Failure(JoinFailure),
    /// This member is synced, and sends its list if it is asked for it.
    Offer(NodeId),
    Member(MemberAdmission),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MemberAdmission {
    pub id: NodeId,
    pub peer: PeerState,
    /// When its state was last requested.
    pub state_asked: Option<Time>,
    /// What it said of itself when it had sent its state.
    pub in_sync: Option<InSync>,
}

/// How far a node has come with its own search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PeerState {
    Searching,
    Synced,
}

impl MemberAdmission {
    pub(super) fn new(id: NodeId, peer: PeerState) -> MemberAdmission {
        MemberAdmission { id, peer, state_asked: None, in_sync: None }
    }
}

impl SearchContact {
    pub(super) fn new(addr: SocketAddr, origin: ContactOrigin, weight: Weight) -> SearchContact {
        SearchContact {
            addr,
            origin,
            weight,
            request: RequestStage::Unasked,
            answer: LastAnswer::Nothing,
            first_asked: Time::NEVER,
            last_asked: Time::ZERO,
            wanted: WantedAnswer::Status,
            lists_asked: 0,
            is_connected: false,
            last_timeout: None,
            own_answers: 0,
        }
    }

    pub(super) fn admission(&self) -> Option<MemberAdmission> {
        match self.answer {
            LastAnswer::Member(admission) => Some(admission),
            LastAnswer::Nothing | LastAnswer::Failure(_) | LastAnswer::Offer(_) => None,
        }
    }

    /// Whether it was planned, and has not been asked yet.
    pub(super) fn is_new(&self) -> bool {
        self.first_asked == Time::NEVER && self.answer == LastAnswer::Nothing
    }

    pub(super) fn awaits_first_answer(&self) -> bool {
        self.request == RequestStage::Pending && self.answer == LastAnswer::Nothing
    }

    /// The member that has answered here.
    pub(super) fn member(&self) -> Option<NodeId> {
        match self.answer {
            LastAnswer::Offer(id) | LastAnswer::Member(MemberAdmission { id, .. }) => Some(id),
            LastAnswer::Nothing | LastAnswer::Failure(_) => None,
        }
    }

    pub(super) fn failure(&self) -> Option<JoinFailure> {
        match self.answer {
            LastAnswer::Failure(reason) => Some(reason),
            LastAnswer::Nothing | LastAnswer::Offer(_) | LastAnswer::Member(_) => None,
        }
    }

    pub(super) fn leads_back(&self) -> bool {
        self.origin == ContactOrigin::Seed && self.failure() == Some(JoinFailure::NoAddress)
    }

    pub(super) fn is_synced(&self) -> bool {
        match self.answer {
            LastAnswer::Offer(_) => true,
            LastAnswer::Member(MemberAdmission { peer, in_sync, .. }) => {
                peer == PeerState::Synced && in_sync != Some(InSync::NoMemberIs)
            }
            LastAnswer::Nothing | LastAnswer::Failure(_) => false,
        }
    }

    /// Why the cluster refuses to admit this node, if it does.
    pub(super) fn refusal(&self) -> Option<JoinFailure> {
        match self.answer {
            LastAnswer::Failure(reason @ (JoinFailure::NameTaken | JoinFailure::IdentityTaken)) => {
                Some(reason)
            }
            _ => None,
        }
    }

    /// Whether its answer may still come in time. A silent address holds up others for one round.
    pub(super) fn is_awaited(&self, now: Time) -> bool {
        let is_open = match self.request {
            RequestStage::Unasked | RequestStage::Due => false,
            RequestStage::Pending => true,
            RequestStage::Ended => self.answer == LastAnswer::Nothing,
        };
        is_open && now < self.last_asked + ROUND
    }

    /// Whether a bootstrap has to wait for an answer of this address. `waited` is the age of the search.
    pub(super) fn is_open(&self, now: Time, waited: Duration, own: StoredState) -> bool {
        let has_waited = |time| own == StoredState::Present || waited >= time;

        match (self.answer, self.weight) {
            _ if self.refusal().is_some() => true,
            (LastAnswer::Offer(_), _) => true,
            (LastAnswer::Member(_), _) | (_, Weight::Poll) => false,
            (LastAnswer::Nothing, Weight::Optional) => {
                self.is_new() || now < self.first_asked + GRACE
            }
            (LastAnswer::Failure(_), Weight::Optional) => false,
            (LastAnswer::Nothing, Weight::Required) => true,
            (LastAnswer::Failure(reason), Weight::Required) => match reason {
                JoinFailure::Refused => !has_waited(STARTING),
                JoinFailure::Timeout | JoinFailure::Undecided => !has_waited(SILENCE),
                JoinFailure::Broken => waited < SILENCE,
                JoinFailure::Foreign | JoinFailure::NoAddress | JoinFailure::Unresolved => false,
                // A node with state counts these instead (`ClusterSearch::rejected`).
                JoinFailure::NoSharedKey | JoinFailure::Certificate => own == StoredState::Absent,
                JoinFailure::NameTaken | JoinFailure::IdentityTaken => true,
            },
        }
    }
}

/// Whether this node has keys, members or a vote from an earlier run, or all keys of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoredState {
    Present,
    Absent,
}

/// A silent address may belong to a member behind a partition. A node without any state waits this
/// long for an answer before it starts a new cluster.
const SILENCE: Duration = Duration::from_secs(30);
/// A process that refuses connections may be about to start, and its disk may hold the state of the
/// cluster. A node without any state waits this long for it.
const STARTING: Duration = Duration::from_secs(1);
/// Enough for an answer from another continent.
const GRACE: Duration = Duration::from_millis(500);
