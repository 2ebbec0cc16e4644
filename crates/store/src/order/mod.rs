//! Leads the ordered commands of a partition: Paxos among its owners, with one pending batch.
//!
//! `docs/internals/ordering.md` has the rules. `node/voting.rs` is the side of the other owners, and
//! `request/ordered.rs` that of the node with the client.

mod choosing;
mod inheriting;
mod pieces;
mod round;
mod running;

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::wire::record::{Bytes, Wire};

use self::choosing::{Chosen, choose};
use self::round::{Halt, Votes};
use self::running::Run;
use crate::ballot::{Ballot, Batch, Change, Motion, Ordered, Pending, Rank};
use crate::config::Fault;
use crate::io::{Copies, Error, Refusal};
use crate::key::Family;
use crate::limits::{BATCH_BYTES_MAX, RECORD_BYTES_MAX};
use crate::message::Answer;
use crate::node::{Scope, Task, Term};
use crate::record::{Encoded, Pieces};
use crate::request::majority_time;
use crate::ring::Ring;
use crate::slot::Partition;
use crate::transaction::{Moment, Transacted};

/// This node, while it works on one batch.
struct Leader<'a> {
    task: &'a Task,
    ring: &'a Ring,
    scope: Scope,
    /// Whether an owner may have accepted the effects of the commands.
    has_proposed: bool,
}

/// What a quorum has of the keys of a batch.
struct Reading {
    /// Each merged record, and whether the owners differ about it.
    records: Vec<(Option<Encoded>, bool)>,
    moment: Moment,
    votes: Votes,
    /// By the names of their heads.
    pieces: BTreeMap<Bytes, Pieces>,
    /// The answers to the commands whose pieces were not read, by their places in the batch.
    refused: BTreeMap<usize, Ordered>,
}

/// Runs until no command waits for the partition.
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
        let mut leader = Leader { task: &task, ring: &ring, scope, has_proposed: false };
        let answers = leader.serve(&chosen).await.unwrap_or_else(|halt| {
            let known = task.node().leader_of(partition);
            let (silent, may_have_run) = (halt.silent(), leader.has_proposed);
            vec![Some(Ordered::Declined { known, silent, may_have_run }); chosen.tickets.len()]
        });
        let mut node = task.node();
        chosen.pace(&mut node, partition);
        let mut left = Vec::new();
        for (ticket, answer) in chosen.tickets.into_iter().zip(answers) {
            match answer {
                Some(answer) => node.reply(ticket.caller, Ok(Answer::Ordered(answer))),
                None => left.push(ticket),
            }
        }
        node.orders.put_back(partition, left);
    }
}

