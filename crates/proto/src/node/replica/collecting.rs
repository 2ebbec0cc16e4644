//! Garbage-collects tombstones and the version vector entries of departed writers. That is safe
//! once every live member has confirmed that it applied the deletes durably. `resync` handles
//! members that were away meanwhile.
//!
//! One node coordinates a pass. It asks all members to confirm several rounds in order: first the
//! deletes, then the writes that lost to later ones. When all members have confirmed all rounds,
//! the coordinator tells them to drop the tombstones.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use crate::anti_entropy::digest::Vectors;
use crate::base::clocks::{Hlc, Run};
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::base::writer;
use crate::config::Config;
use crate::limits::APPLIED_RUNS_MAX;
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Phase;
use crate::node::replica::departed::{Departed, Rewrite};
use crate::node::replica::{Replica, ReplicaCx};
use crate::node::swim::Swim;
use crate::state::disk;
use crate::state::epochs::{Epochs, subset};
use crate::state::garbage::{COMMIT_ROUND, CUT_MAX, CollectRequest, CollectResponse};
use crate::state::store::Store;
use crate::state::write_set::WriteSet;
use crate::wire::frame::{kind, put_frame};

/// Tombstones removed in one step, which takes about a microsecond each, and the pause between two
/// steps.
const DELETES_AT_ONCE: usize = 4096;
const STEP_PAUSE: Duration = Duration::from_millis(1);
/// Requests per tick, plus one for each `MEMBERS_PER_REQUEST` live members. A round takes only a
/// few ticks in a cluster of any size.
const REQUESTS_PER_TICK: usize = 32;
const MEMBERS_PER_REQUEST: usize = 32;
/// Confirmed passes that may still complete.
pub(crate) const CONFIRMED_MAX: usize = 8;
/// A pass is aborted if no member has confirmed anything for this many probe periods.
const PASS_PERIODS: u32 = 60;
/// The limit on missing writes that the coordinator remembers from the answers to a pass. The next
/// pass may ask for further ones again.
const LACKING_MAX: usize = 4096;
/// `status` names a member that has not confirmed for this many probe periods.
pub(crate) const LATE_PERIODS: u32 = 3;

#[derive(Debug)]
pub(crate) struct GarbageCollection {
    pub epochs: Epochs,
    rng: Rng,
    /// When this node starts a pass, unless another node does so before.
    ask_at: Time,
    /// When to remove the next tombstones that all members agreed to drop.
    next_drop: Time,
    pass: Option<CollectionPass>,
    confirmed: VecDeque<ConfirmedPass>,
    /// In the last pass, a member only agreed up to this timestamp: its clock lags, or it waits for
    /// an absent member.
    agreed_upto: Option<Hlc>,
    /// The last pass was one for folds and adoptions, so it is the turn of the tombstones.
    rewrote: bool,
    /// The earliest time of the next resync. It prevents endless resyncs when a limit rejects some
    /// entries.
    pub next_resync: Time,
    pub(super) departed: Departed,
    /// Writes that some member had not applied when the last pass was aborted, perhaps because it
    /// is full. The next pass lists each delete separately and leaves these out.
    lacking: Option<WriteSet>,
}

/// A pass that this node coordinates.
#[derive(Debug, Default)]
struct CollectionPass {
    pub(crate) id: u64,
    /// What each member confirms, in order: first the deletes, then writes that lost to later ones.
    pub(crate) rounds: Vec<WriteSet>,
    /// The pass covers deletes up to this timestamp.
    pub(crate) upto: Hlc,
    /// There are more deletes than fit into one pass.
    pub(crate) more: bool,
    /// If set, the pass lists each delete separately and leaves out these writes, which some member
    /// lacks.
    pub(crate) avoided: Option<WriteSet>,
    /// The writes that members reported as missing instead of confirming.
    pub(crate) lacking: WriteSet,
    /// All members have confirmed all rounds and are now asked to drop the tombstones.
    pub(crate) agreed: bool,
    /// A bit mask of the runs in the first round whose writers have departed and can be dropped.
    pub(crate) gone: u64,
    /// The pass does not wait for absent members.
    forced: bool,
    /// What this node writes after the pass, and a bit for each writer that may still be folded.
    rewrite: Rewrite,
    settled: u64,
    /// Writes that lost at some member and that others may not have applied yet.
    pub(crate) losers: WriteSet,
    pub(crate) members: BTreeMap<NodeId, Progress>,
    /// When a member last confirmed something.
    pub(crate) moved: Time,
    pub(crate) next: Time,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    pub(crate) first_asked: Time,
    asked: Time,
    /// The last round that the member has confirmed, or [`COMMIT_ROUND`].
    pub(crate) round: u8,
}

