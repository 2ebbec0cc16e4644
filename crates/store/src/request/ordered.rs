//! Ordered commands at the node that has the client: their checks, their levels and their results.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::delegating::{allows_transaction, authorize};
use super::{Request, check_sizes};
use crate::access::Login;
use crate::ballot::{Order, Ordered};
use crate::config::Fault;
use crate::io::{Copies, Done, Error, Level, Lifetime, Operation, Overload, Refusal};
use crate::key::Key;
use crate::limits::{EDIT_PIECES_MAX, TRANSACTION_BYTES_MAX};
use crate::message::{Answer, Outcome};
use crate::node::{LaneId, Node, Task, Weight};
use crate::record::{Edit, EditError, PIECES, Selection, piece_of};
use crate::slot::Partition;
use crate::transaction::{Action, Transacted, Transaction, Verdict, Yield};

/// An edit that has begun sends so many parts again, before load leaves it half done.
const BUSY_PARTS_MAX: usize = 16;

/// Has the leader of its partition run a transaction, in one order with all other writes there.
///
/// It runs at most once, however often it is sent. This ends by the usual time, or by `deadline`.
pub(crate) async fn transact(
    task: &Task,
    transaction: Arc<Transaction>,
    deadline: Time,
) -> Result<Transacted, Error> {
    let partition = partition_of(&transaction, task.node().now.wall_ms)?;
    let mut request = Request::new(task, partition, transaction.level)?;
    request.deadline = request.deadline.min(deadline);
    request.transact(transaction, None).await
}

/// Has a new batch decided, so that no earlier one is written again. It buries these keys if they
/// have expired.
pub(crate) async fn barrier(
    task: &Task,
    partition: Partition,
    names: Vec<Bytes>,
) -> Result<(), Error> {
    let mut request = Request::new(task, partition, Level::default())?;
    let ring_id = request.ring().id;
    let steps = names.into_iter().map(|name| (Key::named(name, ring_id), Action::Watch)).collect();
    request
        .send(Arc::new(Transaction { steps, ..Transaction::default() }), None, true)
        .await
        .map(drop)
}

/// Returns whether the head had a backlog.
pub(crate) async fn tidy(task: &Task, name: &Bytes, recounts: bool) -> Result<bool, Error> {
    let mut request = Request::new(task, Partition::of(name), Level::default())?;
    let key = Key::named(name.clone(), request.ring().id);
    Ok(request.act(&key, Action::Tidy { recounts }, None).await?.number > 0)
}

/// The answer to a command that this node does not take into its queue.
pub(crate) fn refusal_of(node: &mut Node, order: &Order) -> Option<Outcome> {
    let Order { transaction, partition, login, .. } = order;
    let error = if let Err(why) = node.admit_leading(*partition) {
        return Some(Err(why));
    } else if let Some(login) = login
        && let Err(outcome) = authorize(node, login, |it| allows_transaction(it, transaction))
    {
        return Some(*outcome);
    } else if transaction.keys().any(|key| Partition::of(&key.bytes) != *partition) {
        Error::Invalid("a key of another partition".to_owned())
    } else if !node.orders.has_place(*partition) {
        Error::Busy(Overload::Leader)
    } else {
        check(transaction, order.wall_ms).err()?
    };
    Some(Ok(Answer::Ordered(Ordered::Failed(error))))
}

/// Fails unless the transaction is within its limits.
pub(super) fn partition_of(transaction: &Transaction, wall_ms: u64) -> Result<Partition, Error> {
    check(transaction, wall_ms)?;
    let mut partitions = transaction.keys().map(|key| Partition::of(&key.bytes));
    let common = partitions.next().filter(|&first| partitions.all(|other| other == first));
    let text = "a transaction on several partitions or none: expected keys of one partition";
    common.ok_or_else(|| Error::Invalid(text.to_owned()))
}

