//! Sends an ordered command to the leader of its partition, and again until it has a clear answer.
//!
//! Every node asks the leader that is in use, and if that fails it, the owner after that one. So the
//! lead moves on until it is at an owner that all senders reach, and stays there. Labels such as
//! R4 name the rules of the model, in `models/README.md`.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;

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
    /// The owners that have failed since all last had, or since the lead has moved.
    failed: Vec<StoreId>,
    blamed: Vec<Silent>,
    denial: Option<Error>,
}

/// What follows a send.
enum Sequel {
    Done(Transacted),
    Failed(Error),
    SendAgain,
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
        let was_open = self.task.node().orders.of(partition).open.remove(&id.number);
        assert!(was_open, "a command ends once");

        // The last send may have failed clearly, but an earlier one can still take effect.
        let may_have_written = order.is_repeated && order.transaction.writes();
        if result.is_err() && may_have_written && attempts.unanswered > 0 {
            // Until the deadline, that send could begin, and undo what the client writes next.
            self.task.pause(self.deadline.since(self.task.now())).await;
        }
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
        let task = self.task;
        let began = task.now();
        while task.now() < self.deadline {
            let ring = self.ring();
            if let Some(leader) = self.next_leader(&ring, order, attempts) {
                if !self.learn_clock(&ring, leader).await {
                    attempts.failed.push(leader.id);
                    attempts.blame(leader, Refusal::Silent);
                    continue;
                }

                let outcome = self.send_once(&ring, leader, order, attempts.unanswered).await;
                self.learn_leader(&outcome);
                match attempts.take(leader, order, outcome) {
                    Sequel::Done(done) => return Ok(done),
                    Sequel::Failed(error) => return Err(error),
                    Sequel::SendAgain => {}
                }
            } else if self.is_hopeless(attempts, began) {
                break;
            } else {
                attempts.failed.clear();
            }

            task.pause((RETRY * attempts.count).min(self.deadline.since(task.now()))).await;
            attempts.count += 1;
        }
        Err(attempts.denial.take().unwrap_or_else(|| Error::NoQuorum(attempts.blamed.clone())))
    }

    /// `None` if all owners have failed this command or are suspected.
    fn next_leader<'r>(
        &self,
        ring: &'r Ring,
        order: &mut Order,
        attempts: &mut Attempts,
    ) -> Option<&'r Member> {
        let mut node = self.task.node();
        order.known = node.leader_of(order.partition);
        order.first_open = *node.orders.of(order.partition).open.first().expect("this one is open");
        order.time_left = self.deadline.since(node.now.mono);
        assert!(order.first_open <= order.id.number, "R5: an open command keeps its receipt");

        // B9: the leader is an owner in the layout that is read.
        let layout = ring.read_layout();
        let owners = layout.owners(order.partition);
        let in_use = owners.clone().position(|owner| owner.id == order.known.leader);
        let is_first_back =
            owners.clone().next().is_some_and(|owner| node.speeds.has_just_recovered(&owner.name));
        let first = in_use.filter(|_| !is_first_back).unwrap_or(0);

        // The slow owner may be the only one that all senders reach. If they went on avoiding it,
        // the others would depose each other for as long as the link between them is cut.
        let now = node.now.mono;
        let takes_any =
            in_use.is_some() && node.orders.of(order.partition).contest.is_in_truce(now);

        let mut last_resort = None;
        for owner in owners.cycle().skip(first).take(layout.copies()) {
            if node.suspects(owner) {
                node.ping(owner);
                attempts.blame(owner, Refusal::Silent);
            } else if !attempts.failed.contains(&owner.id) {
                if takes_any || !node.speeds.is_slow(&owner.name) {
                    return Some(owner);
                }

                // B6: each batch would wait for its disk. The ping reveals a recovery, after which
                // this node would otherwise keep deposing the leader that the others ask.
                node.ping(owner);
                last_resort = last_resort.or(Some(owner));
            }
        }
        last_resort
    }

    /// Whether to give up after all owners have failed once.
    fn is_hopeless(&self, attempts: &Attempts, began: Time) -> bool {
        let node = self.task.node();

        // A new token may not have reached any of them yet.
        let is_denied = attempts.denial.is_some() && node.now.mono > began + node.config.patience;
        is_denied || !node.has_live_majority(self.scope.partition)
    }

    async fn send_once(&self, ring: &Ring, to: &Member, order: &Order, unanswered: u32) -> Outcome {
        let task = self.task;
        let leniency = 1 + unanswered + effort(&order.transaction) as u32;
        task.node().stats.ordered_resends += u64::from(order.is_repeated);

        // R4: a new round drops the answers to earlier sends. One that has changed nothing may be
        // false by now.
        task.begin_round();
        let question = Question::Order(Arc::new(order.clone()));
        task.call_by(0, Ask { to, epoch: ring.epoch, scope: None, question }, Some(self.deadline));
        self.answer_of(to, leniency).await
    }

    /// Returns whether this node can name a deadline by the member's clock. It asks if it has to.
    pub(super) async fn learn_clock(&self, ring: &Ring, to: &Member) -> bool {
        if self.task.node().clock_of(to).is_some() {
            return true;
        }

        self.task.begin_round();
        self.task.call(0, Ask { to, epoch: ring.epoch, scope: None, question: Question::Ping });
        !matches!(self.answer_of(to, 1).await, Err(Refusal::Silent))
    }

    /// Waits for the answer to the last call, as long as the member answers pings.
    async fn answer_of(&self, to: &Member, leniency: u32) -> Outcome {
        let task = self.task;
        let heartbeat = task.node().config.heartbeat;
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

    fn learn_leader(&self, outcome: &Outcome) {
        if let Ok(Answer::Ordered(Ordered::Ran { known, .. } | Ordered::Declined { known, .. })) =
            outcome
        {
            self.task.node().note_leader(self.scope.partition, *known);
        }
    }
}

