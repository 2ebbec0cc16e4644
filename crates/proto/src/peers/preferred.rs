//! Peers that receive every new update at once for a limited time: those that the application has
//! named, such as the new owners of ranges that move, and members that have just joined.

use crate::base::time::Time;
use crate::limits::PREFERRED_MAX;
use crate::membership::table::{Slot, Table};

#[derive(Debug, Default)]
pub struct Preferred {
    members: Vec<(Slot, Time)>,
}

impl Preferred {
    /// Replaces the previous list.
    pub fn set(&mut self, members: impl Iterator<Item = Slot>, until: Time) {
        self.members.clear();
        self.members.extend(members.take(PREFERRED_MAX).map(|slot| (slot, until)));
    }

    /// Adds a member. At the limit, it replaces the oldest.
    pub fn push(&mut self, slot: Slot, until: Time) {
        if self.members.len() == PREFERRED_MAX {
            self.members.remove(0);
        }
        self.members.push((slot, until));
    }

    /// Adds the members that are not in `out` yet.
    pub fn add(&self, table: &Table, now: Time, out: &mut Vec<Slot>) {
        for &(slot, until) in &self.members {
            if now < until && table.in_use(slot) && table.is_live(slot) && !out.contains(&slot) {
                out.push(slot);
            }
        }
    }
}
