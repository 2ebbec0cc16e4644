//! Joins a cluster through one address: the node asks for admission under its name, receives all
//! members, and then the state. `searching` picks the addresses and decides when the cluster is
//! found.

use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::MemberDigest;
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::SyncPurpose;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow;
use crate::io::{Alarm, CommandError, CommandId, Event, JoinFailure, Output, Reply, RequestError};
use crate::membership::table::ME;
use crate::node::env::Phase;
use crate::node::env::Source;
use crate::node::env::requests::RequestKind;
use crate::node::env::requests::{JoinPage, PendingRequest};
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::admitting::{JoinTerms, Recognition};
use crate::node::lifecycle::search::{
    ContactOrigin, JOIN_REQUEST_TIMEOUT, PARALLEL_MAX, PeerState, WantedAnswer,
};
use crate::node::lifecycle::searching::SeedSearch;
use crate::node::swim::joiners::Refusal;
use crate::node::swim::strangers::Belongs;
use crate::wire::codec::{DecodeError, Reader, put_id};
use crate::wire::frame::{Frames, kind, put_frame};

/// A join command without `retry` is answered within this time, unless members are arriving.
const JOIN_DEADLINE: Duration = Duration::from_millis(3800);
/// A node is refused while another live member has its name. It retries until a dead holder
/// must have been declared failed, and then ends: for this many probe periods, and at least for a
/// third of them after the longest suspicion.
const NAME_PERIODS: u32 = 60;
/// The limit on pending join commands.
pub(crate) const ATTEMPTS_MAX: usize = 32;
/// The attempt id that stands for the search at startup.
pub(crate) const SEARCH: u64 = 0;

#[derive(Debug, Default)]
pub(crate) struct Joins {
    /// `None` once this node has found its cluster.
    pub search: Option<SeedSearch>,
    attempts: Vec<PendingJoin>,
    next_id: u64,
    /// The members found on disk at the start, and since when this process has tried to reach them.
    remembered: (Time, Vec<NodeId>),
    /// The number of seeds whose names have no address.
    pub unresolved_seeds: usize,
}

/// A join command that waits for its result.
#[derive(Debug)]
struct PendingJoin {
    id: u64,
    command: Option<CommandId>,
    /// This node has already announced in this attempt that it replaces an older identity.
    replaced_old: bool,
    /// The number of pending requests.
    pending: usize,
    deadline: Time,
    failure: (Option<SocketAddr>, JoinFailure),
}

impl Joins {
    /// Stores the members that were known before a restart.
    pub(crate) fn remember(&mut self, others: impl Iterator<Item = NodeId>, now: Time) {
        self.remembered = (now, others.collect());
    }

    pub(crate) fn remembers_members(&self) -> bool {
        !self.remembered.1.is_empty()
    }

    fn get(&mut self, id: u64) -> Option<&mut PendingJoin> {
        self.attempts.iter_mut().find(|a| a.id == id)
    }

    fn end(&mut self, id: u64) -> Option<PendingJoin> {
        let at = self.attempts.iter().position(|a| a.id == id)?;
        Some(self.attempts.swap_remove(at))
    }

    /// Whether the node may announce that it replaces an older identity. It does so once per
    /// attempt, or per round of the search.
    fn may_replace_old(&mut self, id: u64) -> bool {
        let restated = match (id, &mut self.search) {
            (SEARCH, search) => search.as_mut().map(|search| &mut search.replaced_old),
            _ => self.attempts.iter_mut().find(|a| a.id == id).map(|a| &mut a.replaced_old),
        };
        restated.is_some_and(|restated| !std::mem::replace(restated, true))
    }

    pub(crate) fn next_deadline(&self) -> Time {
        let attempts = self.attempts.iter().map(|attempt| attempt.deadline);
        let search = self.search.as_ref().map_or(Time::NEVER, |search| search.at);
        attempts.fold(search, Time::min)
    }

