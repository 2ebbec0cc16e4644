//! Calls between nodes: their timeouts, the epochs and fences that they carry, and the wait for the
//! disk before an answer. A call to this node takes the same way, without a packet.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::{Appended, Bytes, Decoded, Wire};

use super::Node;
use super::tasks::Address;
use crate::ballot::{Batch, Change, Motion};
use crate::config::Fault;
use crate::io::{Overstep, Refusal, Rights};
use crate::limits::WAITING_ANSWERS_MAX;
use crate::message::{self, Answer, Call, Fence, Mark, Message, Outcome, Question, Trust};
use crate::ring::{Member, StoreId};
use crate::slot::Partition;

pub(crate) struct Ask<'a> {
    pub(crate) to: &'a Member,
    /// The epoch of the ring from which `to` was chosen.
    pub(crate) epoch: u64,
    pub(crate) scope: Option<Scope>,
    pub(crate) question: Question,
}

/// A partition, and what this node had promised for it when a procedure began.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope {
    pub(crate) partition: Partition,
    pub(crate) promised: Mark,
}

/// Who waits for the answer to a call.
pub(crate) struct Caller {
    /// `None` for this node.
    peer: Option<Arc<str>>,
    id: u64,
    partition: Option<Partition>,
    /// When it gives its command up.
    pub(crate) deadline: Time,
}

/// The calls from the oldest open one on. All have the same timeout, so they expire in order.
pub(super) struct Calls {
    first_id: u64,
    open: VecDeque<Option<Open>>,
    /// Transfers that have outlasted that timeout, by their ids.
    prolonged: BTreeMap<u64, Open>,
}

struct Open {
    address: Address,
    peer: Arc<str>,
    deadline: Time,
    scope: Option<Scope>,
    is_transfer: bool,
    /// What to remember if the call fails.
    hint: Option<(StoreId, Written)>,
}

enum Written {
    Key(Bytes),
    Keys(Vec<Bytes>),
    /// An owner that misses a proposal cannot write its own copy of it.
    Batch(Bytes),
}

/// Answers, each with the number of the commit for which it waits.
pub(super) type Waiting = VecDeque<(u64, Caller, Outcome)>;

/// Every commit would allocate these again. The further places of a burst are given back.
const WAITING_PLACES_KEPT: usize = 256;

impl Caller {
    pub(super) fn new(peer: Option<Arc<str>>, id: u64) -> Caller {
        Caller { peer, id, partition: None, deadline: Time::NEVER }
    }
}

impl Calls {
    /// Ids begin at random, so that the answers to an earlier process match no call.
    pub(super) fn new(first_id: u64) -> Calls {
        Calls { first_id, open: VecDeque::new(), prolonged: BTreeMap::new() }
    }

    pub(super) fn next_deadline(&self) -> Time {
        let calls = self.open.front().into_iter().flatten().chain(self.prolonged.values());
        calls.map(|open| open.deadline).min().unwrap_or(Time::NEVER)
    }

    pub(super) fn next_id(&self) -> u64 {
        self.first_id + self.open.len() as u64
    }

    pub(super) fn mark_transfers_from(&mut self, id: u64) {
        let place = id.saturating_sub(self.first_id) as usize;
        self.open.range_mut(place..).flatten().for_each(|open| open.is_transfer = true);
    }

    fn next_expired(&self, now: Time) -> Option<(u64, &Open)> {
        let oldest = self.open.front().into_iter().flatten().map(|open| (self.first_id, open));
        let prolonged = self.prolonged.iter().map(|(&id, open)| (id, open));
        oldest.chain(prolonged).find(|(_, open)| open.deadline <= now)
    }

    /// Whether this is a transfer whose usual timeout ends before that time.
    fn is_transfer_due_by(&self, id: u64, time: Time) -> bool {
        let Some(place) = id.checked_sub(self.first_id) else {
            return self.prolonged.contains_key(&id);
        };
        let open = self.open.get(place as usize).and_then(Option::as_ref);
        open.is_some_and(|open| open.is_transfer && open.deadline < time)
    }

    fn close(&mut self, id: u64, peer: &str) -> Option<Open> {
        if self.prolonged.get(&id).is_some_and(|open| &*open.peer == peer) {
            return self.prolonged.remove(&id);
        }

        let place = usize::try_from(id.checked_sub(self.first_id)?).ok()?;
        let open = self.open.get_mut(place)?.take_if(|open| &*open.peer == peer)?;
        while self.open.pop_front_if(|open| open.is_none()).is_some() {
            self.first_id += 1;
        }
        Some(open)
    }
}

impl Written {
    fn into_keys(self) -> Vec<Bytes> {
        match self {
            Written::Key(key) => vec![key],
            Written::Keys(keys) => keys,
            Written::Batch(bytes) => Batch::decode_keys(&bytes).expect("this node has encoded it"),
        }
    }
}

