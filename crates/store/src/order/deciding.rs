//! Has a quorum accept a batch, and then write its records.

use std::sync::Arc;

use super::Leader;
use super::round::{Halt, Votes};
use crate::ballot::{Batch, Change, Motion, Pending};
use crate::io::Copies;
use crate::key::Family;

impl Leader<'_> {
    /// `pending` is the batch as the owners keep it.
    pub(super) async fn decide(&mut self, pending: Pending, batch: &Batch) -> Result<Copies, Halt> {
        loop {
            match self.accept_and_write(&pending, batch).await {
                Ok(votes) => {
                    self.task.node().stats.batches += 1;
                    return Ok(votes.copies);
                }
                // S5: a write under a new scope needs a new acceptance. Without it, a later batch
                // may have deleted the key, and its tombstone may be gone.
                Err(Halt::Fenced) => self.scope = self.task.node().scope(self.scope.partition),
                Err(halt) => return Err(halt),
            }
        }
    }

    async fn accept_and_write(&self, pending: &Pending, batch: &Batch) -> Result<Votes, Halt> {
        // B4: only a decided batch is written.
        let mut votes = self.round(Motion::Accept(pending.clone())).await?;

        // Pieces go first, or a reader could find a head whose elements are nowhere.
        let mut changes = Arc::clone(&batch.changes);
        if batch.has_moved {
            let is_piece = |change: &Change| Family::in_name(&change.key, self.ring.id).is_some();
            let (pieces, rest) = changes.iter().cloned().partition(is_piece);
            changes = Arc::new(rest);
            votes = self.round(Motion::Write(Arc::new(pieces))).await?;
        }

        if !changes.is_empty() {
            votes = self.round(Motion::Write(changes)).await?;
        }
        Ok(votes)
    }
}