impl Attempts {
    fn take(&mut self, from: &Member, order: &mut Order, outcome: Outcome) -> Sequel {
        match outcome {
            Ok(Answer::Ordered(Ordered::Ran { done, .. }))
                if done.verdict.fits(&order.transaction) =>
            {
                return Sequel::Done(done);
            }
            Ok(Answer::Ordered(Ordered::Failed(error)) | Answer::Failed(error)) => {
                return Sequel::Failed(error);
            }
            // R5: with a new date, it could run beside an earlier send whose receipt has gone.
            Ok(Answer::Ordered(Ordered::Redate { .. })) if order.is_repeated => {
                self.blame(from, Refusal::Invalid);
                return Sequel::Failed(Error::NoQuorum(self.blamed.clone()));
            }
            Ok(Answer::Ordered(Ordered::Redate { date_ms })) => order.id.date_ms = date_ms,
            Ok(Answer::Ordered(Ordered::Declined { silent, may_have_run, .. })) => {
                order.is_repeated |= may_have_run;

                // An owner that blames nobody has only named another leader, and may be asked again.
                // So may the others, or one hiccup could rule out the only owner that all senders reach.
                if silent.is_empty() {
                    self.failed.clear();
                } else {
                    self.failed.push(from.id);
                    self.blamed = silent;
                }
            }
            Ok(Answer::UnknownLogin) => {
                self.failed.push(from.id);
                self.denial = Some(unknown(&from.name));
            }
            // An answer that does not fit says no more than silence.
            Ok(_) => self.take_refusal(from, order, Refusal::Silent),
            Err(why) => self.take_refusal(from, order, why),
        }
        Sequel::SendAgain
    }

    fn take_refusal(&mut self, from: &Member, order: &mut Order, why: Refusal) {
        // R3: a send without an answer may still run, so the next one has to leave a receipt.
        if why == Refusal::Silent {
            order.is_repeated = true;
            self.unanswered += 1;
        }

        // Another epoch is usually over with the next packet.
        if why != Refusal::Epoch || self.count > 2 {
            self.failed.push(from.id);
        }
        self.blame(from, why);
    }

    fn blame(&mut self, member: &Member, why: Refusal) {
        self.blamed.retain(|blamed| blamed.name != member.name);
        self.blamed.push(Silent { name: member.name.clone(), why });
    }
}

fn effort(transaction: &Transaction) -> usize {
    let names = transaction.steps.iter().map(|(_, action)| match action {
        Action::Edit(edit) => edit.count(),
        Action::Set { value, .. } => value.parts(),
        Action::Select(Selection::Names(names)) => names.len(),
        Action::Pop { count, .. } | Action::Select(Selection::Sample { count, .. }) => *count,
        _ => 0,
    });
    transaction.keys().count() / MANY_KEYS
        + (names.fold(0, usize::saturating_add) / MANY_NAMES).min(8)
}
