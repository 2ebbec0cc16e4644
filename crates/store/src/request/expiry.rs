//! Decides whether a key has expired if the clocks of the owners that were read disagree.
//!
//! A read may follow the slowest. A change must not: it would join a value that another majority
//! shows as expired, and vanish with it.

use std::collections::BTreeSet;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::rounds::Reading;
use super::{Request, Stop};
use crate::message::{Answer, Question};
use crate::node::{Ask, Scope, Task};
use crate::ring::Ring;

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
