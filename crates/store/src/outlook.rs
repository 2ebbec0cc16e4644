//! What the reports of all members show together: where quorums are missing, and what ends that.

use std::collections::BTreeMap;

use crate::io::{Condition, Survey};
use crate::ring::{Layout, Member, StoreId};
use crate::slot::Partition;

/// Partitions that cannot be repaired until an owner returns or an operator gives it up.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Impasse<'a> {
    pub partitions: usize,
    /// The owners of those partitions that have not answered, by name.
    pub silent: Vec<&'a Member>,
    /// The damaged owners of those among them that would have too few whole owners even then.
    pub damaged: Vec<&'a Member>,
}

impl Survey {
    /// Whether a member has said that it does not count for a partition.
    pub fn lacks(&self, id: StoreId, partition: Partition) -> bool {
        self.condition(id).is_some_and(|it| it.lacking.binary_search(&partition).is_ok())
    }

    pub fn is_damaged(&self, id: StoreId, partition: Partition) -> bool {
        self.condition(id).is_some_and(|it| it.damaged.binary_search(&partition).is_ok())
    }

    /// The partitions of which too few owners answer and count.
    pub fn without_quorum(&self) -> usize {
        let lacks_quorum = |&partition: &Partition| {
            self.ring.write_layouts().any(|it| self.whole(it, partition) < it.majority())
        };
        Partition::all().filter(lacks_quorum).count()
    }

    pub fn impasse(&self) -> Impasse<'_> {
        let layout = self.ring.read_layout();
        let (mut silent, mut damaged, mut partitions) = (BTreeMap::new(), BTreeMap::new(), 0);
        for partition in Partition::all() {
            let whole = self.whole(layout, partition);
            let owners = layout.owners(partition);
            if whole >= layout.cover() || !owners.clone().any(|it| self.lacks(it.id, partition)) {
                continue;
            }
            let awaited = owners.filter(|it| !self.ring.has_abandoned(it.id));
            let mut absent: Vec<_> =
                awaited.clone().filter(|it| !self.has_answered(it.id)).collect();
            let is_short = whole + absent.len() < layout.cover();
            let broken: Vec<_> =
                awaited.filter(|it| is_short && self.is_damaged(it.id, partition)).collect();
            let is_unheard = |it: &&Member| {
                self.ring.is_new_owner(it.id, partition) && !self.has_answered(it.id)
            };
            absent.extend(self.ring.layout.owners(partition).filter(is_unheard));
            partitions += usize::from(!absent.is_empty() || !broken.is_empty());
            silent.extend(absent.into_iter().map(|it| (&it.name, it)));
            damaged.extend(broken.into_iter().map(|it| (&it.name, it)));
        }
        Impasse {
            partitions,
            silent: silent.into_values().collect(),
            damaged: damaged.into_values().collect(),
        }
    }

    fn whole(&self, layout: &Layout, partition: Partition) -> usize {
        let is_whole = |it: &&Member| self.has_answered(it.id) && !self.lacks(it.id, partition);
        layout.owners(partition).filter(is_whole).count()
    }

    fn has_answered(&self, id: StoreId) -> bool {
        self.members.iter().any(|(member, report)| member.id == id && report.is_ok())
    }

    fn condition(&self, id: StoreId) -> Option<&Condition> {
        let (_, report) = self.members.iter().find(|(member, _)| member.id == id)?;
        Some(&report.as_ref().ok()?.condition)
    }
}
