//! Runs the commands of a batch in memory, each of them at most once.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::wire::record::{Appended, Bytes};

use super::choosing::Chosen;
use super::reading::Reading;
use super::{Skipped, too_large};
use crate::ballot::{Batch, Change, Order};
use crate::config::Fault;
use crate::io::Error;
use crate::limits::{TRANSACTION_BYTES_MAX, TRANSACTION_WORK_MAX, VALUE_BYTES_MAX};
use crate::node::{Node, OwnersTime, Scope, Ticket};
use crate::receipts::{Receipts, Seen};
use crate::record::{Encoded, Intent};
use crate::slot::Partition;
use crate::transaction::{Action, Draft, If, Verdict, Yield};

pub(super) struct Run<'a> {
    reading: &'a Reading,
    drafts: BTreeMap<&'a Bytes, Draft>,
    receipts: Receipts,
    now: Time,
    wall_ms: u64,
    /// Lifetimes count from this time.
    owners_time: OwnersTime,
    /// Whether the batch has to be decided even if it changes no record.
    is_needed: bool,
    /// What becomes of a command that adds something, while there is no room for that.
    no_room: Option<Skipped>,
    fault: Option<Fault>,
}

/// What the commands leave behind.
pub(super) enum Effects {
    /// Their answers are true as they are.
    None(Receipts),
    /// Their answers are true once this is decided.
    Batch(Batch),
}

/// The bytes that a command has gone through, and those that it yields.
#[derive(Default)]
struct Cost {
    work: usize,
    results: usize,
}

impl<'a> Run<'a> {
    pub(super) fn new(
        node: &Node,
        partition: Partition,
        chosen: &'a Chosen,
        reading: &'a Reading,
        receipts: Receipts,
    ) -> Run<'a> {
        assert_eq!(reading.keys.len(), chosen.keys.len(), "each key of the batch was read");
        let mut moment = reading.moment;
        moment.is_blind &= !node.config.has(Fault::TrustsAbsence);

