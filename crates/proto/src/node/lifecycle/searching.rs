//! Finds the cluster after a start. The node contacts all addresses that it knows until a member
//! that is in sync has sent it the state. If there is no such member because all nodes have just
//! started, the one with the lowest id starts the cluster and the others sync with it.
//!
//! A new node that reaches no seed does not start a cluster, unless it is a seed itself. Otherwise a
//! wrong address would create a cluster of one node that looks healthy. With
//! `seed_majority`, a node without state also needs an answer from most of its seeds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::InSync;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::{Reason, SyncPurpose};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::io::{Alarm, CommandError, JoinFailure, Reply};
use crate::membership::table::Slot;
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::joining::{PARALLEL_MAX, SEARCH};
use crate::node::lifecycle::member_lists::MemberLists;

/// The first rounds are fast so that nodes that start together find each other soon. Later rounds
/// are slower to spare the network.
const ROUND: Duration = Duration::from_millis(250);
const QUICK_ROUNDS: u32 = 8;
const LATER_ROUND: Duration = Duration::from_secs(1);
/// A silent address may belong to a member behind a partition. A node without any state waits this
/// long for an answer before it starts a new cluster.
const SILENCE: Duration = Duration::from_secs(30);
/// A process that refuses connections may be about to start, and its disk may hold the state of the
/// cluster. A node without any state waits this long for it.
const STARTING: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct SeedSearch {
    candidates: Vec<Candidate>,
    /// Index at which the next round continues.
    turn: usize,
    rounds: u32,
    began: Time,
    /// This node is one of its own seeds, so it may start a cluster alone.
    is_seed: bool,
    /// Some seeds are names without an address.
    unresolved: bool,
    /// When the next round is due.
    pub at: Time,
    /// This node has already announced in this round that it replaces an older identity.
    pub replaced_old: bool,
    /// In this round, this node has already requested the state of the member with the lowest id.
    asked_lowest: bool,
    pub lists: MemberLists,
}

#[derive(Debug)]
struct Candidate {
    addr: SocketAddr,
    /// The address comes from the disk, not from the settings.
    remembered: bool,
    /// A join request to this address is pending.
    pending: bool,
    last_result: SeedState,
}

/// The last result for an address.
#[derive(Clone, Copy, Debug)]
enum SeedState {
    Nothing,
    Failure(JoinFailure),
    /// This member admitted us.
    Member {
        id: NodeId,
        /// Whether the member said it was in sync when it had sent its state.
        in_sync: Option<InSync>,
        /// Its state was requested in this round.
        asked: bool,
    },
}

impl SeedSearch {
    pub(crate) fn new(now: Time) -> SeedSearch {
        SeedSearch {
            candidates: Vec::new(),
            turn: 0,
            rounds: 0,
            began: now,
            is_seed: false,
            unresolved: false,
            at: now,
            replaced_old: false,
            asked_lowest: false,
            lists: MemberLists::default(),
        }
    }

    /// Adds addresses to contact. Seeds come before remembered members, because there may be many
    /// of those.
    pub(crate) fn add(&mut self, addrs: &[SocketAddr], remembered: bool) {
        if !remembered {
            self.candidates.retain(|candidate| !addrs.contains(&candidate.addr));
            self.turn = 0;
        }
        let candidate =
            |&addr| Candidate { addr, remembered, pending: false, last_result: SeedState::Nothing };
        let at = if remembered { self.candidates.len() } else { 0 };
        self.candidates.splice(at..at, addrs.iter().map(candidate));
    }

    fn candidate(&mut self, addr: SocketAddr) -> Option<&mut Candidate> {
        self.candidates.iter_mut().find(|candidate| candidate.addr == addr)
    }

    pub(crate) fn is_remembered(&self, addr: SocketAddr) -> bool {
        self.candidates.iter().any(|candidate| candidate.addr == addr && candidate.remembered)
    }

    pub(crate) fn has_seed_timed_out(&self, addr: SocketAddr) -> bool {
        self.candidates.iter().any(|candidate| {
            candidate.addr == addr
                && !candidate.remembered
                && matches!(candidate.last_result, SeedState::Failure(JoinFailure::Timeout))
        })
    }

