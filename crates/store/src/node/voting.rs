//! The part of every owner in the order of a partition: its promise, its pending batch, and its votes.
//!
//! Labels such as B1 name the rules of the model, in `models/README.md`.

use std::io;
use std::sync::Arc;

use tidings_proto::wire::record::{Bytes, Wire};

use super::{Arrival, ByPartition, Node, Scope};
use crate::ballot::{Ballot, Batch, Change, Motion, Pending, Pledge, Rank, Vote};
use crate::config::Fault;
use crate::io::Refusal;
use crate::key::NAME_BYTES_MAX;
use crate::limits::BATCH_BYTES_MAX;
use crate::message::{Answer, Trust};
use crate::ring::{Ring, StoreId};
use crate::shelf::{Note, Shelf};
use crate::slot::Partition;

/// From whom this node has pulled a partition since it may have forgotten a vote.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hearing {
    epoch: u64,
    /// A bit for each of `Ring::owners`.
    owners: u16,
    is_complete: bool,
}

/// An owner with little room takes a larger batch with values only if the leader insists.
const SMALL_BATCH_BYTES: usize = 1 << 10;

pub(super) fn load(shelf: &mut Shelf) -> io::Result<ByPartition<Pledge>> {
    let mut pledges = ByPartition::default();
    for (partition, rank) in shelf.notes(Note::Pending, |pending: Pending| pending.rank)? {
        *pledges.get_mut(partition) = Pledge { promised: rank.ballot, rank };
    }

    for (partition, ballot) in shelf.notes(Note::Promise, |ballot: Ballot| ballot)? {
        let pledge = pledges.get_mut(partition);
        pledge.promised = pledge.promised.max(ballot);
    }
    Ok(pledges)
}

/// Where the changes that an owner writes come from.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Delivery {
    FromLeader,
    FromPendingBatch,
}

impl Node {
    pub(crate) fn pledge(&self, partition: Partition) -> Pledge {
        self.pledges.get(partition)
    }

    /// Returns the answer, and the commit that has to end before it is sent. With `insists`, the
    /// reserve of a nearly full disk may be used.
    pub(super) fn vote(
        &mut self,
        scope: Scope,
        motion: Motion,
        insists: bool,
    ) -> Result<(Answer, u64), Refusal> {
        let partition = scope.partition;
        self.admit_voting(partition)?;

        if let Some(ballot) = motion.ballot() {
            // B9: a ballot ends with its epoch.
            if ballot.epoch != self.epoch() {
                return Err(Refusal::Invalid);
            }
            // B1: lower ballots are refused also in reads, or a deposed leader would answer from
            // records that a later batch has replaced.
            let promised = self.pledge(partition).promised;
            if ballot < promised && !self.config.has(Fault::NoPromise) {
                return Ok((Answer::Outbid(promised), 0));
            }
            self.note_leader(partition, ballot);
        }

        let mut vote = self.plain_vote(partition);
        let spares_reserve = self.room.is_low && !insists;
        match motion {
            Motion::Prepare(ballot) => {
                vote.pending = self.pending(partition)?;
                self.raise_promise(partition, ballot);
            }
            Motion::Read { keys, decided, .. } => {
                let written = decided.0.and_then(|rank| {
                    self.learn_decision(partition, rank);
                    self.commit_of_batch(partition, rank)
                });
                vote.has_written = written.is_some();

                let (answer, commit) = self.show_differences(partition, &keys, vote)?;
                return Ok((answer, commit.max(written.unwrap_or(0))));
            }
            Motion::Accept(pending) => {
                if spares_reserve && self.needs_room(&pending)? {
                    return Err(Refusal::Full);
                }
                self.learn_from_proposal(partition, pending.rank);
                self.keep_pending(partition, &pending, Arrival::Accepted)?;
            }
            Motion::AcceptAbridged(abridged) => {
                // The value may be in the batch before this one.
                self.learn_from_proposal(partition, abridged.rank);
                let whole = self.with_shelf(|shelf| abridged.restore(|key| shelf.get(key)))?;

                // D2: the disk gets the whole batch, because its heir may lack the values.
                return self.vote(scope, Motion::Accept(whole.ok_or(Refusal::Unready)?), insists);
            }
            Motion::Write { changes, finishes } => {
                let is_low = std::mem::replace(&mut self.room.is_low, spares_reserve);
                let written = self.take_records(scope, changes, finishes.0);
                self.room.is_low = is_low;
                written?;
            }
        }

        // B2: the promise and the batch are on disk before any answer shows them.
        Ok((Answer::Voted(vote), self.shelf.journal.last_commit()))
    }

