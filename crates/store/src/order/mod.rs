//! Leads the ordered commands of a partition: Paxos among its owners, with one pending batch.
//!
//! Labels such as B3 name the rules of the model, in `models/README.md`. `node/voting.rs` is the side
//! of the other owners, and `request/ordered.rs` that of the node with the client.
//!
//! | file | what it does |
//! |---|---|
//! | `choosing` | takes the commands of the next batch from the queue |
//! | `inheriting` | begins a ballot, and finishes the batch of an earlier one |
//! | `reading`, `pieces` | read the keys of the batch from a quorum |
//! | `running` | runs the commands in memory |
//! | `deciding` | has the batch accepted and written |
//! | `round` | asks the owners for one vote |

mod choosing;
mod deciding;
mod inheriting;
mod pieces;
mod reading;
mod round;
mod running;

use tidings_proto::wire::record::Wire;

use self::choosing::{Chosen, choose};
use self::round::Halt;
use self::running::{Effects, Run};
use crate::abridged::Abridged;
use crate::ballot::{Ballot, Batch, Ordered, Pending, Rank};
use crate::io::{Copies, Error, Refusal, Silent};
use crate::limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX};
use crate::message::Answer;
use crate::node::{Needs, Node, Scope, Stage, Task, Term};
use crate::ring::Ring;
use crate::slot::Partition;
use crate::transaction::{Transacted, Verdict};

/// This node, while it works on one batch.
struct Leader<'a> {
    task: &'a Task,
    ring: &'a Ring,
    scope: Scope,
    /// Whether an owner may have accepted the effects of the commands.
    has_proposed: bool,
    /// The short form of its proposal, until that is sent.
    abridged: Option<Abridged>,
}

/// What a batch has done with its commands.
struct Served {
    ballot: Ballot,
    copies: Copies,
    /// In the order of the commands.
    results: Vec<Result<Verdict, Skipped>>,
}

/// Why a command of a batch has not run.
#[derive(Clone)]
enum Skipped {
    /// It keeps its place in the queue, for the next batch.
    Deferred,
    /// These owners lack room for what it adds, and the leader is among them. Another may do better.
    LeaderIsFull(Vec<Silent>),
    /// Its sender has given it up. If a clock has jumped instead, the sender repeats it.
    Late,
    /// The receipts cannot tell what its earlier sends did.
    Outdated {
        date_ms: u64,
    },
    Failed(Error),
}

/// Takes the waiting commands as one batch, reads their keys from a majority, runs them, and has a
/// majority accept the results. It goes on until no command waits for the partition.
///
/// A new leader first finishes the batch of the last one, so no decided batch is lost.
pub(crate) async fn lead(task: Task, partition: Partition) {
    while task.node().goes_on_leading(partition, task.id()) {
        let ring = task.node().ring.clone().expect("commands are queued only under a ring");
        let chosen = choose(&mut task.node(), &ring, partition);
        if chosen.tickets.is_empty() {
            if let Some(until) = chosen.rests_until {
                task.wait(until).await;
            }
            continue;
        }

        let scope = task.node().scope(partition);
        let mut leader =
            Leader { task: &task, ring: &ring, scope, has_proposed: false, abridged: None };
        let served = leader.serve(&chosen).await;

        let node = &mut *task.node();
        chosen.pace(node, partition);
        match served {
            Ok(served) => served.answer(node, partition, chosen),
            Err(halt) => leader.decline(node, chosen, halt),
        }
    }
}