    /// The answer from this address decided nothing.
    pub(crate) fn ask_again(&mut self, addr: SocketAddr) {
        if let Some(candidate) = self.candidate(addr) {
            (candidate.pending, candidate.last_result) = (false, SeedState::Nothing);
        }
    }

    /// The number of seeds that have admitted this node or are this node, and the number of the
    /// others. A node that answers at several addresses counts once.
    fn count_seeds(&self) -> (usize, usize) {
        let (mut met, mut others) = (BTreeSet::new(), 0);
        for candidate in self.candidates.iter().filter(|candidate| !candidate.remembered) {
            match candidate.last_result {
                SeedState::Member { id, .. } => drop(met.insert(id)),
                SeedState::Nothing | SeedState::Failure(_) => others += 1,
            }
        }
        (met.len() + usize::from(self.is_seed), others)
    }

    /// Drops the seeds. Those that have admitted this node stay as known members.
    fn drop_seeds(&mut self) {
        let is_member = |c: &Candidate| matches!(c.last_result, SeedState::Member { .. });
        self.candidates.retain(|candidate| candidate.remembered || is_member(candidate));
        self.candidates.iter_mut().for_each(|candidate| candidate.remembered = true);
        self.is_seed = false;
    }

    /// Drops an address that turned out to be our own.
    pub(crate) fn remove(&mut self, addr: SocketAddr) {
        self.is_seed |= self.candidate(addr).is_some_and(|candidate| !candidate.remembered);
        self.candidates.retain(|candidate| candidate.addr != addr);
    }

    pub(crate) fn failed(&mut self, addr: SocketAddr, reason: JoinFailure) {
        if let Some(candidate) = self.candidate(addr) {
            (candidate.pending, candidate.last_result) = (false, SeedState::Failure(reason));
        }
    }

    /// Records that a member admitted this node. That member knows all others, so remembered
    /// addresses that were not contacted yet are dropped. Returns whether this is the first
    /// admission.
    pub(crate) fn on_admitted(&mut self, addr: SocketAddr, id: NodeId) -> bool {
        let first =
            !self.candidates.iter().any(|p| matches!(p.last_result, SeedState::Member { .. }));
        if let Some(candidate) = self.candidate(addr) {
            (candidate.pending, candidate.last_result) =
                (false, SeedState::Member { id, in_sync: None, asked: false });
        }
        let unasked = |p: &Candidate| !p.pending && matches!(p.last_result, SeedState::Nothing);
        self.candidates.retain(|candidate| !(candidate.remembered && unasked(candidate)));
        first
    }

    /// Why the cluster refuses to admit this node, if it does.
    pub(crate) fn refused(&self) -> Option<JoinFailure> {
        self.candidates.iter().find_map(|candidate| match candidate.last_result {
            SeedState::Failure(reason @ (JoinFailure::NameTaken | JoinFailure::IdentityTaken)) => {
                Some(reason)
            }
            _ => None,
        })
    }

    /// The first address and why it does not answer, if none does.
    pub(crate) fn no_answer(&self) -> Option<(Option<SocketAddr>, JoinFailure)> {
        let mut first = None;
        for candidate in &self.candidates {
            match candidate.last_result {
                SeedState::Failure(reason) => {
                    first = first.or(Some((Some(candidate.addr), reason)));
                }
                SeedState::Nothing | SeedState::Member { .. } => return None,
            }
        }
        first.or(self.unresolved.then_some((None, JoinFailure::Unresolved)))
    }