impl CollectionPass {
    /// The next round for a member at `progress`. `None` if it has confirmed all.
    pub(crate) fn due(&self, progress: u8) -> Option<u8> {
        if self.agreed {
            return (progress != COMMIT_ROUND).then_some(COMMIT_ROUND);
        }
        (usize::from(progress) < self.rounds.len()).then(|| progress + 1)
    }

    fn request(&self, round: u8, head: u64) -> CollectRequest {
        let cut = match round {
            COMMIT_ROUND => WriteSet::default(),
            round => self.rounds[usize::from(round) - 1].clone(),
        };
        let settling = if round == 1 { self.rewrite.writers.clone() } else { Vec::new() };
        let CollectionPass { id: pass, upto, gone, forced, .. } = *self;
        let of_deleted = self.rewrite.of_deleted;
        CollectRequest { pass, round, head, cut, upto, gone, forced, of_deleted, settling }
    }

    /// Lost writes that no round contains yet.
    fn open_losers(&self) -> WriteSet {
        let open = |&run: &Run| !self.rounds.iter().any(|round| round.covers(run));
        self.losers.runs().filter(open).take(CUT_MAX).collect()
    }
}

/// A pass that this node has confirmed.
#[derive(Debug)]
struct ConfirmedPass {
    pass: u64,
    /// The coordinator of the pass.
    pub(crate) by: NodeId,
    cut: WriteSet,
    upto: Hlc,
    /// Writes that had lost here when this node confirmed the deletes. Writes that lose later are
    /// reported by the member that had them.
    lost: WriteSet,
    /// Lost writes that this node has confirmed.
    losers: WriteSet,
    gone: u64,
    /// The transaction that makes the confirmed writes durable.
    persist: u64,
}

impl GarbageCollection {
    pub(crate) fn new(epochs: Epochs, seed: &[u8; 32]) -> GarbageCollection {
        GarbageCollection {
            epochs,
            rng: Rng::fork(seed, "forgetting"),
            ask_at: Time::NEVER,
            next_drop: Time::NEVER,
            pass: None,
            confirmed: VecDeque::new(),
            agreed_upto: None,
            rewrote: false,
            next_resync: Time::ZERO,
            departed: Departed::default(),
            lacking: None,
        }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.ask_at
            .min(self.next_drop)
            .min(self.pass.as_ref().map_or(Time::NEVER, |pass| pass.next))
    }

    /// Whether there is garbage, but no pass is running or scheduled.
    pub(crate) fn wants_pass(&self, config: &Config, store: &Store) -> bool {
        self.ask_at == Time::NEVER && self.pass.is_none() && self.has_garbage(config, store)
    }

    fn has_garbage(&self, config: &Config, store: &Store) -> bool {
        let Departed { to_drop, to_rewrite, .. } = &self.departed;
        let any = store.tombstones() > 0 || !to_drop.is_empty() || !to_rewrite.is_empty();
        any && config.gc_interval > Duration::ZERO
    }

    /// Schedules the next pass again with the new settings.
    pub(crate) fn settings_changed(&mut self) {
        self.ask_at = Time::NEVER;
    }

    pub(crate) fn confirmed(&self) -> usize {
        self.confirmed.len()
    }
}

