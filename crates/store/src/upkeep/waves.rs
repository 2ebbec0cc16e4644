//! Gathers the dead records of many partitions into waves, which share their packets and commits.

use std::collections::VecDeque;

use tidings_proto::wire::record::Bytes;

use super::dead::{Search, Wanted};
use crate::node::{Node, Task};
use crate::request::barrier;
use crate::shelf::{Found, Size};
use crate::slot::Partition;

pub(super) struct Waves {
    unsearched: Vec<Partition>,
    /// Those of the last wave, which may have further groups.
    begun: VecDeque<(Partition, Search)>,
    pub(super) has_given_up: bool,
}

/// It has each partition at most once.
pub(super) type Wave = Vec<(Partition, Vec<Found>)>;

/// A wave takes no further group beyond these. Clients wait while a member handles one of its rounds.
pub(super) const PARTITIONS_MAX: usize = 64;
const WAVE: Size = Size { records: 512, bytes: 512 << 10 };

impl Waves {
    pub(super) fn new(node: &mut Node, mut partitions: Vec<Partition>) -> Waves {
        // Otherwise a partition that always takes too long would always hold up the same others.
        node.rng.shuffle(&mut partitions);
        Waves { unsearched: partitions, begun: VecDeque::new(), has_given_up: false }
    }

    /// `wanted` says what to look for in a partition when its turn comes, if anything.
    pub(super) async fn next(
        &mut self,
        task: &Task,
        wanted: impl Fn(&Node, Partition) -> Option<Wanted>,
    ) -> Option<Wave> {
        let mut wave = Wave::new();
        let mut searches = Vec::new();
        let mut size = Size { records: 0, bytes: 0 };
        while wave.len() < PARTITIONS_MAX && size.records < WAVE.records && size.bytes < WAVE.bytes
        {
            let Some((partition, mut search)) = self.next_search(task, &wanted) else { break };

            // The node reports a failed read by itself, and the next pass tries again.
            let Ok(Some(group)) = search.next_group(task).await else { continue };
            size.records += group.len();
            size.bytes += group.iter().map(bytes_of).sum::<usize>();
            wave.push((partition, group));
            searches.push((partition, search));
        }

        self.begun.extend(searches);
        (!wave.is_empty()).then_some(wave)
    }

    /// Leaves the rest of a partition to the next pass, because its other groups would fail too.
    pub(super) fn give_up(&mut self, failed: Partition) {
        self.has_given_up = true;
        self.begun.retain(|(partition, _)| *partition != failed);
    }

    /// Has a batch decided in each partition, which buries those of the keys that have expired.
    /// Returns the partitions in which that has failed, and gives them up.
    pub(super) async fn decide_batches(
        &mut self,
        task: &Task,
        batches: Vec<(Partition, Vec<Bytes>)>,
    ) -> Vec<Partition> {
        let failures = task.together(batches, |task, (partition, names)| async move {
            barrier(&task, partition, names).await.is_err().then_some(partition)
        });

        let failed = Vec::from_iter(failures.await.into_iter().flatten());
        failed.iter().for_each(|&partition| self.give_up(partition));
        failed
    }

    fn next_search(
        &mut self,
        task: &Task,
        wanted: impl Fn(&Node, Partition) -> Option<Wanted>,
    ) -> Option<(Partition, Search)> {
        if let Some(begun) = self.begun.pop_front() {
            return Some(begun);
        }

        loop {
            let partition = self.unsearched.pop()?;
            let wanted = wanted(&task.node(), partition);
            if let Some(wanted) = wanted {
                return Some((partition, Search::new(task, partition, wanted)));
            }
        }
    }
}

fn bytes_of(found: &Found) -> usize {
    found.key.len() + found.record.bytes().len()
}