        let drafts = chosen.keys.keys().zip(&reading.keys).map(|(name, merged)| {
            let mut draft = Draft::new(merged.record.clone(), moment);
            if let Some(pieces) = reading.pieces.get(name) {
                draft.open(pieces.clone());
            }
            (name, draft)
        });
        Run {
            reading,
            drafts: drafts.collect(),
            receipts,
            now: node.now.mono,
            wall_ms: node.usual_wall_ms(),
            owners_time: node.owners_time(partition),
            is_needed: false,
            no_room: lack_of_room(node, reading),
            fault: node.config.fault.filter(|&fault| node.config.has(fault)),
        }
    }

    pub(super) fn command(&mut self, place: usize, ticket: &Ticket) -> Result<Verdict, Skipped> {
        let order = &ticket.order;
        // S4: a barrier displaces the pending batch.
        self.is_needed |= order.is_barrier;

        // R1: a command with a receipt gets the same answer again. One that only reads needs none.
        if order.transaction.writes() && self.fault != Some(Fault::NoReceipt) {
            match self.receipts.look(order.id, self.wall_ms) {
                Seen::Never => {}
                Seen::Ran(verdict) => return Ok(verdict),
                // R5: its receipt may have gone, so it must not run.
                Seen::Unknown { date_ms } => return Err(Skipped::Outdated { date_ms }),
            }
        }
        if let Some(skipped) = self.reading.skipped.get(&place) {
            return Err(skipped.clone());
        }
        if !order.transaction.writes() {
            return self.steps(ticket);
        }

        // Its client has received an error, and may have written the key since.
        if self.now >= ticket.caller.deadline {
            return Err(Skipped::Late);
        }

        let writes_before = self.writes_of(ticket);
        let verdict = self.whole_or_not(ticket)?;

        // R2: effects and receipt are in one batch. R3: a repeated send leaves a receipt even without
        // effects, or a late first send could take a lock whose client was refused.
        let needs_idle_receipt = order.is_repeated && self.fault != Some(Fault::NoIdleReceipt);
        if self.writes_of(ticket) > writes_before || needs_idle_receipt {
            self.receipts.add(order.id, order.first_open, &verdict);
            self.is_needed = true;
        }
        Ok(verdict)
    }

    pub(super) fn end(mut self, node: &mut Node, scope: Scope) -> Effects {
        self.split_large(node);
        let time = scope.promised.time.max(self.reading.moment.vouched).saturating_add(1);
        let mut changes = Vec::new();
        let mut has_moved = false;
        let follows_shadows = Appended(self.reading.votes.has_shadows().then_some(true));

        for ((key, draft), merged) in self.drafts.into_iter().zip(&self.reading.keys) {
            if let Some(fullness) = draft.sorted_fullness() {
                node.note_sorted_set(key, fullness);
            }

            let ending = draft.end(time);
            has_moved |= ending.has_moved && self.fault != Some(Fault::HeadWithPieces);
            if let Some(family) = ending.record.as_ref().and_then(|head| head.family(key)) {
                changes.extend(ending.pieces.into_iter().map(|(number, piece)| Change {
                    key: family.name_of(number, node.shelf.sums.ring_id),
                    record: Encoded::new(piece),
                    // The shadow of the head follows the whole value.
                    intent: Some(Intent::default()),
                    is_fresh: true,
                    follows_shadows,
                }));
            }

            // B5, S6: what an answer rests on has to be on a quorum of disks, even if unchanged.
            let writes_back = !merged.is_unanimous && self.fault != Some(Fault::NoWriteBack);
            let unchanged = || merged.record.clone().filter(|_| writes_back);
            if let Some(record) = ending.record.or_else(unchanged) {
                let intent = ending.intent;
                changes.push(Change {
                    key: key.clone(),
                    record,
                    intent,
                    is_fresh: true,
                    follows_shadows,
                });
            }
        }

        let mut receipts = self.receipts;
        receipts.trim(self.wall_ms);
        if changes.is_empty() && !self.is_needed {
            return Effects::None(receipts);
        }
        if changes.is_empty() && self.fault == Some(Fault::ClearsReceipts) {
            receipts = Receipts::default();
        }

        let changes = Arc::new(changes);
        Effects::Batch(Batch { changes, receipts, promised: scope.promised, has_moved })
    }

    /// Pieces make a batch long, so it splits only one value that could also wait.
    fn split_large(&mut self, node: &mut Node) {
        if self.no_room.is_some() {
            return;
        }

        let split_above = node.config.split_above;
        let large = self.drafts.values_mut().filter(|draft| draft.wants_split(split_above));
        for (earlier, draft) in large.enumerate() {
            if earlier == 0 || draft.bytes() > VALUE_BYTES_MAX {
                draft.split(node.rng.u64(), node.shelf.sums.ring_id);
                node.stats.splits += 1;
            }
        }
    }

    /// Undoes a command that goes beyond a limit. Most cannot, and need no copy of their keys.
    fn whole_or_not(&mut self, ticket: &Ticket) -> Result<Verdict, Skipped> {
        let transaction = &ticket.order.transaction;
        let drafts = ticket.names.iter().map(|name| (name, &self.drafts[name]));
        let largest = drafts.clone().map(|(_, draft)| draft.bytes()).max().unwrap_or(0);
        let wide = transaction.steps.iter().filter(|(_, action)| is_wide(action)).count();
        let most = (wide + transaction.guards.len()).saturating_mul(largest + transaction.bytes());
        // A result can be longer than its value: the text of a score has up to three times its bytes.
        if self.no_room.is_none() && most <= TRANSACTION_BYTES_MAX / 4 {
            return self.steps(ticket);
        }

        let before = BTreeMap::from_iter(drafts.map(|(name, draft)| (name, draft.clone())));
        let verdict = self.steps(ticket).and_then(|verdict| {
            let grows = || before.iter().any(|(name, old)| self.drafts[name].outgrows(old));
            self.no_room.clone().filter(|_| grows()).map_or(Ok(verdict), Err)
        });
        if verdict.is_err() {
            before.into_iter().for_each(|(name, old)| *self.draft(name) = old);
        }
        verdict
    }

    fn steps(&mut self, Ticket { order, names, .. }: &Ticket) -> Result<Verdict, Skipped> {
        let transaction = &order.transaction;
        let (guarded, stepped) = names.split_at(transaction.guards.len());
        let mut cost = Cost::default();

        let mut look = |name, shows_entry| {
            let draft = &self.drafts[name];
            let found = draft.look(shows_entry);
            cost.add(draft.work(&Action::Get), Some(&found)).map(|()| found)
        };
        for (name, (_, revision)) in guarded.iter().zip(&transaction.guards) {
            if look(name, false)?.revision != Some(*revision) {
                let entries: Result<_, _> = guarded.iter().map(|name| look(name, true)).collect();
                return entries.map(Verdict::Changed);
            }
        }

        let wall_ms = match self.fault {
            Some(Fault::TakesSlowestClock) => self.reading.moment.wall_ms,
            Some(Fault::TakesSendersClock) => order.wall_ms,
            _ => self.owners_time.nearest(order.wall_ms),
        };

        let mut results = Vec::with_capacity(stepped.len());
        for (name, (_, action)) in stepped.iter().zip(&transaction.steps) {
            let may_overtake = transaction.guards.is_empty() && is_unconditional(action);
            let least_time = self.least_time(may_overtake);
            let sent_time = if may_overtake { self.sent_time(order) } else { 0 };
            let is_plain_set = matches!(action, Action::Set { .. });
            let draft = self.draft(name);
            draft.least_time = if is_plain_set { least_time.max(sent_time) } else { least_time };
            draft.delete_time = sent_time;

            let result = draft.apply(action, wall_ms);
            if is_wide(action) {
                cost.add(draft.work(action), result.as_ref().ok())?;
            }
            results.push(result);
        }
        Ok(Verdict::Ran(results))
    }

    /// S1: a result is stamped one step above its base, never from a clock. The exception is a blind
    /// batch, where only the clock can put it above a record that a rollback has hidden.
    fn least_time(&self, may_overtake: bool) -> u64 {
        let by_clock = self.reading.moment.is_blind && may_overtake
            || self.fault == Some(Fault::StampsFromClock);
        if by_clock { self.wall_ms << 16 } else { 0 }
    }

    /// S9: a `SET` or a delete without a condition has the same effect after any other. So it may go
    /// above those that it has not seen, and has to if they were sloppy.
    fn sent_time(&self, Order { wall_ms, .. }: &Order) -> u64 {
        if self.fault == Some(Fault::DeletesOnlySeen) {
            return 0;
        }

        // It stays below this millisecond, so that the next `SET` needs no second round.
        (self.wall_ms.min(*wall_ms) << 16).saturating_sub(1 << 8)
    }

    fn writes_of(&self, ticket: &Ticket) -> usize {
        ticket.names.iter().map(|name| self.drafts[name].writes()).sum()
    }

    fn draft(&mut self, name: &Bytes) -> &mut Draft {
        self.drafts.get_mut(name).expect("all keys of the batch were read")
    }
}