fn keys_of(changes: &[Change]) -> Vec<Bytes> {
    changes.iter().map(|change| change.key.clone()).collect()
}

impl Node {
    pub(super) fn call(&mut self, address: Address, ask: Ask<'_>, given_up: Option<Time>) {
        let Ask { to, epoch, scope, question } = ask;
        let hint = match (&question, scope) {
            (Question::Write { key, .. }, Some(Scope { partition, .. })) => {
                let is_wanted = self.config.hints && self.owns(to.id, partition);
                is_wanted.then(|| (to.id, Written::Key(key.clone())))
            }
            (Question::Vote { motion: Motion::Write { changes, .. }, .. }, _)
                if self.config.hints =>
            {
                Some((to.id, Written::Keys(keys_of(changes))))
            }
            (Question::Vote { motion: Motion::Accept(pending), .. }, _) => {
                self.config.hints.then(|| (to.id, Written::Batch(pending.batch.clone())))
            }
            (Question::Vote { motion: Motion::AcceptAbridged(abridged), .. }, _) => {
                self.config.hints.then(|| (to.id, Written::Batch(abridged.batch.clone())))
            }
            _ => None,
        };
        let (id, deadline) = (self.calls.next_id(), self.now.mono);
        let (peer, deadline) = (Arc::clone(&to.name), deadline + self.config.timeout);
        self.calls.open.push_back(Some(Open {
            address,
            peer,
            deadline,
            scope,
            is_transfer: false,
            hint,
        }));
        let scope = scope.map(|Scope { partition, promised }| {
            (partition, Fence { promised, ..self.fence(partition) })
        });
        let deadline_ms = Appended(given_up.and_then(|moment| self.clock_by(to, moment)));
        let call = Call { id, to: to.id, epoch, scope, question, deadline_ms };
        if to.name == *self.peers.name() {
            self.serve_when_warm(None, Rights::ALL, call);
        } else if call.question.exceeds_limit() || !self.peers.send(&to.name, &Message::Call(call))
        {
            self.close(id, &to.name, None, Err(Refusal::Invalid));
        }
    }

    pub(super) fn owns(&self, id: StoreId, partition: Partition) -> bool {
        self.ring.as_ref().is_some_and(|ring| ring.owns(id, partition))
    }

    pub(crate) fn take_packet(&mut self, packet: &[u8], rights: Rights) {
        let is_malformed = self.receive(packet, rights).is_err();
        self.stats.malformed_packets += u64::from(is_malformed);
    }

    fn receive(&mut self, packet: &[u8], rights: Rights) -> Decoded<()> {
        let (sender, mut messages) = message::open(packet)?;
        let sender: Arc<str> = sender.into();
        self.peers.note_heard(&sender);
        if messages.is_empty() {
            self.peers.note_progress(&sender, self.now.mono);
        }
        while !messages.is_empty() {
            match Message::read(&mut messages)? {
                Message::Call(call) => {
                    self.serve_when_warm(Some(Arc::clone(&sender)), rights, call);
                }
                // This node could not pass the ring on after a restore, so it waits for gossip.
                Message::Ring(_) if rights.spreads_rings && !self.spreads_rings => {}
                Message::Ring(ring) if rights.spreads_rings => self.adopt(ring),
                Message::Ring(ring) if ring.epoch <= self.epoch() => {}
                Message::Ring(_) => self.reject(&sender, Overstep::Ring),
                Message::Decided { .. } if !rights.replicates => {
                    self.reject(&sender, Overstep::Upkeep);
                }
                Message::Decided { partition, rank } => self.learn_decision(partition, rank),
                Message::Reply { id, .. } if !rights.replicates => {
                    self.reject(&sender, Overstep::Answer);
                    self.peers.note_silent(&sender, self.now.mono);
                    self.close(id, &sender, None, Err(Refusal::Silent));
                }
                Message::Reply { id, epoch, fence, result, wall_ms, speed } => {
                    self.heartbeats.note_answer(&sender);
                    // Many short answers can fill a link as well as one long one.
                    if self.calls.is_transfer_due_by(id, self.now.mono + self.config.timeout / 2) {
                        self.peers.note_progress(&sender, self.now.mono);
                    }
                    if let Some(sent) = self.sent_at(id, &sender) {
                        self.peers.note_answer_time(&sender, self.now.mono.since(sent));
                        self.speeds.note(&sender, speed.0, self.now.mono);
                        self.clocks.note(Arc::clone(&sender), wall_ms, sent, self.now);
                    }
                    if !matches!(result, Err(Refusal::Stranger)) {
                        self.inform(&sender, epoch);
                    }
                    self.close(id, &sender, fence.map(|fence| (epoch, fence)), result);
                }
            }
        }
        Ok(())
    }

