//! Second copies of the writes that a hidden record could replace.
//!
//! A write is *blind* if its quorum needs an owner that has not compared since its start, while
//! another owner is silent. The first may have been rolled back, and the second may have an earlier
//! write that wins, by its timestamp or by the rules of merging. So the owners keep a *shadow* of the key, which only
//! the writes of clients change, and no repair. `upkeep/conflicts.rs` compares it with the record
//! once all owners answer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use tidings_proto::Time;

use super::Node;
use crate::config::Fault;
use crate::io::{Refusal, Trouble};
use crate::key::Family;
use crate::record::{Encoded, Intent, Shadow};
use crate::shelf::Shelf;
use crate::slot::{Partition, Position};

#[derive(Default)]
pub(crate) struct Shadows {
    /// The partitions that have some. Writes to all others cost no look at the disk.
    partitions: BTreeMap<Partition, Checks>,
    /// The partitions in which the last write that this node has coordinated was blind.
    blind: BTreeSet<Partition>,
}

#[derive(Clone, Copy, Default)]
struct Checks {
    next: Time,
    /// What the last check has found.
    conflicts: u64,
}

impl Shadows {
    pub(super) fn load(shelf: &mut Shelf) -> io::Result<Shadows> {
        let (mut shadows, mut from) = (Shadows::default(), Position::default());
        while let Some(key) = shelf.shadowed(from..Position::END, 1)?.0.pop() {
            shadows.partitions.insert(Partition::of(&key), Checks::default());
            from = Partition::of(&key).positions().end;
        }
        Ok(shadows)
    }

    pub(crate) fn partitions(&self) -> impl Iterator<Item = Partition> {
        self.partitions.keys().copied()
    }

    pub(super) fn has_any(&self, partition: Partition) -> bool {
        self.partitions.contains_key(&partition)
    }

    pub(crate) fn is_due(&self, partition: Partition, now: Time) -> bool {
        self.partitions.get(&partition).is_some_and(|checks| checks.next <= now)
    }

    /// The next check is due at that time, or once a shadow changes.
    pub(crate) fn postpone(&mut self, partition: Partition, next: Time) {
        self.partitions.entry(partition).and_modify(|checks| checks.next = next);
    }

    pub(crate) fn expects_blind(&self, partition: Partition) -> bool {
        self.blind.contains(&partition)
    }

    pub(crate) fn expect_blind(&mut self, partition: Partition, is_blind: bool) {
        match is_blind {
            true => self.blind.insert(partition),
            false => self.blind.remove(&partition),
        };
    }

    pub(crate) fn conflicts(&self) -> u64 {
        self.partitions.values().map(|checks| checks.conflicts).sum()
    }

    pub(crate) fn trouble(&self) -> Option<Trouble> {
        let keys = self.conflicts();
        (keys > 0).then_some(Trouble::Conflicts { keys })
    }
}

impl Node {
    pub(super) fn shadow(
        &mut self,
        partition: Partition,
        key: &[u8],
    ) -> Result<Option<Shadow>, Refusal> {
        match self.shadows.partitions.contains_key(&partition) {
            true => self.with_shelf(|shelf| shelf.shadow(key)),
            false => Ok(None),
        }
    }

    /// Follows the write of a client. `old` is this node's record before it.
    pub(super) fn shadow_write(
        &mut self,
        partition: Partition,
        key: &[u8],
        sent: &Encoded,
        old: Option<&Encoded>,
        intent: &Intent,
    ) -> Result<(), Refusal> {
        let before = self.shadow(partition, key)?;
        let shadow = match before.clone() {
            Some(shadow) if self.config.has(Fault::ShadowsMissWrites) => shadow,
            Some(mut shadow) => {
                shadow.take(sent, intent);
                shadow
            }
            // A write that has lost here goes above the winner, or is concurrent with it.
            None if intent.is_blind && old.is_none_or(|old| old.newest() <= sent.newest()) => {
                Shadow::of(sent, intent)
            }
            None => return Ok(()),
        };
        self.replace_shadow(partition, key, before, shadow)
    }

    /// Frees the shadow of a value that this tombstone buries. Any other shadow may be a conflict.
    pub(super) fn bury_shadow(
        &mut self,
        partition: Partition,
        key: &[u8],
        tombstone: &Encoded,
    ) -> Result<(), Refusal> {
        let is_buried = self.shadow(partition, key)?.is_some_and(|Shadow { record, .. }| {
            record.deadline_ms().is_some() && record.buried() == **tombstone
        });
        if is_buried {
            self.shadow_write(partition, key, tombstone, None, &Intent::default())?;
        }
        Ok(())
    }

    /// Whether a shadow has the head of these pieces.
    pub(crate) fn has_shadow_of(&mut self, family: Family) -> Result<bool, Refusal> {
        self.with_shelf(|shelf| {
            for name in shelf.shadowed(family.span(), 1)?.0 {
                let shadow = shelf.shadow(&name)?;
                if shadow.is_some_and(|shadow| shadow.record.family(&name) == Some(family)) {
                    return Ok(true);
                }
            }
            Ok(false)
        })
    }

    pub(super) fn add_to_shadow(
        &mut self,
        partition: Partition,
        key: &[u8],
        other: Shadow,
    ) -> Result<(), Refusal> {
        let before = self.shadow(partition, key)?;
        let is_released = other.is_released;
        let mut shadow = before.iter().fold(other, Shadow::joined);
        shadow.is_released = is_released;
        self.replace_shadow(partition, key, before, shadow)
    }

    fn replace_shadow(
        &mut self,
        partition: Partition,
        key: &[u8],
        old: Option<Shadow>,
        new: Shadow,
    ) -> Result<(), Refusal> {
        if self.room.is_low && new.record.outgrows(old.as_ref().map(|old| &*old.record)) {
            return Err(Refusal::Full);
        }
        if old.as_ref() != Some(&new) && !self.config.has(Fault::KeepsNoShadow) {
            self.shelf.set_shadow(key, Some(&new));
            self.shadows.partitions.entry(partition).or_default().next = Time::ZERO;
        }
        Ok(())
    }

    pub(super) fn drop_shadow(&mut self, partition: Partition, key: &[u8]) {
        if let Some(checks) = self.shadows.partitions.get_mut(&partition) {
            checks.next = Time::ZERO;
            self.shelf.set_shadow(key, None);
        }
    }

    /// Notes what a check of the whole partition has found.
    pub(crate) fn end_check(
        &mut self,
        partition: Partition,
        conflicts: u64,
    ) -> Result<(), Refusal> {
        if self.with_shelf(|shelf| shelf.shadowed(partition.positions(), 1))?.0.is_empty() {
            self.shadows.partitions.remove(&partition);
        }
        self.shadows.partitions.entry(partition).and_modify(|it| it.conflicts = conflicts);
        Ok(())
    }

    /// The commit after which the shadow of a key is durable.
    pub(super) fn commit_of_shadow(&self, partition: Partition, key: &[u8]) -> u64 {
        let may_exist = self.shadows.partitions.contains_key(&partition);
        if may_exist { self.shelf.commit_of_shadow(key) } else { 0 }
    }
}
