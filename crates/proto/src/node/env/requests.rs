//! The requests that this node has sent over streams, and that wait for a response.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::{BytesFor, Env};
use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::dissemination::fetches::FetchAttempt;
use crate::dissemination::trail::Provenance;
use crate::membership::record::Precedence;
use crate::signed::collection::Collection;
use crate::state::store::EntrySlot;

/// A request of ours that waits for a response.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub ask: RequestKind,
    /// The node that should answer. `None` when joining by address.
    pub peer: Option<NodeId>,
    pub addr: SocketAddr,
}

#[derive(Debug)]
pub(crate) enum RequestKind {
    StreamProbe,
    /// Repeats a roll call that a member has not answered in a datagram.
    RollCall,
    /// Requests the whole roll.
    Roll,
    Join {
        attempt: u64,
        page: JoinPage,
    },
    /// This node is synced now, and tells a member that may be waiting for that.
    CallBack,
    /// Requests members after this position of the peer's table.
    Newcomers {
        from: u64,
    },
    /// Requests members that differ. `sent` collects the records that the peer has, so that we can
    /// push those it lacks.
    Members {
        cursor: u64,
        fingerprints: Vec<u64>,
        sent: BTreeMap<NodeId, Precedence>,
    },
    Push,
    /// Tells a member which of its writes have lost against concurrent ones.
    Conflicts,
    /// Requests the members of an unknown node at a member's address.
    Occupant,
    /// A step of a sync of state. The replica keeps its progress.
    Sync {
        compares: bool,
    },
    /// This node is leaving: it sends its version vectors, so that the peer fetches what it lacks.
    Handover,
    /// Asks which writes the peer has, because they may have no second copy.
    Copies,
    /// This node is leaving: it sends its own record.
    Farewell,
    /// This node is about to leave: it asks which version of its keys the reader holds.
    LastKeys {
        reader: NodeId,
    },
    /// Asks how far the peer has delivered the events of this node.
    EventCheck,
    Fetch {
        dot: Dot,
        /// How the announcement of the entry arrived.
        trail: Provenance,
        asked_at: Time,
        attempt: FetchAttempt,
    },
    /// Fetches an entry again whose copy in memory was corrupted.
    Repair {
        slot: EntrySlot,
    },
    /// Asks what is left of the TTLs of these writes.
    Ttls {
        writes: Vec<(EntrySlot, Dot)>,
    },
    /// A step of a pull of signed state.
    Signed {
        lane: PullLane,
    },
}

/// Which page of members a join awaits. Later ones have their cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JoinPage {
    First,
    /// Its sender is not synced, so the list may lack members.
    OfSearcher(u64),
    OfMember(u64),
}

/// A lane has one pull of signed state at a time. Each peer has two, so that a stream of pushes
/// cannot keep a node from comparing, nor a long comparison delay what is pushed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PullLane {
    pub collection: Collection,
    pub cause: PullCause,
    /// The hash of the peer's name, so that a member gains nothing by having many identities.
    pub name: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum PullCause {
    Push,
    Comparison,
}

impl RequestKind {
    /// The counter for the bytes of the request.
    pub(crate) fn byte_category(&self) -> BytesFor {
        match self {
            RequestKind::StreamProbe | RequestKind::RollCall => BytesFor::Probe,
            RequestKind::Join { .. }
            | RequestKind::CallBack
            | RequestKind::Newcomers { .. }
            | RequestKind::Occupant => BytesFor::Join,
            RequestKind::Push | RequestKind::Farewell => BytesFor::Delta,
            RequestKind::Sync { compares: true } => BytesFor::Sketch,
            RequestKind::Members { .. }
            | RequestKind::Sync { .. }
            | RequestKind::Roll
            | RequestKind::Conflicts
            | RequestKind::Handover
            | RequestKind::Copies
            | RequestKind::LastKeys { .. }
            | RequestKind::EventCheck
            | RequestKind::Signed { .. }
            | RequestKind::Fetch { .. }
            | RequestKind::Ttls { .. }
            | RequestKind::Repair { .. } => BytesFor::Digest,
        }
    }

    pub(crate) fn asks_for_entries(&self) -> bool {
        matches!(
            self,
            RequestKind::Sync { .. } | RequestKind::Fetch { .. } | RequestKind::Repair { .. }
        )
    }

    pub(crate) fn is_sync(&self) -> bool {
        matches!(self, RequestKind::Members { .. } | RequestKind::Sync { .. })
    }
}

impl Env {
    /// The large entries that are being fetched.
    pub(crate) fn fetches(&self) -> impl Iterator<Item = Dot> {
        let dot = |asked: &PendingRequest| match asked.ask {
            RequestKind::Fetch { dot, .. } => Some(dot),
            _ => None,
        };
        self.asked.values().filter_map(dot)
    }

    /// Whether a member of a cluster is sending this node its list, page by page.
    pub(crate) fn is_list_arriving(&self) -> bool {
        let mut asks = self.asked.values().map(|asked| &asked.ask);
        asks.any(|ask| matches!(ask, RequestKind::Join { page: JoinPage::OfMember(_), .. }))
    }

    /// Syncs with peers that this node started and that are still running.
    pub(crate) fn syncs(&self) -> usize {
        self.asked.values().filter(|asked| asked.ask.is_sync()).count()
    }
}
