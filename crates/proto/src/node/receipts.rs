//! Collects receipts, which prove that members applied a write. The node asks members at a limited
//! rate, and again if they do not answer; they answer once they have applied the write.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use crate::base::clocks::{Dot, Run};
use crate::base::id::NodeId;
use crate::base::limited;
use crate::base::rng::Rng;
use crate::base::time::Time;
use crate::convergence::certificate::certify;
use crate::convergence::held::{Groups, PeerFingerprints};
use crate::convergence::message::{
    Answer, Delivery, RUNS_PER_REQUEST, ReceiptAnswer, ReceiptRequest, WAIT_MAX,
};
use crate::convergence::pending::{PendingAnswer, PendingAnswers, spread_delay};
use crate::convergence::receipt::{
    REQUEST_INTERVAL, REQUESTS_PER_INTERVAL, ask_again_after, default_wait, members_to_ask, needed,
    needed_after_failures,
};
use crate::convergence::signed::SignedReport;
use crate::convergence::survey::{Goal, Own, Survey};
use crate::detection::connection::ConnectionState;
use crate::detection::connectivity::unsettled_period;
use crate::detection::message::Fingerprints;
use crate::flow::suspicion_min;
use crate::io::{
    Awaited, CommandError, CommandId, Holder, Missing, MissingReason, Receipt, Receipted, Reply,
};
use crate::limits::{PENDING_ANSWERS_MAX, RECEIPT_ANSWERS_MAX, RECEIPTS_MAX};
use crate::membership::facts::Facts;
use crate::membership::table::{ME, Slot};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Phase;
use crate::node::env::Usage;
use crate::node::gossip::{Gossip, GossipCx};
use crate::node::replica::Replica;
use crate::node::swim::Swim;

/// Pending receipts of this node's users, and answers that this node owes to other members.
#[derive(Debug)]
pub(crate) struct Receipts {
    /// The state fingerprints that peers last reported.
    peer_fingerprints: PeerFingerprints,
    waiting: BTreeMap<u64, PendingReceipt>,
    last_number: u64,
    pending_answers: PendingAnswers,
    /// Counters of the store and of the member table when they were last examined.
    covered: u64,
    member_index: u64,
    own: Own,
    /// Something changed that may complete a receipt.
    recheck: bool,
    rng: Rng,
    /// The next timer.
    next: Time,
}

/// A receipt or a trace that a user waits for.
#[derive(Debug)]
struct PendingReceipt {
    command: CommandId,
    what: Awaited,
    need: Receipt,
    /// A trace collects an answer from every member, whether it has the write or not.
    trace: bool,
    /// The members to which a trace is limited, in order.
    only: Option<Vec<NodeId>>,
    durable: bool,
    began: Time,
    deadline: Time,
    /// `None` while this node itself lacks the requested version.
    survey: Option<Survey>,
    /// Whether this node has applied the write, durably if that was requested.
    own: bool,
    ask_at: Time,
}

impl Receipts {
    pub(crate) fn new(seed: &[u8; 32]) -> Receipts {
        Receipts {
            peer_fingerprints: PeerFingerprints::default(),
            waiting: BTreeMap::new(),
            last_number: 0,
            pending_answers: PendingAnswers::default(),
            covered: 0,
            member_index: 0,
            own: Own::default(),
            recheck: false,
            rng: Rng::fork(seed, "receipts"),
            next: Time::NEVER,
        }
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    /// Whether nothing waits for a receipt. Without deadline, nothing is left to clean up either.
    pub(crate) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.pending_answers.is_empty() && self.next == Time::NEVER
    }

    /// The disk has made progress, which may allow more answers.
    pub(crate) fn on_persisted(&mut self, now: Time) {
        self.pending_answers.look_at = now;
    }

    /// A new member uses this slot.
    pub(crate) fn on_member_added(&mut self, slot: Slot) {
        self.peer_fingerprints.clear(slot as usize);
    }

    /// Fails all pending receipts when this node leaves.
    pub(crate) fn abandon(&mut self, env: &mut Env) {
        for waiting in std::mem::take(&mut self.waiting).into_values() {
            env.reply(waiting.command, Err(CommandError::Left));
        }
    }