impl Leader<'_> {
    /// Any failure ends the ballot, so that the next one finishes or replaces what is pending.
    /// A command gets no answer if the batch had no room for its pieces.
    async fn serve(&mut self, chosen: &Chosen) -> Result<Vec<Option<Ordered>>, Halt> {
        let (task, partition) = (self.task, self.scope.partition);
        let kept = task.node().take_term(partition);
        let Term { mut rank, receipts } = match kept {
            Some(term) => term,
            None => Box::pin(self.take_over()).await?,
        };
        let reading = self.read(rank.ballot, chosen).await?;
        let mut run = Run::new(&task.node(), chosen, &reading, receipts);
        let verdicts: Vec<_> =
            chosen.tickets.iter().enumerate().map(|(place, it)| run.command(place, it)).collect();
        let (batch, is_needed) = run.end(&mut task.node(), self.scope);
        let mut copies = reading.votes.copies;
        if is_needed {
            rank.number += 1;
            let pending = Pending { rank, batch: batch.encode().into() };
            if pending.batch.len() > BATCH_BYTES_MAX
                || batch.changes.iter().any(|it| it.record.bytes().len() > RECORD_BYTES_MAX)
            {
                return Err(self.refusal(Refusal::Invalid));
            }
            self.has_proposed = true;
            copies = self.decide(pending, &batch).await?;
        }
        task.node().orders.of(partition).term = Some(Term { rank, receipts: batch.receipts });
        let answer = |verdict| match verdict {
            Ok(verdict) => {
                Some(Ordered::Ran { known: rank.ballot, done: Transacted { verdict, copies } })
            }
            Err(Ordered::Declined { silent, .. }) if silent.is_empty() => None,
            Err(other) => Some(other),
        };
        Ok(verdicts.into_iter().map(answer).collect())
    }

    /// Begins a ballot, and finishes the last batch that may have been decided.
    async fn take_over(&mut self) -> Result<Term, Halt> {
        let ballot = self.task.node().new_ballot(self.scope.partition);
        let votes = self.round(Motion::Prepare(ballot)).await?;
        let found = votes.all.into_iter().filter_map(|vote| vote.pending).max_by_key(|it| it.rank);
        let batch = found.map(|it| Batch::decode(&it.batch)).transpose();
        let mut batch = batch.map_err(|_| self.refusal(Refusal::Invalid))?.unwrap_or_default();
        self.inherit(ballot, &mut batch, votes.is_blind).await?;
        let rank = Rank { ballot, number: 0 };
        self.decide(Pending { rank, batch: batch.encode().into() }, &batch).await?;
        Ok(Term { rank, receipts: batch.receipts })
    }

    /// Only a clock from before a read shows that what it has found had expired by then.
    async fn read(&mut self, ballot: Ballot, chosen: &Chosen) -> Result<Reading, Halt> {
        let mut earlier_ms = None;
        loop {
            self.scope = self.task.node().scope(self.scope.partition);
            let mut reading = match self.read_once(ballot, chosen.keys.keys()).await {
                Err(Halt::Fenced) => continue,
                other => other?,
            };
            if let Some(earlier_ms) = earlier_ms {
                reading.moment.wall_ms = earlier_ms;
            } else if let Some(wall_ms) = self.time_of_expiry(&reading).await {
                earlier_ms = Some(wall_ms);
                continue;
            }
            if reading.records.iter().flat_map(|(record, _)| record).any(|it| it.is_split()) {
                match Box::pin(self.read_pieces(ballot, chosen, &mut reading)).await {
                    Err(Halt::Fenced) => continue,
                    other => other?,
                }
            }
            return Ok(reading);
        }
    }

    /// A time that a majority has reached, if any of the records has expired by then.
    async fn time_of_expiry(&self, reading: &Reading) -> Option<u64> {
        let Leader { task, ring, scope, .. } = *self;
        let records = || reading.records.iter().flat_map(|(record, _)| record);
        let expired = |at_ms| records().filter(|it| it.has_expired(at_ms)).count();
        let fastest_ms = reading.votes.all.iter().map(|it| it.wall_ms).max()?;
        let mut wall_ms = reading.moment.wall_ms;
        if expired(fastest_ms) > expired(wall_ms) {
            let until = task.now() + task.node().config.patience;
            wall_ms = wall_ms.max(Box::pin(majority_time(task, ring, scope, until)).await);
        }
        (expired(wall_ms) > 0).then_some(wall_ms)
    }

    async fn read_once(
        &self,
        ballot: Ballot,
        names: impl Iterator<Item = &Bytes>,
    ) -> Result<Reading, Halt> {
        let (mut records, mut keys) = (Vec::new(), Vec::new());
        for key in names {
            let own = self.task.node().with_shelf(|shelf| shelf.get(key));
            let own = own.map_err(|why| self.refusal(why))?;
            keys.push((key.clone(), own.as_ref().map(|it| it.digest(key))));
            records.push((own, false));
        }
        let secret = self.task.node().standing(self.scope.partition).secret;
        let votes = self.round(Motion::Read { ballot, keys: Arc::new(keys) }).await?;
        let mut moment = Moment { vouched: 0, wall_ms: u64::MAX, is_blind: votes.is_blind, secret };
        for vote in &votes.all {
            moment.vouched = moment.vouched.max(vote.vouched);
            moment.wall_ms = moment.wall_ms.min(vote.wall_ms);
            for (place, theirs) in &vote.differences {
                let known =
                    records.get_mut(*place).ok_or_else(|| self.refusal(Refusal::Invalid))?;
                *known = (known.0.iter().chain(theirs).cloned().reduce(|a, b| a.joined(&b)), true);
            }
        }
        if self.task.node().config.has(Fault::NoFloor) {
            moment.vouched = 0;
        }
        Ok(Reading { records, moment, votes, pieces: BTreeMap::new(), refused: BTreeMap::new() })
    }

    /// Has a quorum accept a batch, and then write it. A write under a new scope needs a new
    /// acceptance, which shows that no later batch has let a tombstone above it go.
    async fn decide(&mut self, pending: Pending, batch: &Batch) -> Result<Copies, Halt> {
        loop {
            let mut votes = self.round(Motion::Accept(pending.clone())).await;
            let mut changes = Arc::clone(&batch.changes);
            if votes.is_ok() && batch.has_moved {
                let is_piece = |it: &Change| Family::in_name(&it.key, self.ring.id).is_some();
                let (pieces, rest) = changes.iter().cloned().partition(is_piece);
                changes = Arc::new(rest);
                votes = self.round(Motion::Write(Arc::new(pieces))).await;
            }
            if votes.is_ok() && !changes.is_empty() {
                votes = self.round(Motion::Write(changes)).await;
            }
            if !matches!(votes, Err(Halt::Fenced)) {
                self.task.node().stats.batches += u64::from(votes.is_ok());
                return Ok(votes?.copies);
            }
            self.scope = self.task.node().scope(self.scope.partition);
        }
    }

    fn refusal(&self, why: Refusal) -> Halt {
        Halt::Silent(self.task.node().as_silent(why))
    }
}

fn too_large(what: &str, most: usize) -> Ordered {
    let text = format!("the {what} of a transaction are too large: expected at most {most} bytes");
    Ordered::Failed(Error::Invalid(text))
}
