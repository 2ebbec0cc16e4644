//! The pending batches whose records this owner has not written yet.
//!
//! Such a batch may be decided, and its clients may have their answers. So its keys are not shown
//! until it is written here or displaced (`holding.rs`). Labels such as B12 name the rules of the
//! model, in `models/README.md`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::{Appended, Bytes, Wire};

use super::voting::Delivery;
use super::{ByPartition, Node, Scope};
use crate::ballot::{Batch, Change, Pending, Pledge, Progress, Rank};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Mark, Message};
use crate::record::Encoded;
use crate::ring::Ring;
use crate::shelf::Note;
use crate::slot::Partition;

pub(super) struct Unfinished {
    batches: BTreeMap<Partition, Open>,
    traces: ByPartition<Trace>,
}

struct Open {
    content: Content,
    since: Time,
}

/// A batch is decoded only when it is needed, because large sets take long.
enum Content {
    OnDisk,
    Encoded(Bytes),
    Decoded(Arc<Vec<Change>>, Mark),
}

/// What the earlier batches of a partition have left.
#[derive(Clone, Copy, Default)]
struct Trace {
    /// See [`Progress`].
    gap: Rank,
    /// The highest rank of which a leader has said that it is decided.
    decided: Rank,
    /// The commit that makes the last finished batch durable.
    commit: u64,
    /// The size of the pending batch, or 0 if it is from before the start.
    bytes: usize,
}

/// How a pending batch has reached this owner.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Arrival {
    Accepted,
    Pulled,
}

/// The records of a decided batch wait so long for a commit that they can share.
const COMMIT_DELAY: Duration = Duration::from_millis(10);

impl Unfinished {
    /// B14: the disk says neither whether a batch was written, nor which ones it has displaced.
    pub(super) fn at_start(pledges: &ByPartition<Pledge>, now: Time) -> Unfinished {
        let mut unfinished =
            Unfinished { batches: BTreeMap::new(), traces: ByPartition::default() };
        for (partition, pledge) in
            pledges.iter().filter(|(_, pledge)| pledge.rank > Rank::default())
        {
            unfinished.batches.insert(partition, Open { content: Content::OnDisk, since: now });
            unfinished.trace(partition).gap = pledge.rank;
        }
        unfinished
    }

    /// Each partition, and since when its batch has been here.
    pub(super) fn all(&self) -> impl Iterator<Item = (Partition, Time)> {
        self.batches.iter().map(|(&partition, open)| (partition, open.since))
    }

    pub(super) fn since(&self, partition: Partition) -> Option<Time> {
        self.batches.get(&partition).map(|open| open.since)
    }

    pub(super) fn is_on_disk(&self, partition: Partition) -> bool {
        self.batches.get(&partition).is_some_and(|open| matches!(open.content, Content::OnDisk))
    }

    pub(super) fn forget(&mut self, partition: Partition) {
        self.batches.remove(&partition);
        *self.trace(partition) = Trace::default();
    }

    fn trace(&mut self, partition: Partition) -> &mut Trace {
        self.traces.get_mut(partition)
    }
}

impl Node {
    /// Follows a batch that has just become the pending one.
    pub(super) fn open_batch(&mut self, partition: Partition, pending: &Pending, arrival: Arrival) {
        let open = Open { content: Content::Encoded(pending.batch.clone()), since: self.now.mono };
        let displaced = self.unfinished.batches.insert(partition, open);
        self.watch_batch();

        // B14: a pulled batch may have displaced one at its source, whose place this owner takes.
        let trace = self.unfinished.trace(partition);
        if displaced.is_some() || arrival == Arrival::Pulled {
            trace.gap = pending.rank;
        }
        trace.bytes = pending.batch.len();

        // The decision can overtake its batch.
        let decided = trace.decided;
        self.learn_decision(partition, decided);
        self.release_reads(partition);
    }

    pub(crate) fn pending_bytes(&self, partition: Partition) -> usize {
        self.unfinished.traces.get(partition).bytes
    }

    /// B12: writes this owner's copy of its pending batch, if that is decided by this rank.
    pub(super) fn learn_decision(&mut self, partition: Partition, decided: Rank) {
        let trace = self.unfinished.trace(partition);
        trace.decided = trace.decided.max(decided);

        // A leader proposes a batch only after its previous one is decided.
        let own = self.pledge(partition).rank;
        if own.ballot != decided.ballot || own > decided {
            return;
        }

        // After a failure the batch stays unfinished, and `upkeep/settle.rs` has it written again.
        if let Ok(Some((changes, promised))) = self.open_changes(partition) {
            let _ = self.write_decided(Scope { partition, promised }, own, &changes);
        }
    }

    /// The leader writes a batch that a quorum has accepted, and sends the decision to the owners.
    pub(crate) fn announce_decision(
        &mut self,
        ring: &Ring,
        scope: Scope,
        rank: Rank,
        changes: &[Change],
    ) -> Result<(), Refusal> {
        self.write_decided(scope, rank, changes)?;

        let message = Message::Decided { partition: scope.partition, rank };
        for owner in ring.owners(scope.partition).filter(|owner| owner.id != self.id) {
            self.peers.send(&owner.name, &message);
        }
        Ok(())
    }

