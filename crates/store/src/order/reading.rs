//! Reads the keys of a batch from a quorum, and finds the time at which they count as expired.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::wire::record::{Appended, Bytes};

use super::choosing::Chosen;
use super::round::{Halt, Votes};
use super::{Leader, Skipped};
use crate::ballot::{Ballot, Motion, Rank};
use crate::config::Fault;
use crate::io::Refusal;
use crate::node::{Stage, Term};
use crate::record::{Encoded, Pieces};
use crate::request::majority_time;
use crate::transaction::Moment;

/// What a quorum has of the keys of a batch.
pub(super) struct Reading {
    /// In the order of the keys.
    pub(super) keys: Vec<Merged>,
    pub(super) moment: Moment,
    pub(super) votes: Votes,
    /// By the names of their heads.
    pub(super) pieces: BTreeMap<Bytes, Pieces>,
    /// The commands whose pieces were not read, by their places in the batch.
    pub(super) skipped: BTreeMap<usize, Skipped>,
}

/// The copies of one key, merged.
pub(super) struct Merged {
    pub(super) record: Option<Encoded>,
    /// Whether all owners that were read have the same.
    pub(super) is_unanimous: bool,
}

impl Leader<'_> {
    /// It also makes sure that a quorum has written the last batch of the term.
    pub(super) async fn read(&mut self, term: &mut Term, chosen: &Chosen) -> Result<Reading, Halt> {
        let ballot = term.rank.ballot;
        let mut earlier_ms = None;
        loop {
            // S5: a fenced read begins again, under a new scope.
            self.scope = self.task.node().scope(self.scope.partition);
            let decided = (term.stage == Stage::Decided).then_some(term.rank);
            let mut reading = match self.read_once(ballot, decided, chosen.keys.keys()).await {
                Err(Halt::Fenced) => continue,
                other => other?,
            };

            // B4: the next batch displaces the last one, which may be all that a quorum has of it.
            let is_written = decided.is_none()
                || reading.votes.has_written
                || self.task.node().config.has(Fault::NoWait);
            if !is_written {
                Box::pin(self.write_again(term.rank)).await?;
                term.stage = Stage::Written;
                continue;
            }
            term.stage = Stage::Written;

            // S7: only a clock from before a read shows that what it has found had expired. The
            // key may have been renewed between the answer of one owner and the clock of another.
            if let Some(earlier_ms) = earlier_ms {
                reading.moment.wall_ms = earlier_ms;
            } else if let Some(wall_ms) = self.time_of_expiry(&reading).await {
                earlier_ms = Some(wall_ms);
                continue;
            }

            if reading.records().any(|record| record.is_split()) {
                match Box::pin(self.read_pieces(ballot, chosen, &mut reading)).await {
                    Err(Halt::Fenced) => continue,
                    other => other?,
                }
            }
            return Ok(reading);
        }
    }

    pub(super) async fn read_once(
        &self,
        ballot: Ballot,
        decided: Option<Rank>,
        names: impl Iterator<Item = &Bytes>,
    ) -> Result<Reading, Halt> {
        let mut keys = Vec::new();
        let mut digests = Vec::new();
        for name in names {
            let own = self.task.node().with_shelf(|shelf| shelf.get(name));
            let own = own.map_err(|why| self.refusal(why))?;
            digests.push((name.clone(), own.as_ref().map(|record| record.digest(name))));
            keys.push(Merged { record: own, is_unanimous: true });
        }

        let secret = self.task.node().standing(self.scope.partition).secret;
        let motion = Motion::Read { ballot, keys: Arc::new(digests), decided: Appended(decided) };
        let votes = self.round(motion).await?;
        let mut moment = Moment { vouched: 0, wall_ms: u64::MAX, is_blind: votes.is_blind, secret };
        for vote in &votes.all {
            // S2: results go above every tombstone that one of these owners may have removed.
            moment.vouched = moment.vouched.max(vote.vouched);
            // S7: one clock that is ahead must not end a lifetime.
            moment.wall_ms = moment.wall_ms.min(vote.wall_ms);
            for (place, theirs) in &vote.differences {
                let merged = keys.get_mut(*place).ok_or_else(|| self.refusal(Refusal::Invalid))?;
                merged.add_difference(theirs.as_ref());
            }
        }

        if self.task.node().config.has(Fault::NoFloor) {
            moment.vouched = 0;
        }
        Ok(Reading { keys, moment, votes, pieces: BTreeMap::new(), skipped: BTreeMap::new() })
    }

    /// Asks all owners for the time, if their last answers would shorten a lifetime of the batch.
    pub(super) async fn refresh_clocks(&self, chosen: &Chosen) {
        let orders = chosen.tickets.iter().map(|ticket| &ticket.order);
        let leases = orders.filter(|order| order.transaction.begins_lifetime());
        let Some(sent_ms) = leases.map(|order| order.wall_ms).max() else { return };

        let lags = self.task.node().owners_time(self.scope.partition).lags_behind(sent_ms);
        if lags {
            let until = self.task.now() + self.task.node().config.patience;
            Box::pin(majority_time(self.task, self.ring, self.scope, until)).await;
        }
    }

    /// A time that a majority has reached, if any of the records has expired by then.
    async fn time_of_expiry(&self, reading: &Reading) -> Option<u64> {
        let expired = |at_ms| reading.records().filter(|record| record.has_expired(at_ms)).count();
        let fastest_ms = reading.votes.all.iter().map(|vote| vote.wall_ms).max()?;

        // Without the other owners, one slow clock in the quorum would keep an expired key alive.
        let mut wall_ms = reading.moment.wall_ms;
        if expired(fastest_ms) > expired(wall_ms) {
            let until = self.task.now() + self.task.node().config.patience;
            let asked = Box::pin(majority_time(self.task, self.ring, self.scope, until));
            wall_ms = wall_ms.max(asked.await);
        }
        (expired(wall_ms) > 0).then_some(wall_ms)
    }
}

impl Reading {
    fn records(&self) -> impl Iterator<Item = &Encoded> {
        self.keys.iter().filter_map(|merged| merged.record.as_ref())
    }
}

impl Merged {
    fn add_difference(&mut self, theirs: Option<&Encoded>) {
        let copies = self.record.iter().chain(theirs).cloned();
        self.record = copies.reduce(|merged, copy| merged.joined(&copy));
        self.is_unanimous = false;
    }
}
