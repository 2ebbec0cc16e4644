//! The part of every owner in the order of a partition: its promise, its pending batch, and its votes.

use std::collections::BTreeMap;
use std::io;

use tidings_proto::wire::record::Bytes;

use super::{Node, Scope};
use crate::ballot::{Ballot, Change, Motion, Pending, Pledge, Rank, Vote};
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

/// An owner with little room takes a larger batch only if the leader insists.
const SMALL_BATCH_BYTES: usize = 1 << 10;

pub(super) fn load(shelf: &mut Shelf) -> io::Result<BTreeMap<Partition, Pledge>> {
    let pledge = |Pending { rank, .. }| Pledge { promised: rank.ballot, rank };
    let mut all = BTreeMap::from_iter(shelf.notes(Note::Pending, pledge)?);
    for (partition, ballot) in shelf.notes(Note::Promise, |ballot: Ballot| ballot)? {
        let pledge = all.entry(partition).or_default();
        pledge.promised = pledge.promised.max(ballot);
    }
    Ok(all)
}

impl Node {
    pub(crate) fn pledge(&self, partition: Partition) -> Pledge {
        self.pledges.get(&partition).copied().unwrap_or_default()
    }

    /// With `insists`, the reserve of a nearly full disk may be used.
    pub(super) fn vote(
        &mut self,
        scope: Scope,
        motion: Motion,
        insists: bool,
    ) -> Result<(Answer, u64), Refusal> {
        let partition = scope.partition;
        self.admit_voting(partition)?;
        if let Motion::Prepare(ballot)
        | Motion::Read { ballot, .. }
        | Motion::Accept(Pending { rank: Rank { ballot, .. }, .. }) = motion
        {
            let promised = self.pledge(partition).promised;
            if ballot.epoch != self.epoch() {
                return Err(Refusal::Invalid);
            } else if ballot < promised && !self.config.has(Fault::NoPromise) {
                return Ok((Answer::Outbid(promised), 0));
            }
            self.note_leader(partition, ballot);
        }
        let mut vote = Vote {
            trust: if self.has_heard_owners(partition) { Trust::Whole } else { Trust::Warming },
            is_full: self.room.is_low,
            wall_ms: self.now.wall_ms,
            vouched: self.standing(partition).stored.vouched.time,
            pending: None,
            differences: Vec::new(),
        };
        let is_short = self.room.is_low && !insists;
        match motion {
            Motion::Prepare(ballot) => {
                vote.pending = self.pending(partition)?;
                self.raise_promise(partition, ballot);
            }
            Motion::Read { keys, .. } => return self.show_differences(partition, &keys, vote),
            Motion::Accept(it) if is_short && it.batch.len() > SMALL_BATCH_BYTES => {
                return Err(Refusal::Full);
            }
            Motion::Accept(pending) => self.keep_pending(partition, &pending)?,
            Motion::Write(changes) => {
                let is_low = std::mem::replace(&mut self.room.is_low, is_short);
                // The deletes go on after an addition was refused.
                let outcomes = changes.iter().map(|change| self.write_change(scope, change));
                let refusal = outcomes.fold(None, |first, outcome| first.or(outcome.err()));
                self.room.is_low = is_low;
                refusal.map_or(Ok(()), Err)?;
            }
        }
        Ok((Answer::Voted(vote), self.shelf.journal.last_commit()))
    }

    pub(super) fn admit_voting(&self, partition: Partition) -> Result<(), Refusal> {
        if !self.has_ordering() || !self.standing(partition).is_owned || self.is_lacking(partition)
        {
            return Err(Refusal::Unready);
        }
        self.admit_commit()
    }

    pub(super) fn pending(&mut self, partition: Partition) -> Result<Option<Pending>, Refusal> {
        let pending = self.with_shelf(|shelf| shelf.note::<Pending>(Note::Pending(partition)))?;
        Ok(pending.filter(|it| self.is_in_force(it.rank.ballot)))
    }

