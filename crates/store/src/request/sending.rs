//! Sends an ordered command to the leader of its partition, and again until it has a clear answer.
//!
//! Every node asks the leader that is in use, and if that fails it, the owner after that one. So the
//! lead moves on until it is at an owner that all senders reach, and stays there.

use std::sync::Arc;
use std::time::Duration;

use super::Request;
use super::delegating::unknown;
use crate::access::Login;
use crate::ballot::{Ballot, Order, Ordered};
use crate::io::{Error, Refusal, Silent};
use crate::message::{Answer, Outcome, Question};
use crate::node::Ask;
use crate::record::Selection;
use crate::ring::{Member, Ring, StoreId};
use crate::transaction::{Action, Transacted, Transaction};

/// What the sends of a command have shown so far.
#[derive(Default)]
struct Attempts {
    count: u32,
    /// Each makes the next one more patient, in case the command itself keeps its leader busy.
    unanswered: u32,
    /// The owners that have failed since the last time that all had.
    failed: Vec<StoreId>,
    blamed: Vec<Silent>,
    denial: Option<Error>,
}

/// The pause grows by this with each send.
const RETRY: Duration = Duration::from_millis(4);
/// Each such number of keys adds to the patience. They keep the leader busy, and their results may
/// be too large for a receipt, so that a second send would end with an unknown outcome.
const MANY_KEYS: usize = 200;
/// The same for elements and fields, but at most eight times.
const MANY_NAMES: usize = 500;

impl Request<'_> {
    pub(super) async fn send(
        &mut self,
        transaction: Arc<Transaction>,
        login: Option<&Login>,
        is_barrier: bool,
    ) -> Result<Transacted, Error> {
        let partition = self.scope.partition;
        let id = self.task.node().open_command(partition);
        let mut order = Order {
            partition,
            transaction,
            login: login.cloned(),
            id,
            first_open: 0,
            is_repeated: false,
            is_barrier,
            is_divisible: self.is_divisible,
            known: Ballot::default(),
            wall_ms: id.date_ms,
            time_left: Duration::ZERO,
        };
        let mut attempts = Attempts::default();
        let result = self.repeat(&mut order, &mut attempts).await;
        self.task.node().orders.of(partition).open.remove(&id.number);
        let may_have_written = order.is_repeated && order.transaction.writes();
        result.map_err(|error| match error {
            _ if !may_have_written => error,
            Error::NoQuorum(silent) => Error::Unknown(silent),
            _ => Error::Unknown(attempts.blamed),
        })
    }

    async fn repeat(
        &self,
        order: &mut Order,
        attempts: &mut Attempts,
    ) -> Result<Transacted, Error> {
        let (task, began) = (self.task, self.task.now());
        while task.now() < self.deadline {
            let ring =
                Some(self.ring()).filter(|it| it.has_ordering()).ok_or(Error::OrderingOff)?;
            if let Some(to) = self.next_leader(&ring, order, attempts) {
                let outcome = self.send_once(&ring, to, order, attempts.unanswered).await;
                if let Ok(Answer::Ordered(
                    Ordered::Ran { known, .. } | Ordered::Declined { known, .. },
                )) = outcome
                {
                    task.node().note_leader(order.partition, known);
                }
                if let Some(result) = attempts.take(to, order, outcome) {
                    return result;
                }
            } else {
                let (node, layout) = (task.node(), ring.read_layout());
                let live = layout
                    .owners(order.partition)
                    .filter(|it| !node.peers.health(&it.name).has_failed);
                // A new token may not have reached any of them yet.
                let is_denied =
                    attempts.denial.is_some() && node.now.mono > began + node.config.patience;
                if is_denied || live.count() < layout.majority() {
                    break;
                }
                attempts.failed.clear();
            }
            task.pause((RETRY * attempts.count).min(self.deadline.since(task.now()))).await;
            attempts.count += 1;
        }
        Err(attempts.denial.take().unwrap_or_else(|| Error::NoQuorum(attempts.blamed.clone())))
    }

    fn next_leader<'r>(
        &self,
        ring: &'r Ring,
        order: &mut Order,
        attempts: &mut Attempts,
    ) -> Option<&'r Member> {
        let (mut node, layout) = (self.task.node(), ring.read_layout());
        order.known = node.leader_of(order.partition);
        order.first_open = *node.orders.of(order.partition).open.first().expect("this one is open");
        order.time_left = self.deadline.since(node.now.mono);
        let owners = layout.owners(order.partition);
        let first = owners.clone().position(|it| it.id == order.known.leader).unwrap_or(0);
        owners.cycle().skip(first).take(layout.copies()).find(|owner| {
            let is_suspect = node.suspects(owner);
            if is_suspect {
                node.ping(owner);
                attempts.blame(owner, Refusal::Silent);
            }
            !is_suspect && !attempts.failed.contains(&owner.id)
        })
    }

    /// Answers to earlier sends are dropped: one that has changed nothing may be false by now.
    async fn send_once(&self, ring: &Ring, to: &Member, order: &Order, unanswered: u32) -> Outcome {
        let (task, question) = (self.task, Question::Order(Arc::new(order.clone())));
        let heartbeat = task.node().config.heartbeat;
        task.node().stats.ordered_resends += u64::from(order.is_repeated);
        let leniency = 1 + unanswered + effort(&order.transaction) as u32;
        task.begin_round();
        task.call(0, Ask { to, epoch: ring.epoch, scope: None, question });
        loop {
            if let Some((_, outcome)) = task.next(self.deadline.min(task.now() + heartbeat)).await {
                return outcome;
            }
            let mut node = task.node();
            node.ping(to);
            if node.is_mute(to, leniency) || node.now.mono >= self.deadline {
                return Err(Refusal::Silent);
            }
        }
    }
}

