//! Notes what has come of the requests of the search, and what other nodes have told it.

use std::net::SocketAddr;
use std::time::Duration;

use super::contact::{LastAnswer, MemberAdmission, RequestStage, TimedOut, Weight};
use super::steps::PAUSE_MAX;
use super::{ClusterSearch, ContactOrigin, PeerState, Transfer, WantedAnswer};
use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::transfer::STALL_MAX;
use crate::io::JoinFailure;

impl ClusterSearch {
    pub(crate) fn on_failed(&mut self, addr: SocketAddr, reason: JoinFailure) {
        self.on_answer(addr, LastAnswer::Failure(reason));
        let Some(contact) = self.contact(addr) else { return };
        if reason == JoinFailure::Timeout {
            let why = if contact.is_connected { TimedOut::Busy } else { TimedOut::Silent };
            contact.last_timeout = Some(why);
        } else if contact.last_timeout == Some(TimedOut::Busy) {
            // Its process may have ended, and the next one would wait out the long pause.
            contact.last_timeout.take_if(|_| reason == JoinFailure::Refused);
            self.next_round = self.next_round.min(self.round_began + PAUSE_MAX);
        }
    }

    pub(crate) fn on_connected(&mut self, addr: SocketAddr) {
        if let Some(contact) = self.contact(addr) {
            contact.is_connected = true;
        }
    }

    /// The answer from this address has decided nothing.
    pub(crate) fn on_undecided(&mut self, addr: SocketAddr) {
        self.on_answer(addr, LastAnswer::Nothing);
    }

    /// The address has led back to this node. A load balancer may lead to a member the next time.
    pub(crate) fn on_own_address(&mut self, addr: SocketAddr) {
        self.on_answer(addr, LastAnswer::Failure(JoinFailure::NoAddress));
        if let Some(seed) = self.contact(addr).filter(|it| it.origin == ContactOrigin::Seed)
            && seed.own_answers < OWN_ANSWERS_MAX
        {
            seed.own_answers += 1;
            (seed.answer, seed.request) = (LastAnswer::Nothing, RequestStage::Due);
        }
    }

    /// The member has said that it is synced, and has sent no list.
    pub(crate) fn on_status(&mut self, peer: Peer) {
        self.on_answer(peer.addr, LastAnswer::Offer(peer.id));
    }

    /// Stops counting the refusals at addresses whose members an operator has removed.
    pub(crate) fn forget_rejections(&mut self, is_removed: impl Fn(SocketAddr) -> bool) {
        self.rejecting.retain(|&addr, _| !self.roster.contains(addr) || !is_removed(addr));
    }

    pub(crate) fn has_rejections(&self) -> bool {
        !self.rejecting.is_empty()
    }

    /// Something has arrived that brings this node closer to its cluster.
    pub(crate) fn on_progress(&mut self, now: Time) {
        self.patience.on_progress(now);
    }

    /// Bytes of a list are arriving. Returns whether to fetch the rest.
    pub(crate) fn on_list_progress(&mut self, from: SocketAddr, now: Time) -> bool {
        let is_free = !self.has_list && !self.is_receiving_list(now);
        let began = match self.transfer {
            Some(transfer) if transfer.from == from => transfer.began,
            _ if is_free => now,
            // On a slow link, no list would ever be complete if a later one ended it.
            _ => return !self.has_list && self.wanted_of(from) == WantedAnswer::List,
        };

        // Without a limit, a member could keep this node from all others with endless pages. It
        // grows, because each further list slows down those that are arriving.
        let lists: u32 = self.contacts.iter().map(|contact| contact.lists_asked).sum();
        let limit = began + TRANSFER_MAX * lists.clamp(1, 100).pow(2);
        self.transfer = Some(Transfer { from, began, stalls_at: (now + STALL_MAX).min(limit) });
        true
    }

    /// The member has admitted this node, and has sent all members that it is going to send.
    pub(crate) fn on_admitted(&mut self, peer: Peer, state: PeerState) {
        self.has_list |= state == PeerState::Synced;
        self.has_met_searcher |= state == PeerState::Searching;

        let Some(contact) = self.contact(peer.addr) else { return };
        let new = MemberAdmission::new(peer.id, state);
        let admission = match contact.answer {
            // A poll must not make the node that may bootstrap forget what this member has said.
            LastAnswer::Member(known) if (known.id, known.peer) == (peer.id, state) => known,
            // It contradicts itself. Without the wait for a round, the two would do so without end.
            LastAnswer::Offer(_) if state == PeerState::Searching => {
                MemberAdmission { state_asked: Some(contact.last_asked), ..new }
            }
            _ => new,
        };
        self.on_answer(peer.addr, LastAnswer::Member(admission));
    }

    /// A synced member has sent its list in answer to a command. If it did not count as a source, this
    /// node would start a cluster before the state has arrived.
    pub(crate) fn on_other_list(&mut self, peer: Peer) {
        self.has_list = true;
        self.on_peer(peer, PeerState::Synced);
    }

    /// A member has sent all of its state. Returns whether this node is synced by that.
    pub(crate) fn on_state_received(&mut self, peer: NodeId, in_sync: InSync) -> bool {
        for contact in &mut self.contacts {
            if let LastAnswer::Member(admission) = &mut contact.answer
                && admission.id == peer
            {
                admission.in_sync = Some(in_sync);
            }
        }
        in_sync == InSync::Yes && self.has_list
    }

    /// This node has learned in another way how far a member has come.
    pub(crate) fn on_peer(&mut self, peer: Peer, state: PeerState) {
        match state {
            PeerState::Searching => {
                self.has_met_searcher = true;
                self.serves_newcomer |= peer.id < self.me && !self.roster.names(peer.id);
                self.roster.on_searcher(peer.id);
            }
            PeerState::Synced => {
                let contact = self.enlist(peer.addr, Weight::Poll);
                contact.answer = LastAnswer::Offer(peer.id);
                if contact.request != RequestStage::Pending {
                    contact.request = RequestStage::Ended;
                }
            }
        }
    }

    fn on_answer(&mut self, addr: SocketAddr, answer: LastAnswer) {
        let counts = self.roster.contains(addr) || self.roster.is_empty();
        match answer {
            LastAnswer::Failure(reason @ (JoinFailure::NoSharedKey | JoinFailure::Certificate))
                if counts =>
            {
                self.rejecting.insert(addr, reason)
            }
            _ => self.rejecting.remove(&addr),
        };

        let was_transfer = self.transfer.take_if(|transfer| transfer.from == addr).is_some();
        let Some(contact) = self.contact(addr) else { return };

        // The member has called back while its earlier answer was on the way.
        let is_outdated = matches!(contact.answer, LastAnswer::Offer(_))
            && matches!(
                answer,
                LastAnswer::Member(MemberAdmission { peer: PeerState::Searching, .. })
            )
            && !was_transfer;

        contact.request = RequestStage::Ended;
        if !is_outdated {
            contact.answer = answer;
        }
    }
}

/// So often a seed is asked again at once, before this node takes it for itself. A balancer that
/// chooses at random between this node and one member misleads it once in 100,000 starts.
const OWN_ANSWERS_MAX: u32 = 16;
const TRANSFER_MAX: Duration = Duration::from_secs(60);