    fn sent_at(&self, id: u64, peer: &str) -> Option<Time> {
        let place = usize::try_from(id.checked_sub(self.calls.first_id)?).ok()?;
        let open = self.calls.open.get(place)?.as_ref().filter(|open| &*open.peer == peer)?;
        Some(open.deadline - self.config.timeout)
    }

    pub(crate) fn run_timers(&mut self) {
        while let Some((id, open)) = self.calls.next_expired(self.now.mono) {
            let peer = Arc::clone(&open.peer);
            let deadline = self.peers.health(&peer).moves_until;
            if open.is_transfer && deadline > self.now.mono {
                let open = self.calls.close(id, &peer).expect("the call is open");
                self.calls.prolonged.insert(id, Open { deadline, ..open });
                continue;
            }

            self.peers.note_silent(&peer, self.now.mono);
            self.close(id, &peer, None, Err(Refusal::Silent));
        }
        self.refuse_overdue_calls();
        self.search_interruptions();
        self.tasks.run_timers(self.now.mono);
    }

    pub(crate) fn lose_calls_to(&mut self, peer: &str) {
        self.peers.note_silent(peer, self.now.mono);
        let prolonged = Vec::from_iter(self.calls.prolonged.keys().copied());
        let ids = prolonged.into_iter().chain(self.calls.first_id..self.calls.next_id());
        ids.for_each(|id| self.close(id, peer, None, Err(Refusal::Silent)));
    }

    /// `fence` comes with the epoch of the node that has answered.
    fn close(&mut self, id: u64, peer: &str, fence: Option<(u64, Fence)>, mut outcome: Outcome) {
        let Some(open) = self.calls.close(id, peer) else { return };
        if let Some((scope, (epoch, theirs))) = open.scope.zip(fence) {
            self.observe(scope.partition, epoch, theirs);
            if outcome.as_ref().is_ok_and(|answer| !self.accepts(answer, scope, theirs)) {
                outcome = Err(Refusal::Fenced);
            }
        }
        if let (Some((owner, written)), Err(refusal)) = (open.hint, &outcome)
            && !matches!(refusal, Refusal::Stranger | Refusal::Invalid | Refusal::Full)
        {
            written.into_keys().into_iter().for_each(|key| self.hints.note(owner, key));
        }
        // Only pings have no task that waits for them.
        if open.address == Address::NOBODY && outcome.is_ok() {
            let delay = self.now.mono.since(open.deadline - self.config.timeout);
            self.heartbeats.note_delay(&open.peer, delay, self.now.mono);
        }
        self.tasks.deliver(open.address, outcome);
    }

    /// Whether an answer counts, given the fence of its sender.
    ///
    /// Owners take no fence from a node that may not replicate, so after a restore it may be the only
    /// one with that fence. A whole owner has compared with all others, and so shows that they lack it.
    fn accepts(&mut self, answer: &Answer, scope: Scope, theirs: Fence) -> bool {
        if !self.is_fenced(Scope { promised: scope.promised.min(theirs.promised), ..scope }) {
            return true;
        }
        match answer {
            _ if self.is_fenced(scope) || self.is_member() => false,
            Answer::Record { trust: Trust::Whole, .. }
            | Answer::Outlines { trust: Trust::Whole, .. }
            | Answer::Page { trust: Trust::Whole, .. } => {
                self.forget_fence(scope.partition);
                true
            }
            // The write is stamped above the fence, so a review keeps it.
            answer => matches!(answer, Answer::Held { .. }),
        }
    }

    /// Sends the ring to a node that has named an earlier epoch.
    fn inform(&mut self, peer: &Arc<str>, epoch: u64) {
        if let Some(ring) = self.ring.as_ref().filter(|ring| ring.epoch > epoch)
            && self.spreads_rings
            && self.peers.needs_ring(peer, ring.epoch, self.now.mono)
        {
            self.peers.send(peer, &Message::Ring(Arc::clone(ring)));
        }
    }