impl Request<'_> {
    /// `None` if the operation is not ordered, and so has not run.
    pub(super) async fn try_ordered(
        &mut self,
        key: &Key,
        operation: &Operation,
        login: Option<&Login>,
    ) -> Option<Result<Done, Error>> {
        let is_planted = matches!(operation, Operation::Set { lifetime, .. } if *lifetime != Lifetime::Unchanged)
            && self.task.node().config.has(Fault::SetsBypassOrder);
        if !operation.writes() || is_planted || self.require_strict().is_err() {
            return None;
        }
        self.is_divisible = matches!(operation, Operation::Edit(_));
        match (Box::pin(self.act(key, operation.clone().into(), login)).await, operation) {
            (Err(Error::Edit(EditError::TooWide)), Operation::Edit(edit)) => {
                Some(Box::pin(self.edit_in_parts(key, edit, login)).await)
            }
            (Ok(done), Operation::Set { .. }) => Some(Ok(Done { number: 0, ..done })),
            (result, _) => Some(result),
        }
    }

    async fn act(
        &mut self,
        key: &Key,
        action: Action,
        login: Option<&Login>,
    ) -> Result<Done, Error> {
        let transaction = Transaction::of(key.clone(), action, self.level);
        let Transacted { verdict, copies } = self.transact(transaction.into(), login).await?;
        let Verdict::Ran(mut results) = verdict else { unreachable!("it has no guards") };
        Ok(Done { entry: None, number: results.remove(0)?.number, copies })
    }

    /// Has the order run an action that only reads. Half of the time is left for another way.
    pub(super) async fn read_in_order(&self, name: &Bytes, action: Action) -> Result<Yield, Error> {
        self.require_strict()?;
        let key = Key::named(name.clone(), self.ring().id);
        let read = Transaction::of(key, action, Level::default());

        let now = self.task.now();
        let mut request = Request { deadline: now + self.deadline.since(now) / 2, ..*self };
        match request.send(read.into(), None, false).await?.verdict {
            Verdict::Ran(mut results) => Ok(results.remove(0)?),
            Verdict::Changed(_) => unreachable!("it has no guards"),
        }
    }

    /// Each part has other pieces, so none is written twice.
    async fn edit_in_parts(
        &mut self,
        key: &Key,
        edit: &Edit,
        login: Option<&Login>,
    ) -> Result<Done, Error> {
        let (ring_id, timeout) = (self.ring().id, { self.task.node().config.timeout });
        let mut left = BTreeSet::from_iter(edit.names().iter().map(|it| piece_of(it, ring_id)));
        let (mut all, mut width, mut refusals) = (None::<Done>, EDIT_PIECES_MAX / 2, 0);
        while let Some(&from) = left.first() {
            let end = left.iter().nth(width).copied().unwrap_or(PIECES);
            let part = edit.only(|name| (from..end).contains(&piece_of(name, ring_id)));
            self.deadline = self.task.now() + timeout;
            match self.act(key, Action::Edit(part), login).await {
                Ok(done) => {
                    all =
                        Some(Done { number: all.map_or(0, |it| it.number) + done.number, ..done });
                    left = left.split_off(&end);
                }
                Err(Error::Edit(EditError::TooWide)) if width > 1 => width /= 2,
                Err(error) if all.is_none() => return Err(error),
                Err(Error::Busy(_)) if refusals < BUSY_PARTS_MAX => {
                    refusals += 1;
                    self.task.pause(timeout / 32).await;
                }
                Err(Error::NoQuorum(silent) | Error::Unknown(silent)) => {
                    return Err(Error::Unknown(silent));
                }
                Err(_) => return Err(Error::Unknown(self.task.node().as_silent(Refusal::Invalid))),
            }
        }
        Ok(all.unwrap_or_default())
    }

    /// The lane of its first key keeps a busy key from taking the places of others.
    pub(super) async fn transact(
        &mut self,
        transaction: Arc<Transaction>,
        login: Option<&Login>,
    ) -> Result<Transacted, Error> {
        self.require_strict()?;
        let first = transaction.keys().next().expect("it was checked").name(self.ring().id);

        // The writers that wait for a reservation could fill the lane, and keep it from ending.
        let own =
            transaction.reservation.0.map(|reservation| reservation.id().to_le_bytes().into());
        let lane = LaneId::new(&own.unwrap_or(first), self.level, true);
        let turn = self.turn(&lane, &Operation::Get).await;
        let turn = turn.map_err(|ended| ended.expect_err("what is passed on shares no turn"))?;
        if login.is_none() {
            self.hear_clocks(&Bytes::default()).await;
        }
        self.task.node().stats.ordered += 1;
        let result = match self.exceeds_majority() {
            true => Box::pin(self.send_widely(transaction)).await,
            false => self.send(transaction, login, false).await,
        };
        let weight = result.is_ok().then(Weight::default);
        self.task.node().end_lane_turn(&lane, turn, Vec::new(), weight);
        result
    }

    pub(super) fn exceeds_majority(&self) -> bool {
        let most = self.level.read.max(self.level.write);
        most.is_some_and(|most| most > self.ring().read_layout().majority())
    }

    pub(super) fn require_strict(&self) -> Result<(), Error> {
        if self.level.is_weak(self.ring().read_layout()) { Err(Error::WeakLevel) } else { Ok(()) }
    }

    /// A batch has majorities. For a higher level, the keys are repaired at it before and after.
    async fn send_widely(&mut self, transaction: Arc<Transaction>) -> Result<Transacted, Error> {
        if transaction.writes() {
            self.require_live_owners()?;
        }
        let names = BTreeSet::from_iter(transaction.keys().map(|key| key.name(self.ring().id)));
        for name in &names {
            self.perform(name, &Operation::Get).await?;
        }
        let mut done = self.send(Arc::clone(&transaction), None, false).await?;
        for name in names.iter().filter(|_| transaction.writes()) {
            let written = Selection::Names(names_in(&transaction, &done.verdict));
            done.copies = self.rewrite(name, &written).await?.unwrap_or(done.copies);
        }
        Ok(done)
    }

    async fn rewrite(
        &mut self,
        name: &Bytes,
        written: &Selection,
    ) -> Result<Option<Copies>, Error> {
        self.has_written = true;
        loop {
            let repair = Request { has_written: false, ..*self };
            let attempt = async {
                let reading = repair.read(name).await?;
                let Some(record) = &reading.record else { return Ok(None) };
                let wide =
                    Request { level: Level { read: self.level.write, ..self.level }, ..repair };
                wide.repair(&wide.fetch(name, record, &record.pieces_for(written)).await?).await?;
                Ok(Some(repair.write(name, record, &reading.intent()).await?.0.copies))
            };
            if let Some(copies) = self.conclude(attempt.await)? {
                return Ok(copies);
            }
        }
    }
}

