//! Finds followers with another history than the leader's, which only a rollback can cause.
//!
//! Replication shows one when it reaches an entry that differs. An idle log never does, nor does one
//! whose differences lie far back, and stale reads would show the other history meanwhile.

use futures_util::future::join_all;
use tokio::time::sleep;

use super::Shared;
use super::member::Member;
use super::messages::{Answer, Copy, Request};
use super::times::VOTER_SILENCE_BEATS;
use crate::cluster::Trouble;
use crate::model::Voter;
use crate::state::Digest;

impl Copy {
    /// Whether it has other keys at an index for which there is one of these digests.
    pub(super) fn contradicts(&self, others: &[Digest]) -> bool {
        let differs = |own: &Digest| others.iter().any(|it| it.0 == own.0 && it.1 != own.1);
        self.digests().iter().any(differs)
    }

    /// Without the limit, a peer could make comparisons slow.
    pub(super) fn digests(&self) -> &[Digest] {
        let all = self.digests.0.as_deref().unwrap_or_default();
        all.get(..DIGESTS_MAX).unwrap_or(all)
    }
}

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
        let Some(copy) = copy else { return };
        // The leader may be the one that differs from the majority, so it discards nobody for this.
        if copy.contradicts(&member.state(|state| state.digests())) {
            self.cluster.alarm(Trouble::VoterRolledBack { name: voter.name.clone() });
        }
        let is_ahead = || copy.applied > member.replica.status().last;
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

/// Those of a checkpoint and of the present index. Further ones are ignored.
const DIGESTS_MAX: usize = 2;
