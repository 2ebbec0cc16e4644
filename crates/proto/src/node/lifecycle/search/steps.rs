//! Chooses the next request of the search, and plans those that a round repeats.

use std::net::SocketAddr;
use std::time::Duration;

use super::contact::{LastAnswer, MemberAdmission, RequestStage, SearchContact, TimedOut, Weight};
use super::{
    ClusterSearch, ContactOrigin, JOIN_REQUEST_TIMEOUT, PARALLEL_MAX, PeerState, ROUND,
    SearchSituation, SearchStep, Transfer, WantedAnswer, is_found,
};
use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::base::rng::Rng;
use crate::base::time::Time;

impl ClusterSearch {
    /// When a step may be due, if nothing happens until then.
    pub(crate) fn deadline(&self, now: Time) -> Time {
        self.next_round.min(now + ROUND)
    }

    /// Stops waiting for the member with the lowest id if it makes no progress.
    pub(crate) fn review_wait(&mut self, situation: &SearchSituation<'_>) {
        let SearchSituation { lowest, stall, now, own, .. } = *situation;
        let waits = self.is_returning() && own == PeerState::Searching;

        if waits && let Some(skipped) = self.patience.wait_for(lowest, stall, now) {
            self.pass_began = now;
            if let Some(addr) = self.roster.address_of(skipped) {
                self.enlist(addr, Weight::Poll).weight = Weight::Poll;
            }
        }
    }

    /// Begins a round if one is due, and says whether it has. `peer` is a random live member.
    pub(crate) fn run_round(
        &mut self,
        situation: &SearchSituation<'_>,
        rng: &mut Rng,
        peer: Option<SocketAddr>,
    ) -> bool {
        let now = situation.now;
        if now < self.next_round {
            return false;
        }

        // All others wait for the lowest member, and its requests are too few to matter.
        let leads = situation.lowest.is_none() && situation.live_peers > 0;
        let is_busy = |seed: &SearchContact| seed.last_timeout == Some(TimedOut::Busy);
        let longest = match leads {
            true => 2 * ROUND,
            // The polls of a fleet would take the CPU time that its seeds lack.
            false if self.seeds().any(is_busy) => BUSY_PAUSE_MAX,
            false => PAUSE_MAX,
        };
        let pause = (now.since(self.began) / 2).clamp(ROUND, longest);
        self.round_began = now;
        self.next_round = now + pause.mul_f64(1.0 - JITTER * rng.unit());

        for contact in &mut self.contacts {
            if contact.admission().is_some_and(|admission| !(situation.is_live)(admission.id)) {
                contact.answer = LastAnswer::Nothing;
            }
        }

        if !is_found(situation) && !self.has_source(situation) {
            self.plan_repeats(situation);
            self.plan_polls(situation, rng, peer);
        }
        true
    }

    /// The next request to send. The caller asks again until there is none.
    pub(crate) fn next_step(
        &mut self,
        situation: &SearchSituation<'_>,
        rng: &mut Rng,
    ) -> Option<SearchStep> {
        self.accept_offers(situation);

        if let Some(addr) = self.next_list(situation.now) {
            return Some(self.ask(addr, WantedAnswer::List, situation.now));
        }
        if let Some(peer) = self.next_download(situation) {
            return Some(SearchStep::Download(peer));
        }

        let addr = self.next_address(situation, rng)?;
        Some(self.ask(addr, self.wanted_first(addr), situation.now))
    }

    /// A single request asks for the list at once, which matters where each connection is slow.
    fn wanted_first(&self, addr: SocketAddr) -> WantedAnswer {
        let is_single = self.contacts.iter().all(|it| it.request != RequestStage::Pending);
        let is_slow_seed =
            is_single && !self.has_list && self.timeout_for(addr) > JOIN_REQUEST_TIMEOUT;
        // A balancer that takes turns would lead each request for the list back to this node.
        let is_balancer =
            !self.has_list && self.contacts.iter().any(|it| it.addr == addr && it.own_answers > 0);
        match !self.has_asked || is_slow_seed || is_balancer {
            true => WantedAnswer::List,
            false => WantedAnswer::Status,
        }
    }

    fn ask(&mut self, addr: SocketAddr, wanted: WantedAnswer, now: Time) -> SearchStep {
        let contact = self.contact(addr).expect("only contacts are asked");
        assert!(contact.request != RequestStage::Pending, "an address has one request at a time");
        contact.request = RequestStage::Pending;
        contact.first_asked = contact.first_asked.min(now);
        contact.last_asked = now;
        contact.wanted = wanted;
        contact.is_connected = false;

        if wanted == WantedAnswer::List {
            contact.lists_asked += 1;
            let has_offered = matches!(contact.answer, LastAnswer::Offer(_));
            let patience = if has_offered { JOIN_REQUEST_TIMEOUT } else { ROUND };
            self.transfer = Some(Transfer { from: addr, began: now, stalls_at: now + patience });
        }
        self.has_asked = true;
        SearchStep::Join(addr, wanted)
    }

