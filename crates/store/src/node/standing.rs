//! What this node knows about its copy of each partition, and the rules for writing to it.

use std::io;

use tidings_proto::base::rng::Rng;
use tidings_proto::base::shares;
use tidings_proto::wire::record::{Appended, Decoded, Reader, Wire, record};

use super::voting::Hearing;
use super::{Node, Scope};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Fence, Mark, Trust};
use crate::record::Encoded;
use crate::shelf::{Note, Shelf};
use crate::slot::Partition;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Standing {
    pub(crate) stored: Stored,
    pub(crate) is_owned: bool,
    /// Changes whenever this node loses records of the partition. See `Writer`.
    pub(crate) secret: u64,
    /// The removal of tombstones in which this process takes part.
    pub(super) pass: Option<u64>,
    pub(super) hearing: Hearing,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    pub(crate) fence: Fence,
    /// The node may lack acknowledged writes, so it has to copy them before it counts in quorums.
    pub(crate) is_lacking: bool,
    /// It has records whose tombstones may be gone elsewhere. Nothing is read or written until it
    /// has asked the owners about them (`upkeep/review.rs`).
    pub(crate) is_outdated: bool,
    /// While it is outdated: the last promise in which its records have taken part.
    pub(crate) reviewed: Mark,
    /// It has all that any owner had before it promised this mark, except for what was deleted. So a
    /// record up to this time that it lacks was deleted.
    pub(crate) vouched: Mark,
    /// It lacks writes because of damage, so its answer does not show that nobody has more.
    pub(crate) is_damaged: bool,
    /// When it last fetched all in order to vouch, by its own clock, or 0. A mark can be far ahead.
    pub(crate) vouched_ms: u64,
}

/// The fields of `Stored` on the disk. The first release of the store wrote only three.
struct Written {
    fence: Fence,
    is_lacking: bool,
    is_outdated: bool,
    reviewed: Appended<Mark>,
    vouched: Appended<Mark>,
    is_damaged: Appended<bool>,
    vouched_ms: Appended<u64>,
}

record!(Written { fence, is_lacking, is_outdated, reviewed, vouched, is_damaged, vouched_ms });

impl Wire for Stored {
    fn put(&self, out: &mut Vec<u8>) {
        let written = Written {
            fence: self.fence,
            is_lacking: self.is_lacking,
            is_outdated: self.is_outdated,
            reviewed: self.reviewed.into(),
            vouched: self.vouched.into(),
            is_damaged: self.is_damaged.into(),
            vouched_ms: self.vouched_ms.into(),
        };
        written.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Stored> {
        let Written { fence, is_lacking, is_outdated, reviewed, vouched, is_damaged, vouched_ms } =
            Written::read(from)?;
        // Without a mark, it has followed every removal of tombstones, or discarded its records.
        let unmarked = if is_lacking { Mark::default() } else { fence.settled };
        Ok(Stored {
            fence,
            is_lacking,
            is_outdated,
            reviewed: reviewed.0.unwrap_or_default(),
            vouched: vouched.0.unwrap_or(unmarked),
            is_damaged: is_damaged.0.unwrap_or_default(),
            vouched_ms: vouched_ms.0.unwrap_or_default(),
        })
    }
}

/// The time for which the note of a partition vouches, for tests that look at disks.
#[cfg(feature = "_trials")]
pub fn vouched_time(note: &[u8]) -> Decoded<u64> {
    Ok(Stored::decode(note)?.vouched.time)
}

impl Standing {
    pub(super) fn load(shelf: &mut Shelf, rng: &mut Rng) -> io::Result<Vec<Standing>> {
        let first = Standing { secret: rng.u64(), ..Standing::default() };
        let mut all: Vec<_> = Partition::all().map(|_| first).collect();
        for (partition, stored) in shelf.notes(Note::Standing, |stored| stored)? {
            all[partition.index()].stored = stored;
        }
        Ok(all)
    }
}

impl Node {
    pub(crate) fn standing(&self, partition: Partition) -> &Standing {
        &self.standings[partition.index()]
    }

    pub(crate) fn fence(&self, partition: Partition) -> Fence {
        self.standing(partition).stored.fence
    }

    /// Take it before reading or stamping what a call will carry.
    pub(crate) fn scope(&self, partition: Partition) -> Scope {
        Scope { partition, promised: self.fence(partition).promised }
    }

    /// Whether tombstones may have been removed since the scope was taken.
    pub(crate) fn is_fenced(&self, scope: Scope) -> bool {
        scope.promised < self.fence(scope.partition).settled && !self.config.has(Fault::NoFence)
    }

    pub(crate) fn trust(&self, partition: Partition) -> Trust {
        let standing = self.standing(partition);
        match standing.is_owned {
            true if standing.stored.is_lacking => Trust::Lacking,
            true if !self.is_warm || self.unheard.iter().any(|&id| self.owns(id, partition)) => {
                Trust::Warming
            }
            _ => Trust::Whole,
        }
    }

    /// Whether this node does not count in the quorums of a partition that it owns. A new owner
    /// counts for writes while it copies, because reads have not moved to it yet.
    pub(crate) fn is_lacking(&self, partition: Partition) -> bool {
        self.standing(partition).stored.is_lacking
            && self.ring.as_ref().is_some_and(|ring| ring.read_layout().owns(self.id, partition))
    }

