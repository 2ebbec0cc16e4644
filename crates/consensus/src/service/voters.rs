//! The leader's changes of the voters: on request, and to replace those that are gone or wiped.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::Shared;
use super::answering::blocked;
use super::member::Member;
use super::messages::{Answer, Refusal, Reply, Request};
use super::times::{CONTACT_BEATS, COPY_BEATS, VOTER_SILENCE_BEATS};
use crate::Error;
use crate::cluster::{Health, Peer, Trouble};
use crate::limits::VOTERS_MAX;
use crate::model::{Voter, VoterId};

/// Since when a voter has been both gone and silent, as far as this leader has seen.
#[derive(Clone, Copy)]
struct Absence {
    since: Instant,
    /// That of its failure or departure, if gossip lists one.
    incarnation: Option<u64>,
}

impl Absence {
    fn beginning(voter: Option<&Peer>) -> Absence {
        // A member that is alive but offers no vote raises its incarnation with each new tag.
        let gone = voter.filter(|peer| matches!(peer.health, Health::Failed | Health::Left));
        Absence { since: Instant::now(), incarnation: gone.map(|peer| peer.incarnation) }
    }
}

impl Shared {
    pub(super) async fn set_voters(&self, member: &Member, names: &[String]) -> Reply {
        let names = checked_names(names)?;
        let _changing = member.changing.lock().await;
        settle(member).await?;
        self.follow_renames(member).await?;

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
        self.conclude(member).await
    }

    pub(super) async fn replace_voter(&self, member: &Member, name: &str) -> Reply {
        let _changing = member.changing.lock().await;
        settle(member).await?;
        if let Some(old) = member.replica.status().voters.iter().find(|it| it.name == name) {
            let new = self.promote_spare(member, old).await?;
            let new = new.ok_or_else(|| blocked("the leader knows no spare".to_owned()))?;
            tracing::info!("the spare {new:?} has taken the place of the voter {name:?}");
        }
        self.conclude(member).await
    }

    /// Answers a change of the voters. A leader that has removed itself hands over.
    async fn conclude(&self, member: &Member) -> Reply {
        let directory = member.directory().ok_or(Refusal::Unknown)?;
        self.hear(&directory);
        if directory.voters.iter().all(|voter| voter.id != member.id) {
            member.replica.hand_over().await;
        }
        Ok(Answer::Directory(directory))
    }

    pub(super) async fn repair_voters(&self, member: &Member) {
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
        dead: &mut BTreeMap<VoterId, Absence>,
    ) -> Result<(), Refusal> {
        let status = member.replica.status();
        if status.is_joint || !status.learners.is_empty() {
            return settle(member).await;
        }

        self.follow_renames(member).await?;
        let status = member.replica.status();
        let shrunk =
            |voter: &&Voter| status.progress.iter().any(|p| p.id == voter.id && p.rolled_back);
        let silent = member.silent(&status, CONTACT_BEATS);
        dead.retain(|id, _| silent.iter().any(|voter| voter.id == *id));
        for old in status.voters.iter().filter(|voter| silent.contains(voter) || shrunk(voter)) {
            let peer = self.cluster.member(&old.name);
            let present =
                peer.as_ref().filter(|it| matches!(it.health, Health::Alive | Health::Suspect));
            let new = match present.and_then(|peer| peer.offers) {
                Some(id) if id != old.id => self.swap(member, old, &old.name).await?,
                Some(_) => {
                    dead.remove(&old.id);
                    if shrunk(&old) {
                        self.discard_rolled_back(member, old).await?;
                    }
                    continue;
                }
                None => {
                    let absence = Absence::beginning(peer.as_ref());
                    let known = dead.entry(old.id).or_insert(absence);

                    // The voter has been back between two rounds of this check.
                    if absence.incarnation > known.incarnation {
                        *known = absence;
                    }
                    if known.since.elapsed() < self.patience_with(peer.as_ref()) {
                        continue;
                    }
                    self.promote_spare(member, old).await?
                }
            };
            if let Some(new) = new {
                self.cluster.alarm(Trouble::VoterReplaced { old: old.name.clone(), new });
                break;
            }
        }
        Ok(())
    }