    pub(crate) fn len(&self) -> usize {
        self.attempts.len()
    }

    /// Whether this node is still looking for its cluster.
    pub(crate) fn is_joining(&self) -> bool {
        self.search.as_ref().is_some_and(|search| !search.only_listens)
    }
}

impl LifecycleCx<'_> {
    pub(crate) fn join(&mut self, command: Option<CommandId>, addrs: Vec<SocketAddr>, retry: bool) {
        if retry {
            self.swim.add_seeds(&addrs);
            self.swim().record_seeds();
            self.search(&addrs);
            return self.reply_join(command, Ok(0));
        }
        let own = self.swim.me().addr;
        let addrs: Vec<SocketAddr> = addrs.into_iter().filter(|&a| a != own).collect();
        if addrs.is_empty() {
            return self.reply_join(command, Err((None, JoinFailure::NoAddress)));
        }
        if self.lifecycle.joins.attempts.len() >= ATTEMPTS_MAX {
            if let Some(command) = command {
                let full = CommandError::Full { what: "joins under way", max: ATTEMPTS_MAX };
                self.env.reply(command, Err(full));
            }
            return;
        }
        self.lifecycle.joins.next_id += 1;
        let id = self.lifecycle.joins.next_id;
        self.lifecycle.joins.attempts.push(PendingJoin {
            id,
            command,
            replaced_old: false,
            pending: 0,
            deadline: self.env.now.mono + JOIN_DEADLINE,
            failure: (addrs.first().copied(), JoinFailure::Timeout),
        });
        for &addr in addrs.iter().take(PARALLEL_MAX) {
            self.send_join(id, addr);
        }
    }

    pub(crate) fn run_joins(&mut self) {
        let now = self.env.now.mono;
        if self.swim.is_synced() && self.env.phase == Phase::Running {
            // A member has admitted this node since, perhaps at another address.
            self.lifecycle.name_conflict = None;
        }
        let (config, size) = (&self.env.config, self.swim.table().size());
        let longest = || {
            let periods = config.probe_period * NAME_PERIODS;
            periods
                .max(flow::suspicion_min(config, size).mul_f64(config.suspicion_beta) + periods / 3)
        };
        if self.lifecycle.name_conflict.is_some_and(|(since, _)| now.since(since) >= longest()) {
            return self.end_after_conflict();
        }
        self.run_search();
        let late = |a: &&PendingJoin| a.deadline <= now;
        while let Some(id) = self.lifecycle.joins.attempts.iter().find(late).map(|a| a.id) {
            self.give_up(id);
        }
    }

    /// Deletes members from the disk that this process has not met within `member_retention`, so that
    /// the next start does not contact them.
    pub(crate) fn remove_unmet(&mut self) {
        let (since, _) = self.lifecycle.joins.remembered;
        if self.env.now.mono.since(since) < self.env.config.member_retention
            || self.lifecycle.joins.is_joining()
        {
            return;
        }
        for id in std::mem::take(&mut self.lifecycle.joins.remembered.1) {
            if self.swim.table().find(id).is_none() {
                self.swim.forget_unmet(id);
                self.env.journal.delete_member(id);
            }
        }
    }

    pub(crate) fn send_join(&mut self, id: u64, addr: SocketAddr) {
        let (recognised, is_trusted) =
            (self.swim.recognised_at(addr), self.swim().trusts_seed(addr));
        let search = self.lifecycle.joins.search.as_ref().filter(|_| id == SEARCH);
        let meant_for = match search.map(|search| search.plan.origin_of(addr)) {
            // A command may lead to any cluster.
            None => None,
            Some(ContactOrigin::Seed) if is_trusted || recognised.is_some() => None,
            Some(ContactOrigin::Seed | ContactOrigin::Member) => {
                Some(recognised.unwrap_or_default())
            }
        };
        let wanted = search.map(|search| search.plan.wanted_of(addr));

        let start = self.env.begin();
        self.put_join(addr, meant_for, wanted);
        let ask = RequestKind::Join { attempt: id, page: JoinPage::First };
        let timeout = self.join_timeout(id, addr);
        let sent = self.gossip().ask(start, PendingRequest { ask, peer: None, addr }, timeout);

        if let Some(attempt) = self.lifecycle.joins.get(id) {
            attempt.pending += usize::from(sent.is_some());
        } else if sent.is_none() {
            self.tell_search(|plan| plan.on_failed(addr, JoinFailure::Timeout));
        }
    }

    /// With `meant_for`, only that member and those that know this node admit it.
    pub(super) fn put_join(
        &mut self,
        to: SocketAddr,
        meant_for: Option<NodeId>,
        wanted: Option<WantedAnswer>,
    ) {
        let out = &mut self.env.out.bytes;
        put_frame(out, kind::JOIN, |out| meant_for.into_iter().for_each(|id| put_id(out, id)));
        if self.env.config.unique_data_dir && self.env.config.durable {
            put_frame(out, kind::UNIQUE_DATA_DIR, |_| {});
        }
        self.swim.put_member(ME, out);

        if let Some(wanted) = wanted {
            let joiner =
                if self.swim.is_synced() { PeerState::Synced } else { PeerState::Searching };
            let recognition =
                self.swim.recognised_at(to).map_or(Recognition::Lacking, |_| Recognition::Given);
            JoinTerms { wanted, joiner, recognition }.put(out);
        }
    }

    fn join_timeout(&self, id: u64, addr: SocketAddr) -> Duration {
        let timeout = match &self.lifecycle.joins.search {
            _ if id != SEARCH => JOIN_DEADLINE,
            Some(search) => search.plan.timeout_for(addr),
            None => JOIN_REQUEST_TIMEOUT,
        };
        timeout.max(self.env.config.probe_period)
    }

    pub(crate) fn on_join_connected(&mut self, id: u64, addr: SocketAddr) {
        if let (SEARCH, Some(search)) = (id, &mut self.lifecycle.joins.search) {
            search.plan.on_connected(addr);
        }
    }

    /// A page of members is arriving slowly.
    pub(crate) fn on_join_progress(&mut self, id: u64, from: SocketAddr, now: Time) {
        if let Some(attempt) = self.lifecycle.joins.get(id) {
            attempt.deadline = now + flow::transfer::STALL_MAX;
        } else if let (SEARCH, Some(search)) = (id, &mut self.lifecycle.joins.search) {
            search.plan.on_list_progress(from, now);
        }
    }

    /// Records that joining at one address failed. A join command ends with its first success or
    /// its last failure.
    pub(crate) fn on_join_failed(&mut self, id: u64, addr: SocketAddr, reason: JoinFailure) {
        if id == SEARCH {
            self.tell_search(|plan| plan.on_failed(addr, reason));
            return;
        }
        let Some(attempt) = self.lifecycle.joins.get(id) else { return };
        attempt.pending = attempt.pending.saturating_sub(1);
        attempt.failure = (Some(addr), reason);
        if attempt.pending == 0 {
            self.give_up(id);
        }
    }

    pub(crate) fn on_join_error(&mut self, id: u64, addr: SocketAddr, error: RequestError) {
        let reason = match error {
            RequestError::Refused => JoinFailure::Refused,
            RequestError::Timeout => JoinFailure::Timeout,
            RequestError::Broken => JoinFailure::Broken,
            RequestError::NoSharedKey => JoinFailure::NoSharedKey,
        };
        self.on_join_failed(id, addr, reason);
    }

    fn give_up(&mut self, id: u64) {
        if let Some(attempt) = self.lifecycle.joins.end(id) {
            self.reply_join(attempt.command, Err(attempt.failure));
        }
    }

    fn reply_join(
        &mut self,
        command: Option<CommandId>,
        result: Result<usize, (Option<SocketAddr>, JoinFailure)>,
    ) {
        let Some(command) = command else { return };
        let result = match result {
            Ok(contacted) => Ok(Reply::Joined { contacted }),
            Err((addr, reason)) => Err(CommandError::JoinFailed { addr, reason }),
        };
        self.env.out.items.push(Output::Reply { command, result });
    }

    /// All members were received. Requests the state next, and schedules another comparison for
    /// when this join has spread, to catch updates that were on their way meanwhile.
    fn on_joined(&mut self, id: u64, peer: Peer, state: PeerState, upto: u64) {
        self.lifecycle.name_conflict = None;
        self.swim().on_seed_answered(peer.addr, peer.id);
        self.swim.schedule_comparison(&self.env.config, self.env.now.mono);

        if id == SEARCH {
            let Some(search) = &self.lifecycle.joins.search else { return };
            // A member that is searching too sends its list only to a new node.
            let has_list = search.plan.wanted_of(peer.addr) == WantedAnswer::List
                && (state == PeerState::Synced || !self.lifecycle.joins.remembers_members());
            if has_list {
                self.start_arrival(peer.id, peer.addr, upto);
            }
            self.tell_search(|plan| plan.on_admitted(peer, state));
            return;
        }

        if state == PeerState::Synced {
            self.tell_search(|plan| plan.on_other_list(peer));
        }
        if let Some(attempt) = self.lifecycle.joins.end(id) {
            self.reply_join(attempt.command, Ok(1));
            self.start_arrival(peer.id, peer.addr, upto);
            self.replica().start_download(peer, SyncPurpose::Joining);
        }
    }

    /// Handles the answer to a join request: a refusal, a status, or a page of members.
    pub(crate) fn on_join_response(
        &mut self,
        attempt: u64,
        page: JoinPage,
        peer: Peer,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        match Frames::new(body).next() {
            Some(Ok((kind::JOIN_REFUSED, refusal))) => {
                return self.on_join_refused(attempt, peer.addr, refusal);
            }
            Some(Ok((kind::HAS_JOINED, _))) if attempt == SEARCH => {
                self.on_status(peer);
                return Ok(());
            }
            _ => {}
        }

        // Only the first page says whether its sender has joined.
        let still_joining = Frames::new(body).flatten().find(|it| it.0 == kind::STILL_JOINING);
        let (cursor, state) = match page {
            JoinPage::First if still_joining.is_some() => (0, PeerState::Searching),
            JoinPage::First => (0, PeerState::Synced),
            JoinPage::OfSearcher(cursor) => (cursor, PeerState::Searching),
            JoinPage::OfMember(cursor) => (cursor, PeerState::Synced),
        };

        self.env.waive_check_costs();
        let end = self.swim().take_member_page(body, Source::Joining, cursor, |_| {})?;
        match end.next {
            Some(next) => self.request_next_page(attempt, peer, state, next),
            None => self.on_joined(attempt, peer, state, end.upto),
        }
        Ok(())
    }

    fn on_status(&mut self, peer: Peer) {
        self.swim().on_seed_answered(peer.addr, peer.id);
        self.tell_search(|plan| match plan.wanted_of(peer.addr) {
            WantedAnswer::Status => plan.on_status(peer),
            // It answers an earlier search, or would be asked for its list without a pause.
            WantedAnswer::List => plan.on_failed(peer.addr, JoinFailure::Broken),
        });
    }

    fn request_next_page(&mut self, attempt: u64, peer: Peer, state: PeerState, cursor: u64) {
        let now = self.env.now.mono;
        if attempt == SEARCH
            && self.tell_search(|plan| plan.on_list_progress(peer.addr, now)) != Some(true)
        {
            self.tell_search(|plan| match state {
                PeerState::Searching => plan.on_admitted(peer, state),
                PeerState::Synced => plan.on_status(peer),
            });
            return;
        }

        let page = match state {
            PeerState::Searching => JoinPage::OfSearcher(cursor),
            PeerState::Synced => JoinPage::OfMember(cursor),
        };
        let ask = RequestKind::Join { attempt, page };
        let asked = PendingRequest { ask, peer: Some(peer.id), addr: peer.addr };
        let timeout = flow::SYNC_TIMEOUT.max(self.env.config.probe_period);

        let start = self.env.begin();
        MemberDigest { cursor, fingerprints: vec![0] }.put(&mut self.env.out.bytes);
        if self.gossip().ask(start, asked, timeout).is_none() {
            self.on_join_failed(attempt, peer.addr, JoinFailure::Timeout);
        }
    }

    /// The peer does not know this node, and admits it only if this node finds that the two belong
    /// together.
    fn on_unknown_to(&mut self, attempt: u64, peer: Peer) {
        let origin = self.tell_search(|plan| plan.origin_of(peer.addr));
        let failure = match origin.filter(|_| attempt == SEARCH) {
            None => JoinFailure::Foreign,
            // A new node has nothing by which it could recognise a cluster.
            Some(ContactOrigin::Seed) if !self.swim().is_bound() => JoinFailure::Undecided,
            Some(_) => match self.swim().recognise(peer.id, peer.addr) {
                Belongs::Elsewhere(_) => JoinFailure::Foreign,
                Belongs::Nowhere => JoinFailure::Undecided,
                Belongs::Here | Belongs::Unknown => {
                    self.tell_search(|plan| plan.on_undecided(peer.addr));
                    return;
                }
            },
        };
        self.on_join_failed(attempt, peer.addr, failure);
    }

    fn on_join_refused(
        &mut self,
        attempt: u64,
        addr: SocketAddr,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        let mut r = Reader::new(body);
        let (reason, holder) = (r.u8("refusal")?, r.id("holder")?);
        let me = self.swim.me().clone();
        if reason == Refusal::OwnRequest as u8 {
            match attempt {
                SEARCH => drop(self.tell_search(|plan| plan.on_own_address(addr))),
                _ => self.on_join_failed(attempt, addr, JoinFailure::NoAddress),
            }
            return Ok(());
        }
        if reason == Refusal::Unknown as u8 {
            self.on_unknown_to(attempt, Peer { id: holder, addr });
            return Ok(());
        }
        if reason == Refusal::Replaces as u8 && !self.swim.is_live_elsewhere(holder, me.addr) {
            // Announce that this node replaces the old identity, then retry with the new
            // incarnation.
            let first = self.lifecycle.joins.may_replace_old(attempt);
            if first && self.swim().replace_identity(holder).is_ok() {
                if let Some(a) = self.lifecycle.joins.get(attempt) {
                    a.pending = a.pending.saturating_sub(1);
                }
                self.send_join(attempt, addr);
                return Ok(());
            }
            if attempt == SEARCH {
                // The new record was announced at another address in this round. Retry this one in
                // the next round.
                self.on_join_failed(attempt, addr, JoinFailure::Broken);
                return Ok(());
            }
        }
        // Nobody can know an identity that this process has made, so a member that says so lies.
        let is_new = self.env.writer == self.env.id && attempt == SEARCH;
        let failure =
            if reason == Refusal::Identity as u8 && is_new && self.env.requires_signatures() {
                JoinFailure::Broken
            } else if reason == Refusal::Identity as u8 {
                self.env.out.event(Event::Alarm(Alarm::IdentityTaken { id: self.env.id }));
                JoinFailure::IdentityTaken
            } else {
                self.env.stats.name_conflicts += 1;
                let alarm =
                    Alarm::NameConflict { name: me.name.to_string(), holder, loser: self.env.id };
                self.env.alarm(alarm);
                if attempt == SEARCH && self.swim.table().live().is_empty() {
                    self.swim.set_synced(false);
                    self.lifecycle.name_conflict.get_or_insert((self.env.now.mono, holder));
                }
                JoinFailure::NameTaken
            };
        self.on_join_failed(attempt, addr, failure);
        Ok(())
    }
}