impl Leader<'_> {
    /// Reads the keys, runs the commands, and has their effects decided.
    ///
    /// The term is put back only at the end, so any failure ends the ballot. Otherwise a second
    /// batch could get the rank of one that some owner has accepted.
    async fn serve(&mut self, chosen: &Chosen) -> Result<Served, Halt> {
        let partition = self.scope.partition;
        let kept = self.task.node().take_term(partition);
        let mut term = match kept {
            Some(term) => term,
            None => Box::pin(self.take_over()).await?,
        };
        let ballot = term.rank.ballot;
        assert_eq!(ballot.leader, self.task.node().id, "a node leads only its own ballots");
        assert_eq!(ballot.epoch, self.ring.epoch, "B9: a ballot ends with its epoch");

        // Its own votes write the last batch again if that has moved elements.
        self.warm(|needs| needs.keys_of_batch(partition)).await?;
        let reading = self.read(&mut term, chosen).await?;
        assert_eq!(term.stage, Stage::Written, "B4: a batch follows only one that is written");
        self.refresh_clocks(chosen).await;

        let mut run = Run::new(&self.task.node(), partition, chosen, &reading, term.receipts);
        let commands = chosen.tickets.iter().enumerate();
        let results = Vec::from_iter(commands.map(|(place, ticket)| run.command(place, ticket)));
        let effects = run.end(&mut self.task.node(), self.scope);

        let (next, copies) = match effects {
            Effects::None(receipts) => (Term { receipts, ..term }, reading.votes.copies),
            Effects::Batch(batch) => {
                self.warm_changes(chosen, &batch).await?;
                let rank = Rank { ballot, number: term.rank.number + 1 };
                let pending = Pending { rank, batch: batch.encode_shared() };
                self.abridged = self.abridge(&pending, &batch, chosen, &reading);

                let (stage, copies) = self.propose(pending, &batch).await?;
                (Term { rank, receipts: batch.receipts, stage }, copies)
            }
        };
        self.task.node().orders.of(partition).term = Some(next);
        Ok(Served { ballot, copies, results })
    }

    async fn propose(&mut self, pending: Pending, batch: &Batch) -> Result<(Stage, Copies), Halt> {
        let mut record_sizes = batch.changes.iter().map(|change| change.record.bytes().len());
        if pending.batch.len() > BATCH_BYTES_MAX || record_sizes.any(|size| size > RECORD_BYTES_MAX)
        {
            return Err(self.refusal(Refusal::Invalid));
        }

        self.has_proposed = true;
        self.decide(pending, batch, Stage::Decided).await
    }

    fn decline(&self, node: &mut Node, chosen: Chosen, halt: Halt) {
        let known = node.leader_of(self.scope.partition);
        let answer = match halt {
            Halt::Fenced | Halt::Deposed => Ordered::redirect(known, self.has_proposed),
            Halt::Silent(silent) => {
                Ordered::Declined { known, silent, may_have_run: self.has_proposed }
            }
        };
        for ticket in chosen.tickets {
            node.reply(ticket.caller, Ok(Answer::Ordered(answer.clone())));
        }
    }

    /// Waits for this node's disk, but leaves the senders time to try another leader.
    async fn warm(&self, list: impl FnOnce(&mut Needs<'_>)) -> Result<(), Halt> {
        let until = self.task.now() + self.task.node().config.timeout / 2;
        self.task.warm_by(until, list).await.map_err(|why| self.refusal(why))
    }

    /// The pieces of a value that the batch splits have not been read.
    async fn warm_changes(&self, chosen: &Chosen, batch: &Batch) -> Result<(), Halt> {
        let began = self.task.now();
        self.warm(|needs| needs.changes(&batch.changes)).await?;

        // A command must not be proposed after its sender has reported a failure.
        let now = self.task.now();
        let mut deadlines = chosen.tickets.iter().map(|ticket| ticket.caller.deadline);
        match deadlines.any(|deadline| began < deadline && deadline <= now) {
            true => Err(self.refusal(Refusal::Busy)),
            false => Ok(()),
        }
    }

    fn refusal(&self, why: Refusal) -> Halt {
        Halt::Silent(self.task.node().as_silent(why))
    }
}

impl Served {
    fn answer(self, node: &mut Node, partition: Partition, chosen: Chosen) {
        assert_eq!(self.results.len(), chosen.tickets.len(), "each command has one result");

        let mut deferred = Vec::new();
        for (ticket, result) in chosen.tickets.into_iter().zip(self.results) {
            let answer = match result {
                Ok(verdict) => {
                    let done = Transacted { verdict, copies: self.copies };
                    Ordered::Ran { known: self.ballot, done }
                }
                Err(Skipped::Deferred) => {
                    deferred.push(ticket);
                    continue;
                }
                Err(Skipped::LeaderIsFull(silent)) => {
                    Ordered::Declined { known: Ballot::default(), silent, may_have_run: false }
                }
                Err(Skipped::Late) => Ordered::redirect(self.ballot, false),
                Err(Skipped::Outdated { date_ms }) => Ordered::Redate { date_ms },
                Err(Skipped::Failed(error)) => Ordered::Failed(error),
            };
            node.reply(ticket.caller, Ok(Answer::Ordered(answer)));
        }
        node.orders.put_back(partition, deferred);
    }
}

fn too_large(what: &str, most: usize) -> Error {
    let text = format!("the {what} of a transaction are too large: expected at most {most} bytes");
    Error::Invalid(text)
}