    /// A voter that has restarted with its data under another name keeps its place.
    async fn follow_renames(&self, member: &Member) -> Result<(), Refusal> {
        let status = member.replica.status();
        let silent = member.silent(&status, CONTACT_BEATS);

        // While the old name answers, the other host has only a copy of its disk, and must not vote.
        let is_live = |peer: &Peer| matches!(peer.health, Health::Alive | Health::Suspect);
        let gone = status.voters.iter().filter(|voter| {
            (silent.contains(voter) || voter.id == member.id)
                && !self.cluster.member(&voter.name).is_some_and(|peer| is_live(&peer))
        });

        for old in gone {
            let mut holders = self.cluster.members();
            holders.retain(|peer| is_live(peer) && peer.offers == Some(old.id));
            let [Peer { name, .. }] = &holders[..] else { continue };

            if status.voters.iter().all(|voter| voter.name != *name) {
                member.replica.rename(&Voter { name: name.clone(), id: old.id }).await?;
                tracing::info!("the voter {:?} is now called {name:?}", old.name);
            }
        }
        Ok(())
    }

    /// How long a silent voter keeps its place. Gossip no longer lists one that was pruned.
    fn patience_with(&self, voter: Option<&Peer>) -> Duration {
        match voter {
            Some(Peer { health: Health::Left, retires: true, .. }) => Duration::ZERO,
            Some(Peer { health: Health::Left, .. }) | None => self.replace_left_after,
            Some(_) => self.replace_after,
        }
    }

    /// Returns the spare that has taken the place of a voter, or `None` if there is no spare.
    async fn promote_spare(&self, member: &Member, old: &Voter) -> Result<Option<String>, Refusal> {
        let mut outcome = Ok(None);
        for spare in self.spares(&member.replica.status().voters, &old.name) {
            outcome = self.swap(member, old, &spare).await;
            // Gossip may not know yet that this spare has died.
            let Err(Refusal::Error(error)) = &outcome else { break };
            tracing::warn!("the spare {spare:?} cannot become a voter: {error}");
            settle(member).await?;
        }
        outcome
    }

    /// Returns the name, unless it still stands for the old voter: gossip can have an earlier id.
    async fn swap(
        &self,
        member: &Member,
        old: &Voter,
        name: &str,
    ) -> Result<Option<String>, Refusal> {
        let new = self.newcomer(member, name).await?;
        if new == *old {
            return Ok(None);
        }
        let kept = member.replica.status().voters.into_iter().filter(|voter| voter != old);
        self.change_voters(member, &kept.chain([new]).collect::<Vec<_>>()).await?;
        Ok(Some(name.to_owned()))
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

    /// The spares for the voter `old`: first those of its zone, then those of zones with few voters.
    pub(super) fn spares(&self, voters: &[Voter], old: &str) -> Vec<String> {
        let zone_of = |name: &str| self.cluster.member(name)?.zone;
        let others = voters.iter().filter(|voter| voter.name != old);
        let (own, taken): (_, Vec<_>) =
            (zone_of(old), others.map(|it| zone_of(&it.name)).collect());
        let mut spares = self.cluster.members();
        spares.retain(|it| it.health == Health::Alive && it.offers.is_some() && !it.retires);
        spares.retain(|it| voters.iter().all(|voter| voter.name != it.name));
        spares.sort_by_key(|it| {
            (own.is_none() || it.zone != own, taken.iter().filter(|zone| **zone == it.zone).count())
        });
        spares.into_iter().map(|spare| spare.name).collect()
    }

    /// New voters catch up as learners first, so the change never waits for a copy of the state.
    async fn change_voters(&self, member: &Member, wanted: &[Voter]) -> Result<(), Refusal> {
        let present = member.replica.status().voters;
        let new: Vec<&Voter> = wanted.iter().filter(|voter| !present.contains(voter)).collect();
        if new.is_empty() && wanted.len() == present.len() {
            return Ok(());
        }
        for voter in &new {
            if let Some(twin) = present.iter().find(|twin| twin.id == voter.id) {
                let reason = format!(
                    "{:?} has the data of the voter {:?}: if it was renamed, try again once the old \
                     name has failed; if it has a copy, start it with an empty data directory",
                    voter.name, twin.name
                );
                return Err(blocked(reason).into());
            }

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
