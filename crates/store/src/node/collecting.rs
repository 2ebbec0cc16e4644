//! The part of every member in a removal of tombstones, which `upkeep/collect.rs` leads.

use tidings_proto::wire::record::Bytes;

use super::{Caller, Node, Scope};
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
        let is_ready = match self.standing(partition).is_owned {
            true => !self.must_copy(partition),
            false => self.with_shelf(|it| it.is_empty(partition))?,
        };
        if !is_ready {
            return Err(Refusal::Unready);
        }
        let mut agreed = Vec::with_capacity(dead.len());
        for (key, digest) in dead {
            let record = self.unchanged(key, *digest)?;
            let is_dead = record.is_some_and(|it| it.is_tombstone());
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

    /// An owner answers after `upkeep/vouch.rs` has fetched what it has missed.
    pub(super) fn settle(
        &mut self,
        mut caller: Caller,
        scope: Scope,
        pass: u64,
        time: u64,
        is_early: bool,
    ) {
        let (partition, mark) = (scope.partition, Mark { epoch: self.epoch(), time });
        if let Err(why) = self.admit(scope).and_then(|()| self.require_pass(partition, pass)) {
            return self.reply(caller, Err(why));
        } else if mark > self.fence(partition).promised {
            return self.reply(caller, Err(Refusal::Invalid));
        }
        self.change(partition, |stored| stored.fence.settled = mark.max(stored.fence.settled));
        if !self.standing(partition).is_owned || is_early {
            return self.reply_after(self.shelf.journal.last_commit(), caller, Ok(Answer::Done));
        }

        // The other half is left for the commit and the way back.
        caller.deadline = self.now.mono + self.config.timeout / 2;
        if let Some((earlier, _)) = self.settling.insert(partition, (caller, mark)) {
            self.reply(earlier, Err(Refusal::Busy));
        }
        self.tasks.rouse();
    }

    pub(super) fn remove(
        &mut self,
        partition: Partition,
        pass: u64,
        dead: &[(Bytes, u128)],
    ) -> Result<Answer, Refusal> {
        self.require_pass(partition, pass)?;
        let stored = self.standing(partition).stored;
        for (key, digest) in dead.iter().filter(|(key, _)| Partition::of(key) == partition) {
            // Without the tombstone, only vouching would prove the delete.
            let is_tombstone = self.unchanged(key, *digest)?.is_some_and(|it| it.is_tombstone());
            if is_tombstone && stored.vouched >= stored.fence.settled {
                self.stats.tombstones_removed += 1;
                self.with_shelf(|shelf| shelf.set(key, None))?;
            }
        }
        Ok(Answer::Done)
    }

    /// Fails after a restart, and if this node has held a record for other owners since the check.
    fn require_pass(&self, partition: Partition, pass: u64) -> Result<(), Refusal> {
        (self.standing(partition).pass == Some(pass)).then_some(()).ok_or(Refusal::Unready)
    }

    pub(super) fn unchanged(
        &mut self,
        key: &[u8],
        digest: u128,
    ) -> Result<Option<Encoded>, Refusal> {
        Ok(self.with_shelf(|shelf| shelf.get(key))?.filter(|record| record.digest(key) == digest))
    }
}