    /// Starts a round and returns the addresses to contact in it. While one member is still being
    /// asked, the others keep their turn: on a slow network the last would never get one.
    fn next_round(
        &mut self,
        now: Time,
        is_asking: bool,
        is_live: impl Fn(NodeId) -> bool,
    ) -> Vec<SocketAddr> {
        self.rounds += 1;
        self.replaced_old = false;
        self.asked_lowest &= is_asking;
        self.at = now + if self.rounds < QUICK_ROUNDS { ROUND } else { LATER_ROUND };
        for candidate in &mut self.candidates {
            match &mut candidate.last_result {
                SeedState::Member { id, .. } if !is_live(*id) => {
                    candidate.last_result = SeedState::Nothing;
                }
                SeedState::Member { asked, .. } => *asked &= is_asking,
                SeedState::Nothing | SeedState::Failure(_) => {}
            }
        }
        let n = self.candidates.len();
        let mut free = PARALLEL_MAX - self.candidates.iter().filter(|p| p.pending).count();
        let mut due = Vec::new();
        let first = self.turn;
        for at in (0..n).map(|i| (first + i) % n) {
            let candidate = &mut self.candidates[at];
            if free > 0
                && !candidate.pending
                && !matches!(candidate.last_result, SeedState::Member { .. })
            {
                candidate.pending = true;
                due.push(candidate.addr);
                free -= 1;
                self.turn = at + 1;
            }
        }
        due
    }

    /// Moves the members that were asked for the state, and did not give it, behind the others.
    fn pass_over_silent(&mut self) {
        self.candidates.sort_by_key(|candidate| {
            matches!(candidate.last_result, SeedState::Member { asked: true, in_sync: None, .. })
        });
    }

    /// The next member to request the state from. Each member is asked once per round.
    fn next_member(&mut self) -> Option<(NodeId, SocketAddr)> {
        self.candidates.iter_mut().find_map(|candidate| match &mut candidate.last_result {
            SeedState::Member { id, asked, .. } if !*asked => {
                *asked = true;
                Some((*id, candidate.addr))
            }
            _ => None,
        })
    }

    fn on_state_received(&mut self, peer: NodeId, status: InSync) {
        for candidate in &mut self.candidates {
            if let SeedState::Member { id, in_sync, .. } = &mut candidate.last_result
                && *id == peer
            {
                *in_sync = Some(status);
            }
        }
    }
}

impl Candidate {
    /// Whether this address can be ignored when deciding to start a new cluster: it has answered,
    /// or was silent for long enough.
    fn is_asked(&self, waited: Duration, has_state: bool) -> bool {
        match self.last_result {
            SeedState::Nothing => false,
            SeedState::Member { in_sync, .. } => in_sync.is_some(),
            SeedState::Failure(reason) => match reason {
                JoinFailure::Refused => has_state || waited >= STARTING,
                JoinFailure::Foreign | JoinFailure::NoAddress | JoinFailure::Unresolved => true,
                JoinFailure::NameTaken
                | JoinFailure::IdentityTaken
                | JoinFailure::NoSharedKey
                | JoinFailure::Certificate => false,
                JoinFailure::Timeout => has_state || waited >= SILENCE,
                JoinFailure::Broken => waited >= SILENCE,
            },
        }
    }

    fn may_find_others(&self) -> bool {
        matches!(self.last_result, SeedState::Member { in_sync: Some(InSync::NotYet), .. })
    }
}