    /// One list is enough, unless a seed is not on it: that may belong to another part of the cluster.
    fn accept_offers(&mut self, situation: &SearchSituation<'_>) {
        for contact in self.contacts.iter_mut().filter(|_| self.has_list) {
            let LastAnswer::Offer(id) = contact.answer else { continue };
            let is_ordinary = contact.origin == ContactOrigin::Member && situation.live_peers > 0;

            if is_ordinary || (situation.is_live)(id) {
                let has_state = situation.own == PeerState::Synced;
                let in_sync = has_state.then_some(InSync::Yes);
                let admission =
                    MemberAdmission { in_sync, ..MemberAdmission::new(id, PeerState::Synced) };
                contact.answer = LastAnswer::Member(admission);
            }
        }
    }

    fn next_list(&self, now: Time) -> Option<SocketAddr> {
        let offers = self.contacts.iter().filter(|contact| {
            matches!(contact.answer, LastAnswer::Offer(_))
                && contact.request != RequestStage::Pending
        });

        // A member that keeps offering and never sends must not come first. All nodes ask the seeds
        // and the lowest ids, so those should send the fewest lists.
        let best = offers.min_by_key(|contact| (contact.lists_asked, contact.weight))?;
        (!self.is_receiving_list(now)).then_some(best.addr)
    }

    /// The state is requested from one member at a time, so that it is not transferred twice, and in
    /// turn, so that a member that withholds it is not the only one that is ever asked.
    fn next_download(&mut self, situation: &SearchSituation<'_>) -> Option<Peer> {
        // A download takes long to time out, so another member is asked beside one that is stuck.
        let running = self.download.filter(|_| situation.is_downloading);
        let is_stuck =
            |(_, began)| self.patience.is_stuck_since(began, situation.stall, situation.now);
        if situation.is_downloading && !running.is_some_and(is_stuck) {
            return None;
        }

        let is_due = |admission: &MemberAdmission| match situation.own {
            _ if running.is_some_and(|(member, _)| member == admission.id) => false,
            PeerState::Searching => admission.state_asked < Some(self.round_began),
            PeerState::Synced => admission.state_asked.is_none() && admission.in_sync.is_none(),
        };
        let wanted = self.contacts.iter().filter_map(|contact| {
            Some((self.wanted_state(contact, situation).filter(is_due)?, contact.addr))
        });
        let (admission, addr) = wanted.min_by_key(|(admission, _)| {
            (
                self.skips(admission.id),
                admission.state_asked,
                admission.peer == PeerState::Searching,
            )
        })?;

        self.download = Some((admission.id, situation.now));
        let state_asked = Some(situation.now);
        let contact = self.contact(addr).expect("it was found above");
        contact.answer = LastAnswer::Member(MemberAdmission { state_asked, ..admission });
        Some(Peer { id: admission.id, addr })
    }

    /// A member that is searching too is asked for its state only on behalf of a bootstrap, or if it is
    /// known just as a seed. Each answer says whether it has found a cluster meanwhile.
    pub(super) fn wanted_state(
        &self,
        contact: &SearchContact,
        situation: &SearchSituation<'_>,
    ) -> Option<MemberAdmission> {
        let admission = contact.admission()?;
        let is_source = situation.lowest.is_none()
            || self.serves_newcomer
            || !self.roster.contains(contact.addr);

        let gathers = contact.weight == Weight::Required && is_source;
        let is_wanted = gathers && situation.own == PeerState::Searching;
        (is_wanted || admission.peer == PeerState::Synced).then_some(admission)
    }

    fn next_address(
        &mut self,
        situation: &SearchSituation<'_>,
        rng: &mut Rng,
    ) -> Option<SocketAddr> {
        let now = situation.now;
        let awaited = self.contacts.iter().filter(|contact| contact.is_awaited(now)).count();
        let pending = self.contacts.iter().filter(|it| it.request == RequestStage::Pending).count();

        self.is_widened |= self.has_asked && awaited == 0;
        let width = if self.is_widened { PARALLEL_MAX } else { 1 };
        if awaited >= width || pending >= PENDING_MAX || self.is_receiving_list(now) {
            return None;
        }

        if is_found(situation) {
            return self.next_seed(rng);
        }
        if self.has_source(situation) {
            return None;
        }

        let due = self.contacts.iter().find(|contact| contact.request == RequestStage::Due);
        due.map(|contact| contact.addr).or_else(|| self.next_unasked(situation, rng))
    }

    fn next_seed(&self, rng: &mut Rng) -> Option<SocketAddr> {
        let unasked = Vec::from_iter(self.unasked_seeds().map(|contact| contact.addr));
        (!unasked.is_empty()).then(|| unasked[rng.index(unasked.len())])
    }

    fn next_unasked(
        &mut self,
        situation: &SearchSituation<'_>,
        rng: &mut Rng,
    ) -> Option<SocketAddr> {
        // Every member would give the same refusal.
        if self.refused().is_some() {
            return self.next_seed(rng);
        }

        while let Some(addr) = self.roster.next_of_sample() {
            if self.enlist(addr, Weight::Optional).is_new() {
                return Some(addr);
            }
        }

        // If the sample has a synced member, the seeds and the lowest ids need not send a list.
        let is_sampling = self
            .contacts
            .iter()
            .any(|contact| contact.weight == Weight::Optional && contact.is_awaited(situation.now));
        if is_sampling && self.roster.is_at_start() {
            return None;
        }

        self.next_seed(rng).or_else(|| self.next_by_id(situation))
    }

