//! The keys that a leader keeps for a script after a conflict, while that runs again at its agent.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use crate::transaction::{Reservation, Transaction};

/// Those of one partition. Its leader goes through the waiting commands in passes, the oldest first.
#[derive(Default)]
pub(crate) struct Reservations {
    held: BTreeMap<Bytes, Held>,
    /// They last until the next pass, or a later command would overtake those that have waited.
    ended: BTreeSet<u64>,
    /// The keys of the commands that wait in this pass, with the time when they may go on.
    awaited: BTreeMap<Bytes, Time>,
}

struct Held {
    id: u64,
    until: Time,
}

/// Further keys are not reserved.
const HELD_MAX: usize = 4096;

impl Reservations {
    pub(crate) fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    pub(crate) fn begin_pass(&mut self, now: Time) {
        self.held.retain(|_, held| held.until > now && !self.ended.contains(&held.id));
        self.ended.clear();
        self.awaited.clear();
    }

    /// When to look at a command again, if it has to wait. `names` are those of its keys.
    pub(crate) fn delay(
        &mut self,
        transaction: &Transaction,
        names: &[Bytes],
        now: Time,
    ) -> Option<Time> {
        let reserves = matches!(transaction.reservation.0, Some(Reservation::Begin { .. }));
        if self.is_empty() || !reserves && !transaction.writes() {
            return None;
        }

        let own = transaction.reservation.0.map(Reservation::id);
        let obstacle = |name| match self.held.get(name) {
            Some(held) => (Some(held.id) != own).then_some(held.until),
            None => self.awaited.get(name).copied().filter(|_| reserves),
        };
        let until = names.iter().filter_map(obstacle).max()?;
        self.awaited.extend(names.iter().map(|name| (name.clone(), until)));

        // Two scripts that each want a key of the other would wait for each other.
        let mut held = names.iter().filter_map(|name| self.held.get(name));
        if held.any(|held| Some(held.id) == own) {
            self.ended.extend(own);
            return Some(now);
        }
        Some(until)
    }

    /// For a command that the next batch has taken.
    pub(crate) fn follow(
        &mut self,
        transaction: &Transaction,
        names: &[Bytes],
        now: Time,
        longest: Duration,
    ) {
        match transaction.reservation.0 {
            None => {}
            Some(Reservation::End { id }) => _ = self.ended.insert(id),
            Some(Reservation::Begin { id, time }) => {
                for name in names.iter().take(HELD_MAX - self.held.len()) {
                    self.held
                        .entry(name.clone())
                        .or_insert(Held { id, until: now + time.min(longest) });
                }
            }
        }
    }
}
