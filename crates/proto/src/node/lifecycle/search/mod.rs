//! Decides whom a node asks after its start, and when no running cluster is left to find.
//!
//! 1. It asks one random address for the member list. Usually that member is synced, and sends it.
//! 2. Otherwise it asks up to eight addresses at once, but only whether they are synced: the rest
//!    of a random sample, the seeds, and then all remembered members by their ids (`roster.rs`).
//! 3. It fetches the list from one synced member at a time, and then the state.
//! 4. If a member with a lower id is searching too, it waits. That member, or one that has synced
//!    with it, calls back.
//! 5. Requests are repeated only in *rounds*, whose pause grows with the age of the search.
//! 6. A node with stored state does not let one host hold it up. It waits only while there is
//!    progress (`patience.rs`), and goes on past hosts with another key if they are fewer.
//!
//! `searching.rs` carries out the steps.

mod answers;
mod contact;
mod patience;
mod roster;
mod steps;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::flow::SYNC_TIMEOUT;
use crate::io::JoinFailure;
use crate::node::lifecycle::awaited_seeds::SeedAnswer;
pub(crate) use contact::{ContactOrigin, PeerState, StoredState};
use contact::{LastAnswer, MemberAdmission, RequestStage, SearchContact, TimedOut, Weight};
use patience::Patience;
use roster::Roster;

/// Addresses contacted at the same time.
pub(crate) const PARALLEL_MAX: usize = 8;
/// A longer probe period replaces this timeout, because it means that the network is slow.
pub(crate) const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(3000);
const BUSY_TIMEOUT: Duration = Duration::from_secs(40);
/// The shortest pause between rounds, so that nodes that start together find each other soon.
pub(crate) const ROUND: Duration = Duration::from_millis(250);

#[derive(Debug)]
pub(crate) struct ClusterSearch {
    me: NodeId,
    began: Time,
    /// When the pass by ids began, or went on after a member that was skipped.
    pass_began: Time,
    roster: Roster,
    patience: Patience,
    /// The addresses that last refused this node's key or certificate. `contacts` may forget them.
    rejecting: BTreeMap<SocketAddr, JoinFailure>,
    /// The seeds first.
    contacts: Vec<SearchContact>,
    /// Whether any request was sent. Only the first one asks for the list at once.
    has_asked: bool,
    /// Whether the first request was of no use.
    is_widened: bool,
    transfer: Option<Transfer>,
    /// The member whose state was requested last, and when.
    download: Option<(NodeId, Time)>,
    /// Whether a synced member has sent its whole list. Those of other nodes may lack members.
    has_list: bool,
    has_met_searcher: bool,
    /// A new node with a lower id has asked. It may bootstrap, and knows no members but through this one.
    serves_newcomer: bool,
    round_began: Time,
    next_round: Time,
    /// This node is one of its own seeds, so it may start a cluster alone.
    is_seed: bool,
}

/// The one request that fetches a member list.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    from: SocketAddr,
    began: Time,
    /// After this time, another member is asked beside it.
    stalls_at: Time,
}

/// What the search needs to know of its node.
pub(crate) struct SearchSituation<'a> {
    pub now: Time,
    pub own: PeerState,
    pub state: StoredState,
    /// Whether a download of state is running.
    pub is_downloading: bool,
    pub live_peers: usize,
    /// The live member with the lowest id that is not skipped, if that is below this node's.
    pub lowest: Option<NodeId>,
    pub is_live: &'a dyn Fn(NodeId) -> bool,
    /// After so long without progress, a request has timed out and none has followed.
    pub stall: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SearchStep {
    Join(SocketAddr, WantedAnswer),
    Download(Peer),
}

/// What a request to join asks of a synced member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WantedAnswer {
    List,
    /// Only to say that it is synced.
    Status,
}

/// Where to search.
impl ClusterSearch {
    pub(crate) fn new(me: NodeId, now: Time) -> ClusterSearch {
        ClusterSearch {
            me,
            began: now,
            pass_began: now,
            roster: Roster::default(),
            patience: Patience::new(now),
            rejecting: BTreeMap::new(),
            contacts: Vec::new(),
            has_asked: false,
            is_widened: false,
            transfer: None,
            download: None,
            has_list: false,
            has_met_searcher: false,
            serves_newcomer: false,
            round_began: now,
            next_round: now + ROUND,
            is_seed: false,
        }
    }

    pub(crate) fn remember(&mut self, members: Vec<Peer>, rng: &mut Rng) {
        self.roster = Roster::new(members, rng);
    }

    pub(crate) fn add_seeds(&mut self, addrs: &[SocketAddr]) {
        let seed = |&addr| SearchContact::new(addr, ContactOrigin::Seed, Weight::Required);
        self.contacts.retain(|contact| !addrs.contains(&contact.addr));
        self.contacts.splice(0..0, addrs.iter().map(seed));
    }

    pub(crate) fn add_self_as_seed(&mut self) {
        self.is_seed = true;
    }