impl Attempts {
    /// `None` if the command has to be sent again.
    fn take(
        &mut self,
        from: &Member,
        order: &mut Order,
        outcome: Outcome,
    ) -> Option<Result<Transacted, Error>> {
        match outcome {
            Ok(Answer::Ordered(Ordered::Ran { done, .. }))
                if done.verdict.fits(&order.transaction) =>
            {
                return Some(Ok(done));
            }
            Ok(Answer::Ordered(Ordered::Failed(error)) | Answer::Failed(error)) => {
                return Some(Err(error));
            }
            Ok(Answer::Ordered(Ordered::Redate { .. })) if order.is_repeated => {
                self.blame(from, Refusal::Invalid);
                return Some(Err(Error::NoQuorum(self.blamed.clone())));
            }
            Ok(Answer::Ordered(Ordered::Redate { date_ms })) => order.id.date_ms = date_ms,
            Ok(Answer::Ordered(Ordered::Declined { silent, may_have_run, .. })) => {
                order.is_repeated |= may_have_run;
                if !silent.is_empty() {
                    self.failed.push(from.id);
                    self.blamed = silent;
                }
            }
            Ok(Answer::UnknownLogin) => {
                self.failed.push(from.id);
                self.denial = Some(unknown(&from.name));
            }
            other => {
                let why = other.err().unwrap_or(Refusal::Silent);
                order.is_repeated |= why == Refusal::Silent;
                self.unanswered += u32::from(why == Refusal::Silent);
                // Another epoch is usually over with the next packet.
                self.failed.extend((why != Refusal::Epoch || self.count > 2).then_some(from.id));
                self.blame(from, why);
            }
        }
        None
    }

    fn blame(&mut self, member: &Member, why: Refusal) {
        self.blamed.retain(|it| it.name != member.name);
        self.blamed.push(Silent { name: member.name.clone(), why });
    }
}

fn effort(transaction: &Transaction) -> usize {
    let names = transaction.steps.iter().map(|(_, action)| match action {
        Action::Edit(edit) => edit.count(),
        Action::Select(Selection::Names(names)) => names.len(),
        Action::Pop { count, .. } | Action::Select(Selection::Sample { count, .. }) => *count,
        _ => 0,
    });
    transaction.keys().count() / MANY_KEYS
        + (names.fold(0, usize::saturating_add) / MANY_NAMES).min(8)
}