    pub(super) fn serve(&mut self, peer: Option<Arc<str>>, rights: Rights, call: Call) {
        let Call { id, to, epoch, scope, question, deadline_ms } = call;
        let mut caller =
            Caller { peer, id, partition: None, deadline: self.moment_of(deadline_ms) };
        if to != self.id {
            // A node that cannot open its files does not know its id.
            let has_no_files = self.has_disk_failed() && !self.shelf.journal.has_disk();
            let why = if has_no_files { Refusal::Disk } else { Refusal::Stranger };
            return self.reply(caller, Err(why));
        }
        caller.peer.iter().for_each(|peer| self.inform(peer, epoch));
        let is_excused = matches!(question, Question::Report | Question::Delegated(_))
            || epoch < self.epoch() && self.config.has(Fault::ServesOldEpochs);
        if epoch != self.epoch() && !is_excused {
            return self.reply(caller, Err(Refusal::Epoch));
        }
        // Peers that still work under such a ring follow other rules, and have to do without this node.
        if self.awaits_migration() && !matches!(question, Question::Report) {
            return self.reply(caller, Err(Refusal::Unready));
        }
        if let Some(outcome) =
            caller.peer.as_ref().and_then(|it| self.screen(it, rights, &question))
        {
            return self.reply(caller, outcome);
        }
        if let Err(refusal) = self.admit_unless_draining(&question) {
            return self.reply(caller, Err(refusal));
        }
        match question {
            // Its client has received an error, and may have written the key since.
            _ if self.now.mono >= caller.deadline => return self.reply(caller, Err(Refusal::Busy)),
            Question::Delegated(request) => return self.delegated.push_back((caller, request)),
            Question::Order(_) if self.draining.has_begun && caller.peer.is_some() => {
                return self.reply(caller, Err(Refusal::Unready));
            }
            Question::Order(order) => return self.orders.arrived.push_back((caller, order)),
            Question::Confirm(claims) => {
                let outcome = self.confirm(&claims);
                return self.reply(caller, outcome);
            }
            Question::Ping => return self.reply(caller, Ok(Answer::Done)),
            _ => {}
        }
        let scope = scope.map(|(partition, fence)| {
            // A false fence would take this node out of the partition's quorums.
            if rights.replicates {
                self.observe(partition, epoch, fence);
            }
            Scope { partition, promised: fence.promised }
        });
        caller.partition = scope.map(|scope| scope.partition);
        if let Question::Edit { key, edit, level } = question {
            return match scope.ok_or(Refusal::Invalid).and_then(|it| self.admit_write(it)) {
                // Its outcome must reach the caller, whatever the fence is by then.
                Ok(()) => {
                    self.forwarded.push((Caller { partition: None, ..caller }, key, edit, level));
                }
                Err(refusal) => self.reply(caller, Err(refusal)),
            };
        }
        if let (Question::Settle { pass, time, is_early }, Some(scope)) = (&question, scope) {
            return self.settle(caller, scope, *pass, *time, *is_early);
        }
        match scope {
            Some(scope) => self.answer_in_order(caller, scope, question),
            None => self.answer_now(caller, None, question),
        }
    }

    fn moment_of(&self, deadline_ms: Appended<u64>) -> Time {
        let deadline_ms = deadline_ms.0.filter(|_| !self.config.has(Fault::BeginsLate));
        deadline_ms.map_or(Time::NEVER, |deadline_ms| {
            let left = Duration::from_millis(deadline_ms.saturating_sub(self.now.wall_ms));
            self.now.mono + left.min(self.config.timeout)
        })
    }

    pub(super) fn answer_now(&mut self, caller: Caller, scope: Option<Scope>, question: Question) {
        let is_early = self.config.has(Fault::ComparesUnwritten)
            && matches!(question, Question::Slots | Question::Digests(_));
        match self.answer(scope, question) {
            Err(refusal) => self.reply(caller, Err(refusal)),
            Ok((answer, _)) if is_early => self.reply(caller, Ok(answer)),
            Ok((answer, commit)) => self.reply_after(commit, caller, Ok(answer)),
        }
    }

    pub(crate) fn reply_after(&mut self, commit: u64, caller: Caller, outcome: Outcome) {
        if self.shelf.journal.is_done(commit) || self.config.has(Fault::AnswersEarly) {
            self.reply(caller, outcome);
        } else if self.has_disk_failed() {
            self.reply(caller, Err(Refusal::Disk));
        } else if self.waiting.len() >= WAITING_ANSWERS_MAX {
            self.reply(caller, Err(Refusal::Busy));
        } else {
            self.waiting.push_back((commit, caller, outcome));
        }
    }

    pub(super) fn send_waiting(&mut self) {
        for _ in 0..self.waiting.len() {
            let (commit, caller, outcome) = self.waiting.pop_front().expect("it was counted");
            self.reply_after(commit, caller, outcome);
        }
        self.waiting.shrink_to(WAITING_PLACES_KEPT);
    }

    pub(crate) fn reply(&mut self, Caller { peer, id, partition, .. }: Caller, result: Outcome) {
        let (epoch, fence) = (self.epoch(), partition.map(|partition| self.fence(partition)));
        match peer {
            Some(peer) => {
                let wall_ms = self.now.wall_ms;
                let speed = Appended(self.speeds.to_tell(self.now.mono));
                let reply = |result| Message::Reply { id, epoch, fence, result, wall_ms, speed };
                if !self.peers.send(&peer, &reply(result)) {
                    self.peers.send(&peer, &reply(Err(Refusal::Invalid)));
                }
            }
            None => {
                let own = Arc::clone(self.peers.name());
                self.close(id, &own, fence.map(|fence| (epoch, fence)), result);
            }
        }
    }
}
