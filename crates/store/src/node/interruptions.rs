//! Notices the batches that a leader has left half done, which `upkeep/settle.rs` then settles.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tidings_proto::Time;

use super::Node;
use crate::config::Fault;
use crate::slot::Partition;

#[derive(Default)]
pub(crate) struct Interruptions {
    /// Those that have no task yet.
    pub(crate) found: VecDeque<(Partition, Interruption)>,
    /// The partitions that are being settled.
    pub(crate) settling: BTreeSet<Partition>,
    pub(super) next_search: Time,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Interruption {
    /// This owner has not written its pending batch.
    Unfinished,
    /// The leader may have a batch that nobody else has. It must not appear when that one returns.
    LeaderFailed,
}

/// A batch that no read waits for counts as interrupted after this time.
const INTERRUPTED_AFTER: Duration = Duration::from_secs(1);
/// A search takes no more such batches, because after a start it finds one in every partition.
const SEARCH_MAX: usize = 64;

impl Node {
    pub(super) fn watch_batch(&mut self) {
        self.search_by(self.now.mono + INTERRUPTED_AFTER);
    }

    pub(super) fn watch_read(&mut self) {
        self.search_by(self.now.mono + self.config.heartbeat);
    }

    pub(super) fn search_interruptions(&mut self) {
        let now = self.now.mono;
        if now < self.interruptions.next_search {
            return;
        }
        self.interruptions.next_search = Time::NEVER;

        for partition in self.holding.partitions() {
            self.release_reads(partition);
        }

        for (partition, since) in Vec::from_iter(self.unfinished.all()) {
            let age = now.since(since);
            let is_due = match self.holding.has(partition) {
                true => age >= self.config.heartbeat,
                false => age >= INTERRUPTED_AFTER && self.interruptions.found.len() < SEARCH_MAX,
            };
            if is_due {
                self.note_interruption(partition, Interruption::Unfinished);
            }
            self.watch_batch();
        }

        if self.interruptions.found.len() >= SEARCH_MAX {
            self.search_by(now + self.config.hedge);
        }
    }

    /// Follows gossip's verdict on a node.
    pub(crate) fn note_failure(&mut self, name: &str) {
        let Some(ring) = &self.ring else { return };
        let Some(failed) = ring.members().find(|member| *member.name == *name) else { return };

        for partition in self.orders.led_lately_by(failed.id, self.now.mono) {
            self.note_interruption(partition, Interruption::LeaderFailed);
        }
    }

    /// Whether a new batch can be decided now, and is worth it.
    pub(crate) fn should_settle(&self, partition: Partition) -> bool {
        // A sole owner never hears another, and would leave its batch unwritten until a read.
        let is_alone = self.ring.as_ref().is_some_and(|ring| ring.owners(partition).count() == 1);

        // A ballot of an owner that has just started may be blind. Only a client is worth that risk.
        (is_alone || self.has_heard_owners(partition) || self.holding.has(partition))
            && self.admit_voting(partition).is_ok()
            && self.has_live_majority(partition)
            && !self.config.has(Fault::NeverSettles)
    }

    fn note_interruption(&mut self, partition: Partition, interruption: Interruption) {
        if self.interruptions.settling.insert(partition) {
            self.interruptions.found.push_back((partition, interruption));
        }
    }

    fn search_by(&mut self, time: Time) {
        self.interruptions.next_search = self.interruptions.next_search.min(time);
    }
}
