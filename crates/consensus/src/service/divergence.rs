//! Finds followers that have applied more than the leader has, which only a rollback can cause.
//!
//! Replication shows another history when it reaches an entry that differs. An idle log never does,
//! and stale reads would show the lost entries meanwhile.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::Shared;
use super::member::Member;
use super::messages::{Answer, Request};
use super::times::VOTER_SILENCE_BEATS;
use crate::model::Voter;

impl Shared {
    pub(super) async fn find_divergence(&self, member: &Member) {
        loop {
            self.wait_for_leadership(member).await;
            sleep(self.beats(VOTER_SILENCE_BEATS)).await;
            let voters = member.replica.status().voters;
            let followers = voters.iter().filter(|voter| voter.id != member.id);
            join_all(followers.map(|voter| self.compare_with(member, voter))).await;
        }
    }

    async fn compare_with(&self, member: &Member, voter: &Voter) {
        let Ok(Answer::Hello(hello)) = self.ask_member(&voter.name, Request::Hello).await else {
            return; // a silent voter has its own alarm
        };
        let is_same = hello.voter == Some(Ok(voter.id));
        let copy = hello.copy.as_ref().filter(|it| is_same && it.founding == member.founding);
        let Some(applied) = copy.map(|copy| copy.applied) else { return };
        let is_ahead = || applied > member.replica.status().last;
        // A leader has every committed entry only while a majority still follows it.
        if is_ahead()
            && member.confirm().await.is_ok()
            && is_ahead()
            && let Err(refusal) = self.discard_rolled_back(member, voter).await
        {
            tracing::warn!("the voter {:?} cannot be replaced yet: {refusal:?}", voter.name);
        }
    }
}
