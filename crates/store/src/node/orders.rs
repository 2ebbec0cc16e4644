//! The ordered commands that this node has sent or is to lead, and who leads their partitions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::contest::Contest;
use super::reservations::Reservations;
use super::{ByPartition, Caller, Node, TaskId};
use crate::ballot::{Ballot, Order, Rank};
use crate::config::Fault;
use crate::io::Refusal;
use crate::limits::REQUESTS_MAX;
use crate::receipts::{CommandId, Receipts};
use crate::ring::StoreId;
use crate::slot::Partition;

#[derive(Default)]
pub(crate) struct Orders {
    /// Those that have arrived and are not checked yet.
    pub(crate) arrived: VecDeque<(Caller, Arc<Order>)>,
    /// This node leads nothing until that commit has ended.
    pub(crate) stalled_commit: u64,
    /// Empty until the first command.
    partitions: ByPartition<Leading>,
    queued: usize,
    sender: Option<u64>,
    last_number: u64,
}

#[derive(Default)]
pub(crate) struct Leading {
    pub(crate) queue: Vec<Ticket>,
    /// Large keys that stay out of batches until that time.
    pub(crate) resting: BTreeMap<Bytes, Time>,
    pub(crate) reservations: Reservations,
    pub(crate) term: Option<Term>,
    pub(crate) contest: Contest,
    /// The numbers of this node's own commands that have not ended.
    pub(crate) open: BTreeSet<u64>,
    /// The one that serves the queue.
    task: Option<TaskId>,
    /// The latest ballot that this node has heard of, and until when it counts as in use.
    latest: (Ballot, Time),
}

/// A ballot of this node, after a batch.
pub(crate) struct Term {
    pub(crate) rank: Rank,
    pub(crate) receipts: Receipts,
    pub(crate) stage: Stage,
}

/// How far a batch has come, as far as its leader knows.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Stage {
    /// A quorum has accepted it, and each owner writes its own copy.
    Decided,
    /// A quorum has its records on disk.
    Written,
}

/// A command that waits for a batch.
pub(crate) struct Ticket {
    pub(crate) caller: Caller,
    pub(crate) order: Arc<Order>,
    /// Those of `Transaction::keys`.
    pub(crate) names: Vec<Bytes>,
    pub(crate) epoch: u64,
    pub(crate) overdue: Time,
    /// From then on it passes reservations, so that they make no command fail.
    pub(crate) impatient: Time,
    /// Whether a batch had no room for it.
    pub(crate) was_put_back: bool,
}

/// A leader keeps a partition while it is in use. After this time without, the first owner gets it.
const TENURE: Duration = Duration::from_secs(2);
/// Longer than gossip takes for its verdict on a leader.
const VERDICT_TIME: Duration = Duration::from_secs(60);

impl Orders {
    pub(crate) fn of(&mut self, partition: Partition) -> &mut Leading {
        self.partitions.get_mut(partition)
    }

    pub(crate) fn push(&mut self, ticket: Ticket) {
        self.queued += 1;
        self.of(ticket.order.partition).queue.push(ticket);
    }

    /// They come before all that have arrived since.
    pub(crate) fn put_back(&mut self, partition: Partition, tickets: Vec<Ticket>) {
        self.queued += tickets.len();
        let tickets = tickets.into_iter().map(|it| Ticket { was_put_back: true, ..it });
        self.of(partition).queue.splice(..0, tickets);
    }

    pub(crate) fn take_queue(&mut self, partition: Partition) -> Vec<Ticket> {
        self.queued -= self.of(partition).queue.len();
        std::mem::take(&mut self.of(partition).queue)
    }

    pub(super) fn led_lately_by(&self, leader: StoreId, now: Time) -> Vec<Partition> {
        let led = self.partitions.iter().filter(|(_, Leading { latest: (ballot, until), .. })| {
            ballot.leader == leader && now < *until + VERDICT_TIME
        });
        led.map(|(partition, _)| partition).collect()
    }

