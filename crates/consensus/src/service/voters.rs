//! The leader's changes of the voters: on request, and to replace dead and wiped ones.

use std::collections::BTreeMap;

use tokio::time::{Instant, sleep, timeout};

use super::Shared;
use super::answering::blocked;
use super::member::Member;
use super::messages::{Answer, Refusal, Reply, Request};
use super::times::{CONTACT_BEATS, COPY_BEATS, VOTER_SILENCE_BEATS};
use crate::Error;
use crate::cluster::{Health, Trouble};
use crate::limits::VOTERS_MAX;
use crate::model::{Voter, VoterId};

impl Shared {
    pub(super) async fn set_voters(&self, member: &Member, names: &[String]) -> Reply {
        let names = checked_names(names)?;
        let _changing = member.changing.lock().await;
        settle(member).await?;
        let status = member.replica.status();
        let silent = member.silent(&status, VOTER_SILENCE_BEATS);
        let mut wanted = Vec::new();
        for name in names {
            let present = status.voters.iter().find(|voter| voter.name == name);
            wanted.push(match present {
                Some(voter) if !silent.contains(voter) => voter.clone(),
                // It may have been wiped. If it is only away, it stays what it is.
                Some(voter) => self.voter_named(&name).await.unwrap_or_else(|_| voter.clone()),
                None => self.newcomer(member, &name).await?,
            });
        }
        self.change_voters(member, &wanted).await?;
        let directory = member.directory().ok_or(Refusal::Unknown)?;
        self.hear(&directory);
        if wanted.iter().all(|voter| voter.id != member.id) {
            member.replica.hand_over().await;
        }
        Ok(Answer::Directory(directory))
    }

    pub(super) async fn repair_voters(&self, member: &Member) {
        // Since when each voter has been both failed and silent, as far as this leader has seen.
        let (mut dead, mut term) = (BTreeMap::new(), None);
        loop {
            self.wait_for_leadership(member).await;
            sleep(self.beats(CONTACT_BEATS)).await;
            if std::mem::replace(&mut term, member.replica.leading()) != term || term.is_none() {
                dead.clear();
                continue;
            }
            let _changing = member.changing.lock().await;
            match timeout(self.beats(COPY_BEATS), self.repair(member, &mut dead)).await {
                Ok(Err(Refusal::Error(error))) => {
                    tracing::warn!("a voter cannot be replaced yet: {error}");
                    sleep(self.beats(VOTER_SILENCE_BEATS)).await;
                }
                Err(_) => tracing::warn!("a change of the voters has not finished in time"),
                // Otherwise the next leader goes on.
                Ok(_) => {}
            }
        }
    }

    /// Replaces at most one voter.
    async fn repair(
        &self,
        member: &Member,
        dead: &mut BTreeMap<VoterId, Instant>,
    ) -> Result<(), Refusal> {
        let status = member.replica.status();
        if status.is_joint || !status.learners.is_empty() {
            return settle(member).await;
        }
        let shrunk =
            |voter: &&Voter| status.progress.iter().any(|p| p.id == voter.id && p.rolled_back);
        let silent = member.silent(&status, CONTACT_BEATS);
        dead.retain(|id, _| silent.iter().any(|voter| voter.id == *id));
        for old in status.voters.iter().filter(|voter| silent.contains(voter) || shrunk(voter)) {
            let peer = self.cluster.member(&old.name);
            let present = peer.filter(|it| matches!(it.health, Health::Alive | Health::Suspect));
            let name = match present.and_then(|peer| peer.offers) {
                Some(id) if id != old.id => old.name.clone(),
                Some(_) => {
                    dead.remove(&old.id);
                    if shrunk(&old) {
                        self.discard_rolled_back(member, old).await?;
                    }
                    continue;
                }
                None => {
                    let since = *dead.entry(old.id).or_insert_with(Instant::now);
                    let is_due = since.elapsed() >= self.replace_after;
                    let Some(spare) = is_due.then(|| self.spare(&status.voters)).flatten() else {
                        continue;
                    };
                    spare
                }
            };
            let new = self.newcomer(member, &name).await?;
            if new == *old {
                continue; // gossip still has an earlier id of it
            }
            let kept = status.voters.iter().filter(|voter| *voter != old).cloned();
            self.change_voters(member, &kept.chain([new]).collect::<Vec<_>>()).await?;
            self.cluster.alarm(Trouble::VoterReplaced { old: old.name.clone(), new: name });
            break;
        }
        Ok(())
    }

    /// The voter takes a new id, and is then replaced as a wiped one is.
    pub(super) async fn discard_rolled_back(
        &self,
        member: &Member,
        voter: &Voter,
    ) -> Result<(), Refusal> {
        self.cluster.alarm(Trouble::VoterRolledBack { name: voter.name.clone() });
        member.confirm().await?;
        let discard = Request::Discard { log: member.founding.log, voter: voter.id, begun: true };
        self.ask_member(&voter.name, discard).await?;
        Ok(())
    }