    /// Those that have answered stay as known members.
    pub(crate) fn drop_seeds(&mut self) {
        self.contacts
            .retain(|contact| contact.origin != ContactOrigin::Seed || contact.member().is_some());
        self.contacts.iter_mut().for_each(|contact| contact.origin = ContactOrigin::Member);
        self.rejecting.retain(|&addr, _| self.roster.contains(addr));
        self.is_seed = false;
    }
}

/// Questions, which change nothing.
impl ClusterSearch {
    pub(crate) fn is_seed(&self) -> bool {
        self.is_seed || self.has_own_seeds()
    }

    /// Whether some seeds have only led back to this node. They may be load balancers.
    pub(crate) fn has_own_seeds(&self) -> bool {
        self.contacts.iter().any(SearchContact::leads_back)
    }

    pub(crate) fn has_list(&self) -> bool {
        self.has_list
    }

    pub(crate) fn has_addresses(&self) -> bool {
        !self.contacts.iter().all(SearchContact::leads_back) || !self.roster.is_empty()
    }

    pub(crate) fn origin_of(&self, addr: SocketAddr) -> ContactOrigin {
        let contact = self.contacts.iter().find(|contact| contact.addr == addr);
        contact.map_or(ContactOrigin::Member, |contact| contact.origin)
    }

    /// What the member at this address has said of itself when it has admitted this node.
    pub(crate) fn state_at(&self, addr: SocketAddr) -> Option<PeerState> {
        let contact = self.contacts.iter().find(|contact| contact.addr == addr)?;
        contact.admission().map(|admission| admission.peer)
    }

    pub(crate) fn wanted_of(&self, addr: SocketAddr) -> WantedAnswer {
        let contact = self.contacts.iter().find(|contact| contact.addr == addr);
        contact.map_or(WantedAnswer::Status, |contact| contact.wanted)
    }

    /// The first request is brief, because a start may wait for its failure.
    pub(crate) fn timeout_for(&self, addr: SocketAddr) -> Duration {
        let contact = self.contacts.iter().find(|contact| contact.addr == addr);
        let worth_it =
            contact.filter(|it| it.origin == ContactOrigin::Seed || it.member().is_some());
        match worth_it.and_then(|contact| contact.last_timeout) {
            None => JOIN_REQUEST_TIMEOUT,
            // Its transport may be slow to connect.
            Some(TimedOut::Silent) => SYNC_TIMEOUT,
            // Otherwise a whole fleet would queue up again and again, and leave before its turn.
            Some(TimedOut::Busy) => BUSY_TIMEOUT,
        }
    }

    /// Who has answered at each seed. `own` is the address of this node.
    pub(super) fn seed_answers(
        &self,
        own: SocketAddr,
    ) -> impl Iterator<Item = (SocketAddr, SeedAnswer)> {
        let member = |seed: &SearchContact| seed.member().or(seed.leads_back().then_some(self.me));
        let others = self.seeds().map(move |seed| (seed.addr, member(seed).ok_or(seed.failure())));
        self.is_seed.then_some((own, Ok(self.me))).into_iter().chain(others)
    }

    pub(crate) fn skips(&self, member: NodeId) -> bool {
        self.patience.skips(member)
    }

    /// An address that refuses this node's key or certificate, unless more members accept it, itself
    /// included. Otherwise a few hosts with a wrong key would serve as a cluster of their own.
    pub(crate) fn rejected(&self, live_peers: usize) -> Option<(SocketAddr, JoinFailure)> {
        let (&addr, &reason) = self.rejecting.first_key_value()?;
        (self.rejecting.len() > live_peers).then_some((addr, reason))
    }

    /// The members that have said that they are synced.
    pub(crate) fn count_synced(&self) -> usize {
        let synced = self.contacts.iter().filter(|contact| contact.is_synced());
        BTreeSet::from_iter(synced.filter_map(SearchContact::member)).len()
    }

    /// Why the cluster refuses to admit this node, if it does.
    pub(crate) fn refused(&self) -> Option<JoinFailure> {
        self.contacts.iter().find_map(SearchContact::refusal)
    }

    /// Whether all addresses were asked, and none answers.
    pub(crate) fn is_unanswered(&self) -> bool {
        let has_failed = |contact: &SearchContact| match contact.answer {
            LastAnswer::Failure(_) => true,
            LastAnswer::Nothing => contact.weight == Weight::Poll,
            LastAnswer::Offer(_) | LastAnswer::Member(_) => false,
        };
        self.roster.upcoming().is_none() && self.contacts.iter().all(has_failed)
    }

    pub(crate) fn first_failure(&self) -> Option<(SocketAddr, JoinFailure)> {
        let mut others = self.contacts.iter().filter(|contact| !contact.leads_back());
        others.find_map(|contact| Some((contact.addr, contact.failure()?)))
    }

