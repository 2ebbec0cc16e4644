//! Counts the records that are more than a key of database 0.

use std::collections::BTreeMap;
use std::ops::Range;

use tidings_proto::wire::record::{record, variants};

use crate::key::{Database, Family};
use crate::record::Encoded;
use crate::slot::Position;

/// It has no subject of which nothing is held.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Census {
    held: BTreeMap<Subject, Held>,
    pub(super) families: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    /// The keys of a database in the slot that begins there.
    Keys {
        start: Position,
        database: Database,
    },
    Split(Family),
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Held {
    /// Of a split value, only the head is a key.
    pub(super) keys: u64,
    /// The elements or fields in pieces.
    pub(super) parts: u64,
}

/// What one record adds to a census. Most add nothing.
pub(super) type Shares = [Option<(Subject, Held)>; 2];

pub(super) fn shares(at: Position, name: &[u8], record: &Encoded, ring_id: u64) -> Shares {
    let key = Held { keys: 1, parts: 0 };
    let database = Database::in_name(name, ring_id);
    let database = database.filter(|&database| database != Database::ZERO && record.has_value());
    let family = match Family::in_name(name, ring_id) {
        Some(family) => Some((family, Held { keys: 0, parts: record.parts() as u64 })),
        None => record.family(name).map(|family| (family, key)),
    };
    [
        database.map(|database| (Subject::keys(at.slot(), database), key)),
        family.map(|(family, held)| (Subject::Split(family), held)),
    ]
}

impl Subject {
    pub(super) fn keys(slot: u16, database: Database) -> Subject {
        Subject::Keys { start: Position::first_of(slot), database }
    }
}

impl Census {
    pub(super) fn get(&self, subject: Subject) -> Held {
        self.held.get(&subject).copied().unwrap_or_default()
    }

    pub(super) fn set(&mut self, subject: Subject, held: Held) {
        let before = self.held.len();
        if held == Held::default() {
            self.held.remove(&subject);
        } else {
            self.held.insert(subject, held);
        }

        if matches!(subject, Subject::Split(_)) {
            self.families = self.families + self.held.len() - before;
        }
    }

    pub(super) fn within(&self, slots: Range<u16>) -> impl Iterator<Item = (Subject, Held)> {
        let keys = |slot| Subject::keys(slot, Database::ZERO);
        let split = |slot| Subject::Split(Family { head: Position::first_of(slot), id: 0 });
        let databases = self.held.range(keys(slots.start)..keys(slots.end));
        let families = self.held.range(split(slots.start)..split(slots.end));
        databases.chain(families).map(|(&subject, &held)| (subject, held))
    }

    /// The counts saturate, because a damaged disk can return a record that was never added.
    pub(super) fn replace(&mut self, [old, new]: [Shares; 2]) {
        self.change(old, u64::saturating_sub);
        self.change(new, u64::saturating_add);
    }

    fn change(&mut self, shares: Shares, by: fn(u64, u64) -> u64) {
        for (subject, step) in shares.into_iter().flatten() {
            let Held { keys, parts } = self.get(subject);
            self.set(subject, Held { keys: by(keys, step.keys), parts: by(parts, step.parts) });
        }
    }
}

variants!(Subject { 1 Keys { start, database }, 2 Split(family) });
record!(Family { head, id });
record!(Held { keys, parts });
