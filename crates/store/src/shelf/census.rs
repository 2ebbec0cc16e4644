//! Counts the records of a slot that are more than a key of database 0.

use std::collections::BTreeMap;

use crate::key::{Database, Family, KeyCounts};
use crate::record::Encoded;

#[derive(Default)]
pub(super) struct Census {
    pub(super) keys: KeyCounts,
    pub(super) families: BTreeMap<Family, Held>,
}

/// What this node has of a split value.
#[derive(Clone, Copy, Default, PartialEq)]
pub(super) struct Held {
    heads: usize,
    /// The elements or fields in its pieces.
    pub(super) parts: usize,
}

/// What one record adds to a census.
#[derive(Clone, Copy)]
pub(super) struct Share {
    database: Option<Database>,
    family: Option<(Family, Held)>,
}

impl Share {
    /// `None` for most records.
    pub(super) fn of(name: &[u8], record: &Encoded, ring_id: u64) -> Option<Share> {
        let database = Database::in_name(name, ring_id);
        let database = database.filter(|&it| it != Database::ZERO && record.has_value());
        let family = match Family::in_name(name, ring_id) {
            Some(family) => Some((family, Held { heads: 0, parts: record.parts() })),
            None => record.family(name).map(|family| (family, Held { heads: 1, parts: 0 })),
        };
        (database.is_some() || family.is_some()).then_some(Share { database, family })
    }
}

impl Census {
    /// The counts saturate, because a damaged disk can return a record that was never added.
    pub(super) fn replace(&mut self, [old, new]: [Option<Share>; 2]) {
        old.into_iter().for_each(|old| self.change(old, usize::saturating_sub));
        new.into_iter().for_each(|new| self.change(new, usize::saturating_add));
    }

    fn change(&mut self, share: Share, by: fn(usize, usize) -> usize) {
        if let Some(database) = share.database {
            let keys = &mut self.keys[database.index()];
            *keys = by(*keys as usize, 1) as u64;
        }
        if let Some((family, step)) = share.family {
            let held = self.families.entry(family).or_default();
            *held = Held { heads: by(held.heads, step.heads), parts: by(held.parts, step.parts) };
            if *held == Held::default() {
                self.families.remove(&family);
            }
        }
    }
}
