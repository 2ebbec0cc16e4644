//! Decides when a lifetime begins, and whether it has ended, by the clocks of the owners.
//!
//! If they disagree, a read may follow the slowest. A change must not: it would join a value that
//! another majority shows as expired, and vanish with it.

use std::collections::BTreeSet;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::rounds::Reading;
use super::{Request, Stop};
use crate::config::Fault;
use crate::io::{Copies, Lifetime};
use crate::message::{Answer, Question};
use crate::node::{Ask, Scope, Task};
use crate::ring::Ring;
use crate::transaction::Action;

/// The latest time that the clocks of a majority of the owners, and at least two, have reached.
/// It is 0 if too few answer.
pub(crate) async fn majority_time(task: &Task, ring: &Ring, scope: Scope, until: Time) -> u64 {
    let owners = Vec::from_iter(ring.owners(scope.partition));
    task.begin_round();
    for (place, &to) in owners.iter().enumerate() {
        let question = Question::read_of(&Bytes::default());
        task.call(place, Ask { to, epoch: ring.epoch, scope: Some(scope), question });
    }
    let (mut awaited, mut clocks) = (BTreeSet::from_iter(0..owners.len()), Vec::new());
    let heartbeat = task.node().config.heartbeat;
    while task.now() < until && awaited.iter().any(|&place| !task.node().suspects(owners[place])) {
        let Some((place, outcome)) = task.next(until.min(task.now() + heartbeat)).await else {
            awaited.iter().for_each(|&place| task.node().ping(owners[place]));
            continue;
        };
        awaited.remove(&place);
        if let Ok(Answer::Record { wall_ms, .. }) = outcome {
            clocks.push(wall_ms);
        }
    }
    clocks.sort_unstable();
    clocks.into_iter().nth_back(ring.read_layout().majority().max(2) - 1).unwrap_or(0)
}

impl Request<'_> {
    /// The deadline of an unordered write.
    pub(super) async fn deadline_of(&self, lifetime: Lifetime) -> Option<u64> {
        let partition = self.scope.partition;
        let is_relative = matches!(lifetime, Lifetime::For { .. });
        if !is_relative || self.task.node().config.has(Fault::TakesSendersClock) {
            return lifetime.deadline_ms(self.task.node().now.wall_ms);
        }

        let ring = self.ring();
        let knows_clocks = ring.read_layout().owners(partition).all(|owner| {
            let node = self.task.node();
            node.clock_of(owner).is_some() || node.suspects(owner)
        });
        let wall_ms = self.task.node().usual_wall_ms();
        let own_ms = self.task.node().now.wall_ms;
        let lags = self.task.node().owners_time(partition).lags_behind(wall_ms.max(own_ms));
        if !knows_clocks || lags {
            let until = self.deadline.min(self.task.now() + self.patience());
            Box::pin(majority_time(self.task, &ring, self.scope, until)).await;
        }
        lifetime.deadline_ms(self.task.node().owners_wall_ms(partition))
    }

    /// The slowest clock of those that were read. Beside a single one, this node's counts too, so
    /// that no clock ends a lifetime alone.
    pub(super) fn time_of_read(&self, slowest_ms: u64, copies: Copies) -> u64 {
        match copies.owners + copies.hints {
            0 | 1 => slowest_ms.min(self.task.node().now.wall_ms),
            _ => slowest_ms,
        }
    }

    /// The read of a client. A key is gone only once the order has buried it. Otherwise a
    /// command could renew a lock that a reader has seen expire.
    pub(super) async fn read_for_client(&self, key: &Bytes) -> Result<Reading, Stop> {
        let mut reading = self.read(key).await?;
        let record = reading.record.as_ref();

        // The order of a single copy has one clock, which must not end a lifetime alone.
        let wall_ms = if reading.copies.owners > 1 { reading.fastest_ms } else { reading.wall_ms };
        let needs_order = record.is_some_and(|record| record.has_expired(wall_ms))
            && self.require_strict().is_ok()
            && !self.task.node().config.has(Fault::ExpiresOutsideOrder);
        if !needs_order {
            return Ok(reading);
        }

        match Box::pin(self.read_in_order(key, Action::Watch)).await {
            Ok(watched) if watched.number == 0 => {
                reading.record = None;
                Ok(reading)
            }
            Ok(_) => {
                let mut alive = Box::pin(self.read(key)).await?;
                let deadline_ms = alive.record.as_ref().and_then(|record| record.deadline_ms());
                if let Some(deadline_ms) = deadline_ms {
                    alive.wall_ms = alive.wall_ms.min(deadline_ms.saturating_sub(1));
                }
                Ok(alive)
            }
            // Reads have to go on while the disks take no commits. Nothing is renewed then either.
            Err(error) if error.is_due_to_disks() => Ok(reading),
            Err(error) => Err(Stop::Failed(error)),
        }
    }

    /// The read before an unordered change that keeps the deadline.
    pub(super) async fn read_for_change(&self, key: &Bytes) -> Result<Reading, Stop> {
        let reading = self.read(key).await?;
        let has_expired = |at_ms| reading.record.as_ref().is_some_and(|it| it.has_expired(at_ms));
        if has_expired(reading.wall_ms) || !has_expired(reading.fastest_ms) {
            return Ok(reading);
        }
        let until = self.deadline.min(self.task.now() + self.patience());
        let wall_ms = Box::pin(majority_time(self.task, &self.ring(), self.scope, until)).await;
        if !has_expired(wall_ms) {
            return Ok(reading);
        }
        // The key may have been renewed just before that time.
        let mut again = Box::pin(self.read(key)).await?;
        again.wall_ms = again.wall_ms.max(wall_ms);
        Ok(again)
    }
}