impl Replica {
    /// Writes what this node has applied beyond the prefixes in its version vector: writes after a
    /// gap, and all writes of writers that the requester lists and this node has dropped.
    pub(crate) fn put_applied(&self, listed: &Vectors, out: &mut Vec<u8>) {
        let writers = listed.entries.iter().chain(&listed.events).map(|&(origin, _)| origin);
        let dropped = writers
            .filter_map(|origin| self.store.pruned(origin).map(|to| Run { origin, from: 1, to }));
        let vector = self.store.vector();
        // A writer can come back into the vector, and then the requester has to keep it too.
        let dropped = dropped.filter(|run| vector.upto(run.origin) < run.to.max(1));
        let runs = vector.origins().flat_map(|origin| vector.runs(origin, u64::MAX));
        let beyond = runs.filter(|run| run.from > 1);
        let applied: WriteSet = dropped.chain(beyond).take(APPLIED_RUNS_MAX).collect();
        if !applied.is_empty() {
            put_frame(out, kind::APPLIED, |out| applied.put(out));
        }
    }

    /// The names of members that delay garbage collection: those that are absent or are late
    /// to confirm. On a node that does not coordinate the pass, the name of the coordinator.
    pub(crate) fn blocking_members(&self, swim: &Swim, env: &Env) -> Vec<String> {
        let many_writers = self.store.vector().len() > env.config.limits.writers / 2;
        if self.store.tombstones() == 0 && !many_writers {
            return Vec::new();
        }
        let now = env.now.mono;
        let name = |slot: Slot| swim.table().facts(slot).name.to_string();
        let gc = &self.gc;
        let mut slots: Vec<Slot> = Vec::new();
        if let Some(pass) = &gc.pass {
            let late = |p: &Progress| {
                pass.due(p.round).is_some()
                    && now.since(p.first_asked) > env.config.probe_period * LATE_PERIODS
            };
            let late = pass.members.iter().filter(|(_, progress)| late(progress));
            slots.extend(late.filter_map(|(&id, _)| swim.table().find(id)));
        } else if let Some(confirmed) = gc.confirmed.back() {
            slots.extend(swim.table().find(confirmed.by).filter(|&slot| slot != ME));
        }
        let mut names: Vec<String> = slots.into_iter().map(name).collect();
        names.extend(swim.absent().map(|(facts, _)| facts.name.to_string()));
        names.sort();
        names.dedup();
        names
    }
}

