//! Reading a key, replacing its value, deleting it and changing its deadline.

use tidings_proto::wire::record::Bytes;

use super::{Request, Stop};
use crate::config::Fault;
use crate::io::{Copies, Done, Lifetime};
use crate::node::{Needs, Served};
use crate::record::{Encoded, Intent, Record, Stamp, Value};

impl Request<'_> {
    pub(super) async fn get(&self, key: &Bytes) -> Result<Served, Stop> {
        let reading = self.read_for_client(key).await?;
        let repairs = !reading.is_unanimous() && self.task.node().config.read_repair;
        if let Some(record) = reading.record.as_ref().filter(|_| repairs) {
            self.task.node().stats.read_repairs += 1;
            // The answer is right without it; only a later read could then show an earlier write.
            let deadline = self.deadline.min(self.task.now() + self.patience());
            let repair = Request { deadline, ..*self };
            let _ = repair.write(key, record, &reading.intent()).await;
        }
        let done = Done { entry: None, number: 0, copies: reading.copies };
        Ok(Served { done, read: reading.record.map(|record| (record, reading.wall_ms)) })
    }

    pub(super) async fn set(
        &mut self,
        key: &Bytes,
        value: &Value,
        lifetime: Lifetime,
    ) -> Result<Done, Stop> {
        let (entry, above) = if lifetime == Lifetime::Unchanged {
            let reading = self.read_for_change(key).await?;
            (reading.entry(), reading.newest_time())
        } else {
            (None, self.own_time(key))
        };
        let kept = entry.as_ref().and_then(|entry| entry.deadline_ms);
        let deadline_ms = self.deadline_of(lifetime).await.or(kept);
        let copies =
            self.replace(key, above, |stamp| Record::holding(stamp, value, deadline_ms)).await?;
        Ok(Done { entry, number: 0, copies })
    }

    /// Changes the deadline, or deletes the key if that has passed. `found` keeps the result of an
    /// attempt that may have written.
    pub(super) async fn expire(
        &mut self,
        key: &Bytes,
        lifetime: Lifetime,
        found: &mut Option<Done>,
    ) -> Result<Done, Stop> {
        let mut deadline_ms = self.deadline_of(lifetime).await;
        let reading = self.read(key).await?;
        if self.task.node().config.has(Fault::TakesSlowestClock) {
            deadline_ms = lifetime.deadline_ms(reading.wall_ms);
        }
        let entry = reading.entry();
        let changes = lifetime != Lifetime::Unchanged
            && entry.as_ref().is_some_and(|entry| entry.deadline_ms.or(deadline_ms).is_some());
        let done =
            found.get_or_insert(Done { entry, number: changes.into(), copies: reading.copies });
        let deletes = lifetime == (Lifetime::For { ms: 0 })
            || deadline_ms.is_some_and(|deadline_ms| deadline_ms <= reading.wall_ms);
        // Only a strict majority that has forgotten nothing proves that there is nothing to delete.
        let is_blind = reading.is_blind && !self.task.node().config.has(Fault::TrustsAbsence);
        let may_exist = reading.record.is_some() || self.level != Default::default() || is_blind;
        if deletes && may_exist {
            done.copies = self.replace(key, reading.newest_time(), Record::tombstone).await?;
        } else if let Some(record) = &reading.record {
            let mut record = Record::clone(record);
            // A hidden deadline has to lose even if the key seems to have none.
            if changes || is_blind && lifetime == Lifetime::Unlimited && reading.entry().is_some() {
                record.set_deadline(self.stamp_above(reading.newest_time()), deadline_ms);
            }
            // Also without a change: what the answer rests on may be on too few disks.
            self.has_written = true;
            done.copies = self.write(key, &Encoded::new(record), &reading.intent()).await?.0.copies;
        }
        Ok(done.clone())
    }

    /// Writes a new generation.
    ///
    /// If an owner has a later timestamp, it may be of a write that was acknowledged before this one
    /// began, and a second round goes above it. What is later still is concurrent, and may win. A
    /// write that turns out to be blind takes one more round, in which the owners keep its shadow.
    async fn replace(
        &mut self,
        key: &Bytes,
        above: u64,
        record: impl Fn(Stamp) -> Record,
    ) -> Result<Copies, Stop> {
        self.has_written = true;
        let partition = self.scope.partition;
        let mut stamp = self.stamp_above(above);
        let mut may_rise = !self.task.node().config.has(Fault::NoSecondRound);
        let is_blind = self.task.node().shadows.expects_blind(partition);
        let mut intent = Intent { is_blind, ..Intent::default() };
        loop {
            let (round, newest) = self.write(key, &Encoded::new(record(stamp)), &intent).await?;
            self.task.node().shadows.expect_blind(partition, round.is_blind);
            if newest > stamp && std::mem::take(&mut may_rise) {
                self.task.node().stats.second_rounds += 1;
                stamp = self.stamp_above(newest.time);
            } else if intent.is_blind || !round.is_blind {
                return Ok(round.copies);
            }
            intent.is_blind |= round.is_blind;
        }
    }

    pub(super) fn stamp_above(&self, time: u64) -> Stamp {
        self.task.node().stamp_above(time.max(self.scope.promised.time))
    }

    /// The time of this node's copy. It only saves a second round, so a failed read does no harm.
    fn own_time(&self, key: &[u8]) -> u64 {
        let is_owned = self.task.node().standing(self.scope.partition).is_owned;
        is_owned.then(|| self.copy_at_hand(key)).flatten().map_or(0, |record| record.newest().time)
    }

    /// This node's copy, unless it is cold or cannot be read.
    pub(super) fn copy_at_hand(&self, key: &[u8]) -> Option<Encoded> {
        let mut node = self.task.node();
        let is_warm = Needs::of(&mut node, |needs| needs.record(key)).is_empty();
        is_warm.then(|| node.with_shelf(|shelf| shelf.get(key)))?.ok()?
    }

    pub(super) fn patience(&self) -> std::time::Duration {
        self.task.node().config.patience
    }
}