    fn spare(&self, voters: &[Voter]) -> Option<String> {
        let members = self.cluster.members().into_iter();
        let mut offering = members.filter(|it| it.health == Health::Alive && it.offers.is_some());
        offering.find(|it| voters.iter().all(|voter| voter.name != it.name)).map(|it| it.name)
    }

    /// New voters catch up as learners first, so the change never waits for a copy of the state.
    async fn change_voters(&self, member: &Member, wanted: &[Voter]) -> Result<(), Refusal> {
        let present = member.replica.status().voters;
        let new: Vec<&Voter> = wanted.iter().filter(|voter| !present.contains(voter)).collect();
        if new.is_empty() && wanted.len() == present.len() {
            return Ok(());
        }
        for voter in &new {
            let accept = Request::Accept { voter: voter.id, founding: member.founding.clone() };
            self.ask_member(&voter.name, accept).await?;
            member.replica.add_learner(voter).await?;
        }
        for voter in new {
            self.wait_for_learner(member, voter).await?;
        }
        self.wait_for_majority(member, wanted).await?;
        let ids: Vec<VoterId> = wanted.iter().map(|voter| voter.id).collect();
        Ok(member.replica.set_voters(&ids).await?)
    }

    /// A change cannot be taken back. If most of the new voters are away, it ends the quorum.
    async fn wait_for_majority(&self, member: &Member, wanted: &[Voter]) -> Result<(), Error> {
        let began = Instant::now();
        loop {
            sleep(self.heartbeat / 2).await;
            let (progress, waited) = (member.replica.status().progress, began.elapsed());
            let has_answered = |voter: &Voter| {
                let own = progress.iter().find(|progress| progress.id == voter.id);
                voter.id == member.id || own.and_then(|it| it.silence).is_some_and(|it| it < waited)
            };
            let silent: Vec<_> =
                wanted.iter().filter(|it| !has_answered(it)).map(|it| &it.name).collect();
            if 2 * silent.len() < wanted.len() {
                return Ok(());
            }
            if waited > self.beats(VOTER_SILENCE_BEATS) {
                let reason = format!("these voters would have no quorum: {silent:?} do not answer");
                return Err(blocked(reason));
            }
        }
    }

    /// A voter that was removed takes a new id when it learns of that, so it must learn it first.
    async fn newcomer(&self, member: &Member, name: &str) -> Result<Voter, Refusal> {
        self.voter_named(name).await?;
        let directory = member.directory().ok_or(Refusal::NotLeader)?;
        self.ask_member(name, Request::Learn(directory)).await?;
        Ok(self.voter_named(name).await?)
    }

    async fn wait_for_learner(&self, member: &Member, learner: &Voter) -> Result<(), Refusal> {
        let (goal, began) = (member.replica.status().last, Instant::now());
        loop {
            member.replica.leading().ok_or(Refusal::NotLeader)?;
            let status = member.replica.status();
            let progress = status.progress.iter().find(|progress| progress.id == learner.id);
            if progress.is_some_and(|progress| progress.matched >= goal) {
                return Ok(());
            }
            // It was a learner before the voters were rolled back, and has what they have lost.
            if progress.is_some_and(|progress| progress.rolled_back) {
                self.discard_rolled_back(member, learner).await?;
                let reason = format!("the new voter {:?} had another history", learner.name);
                return Err(blocked(reason).into());
            }
            let silence = progress.and_then(|it| it.silence).unwrap_or_else(|| began.elapsed());
            if silence > self.beats(2 * VOTER_SILENCE_BEATS) {
                return Err(
                    blocked(format!("the new voter {:?} does not answer", learner.name)).into()
                );
            }
            sleep(self.heartbeat / 2).await;
        }
    }
}

/// Finishes or undoes what an interrupted change has left.
async fn settle(member: &Member) -> Result<(), Refusal> {
    member.confirm().await?;
    if member.replica.status().is_joint {
        member.replica.finish_joint().await?;
    }
    for learner in member.replica.status().learners {
        member.replica.remove_learner(learner.id).await?;
    }
    Ok(())
}

/// The names of voters, in order.
pub(super) fn checked_names(names: &[String]) -> Result<Vec<String>, Error> {
    let invalid = |reason| Err(Error::Invalid { reason });
    if names.is_empty() || names.len() > VOTERS_MAX {
        return invalid(format!(
            "{} voters: expected 1 to {VOTERS_MAX}, usually 3 or 5",
            names.len()
        ));
    }
    let mut names = names.to_vec();
    names.sort();
    match names.windows(2).find(|pair| pair[0] == pair[1]) {
        Some(twice) => invalid(format!("the voter {:?} is named twice", twice[0])),
        None => Ok(names),
    }
}