    pub(crate) fn change(&mut self, partition: Partition, change: impl FnOnce(&mut Stored)) {
        let stored = &mut self.standings[partition.index()].stored;
        let before = *stored;
        change(stored);
        if *stored != before {
            self.shelf.set_note(Note::Standing(partition), stored);
        }
    }

    /// Learns from the fence that another node had in this epoch.
    pub(crate) fn observe(&mut self, partition: Partition, epoch: u64, theirs: Fence) {
        let own = self.fence(partition);
        if theirs.promised <= own.promised && theirs.settled <= own.settled {
            return;
        }
        // Every member has promised what is settled, unless it came later or its disk went back.
        let has_missed = theirs.settled > own.promised && !self.config.has(Fault::KeepsOutdated);
        let is_empty = has_missed && self.with_shelf(|it| it.is_empty(partition)) == Ok(true);
        // If they have not settled a promise of an earlier epoch, it has removed nothing. Others may
        // have settled it, so a new owner makes it too, or it would later review what it has copied.
        let inherited = Some(theirs.promised).filter(|mark| mark.epoch < epoch).unwrap_or_default();
        self.change(partition, |stored| {
            stored.fence.promised = own.promised.max(inherited).max(theirs.settled);
            stored.fence.settled = own.settled.max(theirs.settled);
            stored.is_lacking |= has_missed;
            if has_missed && !is_empty && !stored.is_outdated {
                stored.is_outdated = true;
                stored.reviewed = own.promised;
            }
        });
        if has_missed {
            self.note_loss(partition);
            self.tasks.rouse();
        }
    }

    /// A restored owner has forgotten timestamps above which later writes have to go. If it counted
    /// before it has copied, an earlier write at a silent owner could replace an acknowledged one.
    pub(super) fn mark_restored(&mut self) {
        if !self.config.has(Fault::TrustsRestored) {
            Partition::all().for_each(|it| self.change(it, |stored| stored.is_lacking = true));
        }
    }

    /// Only for a node outside the ring.
    pub(super) fn forget_fence(&mut self, partition: Partition) {
        self.change(partition, |stored| stored.fence = Fence::default());
        self.forgotten_fences += 1;
    }

    /// Fails if this node may not use its records of the partition for this scope.
    pub(crate) fn admit(&self, scope: Scope) -> Result<(), Refusal> {
        if self.is_fenced(scope) {
            Err(Refusal::Fenced)
        } else if self.standing(scope.partition).stored.is_outdated {
            Err(Refusal::Unready)
        } else {
            Ok(())
        }
    }

    pub(crate) fn admit_write(&self, scope: Scope) -> Result<(), Refusal> {
        self.admit(scope)?;
        self.admit_commit()
    }

    /// Fails if the disk takes no further changes now.
    pub(crate) fn admit_commit(&self) -> Result<(), Refusal> {
        if self.has_disk_failed() || !self.shelf.journal.has_disk() {
            Err(Refusal::Disk)
        } else if self.shelf.journal.unwritten_bytes() > shares::UNWRITTEN.bytes() {
            Err(Refusal::Busy)
        } else {
            Ok(())
        }
    }

    /// Merges a record into this node's copy. Returns the copy as it was, and whether it has changed.
    pub(crate) fn hold(
        &mut self,
        scope: Scope,
        key: &[u8],
        record: &Encoded,
    ) -> Result<(Option<Encoded>, bool), Refusal> {
        self.admit_write(scope)?;
        let old = self.with_shelf(|shelf| shelf.get(key))?;
        let new = old.as_ref().map_or_else(|| record.clone(), |old| old.joined(record));
        if Partition::of(key) != scope.partition {
            return Err(Refusal::Invalid);
        }
        if new.exceeds_limit() {
            self.note_oversized(key);
            return Err(Refusal::Invalid);
        }
        let has_changed = old.as_ref() != Some(&new);
        if has_changed && self.room.is_low && new.outgrows(old.as_deref()) {
            return Err(Refusal::Full);
        }
        if has_changed {
            if let Some(old) = old.as_ref().filter(|old| old.deadline_ms().is_some()) {
                self.note_replaced(key, old, &new);
                self.bury_shadow(scope.partition, key, &new)?;
            }
            self.with_shelf(|shelf| shelf.set(key, Some(new)))?;
        }
        let standing = &mut self.standings[scope.partition.index()];
        if !standing.is_owned {
            standing.pass = None; // the record may be older than a tombstone of that pass
        }
        Ok((old, has_changed))
    }

    /// Replaces a record by less than it has.
    pub(crate) fn reduce(&mut self, key: &[u8], rest: Option<Encoded>) -> Result<(), Refusal> {
        self.note_loss(Partition::of(key));
        self.with_shelf(|shelf| shelf.set(key, rest))
    }

    pub(super) fn note_loss(&mut self, partition: Partition) {
        let standing = &mut self.standings[partition.index()];
        (standing.secret, standing.pass) = (self.rng.u64(), None);
        standing.hearing = Hearing::default();
    }
}