    /// Notes that this owner has all records of the batch with this rank.
    pub(super) fn finish_batch(&mut self, partition: Partition, rank: Rank) {
        if self.pledge(partition).rank == rank
            && self.unfinished.batches.remove(&partition).is_some()
        {
            self.unfinished.trace(partition).commit = self.shelf.journal.last_commit();
            self.release_reads(partition);
        }
    }

    /// Returns whether the pending batch is finished. Repair may have brought its records.
    pub(crate) fn check_batch(&mut self, partition: Partition) -> Result<bool, Refusal> {
        let is_finished = self.unwritten(partition, |_| true)?.is_none();
        if is_finished {
            self.finish_batch(partition, self.pledge(partition).rank);
        }
        Ok(is_finished)
    }

    /// The commit after which this owner has all records of that batch, if it has written them.
    pub(super) fn commit_of_batch(&self, partition: Partition, rank: Rank) -> Option<u64> {
        let is_written =
            self.pledge(partition).rank == rank && self.unfinished.since(partition).is_none();
        let trace = self.unfinished.traces.get(partition);

        // A failed commit is merged with the next one, so the noted number may never come.
        is_written.then(|| trace.commit.min(self.shelf.journal.last_commit()))
    }

    /// A record of the pending batch that this owner lacks, under a key that is `wanted`.
    pub(super) fn unwritten(
        &mut self,
        partition: Partition,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Option<Encoded>, Refusal> {
        let Some((changes, _)) = self.open_changes(partition)? else { return Ok(None) };
        for change in changes.iter().filter(|change| wanted(&change.key)) {
            if !self.with_shelf(|shelf| shelf.includes(&change.key, &change.record))? {
                return Ok(Some(change.record.clone()));
            }
        }
        Ok(None)
    }

    /// While commits fail: whether only the memory has the records of a batch for which this owner
    /// has voted. It fails if not even the memory has them.
    pub(super) fn is_batch_ahead_of_disk(&mut self, partition: Partition) -> Result<bool, Refusal> {
        let note = Note::Pending(partition);
        let pending = self.with_shelf(|shelf| shelf.durable(|disk| disk.note::<Pending>(note)))?;
        let Some(pending) = pending else { return Ok(false) };
        let batch = Batch::decode(&pending.batch).map_err(|_| Refusal::Invalid)?;
        if self.is_obsolete(partition, pending.rank, batch.promised) {
            return Ok(false);
        }

        let mut is_ahead = false;
        for Change { key, record, .. } in batch.changes.iter() {
            if !self.with_shelf(|shelf| shelf.includes(key, record))? {
                return Err(Refusal::Disk);
            }
            is_ahead |=
                !self.with_shelf(|shelf| shelf.durable(|disk| disk.includes(key, record)))?;
        }
        Ok(is_ahead)
    }

    pub(crate) fn progress(&self, partition: Partition) -> Appended<Progress> {
        Appended((!self.config.has(Fault::NoSecondLook)).then(|| {
            let trace = self.unfinished.traces.get(partition);
            Progress { rank: self.pledge(partition).rank, gap: trace.gap }
        }))
    }

    /// The unfinished batches that may have been answered in an earlier epoch.
    pub(super) fn count_earlier_batches(&self) -> u64 {
        let ranks = self.unfinished.all().map(|(partition, _)| self.pledge(partition).rank);
        let is_inherited = |rank: &Rank| rank.number == 0;
        ranks.filter(|rank| rank.ballot.epoch < self.epoch() || is_inherited(rank)).count() as u64
    }

    /// No answer waits for these records, so they need no commit of their own.
    fn write_decided(
        &mut self,
        scope: Scope,
        rank: Rank,
        changes: &[Change],
    ) -> Result<(), Refusal> {
        let due = self.shelf.journal.due.min(self.now.mono + COMMIT_DELAY);
        self.write_changes(scope, changes, Delivery::FromPendingBatch)?;
        self.shelf.journal.due = self.shelf.journal.due.max(due);

        self.finish_batch(scope.partition, rank);
        Ok(())
    }

    /// The changes of the unfinished batch, and what its leader had promised.
    pub(super) fn open_changes(
        &mut self,
        partition: Partition,
    ) -> Result<Option<(Arc<Vec<Change>>, Mark)>, Refusal> {
        let Some(open) = self.unfinished.batches.get(&partition) else { return Ok(None) };
        let decode = |bytes: &[u8]| Batch::decode_changes(bytes).map_err(|_| Refusal::Invalid);
        let (changes, promised) = match &open.content {
            Content::Decoded(changes, promised) => (Arc::clone(changes), *promised),
            Content::Encoded(bytes) => decode(bytes)?,
            Content::OnDisk => match self.pending(partition)? {
                Some(pending) => decode(&pending.batch)?,
                None => Default::default(),
            },
        };

        let content = Content::Decoded(Arc::clone(&changes), promised);
        self.unfinished.batches.entry(partition).and_modify(|open| open.content = content);
        let is_obsolete = self.is_obsolete(partition, self.pledge(partition).rank, promised);
        Ok((!is_obsolete).then_some((changes, promised)))
    }

    /// S4: a later batch is decided before an owner vouches, so it has the records of this one. Their
    /// keys may have been deleted since, without a trace. The fence alone does not show that: after a
    /// rollback of all owners, it comes from another member, and the batch may be the last copy.
    fn is_obsolete(&self, partition: Partition, rank: Rank, promised: Mark) -> bool {
        !self.is_in_force(rank.ballot) || promised < self.standing(partition).stored.vouched
    }
}