impl ReplicaCx<'_> {
    pub(crate) fn run_garbage_collection(&mut self) {
        let now = self.env.now.mono;
        if self.replica.gc.next_drop <= now {
            self.drop_tombstones();
            self.epochs_changed();
        }
        if self.replica.gc.wants_pass(&self.env.config, &self.replica.store) {
            self.replica.gc.ask_at = now + self.backoff();
        }
        if self.replica.gc.ask_at <= now {
            self.replica.gc.ask_at = Time::NEVER;
            if self.replica.gc.has_garbage(&self.env.config, &self.replica.store) {
                self.start_pass();
            }
        }
        if self.replica.gc.pass.as_ref().is_some_and(|pass| pass.next <= now) {
            self.continue_pass();
        }
    }

    /// How long to wait before starting a pass. Nodes with lower ids start first; the others back
    /// off and usually see that pass in time.
    fn backoff(&self) -> Duration {
        let lower = self
            .swim
            .table()
            .live()
            .iter()
            .filter(|&&s| self.swim.table().id(s) < self.env.id)
            .count();
        let turn = self.env.config.tick * (4 + self.swim.table().live().len() as u32 / 8);
        self.env.config.gc_interval + turn * lower as u32
    }

    fn start_pass(&mut self) {
        let now = self.env.now.mono;
        let ready = self.env.phase == Phase::Running
            && self.swim.is_synced()
            && !self.replica.writes.refused();
        let pass = match self.replica.gc.rewrote {
            _ if !ready => None,
            true => self.collecting_pass().or_else(|| self.rewriting_pass()),
            false => self.rewriting_pass().or_else(|| self.collecting_pass()),
        };
        let Some(pass) = pass else {
            self.replica.gc.ask_at = now + self.backoff();
            return;
        };
        self.env.stats.gc_passes += 1;
        self.env.stats.gc_passes_forced += u64::from(pass.forced);
        self.replica.gc.rewrote = !pass.rewrite.is_empty();
        let id = self.replica.gc.rng.below(u64::MAX - 1) + 1; // 0 means no pass
        self.replica.gc.pass = Some(CollectionPass { id, moved: now, next: now, ..pass });
        self.continue_pass();
    }

    /// A pass that collects nothing, but allows this node to fold values and to adopt entries.
    fn rewriting_pass(&mut self) -> Option<CollectionPass> {
        let rewrite = std::mem::take(&mut self.replica.gc.departed.to_rewrite);
        (!rewrite.is_empty()).then(|| CollectionPass {
            rounds: vec![WriteSet::default()],
            forced: rewrite.is_urgent,
            settled: u64::MAX,
            rewrite,
            ..CollectionPass::default()
        })
    }

    /// A pass that collects tombstones and drops departed writers, if there are any.
    fn collecting_pass(&mut self) -> Option<CollectionPass> {
        let agreed = self.replica.gc.agreed_upto.take();
        let upto = self.collectable_upto().min(agreed.unwrap_or(Hlc(u64::MAX)));
        let avoided = self.replica.gc.lacking.take();
        let (mut cut, more) = match &avoided {
            None => self.replica.store.deletes_cut(upto),
            Some(lacking) => self.replica.store.single_deletes_cut(upto, lacking),
        };
        let mut places = Vec::new();
        let gone = self.replica.gc.departed.to_drop.iter();
        // Members may lack the writes of these, so no delete may depend on them.
        for &origin in gone.filter(|&&origin| !cut.names(origin)).collect::<Vec<_>>() {
            let nothing = Run { origin, from: 1, to: 0 };
            let written = self.replica.store.vector().runs(origin, u64::MAX);
            let runs: WriteSet = written.chain([nothing]).collect();
            if cut.len() + runs.len() <= CUT_MAX {
                places.push(origin);
                cut.join(&runs);
            }
        }
        let gone = last_runs(&cut)
            .filter(|(_, run)| places.contains(&run.origin))
            .fold(0, |mask, (at, _)| mask | 1 << at);
        let forced = self.is_over_budget();
        (!cut.is_empty()).then(|| CollectionPass {
            rounds: vec![cut],
            upto,
            more: more || forced && self.horizon().is_some(),
            avoided,
            gone,
            forced,
            ..CollectionPass::default()
        })
    }

    /// The latest timestamp of deletes that this node agrees to collect.
    fn agrees_upto(&self, forced: bool) -> Hlc {
        self.horizon().filter(|_| !forced).unwrap_or(self.replica.clock.last())
    }

    /// Sends requests to members that have not confirmed, and starts the next round once all have.
    fn continue_pass(&mut self) {
        let now = self.env.now.mono;
        let Some(mut pass) = self.replica.gc.pass.take() else { return };
        if now.since(pass.moved) > self.env.config.probe_period * PASS_PERIODS {
            self.env.stats.gc_passes_abandoned += 1;
            self.replica.gc.lacking = Some(pass.lacking);
            self.replica.gc.ask_at = now + self.backoff();
            return;
        }
        if !pass.agreed && self.agrees_upto(pass.forced) < pass.upto {
            // A member has failed during the pass.
            self.replica.gc.ask_at = now + self.backoff();
            return;
        }
        pass.next = now + self.env.config.tick;
        let live = self.swim.table().live().to_vec();
        let mut room = REQUESTS_PER_TICK + live.len() / MEMBERS_PER_REQUEST;
        let mut waiting = false;
        for slot in live {
            let (id, addr) = (self.swim.table().id(slot), self.swim.table().addr(slot));
            let known = pass.members.get(&id).copied();
            let Some(round) = pass.due(known.map_or(0, |p| p.round)) else { continue };
            waiting = true;
            let due = known.is_none_or(|p| now.since(p.asked) >= self.env.config.probe_period);
            if due && room > 0 {
                room -= 1;
                let fresh = Progress { first_asked: now, asked: now, round: 0 };
                pass.members.entry(id).or_insert(fresh).asked = now;
                self.send_collect_request(
                    &pass.request(round, self.replica.gc.epochs.head()),
                    addr,
                );
            }
        }
        if !waiting {
            self.round_confirmed(&mut pass);
        }
        if pass.agreed && !waiting && pass.members.values().all(|p| p.round == COMMIT_ROUND) {
            self.replica.gc.ask_at = if pass.more { pass.next } else { Time::NEVER };
            if pass.rewrite.is_empty() {
                self.replica.gc.lacking = pass.avoided.filter(|_| pass.more);
            }
            return;
        }
        self.replica.gc.pass = Some(pass);
    }

    fn send_collect_request(&mut self, request: &CollectRequest, to: SocketAddr) {
        let start = self.env.begin();
        request.put(&mut self.env.out.bytes);
        self.env.stats.gc_requests += 1;
        self.gossip().count_since(BytesFor::Digest, start);
        self.gossip().send_bare(start, to);
    }

    /// Handles the end of a round. This node is a member too, so it also asks itself.
    fn round_confirmed(&mut self, pass: &mut CollectionPass) {
        // A full member never applies some of the writes that lost. No member holds those any more,
        // so it is enough to wait until all copies on their way have arrived.
        let singly = pass.avoided.is_some();
        let waited = self.env.now.mono.since(pass.moved);
        let settled = waited >= self.env.config.probe_period * LATE_PERIODS;
        if pass.agreed || singly && !settled {
            return;
        }
        let round = pass.rounds.len() as u8;
        let request = pass.request(round, self.replica.gc.epochs.head());
        let mine = self.confirm(&request, self.env.id);
        if !mine.yes {
            return;
        }
        pass.moved = self.env.now.mono;
        pass.gone &= mine.gone;
        pass.losers.join(&mine.writes);
        let open = pass.open_losers();
        if !pass.rewrite.is_empty() {
            self.commit_pass(pass.id, 0);
            pass.agreed = true;
            let writer = writer::of_process(self.env.id, pass.id ^ self.env.boot);
            pass.more = self.rewrite(&pass.rewrite, pass.settled & mine.settled, writer);
            self.plan_folds();
        } else if open.is_empty() || singly {
            self.commit_pass(pass.id, pass.gone);
            pass.agreed = true;
        } else if round + 1 < COMMIT_ROUND {
            pass.rounds.push(open);
        }
    }

    pub(crate) fn on_collect_request(
        &mut self,
        request: CollectRequest,
        sender: NodeId,
        from: SocketAddr,
    ) {
        let now = self.env.now;
        if self.env.phase != Phase::Running {
            return;
        }
        if self.replica.gc.ask_at != Time::NEVER && (request.forced || !self.is_over_budget()) {
            self.replica.gc.ask_at = now.mono + self.backoff();
        }
        if request.round == COMMIT_ROUND {
            self.commit_pass(request.pass, request.gone);
        }
        if !self.is_in_sync(request.head) {
            self.resync(sender, from);
        }
        let answer = if request.round == COMMIT_ROUND {
            let head = self.replica.gc.epochs.head();
            let CollectRequest { pass, round, gone, upto: clock, .. } = request;
            CollectResponse {
                pass,
                round,
                yes: true,
                head,
                clock,
                gone,
                writes: WriteSet::default(),
                settled: 0,
            }
        } else {
            self.replica.clock.observe(now.wall_ms, request.upto);
            self.confirm(&request, sender)
        };
        let start = self.env.begin();
        answer.put(&mut self.env.out.bytes);
        self.gossip().count_since(BytesFor::Digest, start);
        self.gossip().send_bare(start, from);
    }

    /// Checks whether this node has applied the requested writes durably, and remembers that it
    /// confirmed them.
    fn confirm(&mut self, request: &CollectRequest, asker: NodeId) -> CollectResponse {
        let head = self.replica.gc.epochs.head();
        let mut answer = CollectResponse {
            pass: request.pass,
            round: request.round,
            yes: false,
            head,
            clock: self.agrees_upto(request.forced),
            settled: self.settled(request),
            gone: 0,
            writes: WriteSet::default(),
        };
        let ready = self.replica.gc.epochs.knows(request.head) && answer.clock >= request.upto;
        if !ready || self.replica.writes.refused() {
            return answer;
        }
        let lacking = self.lacking(request);
        if !lacking.is_empty() {
            answer.writes = lacking.runs().take(CUT_MAX).collect();
            return answer;
        }
        let persist = self.env.journal.persist_seq + u64::from(self.replica.store.is_dirty());
        if self.env.config.durable {
            self.replica.writes.commit_at = self.env.now.mono;
        }
        let confirmed = self.replica.gc.confirmed.iter().position(|n| n.pass == request.pass);
        let at = match confirmed {
            Some(at) => at,
            None if request.round == 1 => self.record_confirmed(request, asker, persist),
            None => return answer,
        };
        let confirmed = &mut self.replica.gc.confirmed[at];
        if request.round > 1 && confirmed.losers.join(&request.cut) {
            confirmed.persist = persist;
        }
        let open = |&run: &Run| !confirmed.cut.covers(run) && !confirmed.losers.covers(run);
        answer.yes = !self.env.config.durable || self.env.journal.durable_upto >= confirmed.persist;
        if answer.yes {
            answer.writes = confirmed.lost.runs().filter(open).take(CUT_MAX).collect();
        }
        // The bit mask refers to the runs of the first round.
        let confirmed = &self.replica.gc.confirmed[at];
        answer.gone = self.droppable_writers(&confirmed.cut, request.gone);
        answer
    }

    /// The writes of a request that this node has not applied. Those of departed writers that the
    /// pass removes do not matter: `gone` says whether this node still holds one of them.
    fn lacking(&self, request: &CollectRequest) -> WriteSet {
        let places = if request.round == 1 { request.gone } else { 0 };
        let to_drop: Vec<NodeId> = last_runs(&request.cut)
            .filter(|&(at, run)| places >> at & 1 == 1 && self.is_gone(run.origin))
            .map(|(_, run)| run.origin)
            .collect();
        let asked = request.cut.runs().filter(|run| !to_drop.contains(&run.origin));
        let mut lacking = self.replica.store.lacking(asked);

        // After the others have collected such a key, its generation would beat their next write.
        let outranking = self.replica.store.estimates_with_generation().map(Run::from);
        lacking.join(&outranking.filter(|&run| request.cut.covers(run)).collect());
        lacking
    }

    fn record_confirmed(&mut self, request: &CollectRequest, by: NodeId, persist: u64) -> usize {
        if self.replica.gc.confirmed.len() >= CONFIRMED_MAX {
            self.replica.gc.confirmed.pop_front();
        }
        self.replica.gc.confirmed.push_back(ConfirmedPass {
            pass: request.pass,
            by,
            cut: request.cut.clone(),
            upto: request.upto,
            lost: self.replica.store.losers(),
            losers: WriteSet::default(),
            gone: request.gone,
            persist,
        });
        self.replica.gc.confirmed.len() - 1
    }

    /// Which of these departed writers this node can drop as well.
    fn droppable_writers(&self, cut: &WriteSet, places: u64) -> u64 {
        let asked = last_runs(cut).filter(|(at, _)| places >> at & 1 == 1);
        let agreed = asked.filter(|(_, run)| self.is_over(run.origin, run.to));
        agreed.fold(0, |mask, (at, _)| mask | 1 << at)
    }

    pub(crate) fn on_collect_response(
        &mut self,
        answer: CollectResponse,
        sender: NodeId,
        from: SocketAddr,
    ) {
        let now = self.env.now.mono;
        let Some(pass) = &mut self.replica.gc.pass else { return };
        let asked = pass.members.get_mut(&sender).filter(|_| answer.pass == pass.id);
        let Some(progress) = asked else { return };
        if answer.yes && answer.round > progress.round {
            // Allow the next round to be requested at once.
            *progress = Progress { first_asked: now, asked: Time::ZERO, round: answer.round };
            pass.moved = now;
            pass.lacking = WriteSet::default();
            pass.losers.join(&answer.writes);
            if answer.round != COMMIT_ROUND {
                pass.gone &= answer.gone;
                pass.settled &= answer.settled;
            }
        } else if !answer.yes && pass.lacking.len() < LACKING_MAX {
            pass.lacking.join(&answer.writes);
        }
        if !pass.agreed && answer.clock < pass.upto {
            // Start again with the deletes that this member agrees to.
            let upto = Hlc::new(answer.clock.wall_ms().saturating_sub(1000), 0);
            self.replica.gc.agreed_upto = Some(upto);
            self.replica.gc.pass = None;
            self.replica.gc.ask_at = now + self.env.config.tick;
        } else if !pass.agreed && !self.is_in_sync(answer.head) {
            // The others have collected tombstones without this node.
            self.replica.gc.pass = None;
            self.replica.gc.ask_at = now + self.backoff();
            self.resync(sender, from);
        }
    }

    /// Completes a pass that all members have confirmed: drops its tombstones, and the departed
    /// writers that all agreed on.
    fn commit_pass(&mut self, pass: u64, gone: u64) {
        let Some(at) = self.replica.gc.confirmed.iter().position(|n| n.pass == pass) else {
            return;
        };
        let confirmed = self.replica.gc.confirmed.remove(at).expect("found above");
        self.replica.store.settle_losers(&confirmed.cut);
        self.replica.store.settle_losers(&confirmed.losers);
        for (at, run) in last_runs(&confirmed.cut) {
            // A writer that has come back since may write again, so it is kept.
            if gone >> at & 1 == 1 && self.is_gone(run.origin) {
                self.drop_writer(run.origin, run.to);
            }
        }
        self.replica.store.mark_collectable(confirmed.cut, confirmed.upto);
        self.drop_tombstones();
        if confirmed.gone != 0 {
            self.replica.gc.departed.to_drop.clear();
        }
        self.replica.gc.epochs.pass(pass);
        self.epochs_changed();
    }

    /// Completes confirmed passes that another node has already completed. Returns whether both
    /// nodes are in the same epoch then.
    pub(crate) fn complete_passes(&mut self, epoch: u64) -> bool {
        let confirmed = self.replica.gc.confirmed.iter().filter(|confirmed| confirmed.gone == 0);
        let difference = self.replica.gc.epochs.head() ^ epoch;
        let missed = subset(confirmed.map(|confirmed| confirmed.pass), difference);
        for &pass in missed.iter().flatten() {
            self.commit_pass(pass, 0);
        }
        missed.is_some()
    }

    /// Removes some of the tombstones that all members agreed to drop, and schedules the rest.
    fn drop_tombstones(&mut self) {
        let deletes = self.replica.store.drop_tombstones(DELETES_AT_ONCE);
        self.env.stats.tombstones_collected += deletes.len() as u64;
        let newest = deletes.iter().map(|entry| entry.timestamp).max().unwrap_or_default();
        let floor = &mut self.replica.gc.epochs.floor;
        *floor = newest.max(*floor);
        let more = self.replica.store.has_collectable();
        self.replica.gc.next_drop = if more { self.env.now.mono + STEP_PAUSE } else { Time::NEVER };
    }

    pub(crate) fn epochs_changed(&mut self) {
        if self.env.config.durable {
            let (at, value) = disk::epochs_change(&self.replica.gc.epochs);
            self.env.journal.member_changes.insert(at, value);
        }
    }
}

/// The last run of each writer, with its index.
fn last_runs(cut: &WriteSet) -> impl Iterator<Item = (usize, Run)> + '_ {
    let next = cut.runs().skip(1).map(|run| Some(run.origin)).chain([None]);
    let runs = cut.runs().zip(next).enumerate();
    runs.filter(|(_, (run, next))| *next != Some(run.origin)).map(|(at, (run, _))| (at, run))
}