/// The elements and fields that a transaction may have changed.
fn names_in(transaction: &Transaction, verdict: &Verdict) -> Vec<Bytes> {
    let Verdict::Ran(results) = verdict else { return Vec::new() };
    let named = transaction.steps.iter().flat_map(|(_, action)| match action.selection() {
        Selection::Names(names) => names,
        _ => Vec::new(),
    });
    named.chain(results.iter().flatten().flat_map(|it| it.items.clone())).collect()
}

fn check(transaction: &Transaction, wall_ms: u64) -> Result<(), Error> {
    let bytes = transaction.bytes();
    if bytes > TRANSACTION_BYTES_MAX {
        let text =
            format!("a transaction of {bytes} bytes: expected at most {TRANSACTION_BYTES_MAX}");
        return Err(Error::Invalid(text));
    }
    let guards = transaction.guards.iter().map(|(key, _)| (key, &Action::Watch));
    guards.chain(transaction.steps.iter().map(|(key, it)| (key, it))).try_for_each(
        |(key, action)| {
            let (value, lifetime) = match action {
                Action::Set { value, lifetime, .. } => (Some(value), *lifetime),
                Action::Expire { lifetime, .. } => (None, *lifetime),
                _ => (None, Lifetime::Unlimited),
            };
            check_sizes(
                &key.bytes,
                (action.sizes()[0], action.bytes_max()),
                value,
                lifetime,
                wall_ms,
            )
        },
    )
}