    /// B7: an owner that lacks the partition may have forgotten a vote, and casts none.
    pub(crate) fn admit_voting(&self, partition: Partition) -> Result<(), Refusal> {
        if !self.standing(partition).is_owned || self.is_lacking(partition) {
            return Err(Refusal::Unready);
        }
        self.admit_commit()
    }

    pub(crate) fn pending(&mut self, partition: Partition) -> Result<Option<Pending>, Refusal> {
        let pending = self.with_shelf(|shelf| shelf.note::<Pending>(Note::Pending(partition)))?;
        Ok(pending.filter(|pending| self.is_in_force(pending.rank.ballot)))
    }

    /// While a stored ring had no ordering, the keys of an earlier batch may have been deleted without a trace.
    pub(super) fn is_in_force(&self, ballot: Ballot) -> bool {
        let ordered_since = self.ring.as_ref().and_then(|ring| ring.ordered_since.0);
        ordered_since.is_some_and(|epoch| ballot.epoch >= epoch)
    }

    pub(crate) fn raise_promise(&mut self, partition: Partition, ballot: Ballot) {
        let pledge = self.pledge(partition);
        if ballot > pledge.promised {
            self.raise_pledge(partition, Pledge { promised: ballot, ..pledge });
            self.shelf.set_note(Note::Promise(partition), &ballot);
        }
    }

    /// Keeps the batch of the higher rank. It implies the promise, which needs no note of its own.
    pub(crate) fn keep_pending(
        &mut self,
        partition: Partition,
        pending: &Pending,
        arrival: Arrival,
    ) -> Result<(), Refusal> {
        if pending.batch.len() > BATCH_BYTES_MAX {
            return Err(Refusal::Invalid);
        }

        let pledge = self.pledge(partition);
        if pending.rank > pledge.rank {
            let promised = pledge.promised.max(pending.rank.ballot);
            self.raise_pledge(partition, Pledge { promised, rank: pending.rank });
            self.shelf.set_note(Note::Pending(partition), pending);
            self.open_batch(partition, pending, arrival);
        }
        Ok(())
    }

    /// B8: the owners have copied what this node had pledged for the partitions that it has given up.
    pub(super) fn drop_pledges(&mut self, ring: &Ring) {
        for partition in Partition::all() {
            if self.pledge(partition).promised == Ballot::default() || ring.owns(self.id, partition)
            {
                continue;
            }

            *self.pledges.get_mut(partition) = Pledge::default();
            self.shelf.set_text(Note::Promise(partition), None);
            self.shelf.set_text(Note::Pending(partition), None);
            self.unfinished.forget(partition);
        }
    }

    /// B7: if so, it has every vote again that it may have forgotten, because each leader has its own.
    pub(crate) fn has_heard_owners(&self, partition: Partition) -> bool {
        self.standing(partition).hearing.is_complete
    }

    pub(crate) fn note_pulled(&mut self, partition: Partition, epoch: u64, from: StoreId) {
        let hearing = &mut self.standings[partition.index()].hearing;
        let Some(ring) = self.ring.as_ref().filter(|ring| ring.epoch == epoch) else { return };
        if hearing.is_complete {
            return;
        }

        // B7: the pulls count only under one epoch. Otherwise the vote could move on between them.
        let mut owners = if hearing.epoch == epoch { hearing.owners } else { 0 };
        for (place, owner) in ring.owners(partition).enumerate() {
            owners |= u16::from(owner.id == from || owner.id == self.id) << place;
        }
        let is_complete = owners.count_ones() as usize == ring.owners(partition).count();
        *hearing = Hearing { epoch, owners, is_complete };
    }

    /// B12: a proposal shows that the one before it was decided.
    pub(crate) fn learn_from_proposal(&mut self, partition: Partition, proposed: Rank) {
        if let Some(number) = proposed.number.checked_sub(1) {
            self.learn_decision(partition, Rank { number, ..proposed });
        }
    }

