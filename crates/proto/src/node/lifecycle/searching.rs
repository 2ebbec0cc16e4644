//! Finds the cluster after a start, by the steps that `search/` decides. If no member is synced
//! because all nodes have just started, the one with the lowest id starts the cluster.
//!
//! A new node that reaches no seed does not start a cluster, unless it is a seed itself. Otherwise a
//! wrong address would create a cluster of one node that looks healthy. Unless `seed_majority` is
//! off, a node without state also needs an answer from most of its seeds. A node with state starts
//! none if it finds only strangers, or if its seeds are the first that it has.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::SyncPurpose;
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::io::{Alarm, CommandError, JoinFailure, Reply};
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::awaited_seeds::AwaitedSeeds;
use crate::node::lifecycle::joining::SEARCH;
use crate::node::lifecycle::search::{
    ClusterSearch, JOIN_REQUEST_TIMEOUT, PeerState, ROUND, SearchSituation, SearchStep, StoredState,
};
use crate::node::swim::Replicated;

/// A search that is under way.
#[derive(Debug)]
pub(crate) struct SeedSearch {
    pub plan: ClusterSearch,
    /// When to look for the next step.
    pub at: Time,
    /// Some seeds are names without an address.
    unresolved: bool,
    /// This node has already announced in this round that it replaces an older identity.
    pub replaced_old: bool,
    /// A part of the state that has arrived during the search does not count.
    state: StoredState,
    /// The entries that downloads had brought at the last step.
    received: u64,
    pub awaited_seeds: Option<AwaitedSeeds>,
    /// See `Joining::kept_out`.
    pub kept_out: Option<(Option<SocketAddr>, JoinFailure)>,
    /// The node has started a cluster, and goes on asking seeds that have only led back to it.
    pub only_listens: bool,
}

/// A stall is this much longer than the timeout of a request.
const STALL_MARGIN: Duration = Duration::from_secs(1);

impl SeedSearch {
    fn new(me: NodeId, state: StoredState, now: Time) -> SeedSearch {
        SeedSearch {
            plan: ClusterSearch::new(me, now),
            at: now,
            unresolved: false,
            replaced_old: false,
            state,
            received: 0,
            awaited_seeds: None,
            kept_out: None,
            only_listens: false,
        }
    }

    /// An address and why it leads to no member, if none does or too many refuse this node's key.
    pub(crate) fn no_answer(&self, live_peers: usize) -> Option<(Option<SocketAddr>, JoinFailure)> {
        let with_address = |(addr, reason)| (Some(addr), reason);
        let rejected = self.plan.rejected(live_peers).map(with_address);
        let first = self.plan.first_failure().map(with_address);
        let unresolved = self.unresolved.then_some((None, JoinFailure::Unresolved));
        rejected.or(first.or(unresolved).filter(|_| self.plan.is_unanswered()))
    }
}

