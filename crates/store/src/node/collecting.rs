//! The part of every member in a removal of tombstones, which `upkeep/collect.rs` leads.

use tidings_proto::wire::record::Bytes;

use super::Node;
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Mark};
use crate::record::Encoded;
use crate::slot::Partition;

impl Node {
    pub(super) fn check(
        &mut self,
        partition: Partition,
        pass: u64,
        dead: &[(Bytes, u128)],
    ) -> Result<Answer, Refusal> {
        if !self.standing(partition).is_owned && !self.with_shelf(|it| it.is_empty(partition))? {
            return Err(Refusal::Unready);
        }
        let (mut agreed, wall_ms) = (Vec::with_capacity(dead.len()), self.now.wall_ms);
        for (key, digest) in dead {
            let record = self.unchanged(key, *digest)?;
            let is_dead = record.is_some_and(|it| it.is_tombstone() || it.has_expired(wall_ms));
            agreed.push(is_dead || self.config.has(Fault::CollectsAlone));
        }
        self.standings[partition.index()].pass = Some(pass);
        Ok(Answer::Checked { promised: self.fence(partition).promised.time, agreed })
    }

    pub(super) fn promise(
        &mut self,
        partition: Partition,
        pass: u64,
        time: u64,
    ) -> Result<Answer, Refusal> {
        self.require_pass(partition, pass)?;
        let mark = Mark { epoch: self.epoch(), time };
        self.change(partition, |stored| stored.fence.promised = mark.max(stored.fence.promised));
        Ok(Answer::Done)
    }

    pub(super) fn settle(
        &mut self,
        partition: Partition,
        pass: u64,
        time: u64,
    ) -> Result<Answer, Refusal> {
        self.require_pass(partition, pass)?;
        let mark = Mark { epoch: self.epoch(), time };
        if mark > self.fence(partition).promised {
            return Err(Refusal::Invalid);
        }
        self.change(partition, |stored| stored.fence.settled = mark.max(stored.fence.settled));
        Ok(Answer::Done)
    }

    pub(super) fn remove(
        &mut self,
        partition: Partition,
        pass: u64,
        dead: &[(Bytes, u128)],
    ) -> Result<Answer, Refusal> {
        self.require_pass(partition, pass)?;
        for (key, digest) in dead.iter().filter(|(key, _)| Partition::of(key) == partition) {
            let Some(record) = self.unchanged(key, *digest)? else { continue };
            // An expired record becomes a tombstone first: its deadline could affect later writes.
            let rest = (!record.is_tombstone()).then(|| Encoded::new(record.buried()));
            self.stats.tombstones_removed += u64::from(rest.is_none());
            self.with_shelf(|shelf| shelf.set(key, rest))?;
        }
        Ok(Answer::Done)
    }

    /// Fails after a restart, and if this node has held a record for other owners since the check.
    fn require_pass(&self, partition: Partition, pass: u64) -> Result<(), Refusal> {
        (self.standing(partition).pass == Some(pass)).then_some(()).ok_or(Refusal::Unready)
    }

    fn unchanged(&mut self, key: &[u8], digest: u128) -> Result<Option<Encoded>, Refusal> {
        Ok(self.with_shelf(|shelf| shelf.get(key))?.filter(|record| record.digest(key) == digest))
    }
}
