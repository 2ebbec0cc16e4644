//! Decides how much of its member list this node sends to one that asks to join.

use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::search::{PeerState, WantedAnswer};
use crate::node::swim::joiners::JoinAnswer;
use crate::wire::codec::{Decoded, Reader};
use crate::wire::frame::{kind, put_frame};

/// What a search adds to its requests. A join command always gets the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct JoinTerms {
    pub wanted: WantedAnswer,
    pub joiner: PeerState,
    pub recognition: Recognition,
}

/// Whether the joiner has found that the two belong to one cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recognition {
    Lacking,
    Given,
}

const WANTS_LIST: u8 = 1;
const IS_SYNCED: u8 = 2;
const RECOGNISES: u8 = 4;

impl JoinTerms {
    pub(super) fn put(self, out: &mut Vec<u8>) {
        let wanted = if self.wanted == WantedAnswer::List { WANTS_LIST } else { 0 };
        let joiner = if self.joiner == PeerState::Synced { IS_SYNCED } else { 0 };
        let recognition = if self.recognition == Recognition::Given { RECOGNISES } else { 0 };
        put_frame(out, kind::JOIN_TERMS, |out| out.push(wanted | joiner | recognition));
    }

    pub(crate) fn decode(body: &[u8]) -> Decoded<JoinTerms> {
        let flags = Reader::new(body).u8("terms of a join")?;
        Ok(JoinTerms {
            wanted: if flags & WANTS_LIST != 0 { WantedAnswer::List } else { WantedAnswer::Status },
            joiner: if flags & IS_SYNCED != 0 { PeerState::Synced } else { PeerState::Searching },
            recognition: match flags & RECOGNISES {
                0 => Recognition::Lacking,
                _ => Recognition::Given,
            },
        })
    }
}

impl LifecycleCx<'_> {
    pub(crate) fn choose_answer(&self, joiner: NodeId, terms: Option<JoinTerms>) -> JoinAnswer {
        let Some(JoinTerms { wanted, .. }) = terms else { return JoinAnswer::List };

        match (self.in_sync(), wanted) {
            (InSync::Yes, WantedAnswer::List) => JoinAnswer::List,
            (InSync::Yes, WantedAnswer::Status) => JoinAnswer::Status,
            // New nodes have no disk that tells them who else there is.
            (_, WantedAnswer::List) if !self.swim.knows(joiner) => JoinAnswer::List,
            (InSync::NotYet | InSync::NoMemberIs, _) => JoinAnswer::Lowest,
        }
    }

    /// Ends a response that has admitted a node.
    pub(crate) fn on_admission(
        &mut self,
        joiner: NodeId,
        terms: Option<JoinTerms>,
        response: &mut Vec<u8>,
    ) {
        if self.in_sync() != InSync::Yes {
            put_frame(response, kind::STILL_JOINING, |_| {});
        }

        let Some(addr) = self.swim.address_of(joiner).filter(|_| !self.swim.is_synced()) else {
            return;
        };
        self.tell_search(|plan| {
            // A join command has no terms, and usually comes from a running member. Without its list,
            // this node would bootstrap with its keys, and never learn of the members that have failed.
            let assumed = plan.state_at(addr).unwrap_or(PeerState::Synced);
            plan.on_peer(Peer { id: joiner, addr }, terms.map_or(assumed, |terms| terms.joiner));
        });
    }
}
