//! The troubles that last. Each is reported when it begins, and again while it has a cause.

use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::Node;
use crate::io::{Room, Trouble};
use crate::key::{Key, RecentKeys};
use crate::transaction::Fullness;

/// The kinds of trouble that were reported lately, and when each is due again.
pub(super) type Raised = Vec<(Discriminant<Trouble>, Time)>;

#[derive(Default)]
pub(super) struct Sightings {
    /// The last key whose copies were too large to merge, and until when that counts.
    oversized: Option<(Bytes, Time)>,
    large_sorted_sets: RecentKeys,
    full_sorted_sets: RecentKeys,
}

/// The agent ends an alarm that is not repeated.
const REPETITION: Duration = Duration::from_secs(20);

impl Node {
    pub(crate) fn raise_alarms(&mut self) {
        if let partitions @ 1.. = std::mem::take(&mut self.forgotten_fences) {
            self.report(Trouble::DeletesLost { partitions });
        }
        let (causes, now) = (self.causes(), self.now.mono);
        let has_cause = |kind| causes.iter().any(|cause| discriminant(cause) == kind);
        self.raised.retain(|&(kind, due)| now < due && has_cause(kind));
        for cause in causes {
            if self.raised.iter().all(|(kind, _)| *kind != discriminant(&cause)) {
                self.raised.push((discriminant(&cause), now + REPETITION));
                self.report(cause);
            }
        }
    }

    pub(crate) fn set_room(&mut self, room: Room) {
        if std::mem::replace(&mut self.room, room).is_low && !room.is_low {
            // The additions that this node has refused have left no hints.
            self.should_compare = true;
            self.tasks.rouse();
        }
        self.raise_alarms();
    }

    pub(crate) fn lose_files(&mut self, reason: String) {
        self.disk_failure = Some(reason);
        self.raise_alarms();
    }

    /// Each pass of the repair meets the key again, for as long as its copies differ.
    pub(super) fn note_oversized(&mut self, name: &[u8]) {
        self.sightings.oversized = Some((name.into(), self.now.mono + 3 * self.config.upkeep));
    }

    pub(super) fn oversized_key(&self) -> Option<Key> {
        let sighting = self.sightings.oversized.as_ref();
        let (name, _) = sighting.filter(|(_, until)| self.now.mono < *until)?;
        Some(Key::named(name.clone(), self.shelf.sums.ring_id))
    }

    /// Frameworks such as Laravel ignore the refusal at the limit, so nobody else would notice.
    pub(crate) fn note_sorted_set(&mut self, name: &Bytes, fullness: Fullness) {
        let key = Key::named(name.clone(), self.shelf.sums.ring_id);
        let now = self.now.mono.since(Time::ZERO);
        match fullness {
            Fullness::Large if self.sightings.large_sorted_sets.admit(&key, now) => {
                self.report(Trouble::LargeSortedSet { key });
            }
            Fullness::Full if self.sightings.full_sorted_sets.admit(&key, now) => {
                self.report(Trouble::FullSortedSet { key });
            }
            Fullness::Large | Fullness::Full => {}
        }
    }

    fn causes(&mut self) -> Vec<Trouble> {
        let causes = [
            self.disk_failure.clone().map(|reason| Trouble::Disk { reason }),
            self.damage.clone().map(|reason| Trouble::FileDamaged { reason }),
            self.room.is_low.then_some(Trouble::Full(self.room)),
            self.speeds.trouble().map(Trouble::SlowDisk),
            self.stuck.clone(),
            self.shadows.trouble(),
            self.oversized_key().map(|key| Trouble::Oversized { key }),
            self.compare_clocks(),
        ];
        causes.into_iter().flatten().collect()
    }
}
