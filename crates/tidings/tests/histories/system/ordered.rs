//! The clients of ordered commands, and the faults that excuse their histories.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings::store::Error;
use tidings_proto::base::rng::Rng;
use tidings_store::io::{self, Command};
use tokio::time::sleep;

use super::copies::Blow;
use super::linear::Ledger;
use super::operator::PAUSE;
use super::rules::{Excuse, Rule};
use super::world::{Record, World};
use crate::faults::millis;
use crate::history::{Failure, Tally};

impl World {
    pub(super) async fn use_order(self: Arc<Self>, machine: usize, mut rng: Rng) {
        while !self.record().dismisses_clients {
            self.order(machine, |ledger, now| ledger.begin(&mut rng, now)).await;
            sleep(millis(&mut rng, 600)).await;
        }
    }

    /// Reads the groups of this round. The next one gets new keys, and none of this one's excuses.
    pub(super) async fn end_groups(&self, rng: &mut Rng) {
        let (machines, groups) = (self.cluster.remaining(), self.record().ledger.group + 1);
        for group in 0..groups {
            let look = |ledger: &mut Ledger, now| ledger.begin_look(group, now);
            while !self.order(machines[rng.index(machines.len())], look).await {
                sleep(PAUSE).await;
            }
        }
        let (now, mut record) = (self.cluster.tick(), self.record());
        record.ledger.begin_group();
        record.mended.push((groups, now));
    }

    async fn order(
        &self,
        machine: usize,
        begin: impl FnOnce(&mut Ledger, i64) -> (usize, Command),
    ) -> bool {
        let Some(node) = self.cluster.node(machine) else { return false };
        let (event, command) = begin(&mut self.record().ledger, self.cluster.tick());
        let result = node.store().send(command).await.map_err(|error| match error.clone().into() {
            Error::Stopped => io::Error::Unknown(Vec::new()),
            _ => error,
        });
        let is_ok = self.record().ledger.end(event, self.cluster.tick(), result);
        self.cluster
            .count(if is_ok { "ordered commands" } else { "ordered commands that fail" }, 1);
        is_ok
    }
}

/// A group that has an excuse must still be linearizable up to that fault.
pub(super) fn check(
    record: &Record,
    tally: &mut Tally,
    excuses: &mut BTreeSet<Excuse>,
) -> Result<(), Failure> {
    for group in 0..=record.ledger.group {
        let began = record.mended.iter().rfind(|(first, _)| *first <= group).map_or(0, |it| it.1);
        let blows: Vec<_> = record.blows.iter().filter(|blow| blow.at > began).collect();
        let excuse = first_excuse(&blows, record.assumes_restores);
        let strict = record.ledger.judge(group, excuse.map_or(i64::MAX, |(at, _)| at));
        let strict = strict.map_err(|flaw| failure(&blows, &flaw))?;
        let mut passed = strict;
        if let Some((_, excuse)) = excuse {
            match record.ledger.judge(group, i64::MAX) {
                Ok(all) => passed = all,
                Err(_) => drop(excuses.insert(excuse)),
            }
        }
        *tally.entry("ordered commands that no fault could excuse").or_default() += strict;
        *tally.entry("ordered commands that are linearizable").or_default() += passed;
    }
    Ok(())
}

/// A second disk loses votes before the first has caught up, or an owner cannot know of its loss.
fn first_excuse(blows: &[&Blow], assumes_restores: bool) -> Option<(i64, Excuse)> {
    let mut behind = BTreeSet::<usize>::new();
    blows.iter().find_map(|blow| {
        if blow.finds_order_whole {
            behind.clear();
        }
        behind.extend(&blow.takes_votes);
        let is_unnoticed =
            !assumes_restores && blow.rolled_back.iter().any(|it| behind.contains(it));
        let excuse = (behind.len() > 1)
            .then_some(Excuse::VotesDestroyed)
            .or(is_unnoticed.then_some(Excuse::BlindVote));
        Some((blow.at, excuse?))
    })
}

fn failure(blows: &[&Blow], flaw: &str) -> Failure {
    let line = |Blow { at, takes_votes, finds_order_whole, rolled_back, .. }: &Blow| {
        let state = if *finds_order_whole { "agree" } else { "differ" };
        format!("{at}: owners {state}, {takes_votes:?} lose votes, {rolled_back:?} are rolled back")
    };
    let lines: Vec<_> = blows.iter().map(|blow| line(blow)).chain([flaw.to_owned()]).collect();
    Failure::Store(Rule::Linear, lines.join("\n    "))
}