    /// Writes what a leader has sent. `finishes` names the batch if these are all its changes.
    fn take_records(
        &mut self,
        scope: Scope,
        mut changes: Arc<Vec<Change>>,
        finishes: Option<Rank>,
    ) -> Result<(), Refusal> {
        if finishes.is_some_and(|rank| self.is_superseded(scope.partition, rank)) {
            // The others may have dropped their shadows. A new one would miss later writes.
            Arc::make_mut(&mut changes).iter_mut().for_each(Change::spare_shadow);
        }
        self.write_changes(scope, &changes, Delivery::FromLeader)?;

        match finishes {
            Some(rank) => self.finish_batch(scope.partition, rank),
            None => self.release_reads(scope.partition),
        }
        Ok(())
    }

    /// B4: if so, a quorum has written that batch. Number 0 may be the same batch again.
    fn is_superseded(&self, partition: Partition, rank: Rank) -> bool {
        let own = self.pledge(partition).rank;
        own > rank && own.number > 0
    }

    fn raise_pledge(&mut self, partition: Partition, raised: Pledge) {
        let before = std::mem::replace(self.pledges.get_mut(partition), raised);
        assert!(raised.promised >= before.promised, "a promise never falls");
        assert!(raised.rank >= before.rank, "the rank of the pending batch never falls");
        assert!(raised.promised >= raised.rank.ballot, "accepting a batch promises its ballot");
    }

    /// What every vote says, whatever the motion.
    fn plain_vote(&self, partition: Partition) -> Vote {
        Vote {
            trust: if self.has_heard_owners(partition) { Trust::Whole } else { Trust::Warming },
            is_full: self.room.is_low,
            wall_ms: self.now.wall_ms,
            vouched: self.standing(partition).stored.vouched.time,
            pending: None,
            differences: Vec::new(),
            has_written: false,
            has_shadows: self.shadows.has_any(partition),
        }
    }

    /// A vote promises to write the batch, so an owner with little room refuses any addition.
    fn needs_room(&mut self, pending: &Pending) -> Result<bool, Refusal> {
        let batch = Batch::decode(&pending.batch).map_err(|_| Refusal::Invalid)?;
        let is_large = pending.batch.len() > SMALL_BATCH_BYTES;

        for Change { key, record, .. } in batch.changes.iter() {
            let own = self.with_shelf(|shelf| shelf.get(key))?;
            if record.has_value() && (is_large || record.outgrows(own.as_deref())) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Answers a read. It waits only for the commits of what it shows.
    fn show_differences(
        &mut self,
        partition: Partition,
        keys: &[(Bytes, Option<u128>)],
        mut vote: Vote,
    ) -> Result<(Answer, u64), Refusal> {
        let standing = self.shelf.commit_of_note(Note::Standing(partition));
        let mut commit = standing.max(self.shelf.commit_of_note(Note::Ring));
        let mut bytes = 0;

        for (place, (key, known)) in keys.iter().enumerate() {
            commit = commit.max(self.with_shelf(|shelf| shelf.commit_of(key))?);
            if self.with_shelf(|shelf| shelf.digest(key))? != *known {
                let record = self.with_shelf(|shelf| shelf.get(key))?;
                bytes += record.as_ref().map_or(0, |record| record.bytes().len());
                vote.differences.push((place, record));
            }
            if bytes > BATCH_BYTES_MAX {
                return Err(Refusal::Invalid);
            }
        }
        Ok((Answer::Voted(vote), commit))
    }

    /// Returns the first refusal. The deletes go on after an addition was refused for lack of room.
    pub(super) fn write_changes(
        &mut self,
        scope: Scope,
        changes: &[Change],
        delivery: Delivery,
    ) -> Result<(), Refusal> {
        let outcomes = changes.iter().map(|change| self.write_change(scope, change, delivery));
        outcomes.fold(Ok(()), Result::and)
    }

    fn write_change(
        &mut self,
        scope: Scope,
        change: &Change,
        delivery: Delivery,
    ) -> Result<(), Refusal> {
        let Change { key, record, intent, is_fresh, .. } = change;
        if key.len() > NAME_BYTES_MAX {
            return Err(Refusal::Invalid);
        }

        let (old, has_changed) = self.hold(scope, key, record)?;
        let Some(intent) = intent else { return Ok(()) };

        // An owner's own copy may be from a snapshot, and with a note it would revive a deleted key.
        // It needs none, because a leader sends the records of a blind batch to a quorum itself.
        if has_changed && *is_fresh && delivery == Delivery::FromLeader {
            self.note_fresh(key, record)?;
        }
        self.shadow_write(scope.partition, key, record, old.as_ref(), intent)
    }
}
