//! What this node does about damage: it treats its records as those of a disk that went back to an
//! unknown moment, until it has copied their partitions again.

use std::io;

use super::Node;
use crate::io::Trouble;
use crate::message::Mark;
use crate::ring::Ring;
use crate::shelf::Note;
use crate::slot::Partition;

impl Node {
    /// At the start: takes note of files that were salvaged, now or before a restart.
    pub(super) fn load_damage(&mut self) -> io::Result<()> {
        if let Some(reason) = self.shelf.text(Note::DamageFound)? {
            Partition::all().for_each(|partition| self.mark_damaged(partition));
            self.shelf.set_text(Note::DamageFound, None);
            self.shelf.set_text(Note::DamageUnderRepair, Some(&reason));
        }
        self.damage = self.shelf.text(Note::DamageUnderRepair)?.filter(|text| !text.is_empty());
        Ok(())
    }

    /// After a forced repair, the damaged files may hold the only trace of some writes. An empty note
    /// keeps them.
    pub(super) fn keep_damaged_files(&mut self, ring: &Ring) {
        if ring.has_abandoned(self.id) && self.damage.take().is_some() {
            self.shelf.set_text(Note::DamageUnderRepair, Some(""));
        }
    }

    /// Takes note of the records in which the shelf has found damage.
    pub(super) fn take_damage(&mut self) {
        let mut slots = std::mem::take(&mut self.shelf.damaged);
        slots.dedup();
        for slot in slots {
            self.mark_damaged(Partition::of_slot(slot));
            self.report(Trouble::Damaged { slot });
        }
        self.tasks.rouse();
    }

    /// Ends the state of damage once nothing is left to repair. A node that has not compared yet may
    /// have lost its ring, and so not know what it owns.
    pub(crate) fn end_damage(&mut self) {
        let is_left = |partition| {
            let standing = self.standing(partition);
            standing.stored.is_damaged && (standing.is_owned || standing.stored.is_outdated)
        };
        if !self.is_warm || Partition::all().any(is_left) {
            return;
        }
        Partition::all().for_each(|it| self.change(it, |stored| stored.is_damaged = false));
        if self.damage.take().is_some() {
            self.shelf.set_text(Note::DamageUnderRepair, None);
        }
    }

    fn mark_damaged(&mut self, partition: Partition) {
        self.change(partition, |stored| {
            stored.is_damaged = true;
            stored.is_lacking = true;
            stored.is_outdated = true;
            stored.reviewed = Mark::default();
            (stored.vouched, stored.vouched_ms) = (Mark::default(), 0);
        });
        self.note_loss(partition);
    }
}
