//! The ring: the layout in force, and how far the change to it has come.

mod layout;
mod plan;

use std::sync::Arc;

use tidings_proto::wire::record::{Appended, record, variants};

pub use self::layout::{Layout, Member, StoreId};
pub use self::plan::{PlanError, Share, plan};
use crate::slot::Partition;

/// Why a store refuses other databases than 0, and flushing.
pub const DATABASES_OFF: &str =
    "this store has other databases and flushing only after `tidings ring commit --databases`";

/// One state of the ring. The Raft log decides each, so an epoch has only one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ring {
    /// Distinguishes the rings of different clusters.
    pub id: u64,
    /// Rises with each change and each of its steps, from 1.
    pub epoch: u64,
    /// The newest layout.
    pub layout: Arc<Layout>,
    pub change: Option<Change>,
    /// A stored ring may lack these three, or only the last ones.
    pub databases: Appended<bool>,
    /// The epoch since which commands are ordered. Earlier pending batches are void.
    pub ordered_since: Appended<u64>,
    pub linearizable: Appended<bool>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub previous: Arc<Layout>,
    pub step: Step,
    /// Members of `previous` that an operator has given up. No step waits for them, and writes that
    /// only they have are lost. One that stays a member is damaged, and offers what it can read.
    pub abandoned: Vec<StoreId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Writes go to both layouts, and reads to the previous one. The new owners copy.
    Copying,
    /// Writes go to both layouts, and reads to the new one.
    Switching,
    /// Only the new layout is used. The members that leave hand over their records.
    Releasing,
}

impl Ring {
    pub fn first(id: u64, layout: Layout) -> Ring {
        Ring {
            id,
            epoch: 1,
            layout: Arc::new(layout),
            change: None,
            databases: true.into(),
            ordered_since: 1.into(),
            linearizable: true.into(),
        }
    }

    /// Whether clients may flush, and use other databases than 0.
    pub fn has_databases(&self) -> bool {
        self.databases.0 == Some(true)
    }

    /// Only a stored ring is not. A node does no work under it, until the log has decided
    /// [`Ring::advanced`].
    pub fn is_linearizable(&self) -> bool {
        self.linearizable.0 == Some(true)
    }

    /// A stored copy of a ring can lack its last fields, so the whole one wins.
    pub fn supersedes(&self, other: &Ring) -> bool {
        let rank = |ring: &Ring| {
            (ring.epoch, ring.has_databases(), ring.ordered_since.0, ring.linearizable.0)
        };
        rank(self) > rank(other)
    }

    pub fn step(&self) -> Option<Step> {
        self.change.as_ref().map(|change| change.step)
    }

    /// Begins the change to another layout, or supersedes the one that is copying. `None` while the
    /// ring is switching: then some nodes read from each layout, and writes must reach both.
    pub fn changed_to(&self, layout: Layout, abandoned: Vec<StoreId>) -> Option<Ring> {
        let previous = Arc::clone(self.read_layout());
        let change = Some(Change { previous, step: Step::Copying, abandoned });
        let ring = Ring { epoch: self.epoch + 1, layout: Arc::new(layout), change, ..*self };
        (self.step() != Some(Step::Switching)).then_some(ring)
    }

    /// The same step, but without waiting for these members.
    pub fn abandoning(&self, members: Vec<StoreId>) -> Ring {
        let change = self.change.clone().map(|change| Change { abandoned: members, ..change });
        Ring { epoch: self.epoch + 1, change, ..self.clone() }
    }

    /// The next step of the change. A stored ring first becomes linearizable, in an epoch of its own.
    pub fn advanced(&self) -> Ring {
        let epoch = self.epoch.saturating_add(1);
        if !self.is_linearizable() {
            let (databases, since) = (self.has_databases(), self.ordered_since.0.unwrap_or(epoch));
            let (databases, ordered_since) = (databases.into(), since.into());
            return Ring {
                epoch,
                databases,
                ordered_since,
                linearizable: true.into(),
                ..self.clone()
            };
        }

        let change = self.change.clone().and_then(|change| match change.step {
            Step::Copying => Some(Change { step: Step::Switching, ..change }),
            Step::Switching => Some(Change { step: Step::Releasing, ..change }),
            Step::Releasing => None,
        });
        Ring { epoch, change, ..self.clone() }
    }

    /// The layout whose owners have every acknowledged write.
    pub fn read_layout(&self) -> &Arc<Layout> {
        match &self.change {
            Some(Change { previous, step: Step::Copying, .. }) => previous,
            _ => &self.layout,
        }
    }

    /// A write needs its quorum in each of these.
    pub fn write_layouts(&self) -> impl Iterator<Item = &Layout> + Clone {
        let change = self.change.as_ref().filter(|change| change.step != Step::Releasing);
        std::iter::once(&*self.layout).chain(change.map(|change| &*change.previous))
    }

    /// All members to which writes of this partition go, each once.
    pub fn owners(&self, partition: Partition) -> impl Iterator<Item = &Member> {
        let previous = self.write_layouts().skip(1).flat_map(move |it| it.owners(partition));
        let leaving = previous.filter(move |owner| !self.layout.owns(owner.id, partition));
        self.layout.owners(partition).chain(leaving)
    }

    pub fn owns(&self, id: StoreId, partition: Partition) -> bool {
        self.write_layouts().any(|layout| layout.owns(id, partition))
    }

    /// Whether this member gets the writes of the partition, but no reads yet.
    pub fn is_new_owner(&self, id: StoreId, partition: Partition) -> bool {
        self.layout.owns(id, partition) && !self.read_layout().owns(id, partition)
    }

    /// The members of the newest layout, and then those that leave.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.layout.members().iter().chain(self.leaving())
    }

    pub fn leaving(&self) -> impl Iterator<Item = &Member> {
        let previous = self.change.iter().flat_map(|change| change.previous.members());
        previous.filter(|member| !self.layout.has(member.id))
    }

    /// Whether the change gives this partition other owners.
    pub fn moves(&self, partition: Partition) -> bool {
        self.change.as_ref().is_some_and(|Change { previous, .. }| {
            previous.copies() != self.layout.copies()
                || previous.owners(partition).any(|owner| !self.layout.owns(owner.id, partition))
        })
    }

    pub fn has_abandoned(&self, id: StoreId) -> bool {
        self.change.as_ref().is_some_and(|change| change.abandoned.contains(&id))
    }
}

record!(Ring { id, epoch, layout, change, databases, ordered_since, linearizable });
record!(Change { previous, step, abandoned });
variants!(Step { 1 Copying, 2 Switching, 3 Releasing });
