//! Makes sure that an owner has a page of strays on its disk, and sends only those that it lacks.
//!
//! The sums of slots settle most records, and the digests of single records most of the rest. An
//! owner answers both questions as it does a write: only in the caller's epoch, and only once what
//! it has compared is on its disk.

use std::sync::Arc;

use super::pull::Source;
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Scope, Task};
use crate::ring::Member;
use crate::shelf::Found;
use crate::slot::{PARTITION_SLOTS, Partition};

/// One page of strays.
pub(super) struct Offer {
    pub(super) records: Vec<Found>,
    epoch: u64,
    scope: Scope,
    /// They cover these records, the rest of their slots, and what earlier pages have dropped.
    sums: SlotSums,
    is_late: bool,
}

/// For each slot of a partition, a sum of the digests of records.
#[derive(Clone, Copy, Default)]
pub(super) struct SlotSums([u128; PARTITION_SLOTS]);

impl SlotSums {
    pub(super) fn add(&mut self, slot: u16, digest: u128) {
        let sum = &mut self.0[usize::from(slot) % PARTITION_SLOTS];
        *sum = sum.wrapping_add(digest);
    }

    /// The sum of an empty slot shows no record, even if this node's own sum is wrong.
    fn agree_in(&self, slot: u16, theirs: &[u128]) -> bool {
        let place = usize::from(slot) % PARTITION_SLOTS;
        self.0[place] != 0 && theirs.get(place) == Some(&self.0[place])
    }
}

impl Offer {
    /// The records have to be read in the same turn. Otherwise the sums might not cover them.
    pub(super) fn new(
        node: &Node,
        epoch: u64,
        partition: Partition,
        records: Vec<Found>,
        dropped: SlotSums,
    ) -> Result<Offer, Refusal> {
        let scope = node.scope(partition);
        node.admit(scope)?;
        node.require_sums()?;

        // The owners still have what this node has dropped, and a slot can span many pages.
        let mut sums = dropped;
        for slot in partition.slots() {
            sums.add(slot, node.shelf.sums.slot(slot).sum);
        }
        Ok(Offer { records, epoch, scope, sums, is_late: !node.is_member() })
    }

    /// For each record, whether the owner now has it on its disk.
    pub(super) async fn make(
        self: Arc<Offer>,
        task: Task,
        owner: Member,
    ) -> Vec<Result<(), Refusal>> {
        let source = Source { task: &task, member: &owner, epoch: self.epoch };
        let missing = match self.missing_at(&source).await {
            Ok(missing) => missing,
            Err(why) => return vec![Err(why); self.records.len()],
        };

        let hand = |&place: &usize| {
            let Found { key, record, .. } = &self.records[place];
            let is_late = self.is_late;
            let question = Question::Hand { key: key.clone(), record: record.clone(), is_late };
            Ask { to: &owner, epoch: self.epoch, scope: Some(self.scope), question }
        };
        let handed = task.transfer_all(missing.iter().map(hand).collect()).await;

        let mut outcomes = vec![Ok(()); self.records.len()];
        for (place, outcome) in missing.into_iter().zip(handed) {
            outcomes[place] = outcome.map(drop);
        }
        outcomes
    }

    /// The places of the records that the owner has not shown to have.
    async fn missing_at(&self, owner: &Source<'_>) -> Result<Vec<usize>, Refusal> {
        let answer = owner.ask(Some(self.scope), Question::Slots).await?;
        let Answer::Sums { sums, .. } = answer else { return Err(Refusal::Invalid) };

        let is_doubtful =
            |&place: &usize| !self.sums.agree_in(self.records[place].position.slot(), &sums);
        let doubtful = Vec::from_iter((0..self.records.len()).filter(is_doubtful));

        if doubtful.is_empty() {
            return Ok(doubtful);
        }

        let digests = doubtful.iter().map(|&place| {
            let Found { key, record, .. } = &self.records[place];
            (key.clone(), record.digest(key))
        });
        let question = Question::Digests(digests.collect());
        match owner.ask(Some(self.scope), question).await? {
            Answer::Matched(matches) if matches.len() == doubtful.len() => {
                let differing = doubtful.into_iter().zip(matches).filter(|(_, is_same)| !is_same);
                Ok(differing.map(|(place, _)| place).collect())
            }
            _ => Err(Refusal::Invalid),
        }
    }
}