    /// A partition gets no more places than it leaves free.
    pub(crate) fn has_place(&mut self, partition: Partition) -> bool {
        self.of(partition).queue.len() + self.queued < 2 * REQUESTS_MAX
    }
}

impl Node {
    pub(crate) fn open_command(&mut self, partition: Partition) -> CommandId {
        let sender = *self.orders.sender.get_or_insert_with(|| self.rng.u64());
        self.orders.last_number += 1;
        let number = self.orders.last_number;
        self.orders.of(partition).open.insert(number);
        CommandId { sender, number, date_ms: self.usual_wall_ms() }
    }

    /// Returns whether the partition needs a task that leads it.
    pub(crate) fn enqueue(&mut self, caller: Caller, order: Arc<Order>) -> bool {
        let (ring_id, partition) = (self.shelf.sums.ring_id, order.partition);
        let names = order.transaction.keys().map(|key| key.name(ring_id)).collect();
        let order_time = order.time_left.min(self.config.timeout);
        let overdue = self.now.mono + order_time * 3 / 4;
        self.orders.push(Ticket {
            caller,
            order,
            names,
            epoch: self.epoch(),
            overdue,
            was_put_back: false,
            impatient: self.now.mono + order_time / 3,
        });
        let state = self.orders.of(partition);
        let may_sleep = !state.resting.is_empty() || !state.reservations.is_empty();
        state.task.filter(|_| may_sleep).inspect(|&task| self.tasks.wake(task));
        state.task.is_none()
    }

    pub(crate) fn goes_on_leading(&mut self, partition: Partition, task: TaskId) -> bool {
        let state = self.orders.of(partition);
        state.task = (!state.queue.is_empty()).then_some(task);
        state.task.is_some()
    }

    pub(crate) fn admit_leading(&self, partition: Partition) -> Result<(), Refusal> {
        if !self.ring.as_ref().is_some_and(|ring| ring.read_layout().owns(self.id, partition)) {
            return Err(Refusal::Invalid);
        } else if !self.shelf.journal.is_done(self.orders.stalled_commit) {
            return Err(Refusal::Busy);
        }
        self.admit_voting(partition)
    }

    /// The ballot that is in use, or the default. It only guides commands, and may be wrong.
    pub(crate) fn leader_of(&mut self, partition: Partition) -> Ballot {
        let (ballot, until) = self.orders.of(partition).latest;
        if self.now.mono < until && ballot.epoch == self.epoch() {
            ballot
        } else {
            Ballot::default()
        }
    }

    pub(crate) fn note_leader(&mut self, partition: Partition, ballot: Ballot) {
        let in_use = self.leader_of(partition);
        if ballot.epoch != self.epoch() || ballot < in_use {
            return;
        }

        let leading = self.orders.of(partition);
        if in_use != Ballot::default() && in_use.leader != ballot.leader {
            leading.contest.note_take_over(self.now.mono);
        }
        leading.latest = (ballot, self.now.mono + TENURE);
    }

    /// `None` if this node has no ballot, or knows that it has ended.
    pub(crate) fn take_term(&mut self, partition: Partition) -> Option<Term> {
        let latest = self.pledge(partition).promised.max(self.orders.of(partition).latest.0);
        let term = self.orders.of(partition).term.take()?;
        let is_latest = term.rank.ballot >= latest || self.config.has(Fault::NoPromise);
        (is_latest && term.rank.ballot.epoch == self.epoch()).then_some(term)
    }

    pub(crate) fn new_ballot(&mut self, partition: Partition) -> Ballot {
        let latest = self.pledge(partition).promised.max(self.orders.of(partition).latest.0);
        let counter =
            if latest.epoch == self.epoch() { latest.counter.saturating_add(1) } else { 0 };
        self.stats.ballots += 1;
        Ballot { epoch: self.epoch(), counter, random: self.rng.u64(), leader: self.id }
    }
}