    fn next_by_id(&mut self, situation: &SearchSituation<'_>) -> Option<SocketAddr> {
        while let Some(upcoming) = self.roster.upcoming().filter(|_| !self.defers(situation)) {
            if upcoming.id < self.me && !self.has_room_for_lower(situation.now) {
                return None;
            }

            self.patience.on_new_member_asked(situation.now);
            let Some((member, weight)) = self.roster.next_by_id(self.me) else { continue };
            if self.enlist(member.addr, weight).is_new() {
                return Some(member.addr);
            }
        }
        None
    }

    /// The whole fleet asks the lowest ids, so it asks more than one at a time only where hosts are down.
    fn has_room_for_lower(&self, now: Time) -> bool {
        let members =
            self.contacts.iter().filter(|contact| contact.origin == ContactOrigin::Member);
        let awaited = members.clone().filter(|contact| contact.is_awaited(now));
        let down = members.filter(|it| it.member().is_none() && !it.is_awaited(now));
        awaited.count() <= down.count()
    }

    fn plan_repeats(&mut self, situation: &SearchSituation<'_>) {
        let defers = self.defers(situation);
        let is_rejected = self.rejected(situation.live_peers).is_some();
        let is_repeated = |contact: &&SearchContact| {
            let is_needed = contact.origin == ContactOrigin::Seed && !defers
                || is_rejected && self.rejecting.contains_key(&contact.addr);
            let is_open = contact.answer == LastAnswer::Nothing || self.is_open(contact, situation);
            contact.request == RequestStage::Ended
                && contact.member().is_none()
                && (is_needed || is_open)
        };

        let repeated = self.contacts.iter().filter(is_repeated);
        let mut repeated = Vec::from_iter(repeated.map(|it| (it.last_asked, it.addr)));
        repeated.sort();

        for (_, addr) in repeated.into_iter().take(PARALLEL_MAX) {
            self.contact(addr).expect("it was found above").request = RequestStage::Due;
        }
    }

    /// A random member may have found a cluster by now, and its call may have been lost. Only the node
    /// that could bootstrap also goes on looking for those that are down.
    fn plan_polls(
        &mut self,
        situation: &SearchSituation<'_>,
        rng: &mut Rng,
        peer: Option<SocketAddr>,
    ) {
        let missing = match (situation.lowest, situation.live_peers) {
            (Some(_), _) => 0,
            (None, _) if self.roster.upcoming().is_some() => 0, // the first requests come first
            (None, 0) => PARALLEL_MAX,
            (None, _) => 1,
        };

        for addr in self.roster.draw(missing, rng).into_iter().chain(peer) {
            // The requests for its state show when it is synced.
            let contact = self.contacts.iter().find(|contact| contact.addr == addr);
            if contact.is_some_and(|contact| self.wanted_state(contact, situation).is_some()) {
                continue;
            }

            let contact = self.enlist(addr, Weight::Poll);
            if contact.request != RequestStage::Pending {
                contact.request = RequestStage::Due;
            }
        }
    }

    /// The contact at this address, with at least this weight.
    pub(super) fn enlist(&mut self, addr: SocketAddr, weight: Weight) -> &mut SearchContact {
        if self.contact(addr).is_none() {
            self.make_room();
            self.contacts.push(SearchContact::new(addr, ContactOrigin::Member, weight));
        }

        let contact = self.contact(addr).expect("it was added above");
        contact.weight = contact.weight.max(weight);
        contact
    }

    /// Among thousands of members, forgets the latest answer that decides nothing.
    fn make_room(&mut self) {
        if self.contacts.len() < CONTACTS_MAX {
            return;
        }

        let is_of_use = |contact: &SearchContact| match contact.answer {
            _ if contact.origin == ContactOrigin::Seed
                || contact.request != RequestStage::Ended =>
            {
                true
            }
            LastAnswer::Nothing | LastAnswer::Failure(_) => contact.refusal().is_some(),
            LastAnswer::Offer(_) => true,
            LastAnswer::Member(admission) => {
                admission.peer == PeerState::Synced || contact.weight == Weight::Required
            }
        };
        if let Some(place) = self.contacts.iter().rposition(|contact| !is_of_use(contact)) {
            self.contacts.remove(place);
        }
    }

    pub(super) fn contact(&mut self, addr: SocketAddr) -> Option<&mut SearchContact> {
        self.contacts.iter_mut().find(|contact| contact.addr == addr)
    }
}

pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);
const BUSY_PAUSE_MAX: Duration = Duration::from_secs(15);
/// The share by which a pause may be shorter, so that nodes that start together drift apart.
const JITTER: f64 = 0.25;
/// Requests to silent hosts leave room for the node's other requests.
const PENDING_MAX: usize = 40;
pub(super) const CONTACTS_MAX: usize = 128;