impl LifecycleCx<'_> {
    /// Looks for the cluster among the members on disk.
    pub(crate) fn search_members(&mut self, mut members: Vec<Peer>) {
        members.retain(|member| member.addr != self.swim.me().addr);
        if members.is_empty() {
            return;
        }

        self.swim().on_search_begun();
        let mut search = SeedSearch::new(self.env.id, StoredState::Present, self.env.now.mono);
        search.plan.remember(members, self.gossip.peer_rng());
        self.lifecycle.joins.search = Some(search);
    }

    /// Looks for the cluster at these seeds. The node does not count as synced until it is found.
    pub(crate) fn search(&mut self, addrs: &[SocketAddr]) {
        let (now, own) = (self.env.now.mono, self.swim.me().addr);
        let is_seed = addrs.contains(&own);
        let mut known = BTreeSet::from([own]);
        let addrs: Vec<SocketAddr> =
            addrs.iter().copied().filter(|&addr| known.insert(addr)).collect();
        if addrs.is_empty() && self.lifecycle.joins.search.is_none() {
            return;
        }
        self.swim().on_search_begun();
        let state = self.stored_state();
        let search = self.lifecycle.joins.search.get_or_insert_with(|| {
            let mut search = SeedSearch::new(self.env.id, state, now);
            if !self.swim.is_synced() {
                // Until this node is synced, only the search contacts its earlier seeds.
                let seeds = self.swim.seeds();
                search.plan.add_seeds(&Vec::from_iter(seeds.filter(|&addr| known.insert(addr))));
            }
            search
        });
        if is_seed {
            search.plan.add_self_as_seed();
        }
        search.plan.add_seeds(&addrs);
        (search.at, search.only_listens) = (now, false);
    }

    /// Replaces the seeds. A node that is still looking for its cluster looks there from now on.
    pub(crate) fn set_seeds(&mut self, addrs: Vec<SocketAddr>) -> Result<Reply, CommandError> {
        self.swim().set_seeds(addrs.clone())?;
        if let Some(search) = &mut self.lifecycle.joins.search {
            search.plan.drop_seeds();
            search.unresolved = self.lifecycle.joins.unresolved_seeds > 0;
            // A node that is ready stays ready while it looks for more members.
            let synced = self.swim.is_synced();
            self.search(&addrs);
            self.swim.set_synced(synced);
        }
        Ok(Reply::Done)
    }

    /// Begins the search before the names of the seeds have addresses.
    pub(crate) fn await_seeds(&mut self) -> Result<Reply, CommandError> {
        let now = self.env.now.mono;
        self.swim().on_search_begun();
        // The addresses that are known come next, with `Join`.
        let state = self.stored_state();
        let later = || SeedSearch { at: now + ROUND, ..SeedSearch::new(self.env.id, state, now) };
        self.lifecycle.joins.search.get_or_insert_with(later).unresolved = true;
        Ok(Reply::Done)
    }

    /// Tells the search something. Its next steps follow with the timers.
    pub(crate) fn tell_search<T>(
        &mut self,
        tell: impl FnOnce(&mut ClusterSearch) -> T,
    ) -> Option<T> {
        let search = self.lifecycle.joins.search.as_mut()?;
        search.at = self.env.now.mono;
        Some(tell(&mut search.plan))
    }

    pub(crate) fn run_search(&mut self) {
        let now = self.env.now.mono;
        let Some(search) = self.lifecycle.joins.search.as_ref().filter(|it| it.at <= now) else {
            return;
        };
        let nobody_to_ask =
            !search.plan.has_addresses() && (search.plan.is_seed() || !search.unresolved);

        self.note_progress();
        self.note_removals();
        self.decide(|plan, situation, _| plan.review_wait(situation));
        self.run_round();
        while let Some(step) = self.decide(ClusterSearch::next_step) {
            match step {
                SearchStep::Join(addr, _) => self.send_join(SEARCH, addr),
                SearchStep::Download(peer) => {
                    self.replica().start_download(peer, SyncPurpose::Joining);
                }
            }
        }

        if nobody_to_ask || self.ask_search(ClusterSearch::may_bootstrap) && self.may_begin() {
            self.start_cluster();
        }
        self.report_wait();

        // Addresses that do not answer need not delay this node: `contact_seed` keeps trying the
        // seeds, and members that list a lost node contact it.
        let is_done = nobody_to_ask && self.swim.is_synced();
        let has_own_seeds = self.ask_search(|plan, _| plan.has_own_seeds());
        if is_done && !has_own_seeds || self.ask_search(ClusterSearch::is_over) {
            self.lifecycle.joins.search = None;
            // Contact a seed soon: a node that has only just started may have found another part of
            // the cluster.
            self.swim.contact_seed_soon();
        } else if let Some(search) = &mut self.lifecycle.joins.search {
            (search.at, search.only_listens) = (search.plan.deadline(now), is_done);
        }
    }

    fn note_progress(&mut self) {
        let (received, now) = (self.replica.downloaded(), self.env.now.mono);
        let search = self.lifecycle.joins.search.as_mut().expect("only a search has progress");

        if search.received < received || self.env.slow_responses.is_any_moving(now) {
            search.received = received;
            search.plan.on_progress(now);
        }
    }

    fn note_removals(&mut self) {
        let search = self.lifecycle.joins.search.as_mut().filter(|it| it.plan.has_rejections());
        let Some(search) = search else { return };

        let table = self.swim.table();
        let live = table.live().iter().map(|&slot| table.addr(slot));
        let kept = BTreeSet::from_iter(self.swim.absent().map(|(facts, _)| facts.addr).chain(live));
        search.plan.forget_rejections(|addr| !kept.contains(&addr));
    }

    fn run_round(&mut self) {
        let table = self.swim.table();
        let live = table.live();
        let peer = (!live.is_empty()).then(|| table.addr(self.gossip.choose(live)));
        let peer = peer.filter(|&addr| addr != self.swim.me().addr);

        if self.decide(|plan, situation, rng| plan.run_round(situation, rng, peer)) {
            self.lifecycle.joins.search.iter_mut().for_each(|search| search.replaced_old = false);
        }
    }

    fn decide<T>(
        &mut self,
        step: impl FnOnce(&mut ClusterSearch, &SearchSituation<'_>, &mut Rng) -> T,
    ) -> T {
        let swim = &*self.swim;
        let is_live = |id| swim.slot_of(id).is_some_and(|slot| swim.table().is_live(slot));
        let situation = self.situation(&is_live);

        let search = self.lifecycle.joins.search.as_mut().expect("only a search has steps");
        step(&mut search.plan, &situation, self.gossip.peer_rng())
    }

    /// False without a search.
    fn ask_search(
        &self,
        question: impl FnOnce(&ClusterSearch, &SearchSituation<'_>) -> bool,
    ) -> bool {
        let swim = &*self.swim;
        let is_live = |id| swim.slot_of(id).is_some_and(|slot| swim.table().is_live(slot));
        let search = self.lifecycle.joins.search.as_ref();
        search.is_some_and(|search| question(&search.plan, &self.situation(&is_live)))
    }

    fn situation<'a>(&self, is_live: &'a dyn Fn(NodeId) -> bool) -> SearchSituation<'a> {
        let search = self.lifecycle.joins.search.as_ref().expect("only a search has a situation");
        let lowest = self.swim.lowest_peer(|id| !search.plan.skips(id));
        let lowest = lowest.map(|slot| self.swim.table().id(slot));
        SearchSituation {
            now: self.env.now.mono,
            own: if self.swim.is_synced() { PeerState::Synced } else { PeerState::Searching },
            state: if self.has_state() { StoredState::Present } else { StoredState::Absent },
            is_downloading: self.replica.is_asking_for_state(),
            live_peers: self.swim.table().live().len(),
            lowest: lowest.filter(|&lowest| lowest < self.env.id),
            is_live,
            stall: JOIN_REQUEST_TIMEOUT.max(self.env.config.probe_period) + STALL_MARGIN,
        }
    }

    /// A member has sent all of its state and said whether it is in sync itself.
    pub(crate) fn on_state_received(&mut self, peer: NodeId, in_sync: InSync) {
        let state = self.stored_state();
        self.lifecycle.joins.search.iter_mut().for_each(|search| search.state = state);

        let completes = self.tell_search(|plan| plan.on_state_received(peer, in_sync));
        if self.swim.is_synced() || in_sync != InSync::Yes {
            return;
        }

        if completes.unwrap_or(true) {
            self.become_synced();
        } else if let Some(addr) = self.swim.address_of(peer) {
            // It has found its cluster since it has admitted this node, and now has all members.
            self.tell_search(|plan| plan.on_peer(Peer { id: peer, addr }, PeerState::Synced));
        }
    }

    fn become_synced(&mut self) {
        self.swim().on_synced();

        let search = self.lifecycle.joins.search.as_ref();
        if search.is_some_and(|search| search.plan.has_met_searchers()) {
            self.call_back();
        }
    }

    /// Says why this node is not synced, where an operator can help.
    fn report_wait(&mut self) {
        let awaited = self.awaited_seeds().filter(|_| self.may_begin());
        let is_kept_out = self.is_kept_out();
        let search = self.lifecycle.joins.search.as_mut().expect("only a search waits");
        let stranger = self.swim.stranger_among_seeds().map(|addr| (addr, JoinFailure::Foreign));
        let failure = stranger.or(search.plan.first_failure()).map(|(addr, why)| (Some(addr), why));
        let unresolved = search.unresolved.then_some((None, JoinFailure::Unresolved));
        search.kept_out = failure.or(unresolved).filter(|_| is_kept_out);

        let is_starting = !self.swim.is_synced() && search.plan.refused().is_none();
        search.awaited_seeds =
            awaited.filter(|it| is_starting && search.plan.count_synced() == 0 && it.has_failure());

        let live_peers = self.swim.table().live().len();
        if let Some(awaited) = search.awaited_seeds.as_ref().filter(|it| it.forbid_start()) {
            let (answered, seeds) = (awaited.answered, awaited.seeds());
            self.env.alarm(Alarm::TooFewSeeds { answered, seeds });
        } else if is_starting
            && stranger.is_none()
            && let Some((addr, reason)) = search.no_answer(live_peers)
        {
            self.env.alarm(Alarm::NoSeed { addr, reason });
        }
    }

    /// Whether this node has met a member, has been in a cluster before, or is a seed itself.
    fn may_begin(&self) -> bool {
        let search = self.lifecycle.joins.search.as_ref();
        let is_seed = search.is_some_and(|search| search.plan.is_seed());
        is_seed || self.has_state() || !self.swim.table().live().is_empty()
    }

    /// Whether this node would serve stored data that may have nothing to do with its seeds.
    fn is_kept_out(&self) -> bool {
        let search = self.lifecycle.joins.search.as_ref().expect("only a search bootstraps");
        let has_other_seeds = search.plan.has_addresses() || search.unresolved;
        let is_misplaced = self.swim.stranger_among_seeds().is_some()
            || self.swim.has_only_run_alone() && has_other_seeds;

        is_misplaced
            && search.state == StoredState::Present
            && self.env.config.durable
            && self.swim.protected_directory().is_some()
            && self.swim.table().live().is_empty()
            && !self.swim.is_synced()
    }

    /// Declares this node synced, unless it has to wait for its seeds: its own state is the state of
    /// the cluster.
    fn start_cluster(&mut self) {
        let awaited = self.awaited_seeds();
        let must_wait = awaited.as_ref().is_some_and(AwaitedSeeds::forbid_start);
        if self.swim.is_synced() || must_wait || self.is_kept_out() {
            return;
        }

        if let Some(awaited) = awaited.filter(AwaitedSeeds::are_half_or_more) {
            let (answered, seeds) = (awaited.answered, awaited.seeds());
            self.env.alarm(Alarm::StartedAlone { answered, seeds });
        } else if self.swim.table().live().is_empty() && self.misses_anybody() {
            self.env.alarm(Alarm::Alone { id: self.env.id });
        }
        if self.misses_anybody() {
            // Otherwise the same seeds would keep it out after a restart.
            self.swim().record_cluster(Vec::new());
        }
        self.env.stats.bootstraps += 1;
        self.replica.on_cluster_started();
        self.become_synced();
    }

    fn misses_anybody(&self) -> bool {
        let search = self.lifecycle.joins.search.as_ref().expect("only a search bootstraps");
        self.swim.absent().next().is_some() || search.unresolved || search.plan.has_addresses()
    }

    /// `None` if this node has state, or all its seeds have answered.
    fn awaited_seeds(&self) -> Option<AwaitedSeeds> {
        let search = self.lifecycle.joins.search.as_ref().filter(|_| !self.has_state())?;
        let answers = search.plan.seed_answers(self.swim.me().addr);
        let named = answers.map(|(addr, answer)| (self.swim.name_of_seed(addr), addr, answer));
        let unresolved = self.lifecycle.joins.unresolved_seeds.max(search.unresolved.into());
        let awaited = AwaitedSeeds::count(named, unresolved, self.env.config.seed_majority);
        (awaited.answered < awaited.seeds()).then_some(awaited)
    }

    /// What this node reports about its own progress to a peer that syncs with it.
    pub(crate) fn in_sync(&self) -> InSync {
        match &self.lifecycle.joins.search {
            Some(_) if !self.swim.is_synced() => {
                match self.ask_search(ClusterSearch::has_asked_all) {
                    true => InSync::NoMemberIs,
                    false => InSync::NotYet,
                }
            }
            _ if self.replica.is_fetching_records(self.swim) => InSync::NotYet,
            _ => InSync::Yes,
        }
    }

    fn has_state(&self) -> bool {
        let search = self.lifecycle.joins.search.as_ref();
        search.is_some_and(|search| search.state == StoredState::Present)
            || self.majority.has_returned(self.swim) && !self.swim.has_only_run_alone()
    }

    /// A cluster without keys has state too: a node stores its members once it is synced. Its own
    /// services are no state of a cluster.
    fn stored_state(&self) -> StoredState {
        match self.replica.has_shared_entries() || self.lifecycle.joins.remembers_members() {
            true => StoredState::Present,
            false => StoredState::Absent,
        }
    }
}