impl Cost {
    fn add(&mut self, work: usize, done: Option<&Yield>) -> Result<(), Skipped> {
        self.work += work;
        self.results += done.map_or(0, Yield::bytes);
        if self.results > TRANSACTION_BYTES_MAX {
            return Err(Skipped::Failed(too_large("results", TRANSACTION_BYTES_MAX)));
        }
        if self.work > TRANSACTION_WORK_MAX {
            return Err(Skipped::Failed(too_large("values in all steps", TRANSACTION_WORK_MAX)));
        }
        Ok(())
    }
}

fn lack_of_room(node: &Node, reading: &Reading) -> Option<Skipped> {
    let full = &reading.votes.full;
    if !reading.votes.has_room {
        return Some(Skipped::Failed(Error::NoQuorum(full.clone())));
    }

    // If the disk has filled only since its vote, the read of the next batch shows who is to blame.
    let skipped =
        || if full.is_empty() { Skipped::Deferred } else { Skipped::LeaderIsFull(full.clone()) };
    node.room.is_low.then(skipped)
}

/// Whether an action may go through the whole value, or yield it.
fn is_wide(action: &Action) -> bool {
    match action {
        Action::Set { gets, .. } | Action::Delete { gets, .. } | Action::Expire { gets, .. } => {
            *gets
        }
        Action::Get
        | Action::Select(_)
        | Action::Watch
        | Action::Append(_)
        | Action::SetRange { .. }
        | Action::Score(_)
        | Action::Pick(_)
        | Action::Pop { .. } => true,
        _ => false,
    }
}

/// Whether it would do the same after a concurrent `SET` that it has not seen.
fn is_unconditional(action: &Action) -> bool {
    match action {
        Action::Set { only, gets, .. } | Action::Delete { only, gets } => {
            *only == If::Always && !gets
        }
        Action::Expire { only, gets, .. } => only.is_empty() && !gets,
        Action::Edit(_) => true,
        _ => false,
    }
}
