//! Joins a cluster through one address: the node asks for admission under its name, receives all
//! members, and then the state. `searching` picks the addresses and decides when the cluster is
//! found.

use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::{InSync, MemberDigest};
use crate::anti_entropy::peer::Peer;
use crate::anti_entropy::scheduler::SyncPurpose;
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow;
use crate::io::{Alarm, CommandError, CommandId, Event, JoinFailure, Output, Reply, RequestError};
use crate::membership::table::ME;
use crate::node::env::Phase;
use crate::node::env::Source;
use crate::node::env::requests::PendingRequest;
use crate::node::env::requests::RequestKind;
use crate::node::lifecycle::LifecycleCx;
use crate::node::lifecycle::searching::SeedSearch;
use crate::node::swim::joiners::Refusal;
use crate::node::swim::strangers::Belongs;
use crate::state::disk;
use crate::wire::codec::{DecodeError, Reader, put_id};
use crate::wire::frame::{Frames, kind, put_frame};

/// A join command without `retry` is answered within this time, unless members are arriving.
const JOIN_DEADLINE: Duration = Duration::from_millis(3800);
/// A longer probe period replaces this timeout, because it means that the network is slow.
const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(3000);
/// A node is refused while another live member has its name. It retries until a dead holder
/// must have been declared failed, and then ends: for this many probe periods, and at least for a
/// third of them after the longest suspicion.
const NAME_PERIODS: u32 = 60;
/// Addresses contacted at the same time.
pub(crate) const PARALLEL_MAX: usize = 8;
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
        self.search.is_some()
    }
}

impl LifecycleCx<'_> {
    pub(crate) fn join(&mut self, command: Option<CommandId>, addrs: Vec<SocketAddr>, retry: bool) {
        if retry {
            self.swim.add_seeds(&addrs);
            self.search(&addrs, false);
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
                let (at, gone) = disk::member_removed(id);
                self.env.journal.member_changes.insert(at, gone);
            }
        }
    }

    pub(crate) fn send_join(&mut self, id: u64, addr: SocketAddr) {
        // A seed may lead to any cluster, but an address from the disk only to this node's own.
        let search = self.lifecycle.joins.search.as_ref().filter(|_| id == SEARCH);
        let remembered = search.is_some_and(|search| search.is_remembered(addr));
        let start = self.env.begin();
        put_frame(&mut self.env.out.bytes, kind::JOIN, |out| {
            if remembered {
                put_id(out, self.swim.recognised_at(addr).unwrap_or_default());
            }
        });
        if self.env.config.unique_data_dir && self.env.config.durable {
            put_frame(&mut self.env.out.bytes, kind::UNIQUE_DATA_DIR, |_| {});
        }
        self.swim.put_member(ME, &mut self.env.out.bytes);
        let asked =
            PendingRequest { ask: RequestKind::Join { attempt: id, cursor: 0 }, peer: None, addr };
        let timeout = self.join_timeout(id, addr);
        let sent = self.gossip().ask(start, asked, timeout).is_some();
        if let Some(attempt) = self.lifecycle.joins.get(id) {
            attempt.pending += usize::from(sent);
        } else if let (Some(search), false) = (&mut self.lifecycle.joins.search, sent) {
            search.failed(addr, JoinFailure::Timeout);
        }
    }

    /// The first request to a seed is brief, because a start may wait for its failure. Later ones
    /// leave time for a transport that is slow to connect.
    fn join_timeout(&self, id: u64, addr: SocketAddr) -> Duration {
        let timeout = match &self.lifecycle.joins.search {
            _ if id != SEARCH => JOIN_DEADLINE,
            Some(search) if search.has_seed_timed_out(addr) => flow::SYNC_TIMEOUT,
            _ => JOIN_REQUEST_TIMEOUT,
        };
        timeout.max(self.env.config.probe_period)
    }

    /// A page of members is arriving slowly.
    pub(crate) fn on_join_progress(&mut self, id: u64, now: Time) {
        if let Some(attempt) = self.lifecycle.joins.get(id) {
            attempt.deadline = now + flow::transfer::STALL_MAX;
        }
    }

    /// Records that joining at one address failed. A join command ends with its first success or
    /// its last failure.
    pub(crate) fn on_join_failed(&mut self, id: u64, addr: SocketAddr, reason: JoinFailure) {
        if id == SEARCH {
            if let Some(search) = &mut self.lifecycle.joins.search {
                search.failed(addr, reason);
            }
            return self.start_cluster_if_alone();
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
    pub(crate) fn on_joined(&mut self, id: u64, peer: NodeId, addr: SocketAddr, upto: u64) {
        self.lifecycle.name_conflict = None;
        self.swim().on_seed_answered(addr, peer);
        self.swim.schedule_comparison(&self.env.config, self.env.now.mono);
        if id == SEARCH {
            let Some(search) = &mut self.lifecycle.joins.search else { return };
            let first = search.on_admitted(addr, peer);
            if first {
                self.start_arrival(peer, addr, upto);
            }
            if first || !self.swim.is_synced() {
                self.ask_for_state();
            }
        } else if let Some(attempt) = self.lifecycle.joins.end(id) {
            self.reply_join(attempt.command, Ok(1));
            self.start_arrival(peer, addr, upto);
            self.replica().start_download(Peer { id: peer, addr }, SyncPurpose::Joining);
        }
    }

    /// Tells a joiner that the members in this response may not be all.
    pub(crate) fn announce_own_search(&self, response: &mut Vec<u8>) {
        if self.in_sync() != InSync::Yes {
            put_frame(response, kind::STILL_JOINING, |_| {});
        }
    }

    /// Handles the answer to a join request: a refusal, or a page of members.
    pub(crate) fn on_join_response(
        &mut self,
        attempt: u64,
        cursor: u64,
        peer: NodeId,
        addr: SocketAddr,
        body: &[u8],
    ) -> Result<(), DecodeError> {
        if let Some(Ok((kind::JOIN_REFUSED, refusal))) = Frames::new(body).next() {
            return self.on_join_refused(attempt, addr, refusal);
        }
        let end = self.swim().take_member_page(body, Source::Joining, cursor, |_| {})?;
        if let Some(search) = &mut self.lifecycle.joins.search {
            search.lists.on_page(addr, cursor, body, &end);
        }
        let Some(next) = end.next else {
            self.on_joined(attempt, peer, addr, end.upto);
            return Ok(());
        };
        let start = self.env.begin();
        MemberDigest { cursor: next, fingerprints: vec![0] }.put(&mut self.env.out.bytes);
        let ask = RequestKind::Join { attempt, cursor: next };
        let asked = PendingRequest { ask, peer: Some(peer), addr };
        let timeout = flow::SYNC_TIMEOUT.max(self.env.config.probe_period);
        if self.gossip().ask(start, asked, timeout).is_none() {
            self.on_join_failed(attempt, addr, JoinFailure::Timeout);
        }
        Ok(())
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
            self.lifecycle.joins.search.iter_mut().for_each(|search| search.remove(addr));
            self.on_join_failed(attempt, addr, JoinFailure::NoAddress);
            return Ok(());
        }
        if reason == Refusal::Unknown as u8 {
            if attempt != SEARCH || self.swim().recognise(holder, addr) == Belongs::Elsewhere {
                self.on_join_failed(attempt, addr, JoinFailure::Foreign);
            } else if let Some(search) = &mut self.lifecycle.joins.search {
                search.ask_again(addr);
            }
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
