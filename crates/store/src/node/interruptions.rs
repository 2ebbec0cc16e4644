//! Notices the batches that should not stay pending, which `upkeep/settle.rs` then replaces: those
//! that a leader has left half done, and large ones in idle partitions.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use tidings_proto::Time;

use super::Node;
use crate::ballot::Batch;
use crate::config::Fault;
use crate::slot::Partition;

#[derive(Default)]
pub(crate) struct Interruptions {
    /// Those that have no task yet.
    pub(crate) found: VecDeque<(Partition, Interruption)>,
    /// The partitions that are being settled.
    pub(crate) settling: BTreeSet<Partition>,
    /// The size of the batches that new leaders are sending again at this node's request.
    pub(crate) resent_bytes: usize,
    /// When this node decided the last batch of a partition, if that was large.
    large: BTreeMap<Partition, Time>,
    pub(super) next_search: Time,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Interruption {
    /// This owner has not written its pending batch.
    Unfinished,
    /// The leader may have a batch that nobody else has. It must not appear when that one returns.
    LeaderFailed,
    /// B15: after a failure of this node, the next leader would send and write its batch again.
    LargeAndIdle,
}

/// A batch that no read waits for counts as interrupted after this time.
const INTERRUPTED_AFTER: Duration = Duration::from_secs(1);
/// A search takes no more such batches, because after a start it finds one in every partition.
const SEARCH_MAX: usize = 64;
/// A partition without a batch for this time is idle. Its leader keeps it for longer.
const IDLE_AFTER: Duration = Duration::from_secs(1);
/// Further batches wait for their turn, because clients need the same links and disks.
const RESENT_BYTES_MAX: usize = 1 << 20;

impl Node {
    pub(super) fn watch_batch(&mut self) {
        self.search_by(self.now.mono + INTERRUPTED_AFTER);
    }

    pub(super) fn watch_read(&mut self) {
        self.search_by(self.now.mono + self.config.heartbeat);
    }

    /// Follows each batch that this node has decided.
    pub(crate) fn watch_size(&mut self, partition: Partition, batch: &Batch) {
        let sizes = batch.changes.iter().map(|change| change.record.bytes().len());
        let is_small = sizes.sum::<usize>() < self.config.large_batch_bytes;
        if is_small || self.config.has(Fault::KeepsLargeBatch) {
            self.interruptions.large.remove(&partition);
        } else {
            self.interruptions.large.insert(partition, self.now.mono);
            self.search_by(self.now.mono + IDLE_AFTER);
        }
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
        self.search_idle_partitions();
    }

    fn search_idle_partitions(&mut self) {
        let now = self.now.mono;
        let is_idle = |_: &Partition, decided: &mut Time| *decided + IDLE_AFTER <= now;
        for (partition, _) in Vec::from_iter(self.interruptions.large.extract_if(.., is_idle)) {
            self.note_interruption(partition, Interruption::LargeAndIdle);
        }

        // The partitions that become idle within one heartbeat share their commits.
        if let Some(&oldest) = self.interruptions.large.values().min() {
            self.search_by((oldest + IDLE_AFTER).max(now + self.config.heartbeat));
        }
    }

    /// Whether a new leader may send the pending batch again now. A waiting read comes first.
    pub(crate) fn may_resend(&self, partition: Partition) -> bool {
        self.interruptions.resent_bytes < RESENT_BYTES_MAX
            || self.pending_bytes(partition) < self.config.large_batch_bytes
            || self.holding.has(partition)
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