    /// Whether this node has asked all that it has to ask, and none of them is synced.
    pub(crate) fn has_asked_all(&self, situation: &SearchSituation<'_>) -> bool {
        // Thousands of silent hosts would take minutes. Those among them that start later find this
        // node by themselves, unless its cluster is a tiny part of what they remember.
        let is_patient = situation.live_peers == 0
            || situation.now.since(self.pass_began) < JOIN_REQUEST_TIMEOUT;
        let skips_rest = |weight| weight == Weight::Optional && !is_patient;
        let has_passed_all = self.roster.weight_of_upcoming(self.me).is_none_or(skips_rest);

        let is_open = |contact: &SearchContact| {
            let awaits_state = |admission: MemberAdmission| admission.in_sync.is_none();
            // One lost packet must not make a node begin alone beside its running cluster.
            let is_last_hope = situation.live_peers == 0
                && contact.weight != Weight::Poll
                && contact.awaits_first_answer();

            self.is_open(contact, situation) && !skips_rest(contact.weight)
                || is_last_hope
                || matches!(contact.answer, LastAnswer::Offer(_))
                || contact.refusal().is_some()
                || self.wanted_state(contact, situation).is_some_and(awaits_state)
        };
        (has_passed_all || self.defers(situation)) && !self.contacts.iter().any(is_open)
    }

    /// Whether no member that this node has asked can still find a synced one, or says so in time.
    pub(crate) fn may_bootstrap(&self, situation: &SearchSituation<'_>) -> bool {
        let mut asked = self.contacts.iter().filter_map(|it| self.wanted_state(it, situation));
        let mut all_agree = || {
            asked.all(|admission| admission.in_sync == Some(InSync::NoMemberIs))
                && self.has_asked_all(situation)
        };

        situation.lowest.is_none()
            && self.rejected(situation.live_peers).is_none()
            && (all_agree() || self.gives_up(situation))
    }

    /// Whether the node is in a cluster, and has asked each seed once.
    pub(crate) fn is_over(&self, situation: &SearchSituation<'_>) -> bool {
        let is_busy = |contact: &SearchContact| {
            let is_asking =
                contact.request == RequestStage::Unasked || contact.awaits_first_answer();
            contact.origin == ContactOrigin::Seed && is_asking
                || matches!(contact.answer, LastAnswer::Offer(_))
        };

        is_found(situation)
            && self.began + ROUND <= situation.now
            && !self.contacts.iter().any(is_busy)
    }

    /// Whether some members were searching at the same time as this node.
    pub(crate) fn has_met_searchers(&self) -> bool {
        self.has_met_searcher
    }

    /// If several members are synced and none sends its state, the fault is likely to be here.
    fn gives_up(&self, situation: &SearchSituation<'_>) -> bool {
        self.is_returning()
            && self.patience.has_stalled(situation.stall, situation.now)
            && self.refused().is_none()
            && self.count_synced() <= 1
    }

    /// Whether the disk names members, and so has the state that this node has shared with them.
    fn is_returning(&self) -> bool {
        !self.roster.is_empty()
    }

    fn seeds(&self) -> impl Iterator<Item = &SearchContact> {
        self.contacts.iter().filter(|contact| contact.origin == ContactOrigin::Seed)
    }

    fn unasked_seeds(&self) -> impl Iterator<Item = &SearchContact> {
        self.seeds().filter(|seed| seed.request == RequestStage::Unasked)
    }

    fn is_open(&self, contact: &SearchContact, situation: &SearchSituation<'_>) -> bool {
        contact.is_open(situation.now, situation.now.since(self.began), situation.state)
    }

    fn is_receiving_list(&self, now: Time) -> bool {
        self.transfer.is_some_and(|transfer| now < transfer.stalls_at)
    }

    /// Whether a synced member is known that has not been slow to send its state.
    fn has_source(&self, situation: &SearchSituation<'_>) -> bool {
        self.contacts.iter().any(|contact| match contact.answer {
            LastAnswer::Nothing | LastAnswer::Failure(_) => false,
            LastAnswer::Offer(_) => true,
            LastAnswer::Member(MemberAdmission { peer, state_asked, in_sync, .. }) => {
                let is_prompt =
                    state_asked.is_none() || situation.now < contact.last_asked + PROMPT;
                peer == PeerState::Synced && in_sync.is_none() && is_prompt
            }
        })
    }

    /// Whether the pass by ids has met a member with a lower id, which goes on for both.
    fn defers(&self, situation: &SearchSituation<'_>) -> bool {
        if self.serves_newcomer && !self.roster.has_passed_lowest() {
            return false;
        }

        let mut members = self.contacts.iter().filter_map(SearchContact::admission);
        members.any(|MemberAdmission { id, .. }| {
            id < self.me && self.roster.has_passed(id) && (situation.is_live)(id) && !self.skips(id)
        })
    }
}

fn is_found(situation: &SearchSituation<'_>) -> bool {
    situation.own == PeerState::Synced && situation.live_peers > 0
}

/// If the state takes longer than this, further members are asked whether they could send it.
const PROMPT: Duration = Duration::from_secs(1);