    /// While ordering was off, the keys of an earlier batch may have been deleted without a trace.
    pub(super) fn is_in_force(&self, ballot: Ballot) -> bool {
        self.ring.as_ref().and_then(|it| it.ordered_since.0).is_some_and(|it| ballot.epoch >= it)
    }

    pub(crate) fn raise_promise(&mut self, partition: Partition, ballot: Ballot) {
        if ballot > self.pledge(partition).promised {
            self.pledges.entry(partition).or_default().promised = ballot;
            self.shelf.set_note(Note::Promise(partition), &ballot);
        }
    }

    pub(crate) fn keep_pending(
        &mut self,
        partition: Partition,
        pending: &Pending,
    ) -> Result<(), Refusal> {
        let pledge = self.pledges.entry(partition).or_default();
        if pending.batch.len() > BATCH_BYTES_MAX {
            return Err(Refusal::Invalid);
        } else if pending.rank > pledge.rank {
            *pledge =
                Pledge { promised: pledge.promised.max(pending.rank.ballot), rank: pending.rank };
            self.shelf.set_note(Note::Pending(partition), pending);
        }
        Ok(())
    }

    /// The owners have copied what this node had pledged for the partitions that it has given up.
    pub(super) fn drop_pledges(&mut self, ring: &Ring) {
        for (partition, _) in self.pledges.extract_if(.., |&it, _| !ring.owns(self.id, it)) {
            self.shelf.set_text(Note::Promise(partition), None);
            self.shelf.set_text(Note::Pending(partition), None);
        }
    }

    /// If so, it has every vote again that it may have forgotten, because each leader has its own.
    pub(crate) fn has_heard_owners(&self, partition: Partition) -> bool {
        self.standing(partition).hearing.is_complete
    }

    pub(crate) fn note_pulled(&mut self, partition: Partition, epoch: u64, from: StoreId) {
        let hearing = &mut self.standings[partition.index()].hearing;
        let Some(ring) = self.ring.as_ref().filter(|it| it.epoch == epoch && !hearing.is_complete)
        else {
            return;
        };
        let mut owners = if hearing.epoch == epoch { hearing.owners } else { 0 };
        for (place, owner) in ring.owners(partition).enumerate() {
            owners |= u16::from(owner.id == from || owner.id == self.id) << place;
        }
        let is_complete = owners.count_ones() as usize == ring.owners(partition).count();
        *hearing = Hearing { epoch, owners, is_complete };
    }

    fn show_differences(
        &mut self,
        partition: Partition,
        keys: &[(Bytes, Option<u128>)],
        mut vote: Vote,
    ) -> Result<(Answer, u64), Refusal> {
        let notes = [Note::Ring, Note::Standing(partition)].map(|it| self.shelf.commit_of_note(it));
        let (mut commit, mut bytes) = (notes[0].max(notes[1]), 0);
        for (place, (key, known)) in keys.iter().enumerate() {
            let (record, its) = self.with_shelf(|it| Ok((it.get(key)?, it.commit_of(key)?)))?;
            commit = commit.max(its);
            if record.as_ref().map(|it| it.digest(key)) != *known {
                bytes += record.as_ref().map_or(0, |it| it.bytes().len());
                vote.differences.push((place, record));
            }
            if bytes > BATCH_BYTES_MAX {
                return Err(Refusal::Invalid);
            }
        }
        Ok((Answer::Voted(vote), commit))
    }

    fn write_change(&mut self, scope: Scope, change: &Change) -> Result<(), Refusal> {
        let Change { key, record, intent, is_fresh } = change;
        if key.len() > NAME_BYTES_MAX {
            return Err(Refusal::Invalid);
        }
        let (old, has_changed) = self.hold(scope, key, record)?;
        let Some(intent) = intent else { return Ok(()) };
        if has_changed && *is_fresh {
            self.note_fresh(key, record)?;
        }
        self.shadow_write(scope.partition, key, record, old.as_ref(), intent)
    }
}