    /// How many of these members hold each state.
    pub(crate) fn groups(&self, own: u64, members: impl Iterator<Item = usize>) -> Groups {
        self.peer_fingerprints.groups(own, members)
    }

    pub(crate) fn usage(&self) -> [Usage; 2] {
        let (answers, most) = (self.pending_answers.len(), PENDING_ANSWERS_MAX + RECEIPTS_MAX);
        [
            Usage::of("receipts", self.waiting.len(), RECEIPTS_MAX),
            Usage::of("pending receipt answers", answers, most),
        ]
    }
}

/// The receipts component, and what it uses of the others.
pub(crate) struct ReceiptsCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub swim: &'a Swim,
    pub replica: &'a Replica,
    pub receipts: &'a mut Receipts,
}

impl ReceiptsCx<'_> {
    fn gossip(&mut self) -> GossipCx<'_> {
        self.swim.gossip(self.env, self.gossip, self.replica)
    }

    pub(crate) fn await_members(
        &mut self,
        command: CommandId,
        what: Awaited,
        need: Receipt,
        durable: bool,
        timeout: Option<Duration>,
    ) {
        let now = self.env.now.mono;
        if let Err(error) = self.may_wait(need) {
            return self.env.reply(command, Err(error));
        }
        let agreement = what == Awaited::Agreement;
        let survey = match &what {
            Awaited::Writes(run) => Some(survey(Some(*run), durable, need)),
            Awaited::Agreement => Some(survey(None, durable, need)),
            Awaited::Version { .. } => None,
        };
        let wait = timeout.unwrap_or_else(|| self.default_wait());
        self.wait(PendingReceipt {
            command,
            what,
            need,
            trace: false,
            only: None,
            durable,
            began: now,
            deadline: now + wait.min(WAIT_MAX),
            survey,
            own: agreement,
            ask_at: now,
        });
    }

    /// Asks all members at once how the latest write of a key reached them.
    pub(crate) fn trace(
        &mut self,
        command: CommandId,
        keyspace: &str,
        key: &[u8],
        timeout: Option<Duration>,
        mut only: Option<Vec<NodeId>>,
    ) {
        let now = self.env.now.mono;
        only.iter_mut().for_each(|members| members.sort_unstable());
        let dot = self.replica.store().find(keyspace, key).map(|kept| kept.entry.dot);
        let dot = dot.ok_or_else(|| CommandError::UnknownKey { keyspace: keyspace.to_owned() });
        let run = match self.may_wait(Receipt::All).and(dot) {
            Ok(dot) => Run::from(dot),
            Err(error) => return self.env.reply(command, Err(error)),
        };
        let wait = timeout.unwrap_or_else(|| self.default_wait());
        self.wait(PendingReceipt {
            command,
            what: Awaited::Writes(run),
            need: Receipt::All,
            trace: true,
            only,
            durable: false,
            began: now,
            deadline: now + wait.min(WAIT_MAX),
            survey: Some(survey(Some(run), false, Receipt::All)),
            own: true,
            ask_at: now,
        });
    }

    fn default_wait(&self) -> Duration {
        let members = self.swim.table().size();
        let pull_delay = self.replica.pull_delay(&self.env.config, members);
        default_wait(&self.env.config, members) + pull_delay * 3
    }

    fn may_wait(&self, need: Receipt) -> Result<(), CommandError> {
        if !need.is_possible() {
            let value = match need {
                Receipt::Fraction(p) => format!("{p:?}"),
                Receipt::Count(n) => n.to_string(),
                Receipt::All | Receipt::Certified | Receipt::Quorum => String::new(),
            };
            return Err(CommandError::NoReceipt { value });
        }
        let kept: usize = self.receipts.waiting.values().map(PendingReceipt::kept).sum();
        if self.receipts.waiting.len() >= RECEIPTS_MAX
            || kept + self.swim.table().size() > RECEIPT_ANSWERS_MAX
        {
            return Err(CommandError::Full { what: limited::RECEIPTS, max: RECEIPTS_MAX });
        }
        Ok(())
    }

    fn wait(&mut self, waiting: PendingReceipt) {
        self.receipts.last_number += 1;
        let number = self.receipts.last_number;
        let needs_version = waiting.survey.is_none();
        self.receipts.waiting.insert(number, waiting);
        self.receipts.recheck = true;
        // The timers look for versions only when the store changes.
        if needs_version { self.resolve_versions() } else { self.register_self(number) }
    }

    /// Registers this node as a member to be asked, so that it answers in the same way as the
    /// others.
    fn register_self(&mut self, number: u64) {
        let now = self.env.now.mono;
        let Some(waiting) = self.receipts.waiting.get(&number) else { return };
        if waiting.own {
            return;
        }
        let runs = waiting.survey.as_ref().map_or(&[][..], |survey| &survey.goal().runs);
        let answer =
            PendingAnswer { addr: self.swim.me().addr, until: waiting.deadline, persist: None };
        for &run in runs {
            let most = PENDING_ANSWERS_MAX + RECEIPTS_MAX;
            self.receipts.pending_answers.add(self.env.id, run, answer, most, now);
        }
        self.receipts.pending_answers.look_at = now;
    }

    pub(crate) fn run_timers(&mut self) {
        let now = self.env.now.mono;
        if self.receipts.waiting.is_empty() && self.receipts.pending_answers.is_empty() {
            self.receipts.next = Time::NEVER;
            return;
        }
        if self.receipts.covered != self.replica.store().coverings() {
            self.receipts.covered = self.replica.store().coverings();
            self.resolve_versions();
            let share = self.receipts.rng.unit();
            let wait = self.env.config.batch.mul_f64(share)
                + spread_delay(self.swim.table().size(), share);
            let look_at = &mut self.receipts.pending_answers.look_at;
            *look_at = (*look_at).min(now + wait);
        }
        if self.receipts.pending_answers.look_at <= now {
            self.send_pending_answers();
        }
        let own = self.own();
        if self.receipts.own != own {
            // An answer that differed from our state before may match it now.
            self.receipts.own = own;
            self.receipts.recheck = true;
        }
        if self.receipts.member_index != self.swim.table().index() {
            self.receipts.member_index = self.swim.table().index();
            self.receipts.recheck = true;
            for waiting in self.receipts.waiting.values_mut() {
                waiting.ask_at = waiting.ask_at.min(now + REQUEST_INTERVAL);
            }
        }
        self.follow_signed();
        self.refuse_claims();
        self.send_due_requests();
        self.settle();
        self.receipts.next = self.next_receipt();
    }

    /// Fails the receipts of a node that cannot speak for its cluster, before the few members that
    /// it still knows complete them. A trace claims nothing, and goes on.
    fn refuse_claims(&mut self) {
        if self.receipts.waiting.is_empty() {
            return;
        }
        let (error, due) = match self.swim.connection(self.env) {
            ConnectionState::Connected => return,
            // It may still join in time.
            ConnectionState::Joining => (CommandError::NotSynced, self.env.now.mono),
            ConnectionState::Isolated { .. } => (CommandError::Isolated, Time::NEVER),
        };

        let refused = self.receipts.waiting.extract_if(.., |_, it| !it.trace && it.deadline <= due);
        for (_, waiting) in refused {
            self.env.reply(waiting.command, Err(error.clone()));
        }
    }

    fn follow_signed(&mut self) {
        let Some(guard) = &self.env.guard else { return };
        let period = self.env.config.probe_period;
        for waiting in self.receipts.waiting.values_mut() {
            let Some(survey) = &mut waiting.survey else { continue };
            let wait = self.env.now.mono..waiting.deadline;
            self.receipts.recheck |= survey.follow_signed(&guard.fingerprint, wait, period);
        }
    }

    fn next_receipt(&self) -> Time {
        let pending = &self.receipts.pending_answers;
        let send_at = if pending.is_empty() { Time::NEVER } else { pending.look_at };
        let waiting = self.receipts.waiting.values();
        waiting.map(PendingReceipt::next).fold(send_at, Time::min)
    }

    /// Checks whether the versions that users wait for have arrived.
    fn resolve_versions(&mut self) {
        let mut resolved = Vec::new();
        let open = self.receipts.waiting.iter_mut().filter(|(_, w)| w.survey.is_none());
        for (&number, waiting) in open {
            let Awaited::Version { keyspace, key, timestamp } = &waiting.what else { continue };
            let kept = self.replica.store().find(keyspace, key);
            if let Some(kept) = kept.filter(|kept| kept.entry.timestamp >= *timestamp) {
                let run = Run::from(kept.entry.dot);
                waiting.survey = Some(survey(Some(run), waiting.durable, waiting.need));
                waiting.ask_at = self.env.now.mono;
                resolved.push(number);
            }
        }
        for number in resolved {
            self.register_self(number);
        }
    }

    /// Asks the members that are due, up to a limit per call. One request covers all receipts that
    /// need the same member.
    fn send_due_requests(&mut self) {
        let now = self.env.now.mono;
        if self.receipts.waiting.values().all(|w| w.survey.is_none() || w.ask_at > now) {
            return;
        }
        let (own, size) = (self.own(), self.swim.table().size());
        let again = ask_again_after(&self.env.config, size);
        let mut turns: BTreeMap<Slot, Vec<u64>> = BTreeMap::new();
        for (&number, waiting) in &mut self.receipts.waiting {
            let Some(survey) = waiting.survey.as_mut().filter(|_| waiting.ask_at <= now) else {
                continue;
            };
            let members_to_ask = match waiting.trace {
                true => size,
                false => {
                    let waited = now.since(waiting.began);
                    members_to_ask(needed(waiting.need, size), size, waited, again)
                }
            };
            waiting.ask_at = now + again;
            for &slot in self.swim.table().live() {
                let id = self.swim.table().id(slot);
                if is_left_out(&waiting.only, id) {
                    continue;
                }
                let fresh = !survey.was_asked(id);
                if fresh && survey.len() >= members_to_ask || !survey.is_due(id, now, again, own) {
                    continue;
                }
                if turns.len() >= REQUESTS_PER_INTERVAL && !turns.contains_key(&slot) {
                    waiting.ask_at = now + REQUEST_INTERVAL;
                    break;
                }
                survey.ask(id, now);
                turns.entry(slot).or_default().push(number);
            }
        }
        for (slot, numbers) in turns {
            self.ask_member(slot, &numbers);
        }
    }

    fn ask_member(&mut self, slot: Slot, numbers: &[u64]) {
        let now = self.env.now.mono;
        let to = self.swim.table().addr(slot);
        let mut runs: Vec<Run> = Vec::new();
        let mut until = now;
        for number in numbers {
            let Some(waiting) = self.receipts.waiting.get(number) else { continue };
            let Some(survey) = &waiting.survey else { continue };
            if waiting.trace || waiting.what == Awaited::Agreement {
                let runs = survey.goal().runs.clone();
                let ask = ReceiptRequest {
                    now: true,
                    number: *number,
                    wait: Duration::ZERO,
                    runs,
                    cut_ms: survey.cut_ms(),
                };
                self.send_receipt_request(&ask, to);
            } else {
                runs.extend(&survey.goal().runs);
                until = until.max(waiting.deadline);
            }
        }
        runs.sort_unstable();
        runs.dedup();
        for runs in runs.chunks(RUNS_PER_REQUEST) {
            let wait = until.since(now);
            let ask =
                ReceiptRequest { now: false, number: 0, wait, runs: runs.to_vec(), cut_ms: None };
            self.send_receipt_request(&ask, to);
        }
    }

    fn send_receipt_request(&mut self, ask: &ReceiptRequest, to: SocketAddr) {
        self.env.stats.receipt_requests_sent += 1;
        let start = self.env.begin();
        ask.put(&mut self.env.out.bytes);
        self.gossip().send(BytesFor::Receipts, start, to);
    }

    pub(crate) fn on_receipt_request(
        &mut self,
        ask: ReceiptRequest,
        sender: NodeId,
        from: SocketAddr,
    ) {
        let now = self.env.now.mono;
        if self.env.phase != Phase::Running {
            return;
        }
        let mut answers = Vec::new();
        for run in ask.runs {
            if ask.now {
                let applied = self.replica.store().vector().covers_run(run);
                answers.push(ReceiptAnswer { run, applied, way: self.delivery_of(run, true) });
                continue;
            }
            let mut answer = PendingAnswer { addr: from, until: now + ask.wait, persist: None };
            if self.holds(run, &mut answer.persist) {
                answers.push(ReceiptAnswer {
                    run,
                    applied: true,
                    way: self.delivery_of(run, false),
                });
            } else if !self.receipts.pending_answers.add(
                sender,
                run,
                answer,
                PENDING_ANSWERS_MAX,
                now,
            ) {
                self.env.stats.receipt_requests_refused += 1;
            }
        }
        if ask.now || !answers.is_empty() {
            let signed = self.env.guard.as_ref().zip(ask.cut_ms);
            let signed = signed.map(|(guard, cut_ms)| SignedReport::of(&guard.fingerprint, cut_ms));
            self.send_receipt_answer(ask.number, answers, signed, from);
        }
    }

    /// Whether all writes of the run are applied and durable, so that no crash of this node can
    /// undo them. `persist` stores the transaction that makes them durable.
    fn holds(&self, run: Run, persist: &mut Option<u64>) -> bool {
        if !self.replica.store().vector().covers_run(run) {
            return false;
        }
        if !self.env.config.durable {
            return true;
        }
        let last = self.env.journal.persist_seq + u64::from(self.replica.store().is_dirty());
        let wanted = *persist.get_or_insert(last);
        !self.replica.has_disk_failed() && self.env.journal.durable_upto >= wanted
    }

    /// Sends all answers that other members wait for and that this node can give now.
    fn send_pending_answers(&mut self) {
        let mut pending = std::mem::take(&mut self.receipts.pending_answers);
        let ready =
            pending.take(self.env.now.mono, |run, answer| self.holds(run, &mut answer.persist));
        self.receipts.pending_answers = pending;
        let is_own = |ready: &&(NodeId, SocketAddr, Run)| ready.0 == self.env.id;
        for &(_, _, run) in ready.iter().filter(is_own) {
            for waiting in self.receipts.waiting.values_mut() {
                let goal = waiting.survey.as_ref().map(Survey::goal);
                if goal.is_some_and(|goal| goal.runs.contains(&run)) {
                    waiting.own = self.env.config.durable || !waiting.durable;
                    self.receipts.recheck = true;
                }
            }
        }
        let others: Vec<_> = ready.into_iter().filter(|ready| ready.0 != self.env.id).collect();
        for of_one in others.chunk_by(|a, b| (a.0, a.1) == (b.0, b.1)) {
            for some in of_one.chunks(RUNS_PER_REQUEST) {
                let to_answer = |&(_, _, run): &(_, _, Run)| ReceiptAnswer {
                    run,
                    applied: true,
                    way: self.delivery_of(run, false),
                };
                let answers = some.iter().map(to_answer).collect();
                self.send_receipt_answer(0, answers, None, of_one[0].1);
            }
        }
    }

    fn send_receipt_answer(
        &mut self,
        number: u64,
        answers: Vec<ReceiptAnswer>,
        signed: Option<SignedReport>,
        to: SocketAddr,
    ) {
        self.env.stats.answers_sent += 1;
        let Own { members, state } = self.own();
        let answer =
            Answer { durable: self.env.config.durable, number, members, state, answers, signed };
        let start = self.env.begin();
        answer.put(&mut self.env.out.bytes);
        self.gossip().send(BytesFor::Receipts, start, to);
    }

    pub(crate) fn on_receipt_answer(&mut self, mut answer: Answer, sender: NodeId) {
        // In `warn`, a member without a valid certificate stays live, but gets no signed state.
        let is_certified = |slot| self.swim.is_certified(slot, self.env);
        answer.signed =
            answer.signed.filter(|_| self.swim.slot_of(sender).is_some_and(is_certified));

        let own = self.own();
        let receipts = &mut self.receipts;
        for (&number, waiting) in &mut receipts.waiting {
            let at_once = waiting.trace || waiting.what == Awaited::Agreement;
            let Some(survey) = &mut waiting.survey else { continue };
            let meant = if at_once { answer.number == number } else { answer.number == 0 };
            let named = |run: &Run| answer.answers.iter().any(|answer| answer.run == *run);
            if meant && (at_once || survey.goal().runs.iter().any(named)) {
                receipts.recheck |= survey.on_answer(sender, &answer, own);
            }
        }
    }

    /// Completes the receipts that have enough answers, and those whose time is up.
    fn settle(&mut self) {
        let now = self.env.now.mono;
        let overdue = self.receipts.waiting.values().any(|w| w.deadline <= now);
        if !std::mem::take(&mut self.receipts.recheck) && !overdue {
            return;
        }
        let numbers: Vec<u64> = self.receipts.waiting.keys().copied().collect();
        for number in numbers {
            if !self.swim.is_synced() && !self.receipts.waiting[&number].trace {
                // A joining node knows no other member, so it would agree with itself.
                self.receipts.recheck = true;
                continue;
            }
            let over = self.receipts.waiting[&number].deadline <= now;
            if !over && !self.may_be_settled(number) {
                continue;
            }
            let receipt = self.receipt(number);
            let waiting = &self.receipts.waiting[&number];
            let settled = match waiting.need {
                _ if waiting.trace => {
                    receipt.missing.iter().all(|m| m.why != MissingReason::NoAnswer)
                }
                Receipt::Certified => receipt.certificate.is_some(),
                _ => receipt.have.len() >= receipt.needed,
            };
            if settled || over {
                self.end_wait(number, settled, receipt);
            }
        }
    }

    /// A cheap check before the exact one. It counts members that have gone since, so it can return
    /// true too early, but it never misses a complete receipt.
    fn may_be_settled(&mut self, number: u64) -> bool {
        let (own, size) = (self.own(), self.swim.table().size());
        let Some(waiting) = self.receipts.waiting.get_mut(&number) else { return false };
        let Some(survey) = &mut waiting.survey else { return false };
        let have = survey.satisfied(own) + usize::from(waiting.own);
        let asked = waiting.only.as_ref().map_or(size, Vec::len);
        if waiting.trace {
            survey.answered + 1 >= asked
        } else {
            have >= needed(waiting.need, size)
        }
    }

    fn end_wait(&mut self, number: u64, settled: bool, receipt: Receipted) {
        let Some(waiting) = self.receipts.waiting.remove(&number) else { return };
        let failed = BTreeSet::from_iter(self.failed().map(|facts| facts.name.to_string()));
        let receipt = Box::new(Receipted { failed: Vec::from_iter(failed), ..receipt });
        if settled || waiting.trace {
            self.env.stats.receipts += 1;
            self.env.stats.certificates += u64::from(receipt.certificate.is_some());
            self.env.reply(waiting.command, Ok(Reply::Receipted(receipt)));
        } else {
            self.env.stats.receipts_late += 1;
            self.env.reply(waiting.command, Err(CommandError::NotEnough(receipt)));
        }
    }

    fn receipt(&self, number: u64) -> Receipted {
        let now = self.env.now;
        let waiting = &self.receipts.waiting[&number];
        let own = self.own();
        let (elapsed, live) = (now.mono.since(waiting.began), self.swim.table().size());
        let mut receipt = Receipted {
            needed: needed_after_failures(waiting.need, live, self.just_failed(elapsed)),
            elapsed,
            ..Receipted::default()
        };
        let nobody = survey(None, false, waiting.need);
        let survey = waiting.survey.as_ref().unwrap_or(&nobody);
        receipt.writes = survey.goal().runs.first().copied();
        let me = match waiting.own {
            true if survey.goal().same_state && self.replica.awaits_records(self.swim) => {
                Err(MissingReason::OtherState)
            }
            true => Ok(()),
            false if survey.goal().durable && !self.env.config.durable => {
                Err(MissingReason::NoDisk)
            }
            false => Err(MissingReason::NotApplied),
        };
        let way = survey.goal().runs.last().and_then(|&run| self.delivery_of(run, waiting.trace));
        self.add_member_to(&mut receipt, ME, me, (self.env.config.durable, way));
        for &slot in self.swim.table().live() {
            let id = self.swim.table().id(slot);
            if is_left_out(&waiting.only, id) {
                continue;
            }
            let lack = survey.missing(id, own).map_or(Ok(()), Err);
            let progress = survey.answer(id).map(|answer| (answer.durable, answer.way));
            self.add_member_to(&mut receipt, slot, lack, progress.unwrap_or_default());
        }
        let gone = |id: &NodeId| {
            !self.swim.table().find(*id).is_some_and(|s| self.swim.table().is_live(s))
        };
        receipt.unreachable = survey.asked().filter(gone).map(|id| self.swim.name_of(id)).collect();
        receipt.have.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        receipt.missing.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        receipt.unreachable.sort();
        if waiting.own && receipt.missing.is_empty() && !waiting.trace && !self.suspects_alone() {
            let members = self.swim.table().live().iter().map(|&slot| self.swim.table().id(slot));
            receipt.certificate = certify(survey, self.env.id, members, own, now.wall_ms);
        }
        receipt
    }

    /// The members that have failed, or that only the disk names. One that is back under a new
    /// identity has not failed, and one beyond its retention is no member.
    fn failed(&self) -> impl Iterator<Item = &Facts> {
        let table = self.swim.table();
        self.swim.absent().map(|(facts, _)| facts).filter(|facts| {
            let is_back = table.find_name(&facts.name).is_some_and(|slot| table.is_live(slot));
            !is_back && table.find(facts.id).is_none_or(|slot| table.is_listed(slot))
        })
    }

    /// The number of members that may be behind the same partition as others whose verdicts are
    /// still to come: those that failed during a wait of this length, or shortly before.
    fn just_failed(&self, waited: Duration) -> usize {
        let suspicion = suspicion_min(&self.env.config, self.swim.table().size());
        let age_max = waited + unsettled_period(suspicion);
        let ages = self.failed().filter_map(|it| self.swim.failed_for(it.id, self.env.now.mono));
        ages.filter(|&age| age <= age_max).count()
    }

    fn add_member_to(
        &self,
        receipt: &mut Receipted,
        slot: Slot,
        lack: Result<(), MissingReason>,
        (durable, way): (bool, Option<Delivery>),
    ) {
        let (id, name) =
            (self.swim.table().id(slot), self.swim.table().facts(slot).name.to_string());
        match lack {
            Err(why) => receipt.missing.push(Missing { id, name, why }),
            Ok(()) => receipt.have.push(Holder {
                id,
                name,
                durable,
                path: way.map(|way| way.path),
                hops: way.and_then(|way| way.hops),
                delay: way.and_then(|way| way.delay),
            }),
        }
    }

    /// Whether this node alone considers some member failed. Such a member is still part of the
    /// fingerprints of all nodes, including ours.
    fn suspects_alone(&self) -> bool {
        self.swim.table().lost().iter().any(|&slot| self.swim.table().is_unconfirmed(slot))
    }

    fn own(&self) -> Own {
        let fingerprints = self.swim.fingerprints(self.replica);
        // The fingerprint need not show a skipped record, and such a node must agree with nobody.
        let damage = if self.replica.awaits_records(self.swim) { self.env.boot | 1 } else { 0 };
        Own { members: fingerprints.members, state: fingerprints.state ^ damage }
    }

    /// How the last write of the run arrived here, if that is still known.
    fn delivery_of(&self, run: Run, is_trace: bool) -> Option<Delivery> {
        self.gossip.delays().way(Dot { origin: run.origin, seq: run.to }, is_trace)
    }

    /// Stores by how much the signed state of a peer differs.
    pub(crate) fn note_signed_difference(&mut self, peer: NodeId, difference: u64) {
        if let Some(slot) = self.swim.slot_of(peer) {
            self.receipts.peer_fingerprints.note_signed(slot as usize, difference);
        }
    }

    /// Stores the state fingerprint that a peer reported.
    pub(crate) fn note_peer_fingerprint(&mut self, peer: NodeId, fingerprints: Fingerprints) {
        if let Some(slot) = self.swim.slot_of(peer) {
            self.receipts.peer_fingerprints.note(
                slot as usize,
                self.swim.table().slots_end() as usize,
                fingerprints.state,
            );
        }
    }
}

impl PendingReceipt {
    /// The number of members remembered for this receipt.
    fn kept(&self) -> usize {
        self.survey.as_ref().map_or(0, Survey::len)
    }

    fn next(&self) -> Time {
        if self.survey.is_some() { self.deadline.min(self.ask_at) } else { self.deadline }
    }
}

fn is_left_out(only: &Option<Vec<NodeId>>, member: NodeId) -> bool {
    only.as_ref().is_some_and(|members| members.binary_search(&member).is_err())
}

fn survey(run: Option<Run>, durable: bool, need: Receipt) -> Survey {
    Survey::new(Goal {
        runs: run.into_iter().collect(),
        durable,
        same_members: need == Receipt::Certified || run.is_none(),
        same_state: run.is_none(),
    })
}
