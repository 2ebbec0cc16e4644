//! Runs the commands of a batch in memory, each of them at most once.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::wire::record::Bytes;

use super::{Chosen, Reading, too_large};
use crate::ballot::{Batch, Change, Order, Ordered};
use crate::config::Fault;
use crate::io::Error;
use crate::limits::{TRANSACTION_BYTES_MAX, TRANSACTION_WORK_MAX, VALUE_BYTES_MAX};
use crate::node::{Node, Scope, Ticket};
use crate::receipts::{Receipts, Seen};
use crate::record::{Encoded, Intent};
use crate::transaction::{Action, Draft, Ending, If, Transaction, Verdict, Yield};

pub(super) struct Run<'a> {
    reading: &'a Reading,
    drafts: BTreeMap<&'a Bytes, Draft>,
    receipts: Receipts,
    wall_ms: u64,
    /// Whether the batch has to be decided even if it changes no record.
    is_needed: bool,
    /// The answer to a command that adds something, while there is no room for that.
    no_room: Option<Ordered>,
    fault: Option<Fault>,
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
        chosen: &'a Chosen,
        reading: &'a Reading,
        receipts: Receipts,
    ) -> Run<'a> {
        let mut moment = reading.moment;
        moment.is_blind &= !node.config.has(Fault::TrustsAbsence);
        let drafts = chosen.keys.keys().zip(&reading.records).map(|(name, (record, _))| {
            let mut draft = Draft::new(record.clone(), moment);
            reading.pieces.get(name).into_iter().for_each(|pieces| draft.open(pieces.clone()));
            (name, draft)
        });
        let silent = reading.votes.full.clone();
        let no_room = match reading.votes.has_room {
            false => Some(Ordered::Failed(Error::NoQuorum(silent))),
            true if node.room.is_low => {
                Some(Ordered::Declined { known: Default::default(), silent, may_have_run: false })
            }
            true => None,
        };
        Run {
            reading,
            drafts: drafts.collect(),
            receipts,
            wall_ms: node.usual_wall_ms(),
            is_needed: false,
            no_room,
            fault: node.config.fault.filter(|&fault| node.config.has(fault)),
        }
    }

    pub(super) fn command(&mut self, place: usize, ticket: &Ticket) -> Result<Verdict, Ordered> {
        let order = &ticket.order;
        self.is_needed |= order.is_barrier;
        let has_pieces = self.reading.refused.get(&place).cloned().map_or(Ok(()), Err);
        if !order.transaction.writes() {
            return has_pieces.and_then(|()| self.steps(ticket));
        }
        match self.receipts.look(order.id, self.wall_ms) {
            Seen::Never => {}
            _ if self.fault == Some(Fault::NoReceipt) => {}
            Seen::Ran(verdict) => return Ok(verdict),
            Seen::Unknown { date_ms } => return Err(Ordered::Redate { date_ms }),
        }
        has_pieces?;
        let writes = |run: &Run<'_>| ticket.names.iter().map(|it| run.drafts[it].writes()).sum();
        let before: usize = writes(self);
        let verdict = self.whole_or_not(ticket)?;
        // Without a receipt, a late first send could take a lock whose client was refused.
        if writes(self) > before || order.is_repeated && self.fault != Some(Fault::NoIdleReceipt) {
            self.receipts.add(order.id, order.first_open, &verdict);
            self.is_needed = true;
        }
        Ok(verdict)
    }

    /// Also returns whether the answers have to wait until the batch is decided.
    pub(super) fn end(mut self, node: &mut Node, scope: Scope) -> (Batch, bool) {
        self.split_large(node);
        let (mut changes, mut has_moved) = (Vec::new(), false);
        let time = scope.promised.time.max(self.reading.moment.vouched).saturating_add(1);
        for ((key, draft), (read, differs)) in self.drafts.into_iter().zip(&self.reading.records) {
            // What an answer rests on has to be on a quorum of disks.
            let is_shaky = *differs && self.fault != Some(Fault::NoWriteBack);
            let Ending { record: changed, intent, pieces, has_moved: moves } = draft.end(time);
            has_moved |= moves && self.fault != Some(Fault::HeadWithPieces);
            if let Some(family) = changed.as_ref().and_then(|head| head.family(key)) {
                changes.extend(pieces.into_iter().map(|(number, piece)| Change {
                    is_fresh: true,
                    key: family.name_of(number, node.shelf.sums.ring_id),
                    record: Encoded::new(piece),
                    // The shadow of the head follows the whole value.
                    intent: Some(Intent::default()),
                }));
            }
            let record = changed.or_else(|| read.clone().filter(|_| is_shaky));
            let change = |record| Change { key: key.clone(), record, intent, is_fresh: true };
            changes.extend(record.map(change));
        }
        self.receipts.trim(self.wall_ms);
        let is_needed = self.is_needed || !changes.is_empty();
        let (changes, receipts) = (Arc::new(changes), self.receipts);
        (Batch { changes, receipts, promised: scope.promised, has_moved }, is_needed)
    }

    /// Pieces make a batch long, so it splits only one value that could also wait.
    fn split_large(&mut self, node: &mut Node) {
        let mut is_first = true;
        for draft in self.drafts.values_mut().filter(|_| self.no_room.is_none()) {
            if draft.wants_split(node.config.split_above)
                && (std::mem::take(&mut is_first) || draft.bytes() > VALUE_BYTES_MAX)
            {
                draft.split(node.rng.u64(), node.shelf.sums.ring_id);
                node.stats.splits += 1;
            }
        }
    }

    /// Undoes a command that goes beyond a limit. Most cannot, and need no copy of their keys.
    fn whole_or_not(&mut self, ticket: &Ticket) -> Result<Verdict, Ordered> {
        let transaction = &ticket.order.transaction;
        let drafts = ticket.names.iter().map(|name| (name, &self.drafts[name]));
        let largest = drafts.clone().map(|(_, it)| it.bytes()).max().unwrap_or(0);
        let wide = transaction.steps.iter().filter(|(_, action)| is_wide(action)).count();
        let most = (wide + transaction.guards.len()).saturating_mul(largest + transaction.bytes());
        if self.no_room.is_none() && most <= TRANSACTION_BYTES_MAX / 2 {
            return self.steps(ticket);
        }
        let before: BTreeMap<_, _> = drafts.map(|(name, it)| (name, it.clone())).collect();
        let verdict = self.steps(ticket).and_then(|verdict| {
            let grows = || before.iter().any(|(name, old)| self.drafts[name].outgrows(old));
            self.no_room.clone().filter(|_| grows()).map_or(Ok(verdict), Err)
        });
        if verdict.is_err() {
            before.into_iter().for_each(|(name, old)| *self.draft(name) = old);
        }
        verdict
    }

    fn steps(&mut self, Ticket { order, names, .. }: &Ticket) -> Result<Verdict, Ordered> {
        let (transaction, mut cost) = (&order.transaction, Cost::default());
        let (guarded, stepped) = names.split_at(transaction.guards.len());
        let mut look = |name, shows_entry| {
            let (draft, found) = (&self.drafts[name], self.drafts[name].look(shows_entry));
            cost.add(draft.work(&Action::Get), Some(&found)).map(|()| found)
        };
        for (name, (_, revision)) in guarded.iter().zip(&transaction.guards) {
            if look(name, false)?.revision != Some(*revision) {
                let entries: Result<_, _> = guarded.iter().map(|name| look(name, true)).collect();
                return entries.map(Verdict::Changed);
            }
        }
        // Only the clock can put it above a record that a rollback has hidden.
        let by_clock = self.reading.moment.is_blind && is_unconditional(transaction)
            || self.fault == Some(Fault::StampsFromClock);
        let least_time = if by_clock { self.wall_ms << 16 } else { 0 };
        let delete_time = self.delete_time(order);
        let wall_ms = match self.fault {
            Some(Fault::TakesSlowestClock) => self.reading.moment.wall_ms,
            _ => order.wall_ms,
        };
        let mut results = Vec::with_capacity(stepped.len());
        for (name, (_, action)) in stepped.iter().zip(&transaction.steps) {
            let draft = self.draft(name);
            (draft.least_time, draft.delete_time) = (least_time, delete_time);
            let result = draft.apply(action, wall_ms);
            if is_wide(action) {
                cost.add(draft.work(action), result.as_ref().ok())?;
            }
            results.push(result);
        }
        Ok(Verdict::Ran(results))
    }

    /// A lone delete has the same answer and effect after any `SET`. So it may go above those that it
    /// has not seen, and has to if they were sloppy.
    fn delete_time(&self, Order { transaction, wall_ms, .. }: &Order) -> u64 {
        let is_lone = transaction.steps.len() == 1 && is_unconditional(transaction);
        if !is_lone || self.fault == Some(Fault::DeletesOnlySeen) {
            return 0;
        }
        // It stays below this millisecond, so that the next `SET` needs no second round.
        (self.wall_ms.min(*wall_ms) << 16).saturating_sub(1 << 8)
    }

    fn draft(&mut self, name: &Bytes) -> &mut Draft {
        self.drafts.get_mut(name).expect("all keys of the batch were read")
    }
}

impl Cost {
    fn add(&mut self, work: usize, done: Option<&Yield>) -> Result<(), Ordered> {
        self.work += work;
        self.results += done.map_or(0, Yield::bytes);
        if self.results > TRANSACTION_BYTES_MAX {
            return Err(too_large("results", TRANSACTION_BYTES_MAX));
        } else if self.work > TRANSACTION_WORK_MAX {
            return Err(too_large("values in all steps", TRANSACTION_WORK_MAX));
        }
        Ok(())
    }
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
        | Action::Pop { .. } => true,
        _ => false,
    }
}

/// Whether it would do the same after a concurrent `SET` that it has not seen.
fn is_unconditional(transaction: &Transaction) -> bool {
    transaction.guards.is_empty()
        && transaction.steps.iter().all(|(_, action)| match action {
            Action::Set { only, gets, .. } | Action::Delete { only, gets } => {
                *only == If::Always && !gets
            }
            Action::Expire { only, gets, .. } => only.is_empty() && !gets,
            Action::Edit(_) => true,
            _ => false,
        })
}
