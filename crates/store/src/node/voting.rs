//! The part of every owner in the order of a partition: its promise, its pending batch, and its votes.
//!
//! Labels such as B1 name the rules of the model, in `models/README.md`.

use std::collections::BTreeMap;
use std::io;

use tidings_proto::wire::record::Bytes;

use super::{Node, Scope};
use crate::ballot::{Ballot, Change, Motion, Pending, Pledge, Vote};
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
            Motion::Read { keys, .. } => return self.show_differences(partition, &keys, vote),
            Motion::Accept(pending) => {
                if spares_reserve && pending.batch.len() > SMALL_BATCH_BYTES {
                    return Err(Refusal::Full);
                }
                self.keep_pending(partition, &pending)?;
            }
            Motion::Write(changes) => {
                let is_low = std::mem::replace(&mut self.room.is_low, spares_reserve);
                let written = self.write_changes(scope, &changes);
                self.room.is_low = is_low;
                written?;
            }
        }

        // B2: the promise and the batch are on disk before any answer shows them.
        Ok((Answer::Voted(vote), self.shelf.journal.last_commit()))
    }

    /// B7: an owner that lacks the partition may have forgotten a vote, and casts none.
    pub(super) fn admit_voting(&self, partition: Partition) -> Result<(), Refusal> {
        if !self.has_ordering() || !self.standing(partition).is_owned || self.is_lacking(partition)
        {
            return Err(Refusal::Unready);
        }
        self.admit_commit()
    }

    pub(super) fn pending(&mut self, partition: Partition) -> Result<Option<Pending>, Refusal> {
        let pending = self.with_shelf(|shelf| shelf.note::<Pending>(Note::Pending(partition)))?;
        Ok(pending.filter(|pending| self.is_in_force(pending.rank.ballot)))
    }

    /// While ordering was off, the keys of an earlier batch may have been deleted without a trace.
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
    ) -> Result<(), Refusal> {
        if pending.batch.len() > BATCH_BYTES_MAX {
            return Err(Refusal::Invalid);
        }

        let pledge = self.pledge(partition);
        if pending.rank > pledge.rank {
            let promised = pledge.promised.max(pending.rank.ballot);
            self.raise_pledge(partition, Pledge { promised, rank: pending.rank });
            self.shelf.set_note(Note::Pending(partition), pending);
        }
        Ok(())
    }

    /// B8: the owners have copied what this node had pledged for the partitions that it has given up.
    pub(super) fn drop_pledges(&mut self, ring: &Ring) {
        let given_up = self.pledges.extract_if(.., |&partition, _| !ring.owns(self.id, partition));
        for (partition, _) in given_up {
            self.shelf.set_text(Note::Promise(partition), None);
            self.shelf.set_text(Note::Pending(partition), None);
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

    fn raise_pledge(&mut self, partition: Partition, raised: Pledge) {
        let before = self.pledges.insert(partition, raised).unwrap_or_default();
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
        }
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
            let record = self.with_shelf(|shelf| shelf.get(key))?;
            commit = commit.max(self.with_shelf(|shelf| shelf.commit_of(key))?);
            if record.as_ref().map(|record| record.digest(key)) != *known {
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
    fn write_changes(&mut self, scope: Scope, changes: &[Change]) -> Result<(), Refusal> {
        let outcomes = changes.iter().map(|change| self.write_change(scope, change));
        outcomes.fold(Ok(()), Result::and)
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
