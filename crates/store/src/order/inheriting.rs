//! Checks the batch that a new leader has found, which may be long finished, or from a snapshot.
//!
//! Where a result loses a safeguard, the receipts forget their verdicts, so no client relies on it.

use std::sync::Arc;

use super::Leader;
use super::round::Halt;
use crate::ballot::{Ballot, Batch, Change, Motion};
use crate::config::Fault;

impl Leader<'_> {
    pub(super) async fn inherit(
        &self,
        ballot: Ballot,
        batch: &mut Batch,
        is_ballot_blind: bool,
    ) -> Result<(), Halt> {
        let has = |fault| self.task.node().config.has(fault);
        // Each removal of tombstones has a batch decided under its promise before anyone vouches.
        let vouched = self.task.node().standing(self.scope.partition).stored.vouched;
        let is_outdated = batch.promised < vouched && !batch.changes.is_empty();
        if has(Fault::NoFinish) {
            batch.changes = Arc::default();
        } else if is_outdated && !has(Fault::FinishesOutdated) && !has(Fault::NoBarrier) {
            batch.changes = Arc::default();
            batch.receipts.forget_verdicts();
        } else if is_ballot_blind && !has(Fault::FinishesAsFresh) {
            Arc::make_mut(&mut batch.changes).iter_mut().for_each(|it| it.is_fresh = false);
            // Only a blind result can lie below a fence, and so need its note.
            if batch.changes.iter().any(|it| is_blind(it) && it.record.has_value()) {
                batch.receipts.forget_verdicts();
            }
        }
        if batch.changes.iter().any(is_blind) && !has(Fault::ShadowsReplaced) {
            self.spare_replaced(ballot, batch).await?;
        }
        Ok(())
    }

    /// A result that was replaced begins no shadow again, which would show that as a conflict.
    async fn spare_replaced(&self, ballot: Ballot, batch: &mut Batch) -> Result<(), Halt> {
        let keys = batch.changes.iter().map(|it| (it.key.clone(), Some(it.record.digest(&it.key))));
        let votes = match self.round(Motion::Read { ballot, keys: Arc::new(keys.collect()) }).await
        {
            // The records may have outgrown an answer. Any other cause fails the next round too.
            Err(Halt::Silent(_)) => return Ok(()),
            other => other?,
        };
        let (changes, mut has_spared) = (Arc::make_mut(&mut batch.changes), false);
        for (place, theirs) in votes.all.into_iter().flat_map(|vote| vote.differences) {
            if let Some(Change { record, intent: Some(intent), .. }) = changes.get_mut(place)
                && theirs.is_some_and(|it| it.newest() > record.newest())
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

fn is_blind(change: &Change) -> bool {
    change.intent.as_ref().is_some_and(|intent| intent.is_blind)
}
