//! What a node does for the log when a voter departs: it asks the leader to promote a spare.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::answering::blocked;
use super::messages::{Answer, Task};
use super::times::CONTACT_BEATS;
use super::{Consensus, Shared};
use crate::Error;
use crate::cluster::Health;
use crate::model::{Role, Voter};

/// What is left of the log without one of its voters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remainder {
    /// The number of voters, including that one.
    pub voters: usize,
    /// How many of the others work.
    pub working: usize,
    /// There is a spare that answers, and a leader that can promote it.
    pub has_spare: bool,
}

impl Remainder {
    pub fn has_quorum(&self) -> bool {
        2 * self.working > self.voters
    }
}

impl Consensus {
    /// Asks all voters what would be left without this node. `None` if it is no voter.
    pub async fn remainder(&self) -> Result<Option<Remainder>, Error> {
        let (Some(directory), Some(_)) = (self.directory(), self.0.seat.member()) else {
            return Ok(None);
        };
        let (status, me) = (self.readiness().await?.status, self.0.cluster.name());
        let spares = self.0.spares(&directory.voters, me);
        let (voters, others): (Vec<_>, Vec<_>) =
            status.voters.iter().partition(|it| matches!(it.role, Role::Leader | Role::Follower));
        let working =
            voters.iter().filter(|it| it.trouble.is_none() && it.voter.name != me).count();
        let has_spare = status.leader.is_some()
            && others.iter().any(|it| it.trouble.is_none() && spares.contains(&it.voter.name));
        let votes = voters.iter().any(|it| it.voter.name == me);
        Ok(votes.then_some(Remainder { voters: voters.len(), working, has_spare }))
    }

    /// Whether there is a log, and no leader that a majority confirms.
    pub async fn lacks_quorum(&self) -> bool {
        !matches!(self.operation(self.0.latest_directory()).await, Ok(_) | Err(Error::NoLog))
    }

    /// Announces that this node is about to leave for good. If it is a voter and there is a spare,
    /// this waits until the spare has caught up and taken its place.
    pub async fn retire(&self) -> Result<(), Error> {
        if self.directory().is_none() {
            return Ok(());
        }
        let announced = timeout(ANNOUNCING_WAIT, self.0.cluster.announce_retirement(true)).await;
        if let Err(reason) = announced.unwrap_or_else(|_| Err("the node is busy".to_owned())) {
            tracing::warn!("the others will take this departure for a restart: {reason}");
        }
        self.operation(self.0.have_replaced(self.0.cluster.name())).await
    }

    /// The node stays after all. If a spare has taken its place, it is a spare itself.
    pub async fn cancel_retirement(&self) -> Result<(), Error> {
        self.0.cluster.announce_retirement(false).await.map_err(blocked)
    }

    /// For a voter that leaves and may come back. It keeps its place, unless others are away already
    /// and the quorum would end with it: then no spare could be promoted any more.
    pub async fn save_quorum(&self) {
        let (Some(directory), me) = (self.directory(), self.0.cluster.name()) else { return };
        let is_alive = |voter: &&Voter| {
            self.0.cluster.member(&voter.name).is_some_and(|it| it.health == Health::Alive)
        };
        let (all, alive) =
            (directory.voters.len(), directory.voters.iter().filter(is_alive).count());
        if alive == all || alive != all / 2 + 1 {
            return;
        }
        match timeout(SAVING_WAIT, self.operation(self.0.have_replaced(me))).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!("no spare has taken this voter's place: {error}"),
            Err(_) => tracing::warn!("no spare has taken this voter's place in time"),
        }
    }

    /// An operator has removed a member. If it is a voter, a spare takes its place, also one that
    /// starts later. This waits only briefly for that, and the work goes on afterwards.
    pub async fn replace_removed(&self, name: String) {
        let is_voter = self.0.is_removed_voter(&name);
        if is_voter || self.0.cluster.is_replica(&name) {
            let announced = timeout(REMOVAL_WAIT, self.0.cluster.announce_removal(&name)).await;
            if let Err(error) = announced.unwrap_or_else(|late| Err(late.to_string())) {
                tracing::warn!("a restore will not know that {name:?} was removed: {error}");
            }
        }
        if !is_voter {
            return;
        }

        let (shared, (done, ended)) = (self.0.clone(), oneshot::channel::<()>());
        self.spawn(async move {
            let (mut done, end) = (Some(done), Instant::now() + shared.replace_after);
            while shared.is_removed_voter(&name) && (done.is_some() || Instant::now() < end) {
                let outcome = shared.have_replaced(&name).await;
                if let (Err(error), Some(_)) = (outcome, done.take()) {
                    tracing::warn!(
                        "no spare has taken the place of the voter {name:?} yet: {error}"
                    );
                }
                sleep(shared.beats(CONTACT_BEATS)).await;
            }
        });
        if timeout(REMOVAL_WAIT, ended).await.is_err() {
            tracing::info!("a spare is still catching up: see `tidings consensus status`");
        }
    }

    /// Whether an operator has removed this voter or member of the store since it last ran.
    pub async fn was_removed(&self, name: &str) -> bool {
        self.0.cluster.was_removed(name).await
    }
}

impl Shared {
    fn is_removed_voter(&self, name: &str) -> bool {
        self.knowledge.directory().is_some_and(|it| it.voters.iter().any(|it| it.name == name))
            && self.cluster.member(name).is_none_or(|it| it.health != Health::Alive)
    }

    /// Whether the member is a voter and there is a spare, as far as this node knows.
    fn can_replace(&self, name: &str) -> bool {
        self.knowledge.directory().is_some_and(|known| {
            known.voters.iter().any(|voter| voter.name == name)
                && !self.spares(&known.voters, name).is_empty()
        })
    }

    async fn have_replaced(self: &Arc<Self>, name: &str) -> Result<(), Error> {
        if !self.can_replace(name) {
            return Ok(());
        }
        match self.ask_leader(|| Task::Replace(name.to_owned())).await? {
            Answer::Directory(directory) => self.hear_all([&directory]),
            other => return Err(other.unexpected()),
        }
        // If that voter was the leader, this waits for the next one.
        self.latest_directory().await.map(drop)
    }
}

const ANNOUNCING_WAIT: Duration = Duration::from_secs(2);
/// An agent has five seconds for its whole shutdown.
const SAVING_WAIT: Duration = Duration::from_secs(2);
/// Commands wait 15 s for an agent's answer.
const REMOVAL_WAIT: Duration = Duration::from_secs(10);
