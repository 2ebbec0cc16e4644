//! Has a quorum accept a batch, and sees to it that its records are written.

use std::sync::Arc;

use tidings_proto::wire::record::{Appended, Bytes, Wire};

use super::Leader;
use super::choosing::Chosen;
use super::reading::Reading;
use super::round::{Halt, Votes};
use crate::abridged::Abridged;
use crate::ballot::{Batch, Change, Motion, Pending, Rank};
use crate::io::{Copies, Refusal};
use crate::key::Family;
use crate::node::Stage;
use crate::shelf::Note;

impl Leader<'_> {
    /// Takes the batch at least to the stage `goal`, and returns the one that it has reached.
    /// `pending` is the batch as the owners keep it.
    pub(super) async fn decide(
        &mut self,
        pending: Pending,
        batch: &Batch,
        goal: Stage,
    ) -> Result<(Stage, Copies), Halt> {
        loop {
            match self.accept_and_write(&pending, batch, goal).await {
                Ok((stage, votes)) => {
                    self.task.node().stats.batches += 1;
                    self.task.node().watch_size(self.scope.partition, batch);
                    return Ok((stage, votes.copies));
                }
                // S5: a write under a new scope needs a new acceptance. Without it, a later batch
                // may have deleted the key, and its tombstone may be gone.
                Err(Halt::Fenced) => self.scope = self.task.node().scope(self.scope.partition),
                Err(halt) => return Err(halt),
            }
        }
    }

    /// Sends the records of the last batch, because too few owners have written their own copies.
    pub(super) async fn write_again(&mut self, rank: Rank) -> Result<(), Halt> {
        self.warm(|needs| needs.note(Note::Pending(self.scope.partition))).await?;
        let own = self.task.node().pending(self.scope.partition);
        let own = own.map_err(|why| self.refusal(why))?;
        let pending = own.filter(|pending| pending.rank == rank).ok_or(Halt::Deposed)?;

        let batch = Batch::decode(&pending.batch).map_err(|_| self.refusal(Refusal::Invalid))?;
        self.warm(|needs| needs.changes(&batch.changes)).await?;
        self.decide(pending, &batch, Stage::Written).await.map(drop)
    }

    /// Leaves out the values that the owners of the read have, if all owners can restore them.
    pub(super) fn abridge(
        &self,
        pending: &Pending,
        batch: &Batch,
        chosen: &Chosen,
        reading: &Reading,
    ) -> Option<Abridged> {
        if self.ring.layout.copies() == 1 {
            return None;
        }

        let names = Vec::from_iter(chosen.keys.keys());
        Abridged::of(pending, batch, |name: &Bytes| {
            let merged = &reading.keys[names.binary_search(&name).ok()?];
            merged.record.as_ref().filter(|_| merged.is_unanimous)
        })
    }

    async fn accept(&mut self, pending: &Pending) -> Result<Votes, Halt> {
        if let Some(abridged) = self.abridged.take() {
            assert_eq!(abridged.rank, pending.rank, "D1: both forms are the same batch");
            match self.round(Motion::AcceptAbridged(abridged)).await {
                // Some owner has another value by now.
                Err(Halt::Silent(owners))
                    if owners.iter().any(|owner| owner.why == Refusal::Unready) => {}
                other => return other,
            }
        }
        self.round(Motion::Accept(pending.clone())).await
    }

    async fn accept_and_write(
        &mut self,
        pending: &Pending,
        batch: &Batch,
        goal: Stage,
    ) -> Result<(Stage, Votes), Halt> {
        // B4: only a decided batch is written.
        let mut votes = self.accept(pending).await?;

        // B11, B12: the clients need not wait for the records. If the leader cannot write its own
        // copy, the round below uses the reserve of its disk, or names the cause.
        if goal == Stage::Decided && can_owners_write(batch, &votes) {
            let mut node = self.task.node();
            if node.announce_decision(self.ring, self.scope, pending.rank, &batch.changes).is_ok() {
                return Ok((Stage::Decided, votes));
            }
        }

        // Pieces go first, or a reader could find a head whose elements are nowhere.
        let mut changes = Arc::clone(&batch.changes);
        let mut finishes = Appended(Some(pending.rank));
        if batch.has_moved {
            let is_piece = |change: &Change| Family::in_name(&change.key, self.ring.id).is_some();
            let (pieces, rest) = changes.iter().cloned().partition(is_piece);
            changes = Arc::new(rest);
            finishes = Appended(None);
            votes = self.round(Motion::Write { changes: Arc::new(pieces), finishes }).await?;
        }

        if !changes.is_empty() {
            votes = self.round(Motion::Write { changes, finishes }).await?;
        }
        Ok((Stage::Written, votes))
    }
}

/// Whether each owner may write its own copy, in its own time.
fn can_owners_write(batch: &Batch, acceptances: &Votes) -> bool {
    // Shadows have to have every acknowledged write, and no repair brings them one.
    let concerns_shadows = acceptances.is_blind
        || batch.changes.iter().any(Change::is_blind)
        || acceptances.all.iter().any(|vote| vote.has_shadows);

    // An owner with little room uses its reserve only for a leader that insists.
    !concerns_shadows && !batch.has_moved && acceptances.has_room
}