impl LifecycleCx<'_> {
    /// Looks for the cluster at these addresses. The node does not count as synced until it is
    /// found.
    pub(crate) fn search(&mut self, addrs: &[SocketAddr], remembered: bool) {
        let (now, own) = (self.env.now.mono, self.swim.me().addr);
        let is_seed = !remembered && addrs.contains(&own);
        // Several remembered identities can share one address.
        let mut known = BTreeSet::from([own]);
        let addrs: Vec<SocketAddr> =
            addrs.iter().copied().filter(|&addr| known.insert(addr)).collect();
        if addrs.is_empty() && self.lifecycle.joins.search.is_none() {
            return;
        }
        self.swim().on_search_begun();
        let search = self.lifecycle.joins.search.get_or_insert_with(|| {
            let mut search = SeedSearch::new(now);
            if !self.swim.is_synced() {
                // Until this node is synced, only the search contacts its earlier seeds.
                let seeds = self.swim.seeds();
                search.add(&Vec::from_iter(seeds.filter(|&addr| known.insert(addr))), false);
            }
            search
        });
        search.is_seed |= is_seed;
        search.add(&addrs, remembered);
        search.at = now;
    }

    /// Replaces the seeds. A node that is still looking for its cluster looks there from now on.
    pub(crate) fn set_seeds(&mut self, addrs: Vec<SocketAddr>) -> Result<Reply, CommandError> {
        self.swim().set_seeds(addrs.clone())?;
        if let Some(search) = &mut self.lifecycle.joins.search {
            search.drop_seeds();
            search.unresolved = self.lifecycle.joins.unresolved_seeds > 0;
            // A node that is ready stays ready while it looks for more members.
            let synced = self.swim.is_synced();
            self.search(&addrs, false);
            self.swim.set_synced(synced);
        }
        Ok(Reply::Done)
    }

    /// Begins the search before the names of the seeds have addresses.
    pub(crate) fn await_seeds(&mut self) -> Result<Reply, CommandError> {
        let now = self.env.now.mono;
        self.swim().on_search_begun();
        // The addresses that are known come next, with `Join`.
        let later = || SeedSearch { at: now + ROUND, ..SeedSearch::new(now) };
        self.lifecycle.joins.search.get_or_insert_with(later).unresolved = true;
        Ok(Reply::Done)
    }

    pub(crate) fn run_search(&mut self) {
        let now = self.env.now.mono;
        if self.lifecycle.joins.search.as_ref().is_none_or(|search| now < search.at) {
            return;
        }
        let is_asking = self.replica.is_asking_for_state();
        let Some(search) = &mut self.lifecycle.joins.search else { return };
        // Addresses that do not answer need not delay this node: `contact_seed` keeps trying the
        // seeds, and members that list a lost node contact it.
        let found =
            self.swim.is_synced() && !self.swim.table().live().is_empty() && search.rounds > 0;
        if found && search.candidates.iter().any(|candidate| candidate.pending) {
            search.at = now + ROUND;
            return;
        }
        let nobody_to_ask = search.candidates.is_empty() && (search.is_seed || !search.unresolved);
        if found || nobody_to_ask {
            search.at = now + LATER_ROUND;
            self.start_cluster();
            if !self.swim.is_synced() {
                return;
            }
            self.lifecycle.joins.search = None;
            // Contact a seed soon: a node that has only just started may have found another part of
            // the cluster.
            self.swim.contact_seed_soon();
            return;
        }
        // Otherwise one member that withholds the state would be the only one that is ever asked.
        if self.env.guard.is_some() && !is_asking {
            search.pass_over_silent();
        }
        let table = self.swim.table();
        let is_live = |id| table.find(id).is_some_and(|slot| table.is_live(slot));
        for addr in search.next_round(now, is_asking, is_live) {
            self.send_join(SEARCH, addr);
        }
        self.ask_for_state();
        self.start_cluster_if_alone();
    }

    /// Requests the state from one member at a time, so that it is not transferred twice.
    pub(crate) fn ask_for_state(&mut self) {
        let may_ask = self.replica().may_start_sync(Reason::Search);
        let lowest = self.lowest_peer().filter(|&(id, _)| id < self.env.id);
        let Some(search) = self.lifecycle.joins.search.as_mut().filter(|_| may_ask) else {
            return;
        };
        let next = search
            .next_member()
            .or_else(|| lowest.filter(|_| !std::mem::replace(&mut search.asked_lowest, true)));
        if let Some((peer, addr)) = next {
            self.replica().start_download(Peer { id: peer, addr }, SyncPurpose::Joining);
        }
    }

    /// A member has sent all of its state and said whether it is in sync itself.
    pub(crate) fn on_state_received(&mut self, peer: NodeId, in_sync: InSync) {
        if in_sync == InSync::Yes && self.lacks_members() {
            return self.ask_for_members(peer);
        }

        self.swim.set_synced(self.swim.is_synced() || in_sync == InSync::Yes);
        if self.swim.is_synced() {
            return;
        }
        if let Some(search) = &mut self.lifecycle.joins.search {
            search.on_state_received(peer, in_sync);
        }
        self.ask_for_state();
        self.start_cluster_if_alone();
    }

    fn lacks_members(&self) -> bool {
        let search = self.lifecycle.joins.search.as_ref();
        !self.swim.is_synced() && search.is_some_and(|search| !search.lists.has_complete())
    }

    /// Repeats the join at a peer that has found its cluster since it has admitted this node.
    fn ask_for_members(&mut self, peer: NodeId) {
        let search = self.lifecycle.joins.search.as_mut().expect("only a search lacks members");
        // With `Yes`, this node would take its search for over, and could start a second cluster.
        search.on_state_received(peer, InSync::NotYet);

        if let Some(slot) = self.swim.slot_of(peer)
            && search.lists.may_ask_again(self.env.now.mono)
        {
            search.asked_lowest = false;
            self.send_join(SEARCH, self.swim.table().addr(slot));
        }
    }

    /// Starts a new cluster if every address was tried, no member is in sync or may still find one
    /// that is, and this node has the lowest id.
    pub(crate) fn start_cluster_if_alone(&mut self) {
        let is_lowest = self.lowest_peer().is_none_or(|(id, _)| self.env.id < id);
        let may_find = |candidate: &Candidate| candidate.may_find_others();
        let search = self.lifecycle.joins.search.as_ref();
        let over = search.is_some_and(|search| !search.candidates.iter().any(may_find));
        let begins = is_lowest && over && self.in_sync() == InSync::NoMemberIs && self.may_begin();
        if begins {
            self.start_cluster();
        } else if !self.swim.is_synced()
            && let Some(search) = &self.lifecycle.joins.search
            && let (None, Some((addr, reason))) = (search.refused(), search.no_answer())
        {
            self.env.alarm(Alarm::NoSeed { addr, reason });
        }
    }

    /// Whether this node has met a member, has been in a cluster before, or is a seed itself.
    fn may_begin(&self) -> bool {
        let is_seed = self.lifecycle.joins.search.as_ref().is_some_and(|search| search.is_seed);
        let was_member = self.lifecycle.joins.remembers_members() || self.has_state();
        is_seed || was_member || !self.swim.table().live().is_empty()
    }

    /// Declares this node synced: its own state is the state of the cluster. With `seed_majority`,
    /// it may have to wait instead.
    fn start_cluster(&mut self) {
        if self.swim.is_synced() {
            return;
        }
        if let Some((answered, seeds)) = self.minority_of_seeds() {
            if self.env.config.seed_majority {
                return self.env.alarm(Alarm::TooFewSeeds { answered, seeds });
            }
            self.env.alarm(Alarm::StartedAlone { answered, seeds });
        } else if self.swim.table().live().is_empty() && self.swim.absent().next().is_some() {
            self.env.alarm(Alarm::Alone { id: self.env.id });
        }
        self.replica.on_cluster_started();
        self.swim.set_synced(true);
    }

    /// How many of its seeds have answered a node without state, and how many there are, unless
    /// most have. The others may be a running cluster behind a partition.
    fn minority_of_seeds(&self) -> Option<(usize, usize)> {
        let search = self.lifecycle.joins.search.as_ref()?;
        let (answered, silent) = search.count_seeds();
        let missing = silent + self.lifecycle.joins.unresolved_seeds.max(search.unresolved.into());
        (!self.has_state() && missing > 0 && answered <= missing)
            .then_some((answered, answered + missing))
    }

    /// What this node reports about its own progress to a peer that syncs with it.
    pub(crate) fn in_sync(&self) -> InSync {
        let has_state = self.has_state();
        match &self.lifecycle.joins.search {
            Some(search) if !self.swim.is_synced() => {
                let waited = self.env.now.mono.since(search.began);
                let over =
                    search.candidates.iter().all(|candidate| candidate.is_asked(waited, has_state));
                if over { InSync::NoMemberIs } else { InSync::NotYet }
            }
            _ if self.replica.is_fetching_records(self.swim) => InSync::NotYet,
            _ => InSync::Yes,
        }
    }

    fn has_state(&self) -> bool {
        !self.replica.store().vector().is_empty() || self.majority.has_returned(self.swim)
    }

    fn lowest_peer(&self) -> Option<(NodeId, SocketAddr)> {
        // A member that is still listed at the address of this node is gone.
        let elsewhere = |&&slot: &&Slot| self.swim.table().addr(slot) != self.swim.me().addr;
        let peers = self.swim.table().live().iter().filter(elsewhere);
        peers.map(|&slot| (self.swim.table().id(slot), self.swim.table().addr(slot))).min()
    }
}
