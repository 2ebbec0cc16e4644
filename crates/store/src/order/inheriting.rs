//! Begins a ballot, and finishes the last batch that may have been decided.
//!
//! That batch may be long finished, or from a snapshot. Where a result loses a safeguard for that
//! reason, the receipts forget their verdicts, so that no client relies on it.

use std::sync::Arc;

use tidings_proto::wire::record::{Appended, Wire};

use super::Leader;
use super::round::{Halt, Votes};
use crate::ballot::{Ballot, Batch, Change, Motion, Pending, Rank};
use crate::config::Fault;
use crate::io::Refusal;
use crate::node::{Stage, Term};
use crate::shelf::Note;

impl Leader<'_> {
    pub(super) async fn take_over(&mut self) -> Result<Term, Halt> {
        self.warm(|needs| needs.note(Note::Pending(self.scope.partition))).await?;
        if self.task.node().epoch() != self.ring.epoch {
            return Err(Halt::Deposed);
        }

        let ballot = self.task.node().new_ballot(self.scope.partition);
        let votes = self.round(Motion::Prepare(ballot)).await?;

        // B3: only the batch of the highest rank in a quorum can have been decided last.
        let all_pending = votes.all.iter().filter_map(|vote| vote.pending.as_ref());
        let mut batch = match all_pending.max_by_key(|pending| pending.rank) {
            Some(found) => {
                Batch::decode(&found.batch).map_err(|_| self.refusal(Refusal::Invalid))?
            }
            None => Batch::default(),
        };
        self.warm(|needs| needs.changes(&batch.changes)).await?;
        self.check_inherited(ballot, &mut batch, &votes).await?;

        // B3: it is accepted again, or a later leader could find a rival of a higher rank.
        let rank = Rank { ballot, number: 0 };
        let pending = Pending { rank, batch: batch.encode().into() };
        let (stage, _) = self.decide(pending, &batch, Stage::Written).await?;
        Ok(Term { rank, receipts: batch.receipts, stage })
    }

    /// B3 leaves the batch unchanged. These changes follow only faults that the model lacks.
    async fn check_inherited(
        &self,
        ballot: Ballot,
        batch: &mut Batch,
        promises: &Votes,
    ) -> Result<(), Halt> {
        let has = |fault| self.task.node().config.has(fault);

        // S4: each removal of tombstones has a batch decided under its promise before anyone
        // vouches. So an earlier batch comes from a rollback, and could revive a deleted key.
        let vouched = self.task.node().standing(self.scope.partition).stored.vouched;
        let is_outdated = batch.promised < vouched && !batch.changes.is_empty();
        if has(Fault::NoFinish) {
            batch.changes = Arc::default();
        } else if is_outdated && !has(Fault::FinishesOutdated) && !has(Fault::NoBarrier) {
            batch.changes = Arc::default();
            batch.receipts.forget_verdicts();
        } else if promises.is_blind && !has(Fault::FinishesAsFresh) {
            // A review would take the records for new writes of clients, and keep them.
            Arc::make_mut(&mut batch.changes).iter_mut().for_each(|change| change.is_fresh = false);

            // Only a blind result can lie below a fence, and so need its note.
            if batch.changes.iter().any(|change| change.is_blind() && change.record.has_value()) {
                batch.receipts.forget_verdicts();
            }
        }

        // A batch that a rollback has hidden can outrank a later, blind one. As a client's write it
        // would change that one's shadows, and then undo it without a conflict.
        let knows_shadows =
            |change: &Change| change.is_blind() || change.follows_shadows.0.is_some();
        if promises.has_shadows() && !batch.changes.iter().any(knows_shadows) {
            Arc::make_mut(&mut batch.changes).iter_mut().for_each(|change| change.intent = None);
        }

        if batch.changes.iter().any(Change::is_blind) && !has(Fault::ShadowsReplaced) {
            self.spare_replaced(ballot, batch).await?;
        }
        Ok(())
    }

    /// A result that was replaced begins no shadow again, which would show that as a conflict.
    async fn spare_replaced(&self, ballot: Ballot, batch: &mut Batch) -> Result<(), Halt> {
        let digest =
            |change: &Change| (change.key.clone(), Some(change.record.digest(&change.key)));
        let keys = Arc::new(batch.changes.iter().map(digest).collect());
        let votes = match self.round(Motion::Read { ballot, keys, decided: Appended(None) }).await {
            // The records may have outgrown an answer. Any other cause fails the next round too.
            Err(Halt::Silent(_)) => return Ok(()),
            other => other?,
        };

        let changes = Arc::make_mut(&mut batch.changes);
        let mut has_spared = false;
        for (place, theirs) in votes.all.into_iter().flat_map(|vote| vote.differences) {
            if let Some(Change { record, intent: Some(intent), .. }) = changes.get_mut(place)
                && theirs.is_some_and(|theirs| theirs.newest() > record.newest())
            {
                has_spared |= std::mem::take(&mut intent.is_blind);
            }
        }

        if has_spared {
            batch.receipts.forget_verdicts();
        }
        Ok(())
    }
}
