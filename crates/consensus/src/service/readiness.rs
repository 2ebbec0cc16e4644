//! Finds out on which voters the log could rely if another one stopped now.

use tokio::time::sleep;

use super::messages::{Answer, Request, Task};
use super::times::{CONTACT_BEATS, DOUBT_BEATS};
use super::{Consensus, Shared};
use crate::Error;
use crate::model::{Role, Status, VoterTrouble};

/// What the voters have just answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Readiness {
    /// Here a follower also has a trouble while it catches up, or the leader does not hear it.
    pub status: Status,
    /// The voters or their leader are changing, so the status may already be out of date.
    pub is_changing: bool,
}

impl Consensus {
    /// Asks all voters twice, because under a stream of writes a follower is always a few entries
    /// behind. It has caught up if it has applied what the leader had at the first time.
    pub async fn readiness(&self) -> Result<Readiness, Error> {
        self.operation(self.0.readiness()).await
    }
}

impl Shared {
    async fn readiness(&self) -> Result<Readiness, Error> {
        let patience = self.beats(2 * CONTACT_BEATS);
        let (hellos, directory) = (self.greet_voters(patience).await?, self.directory()?);
        let log = directory.founding.log;
        let copies = hellos.iter().filter_map(|(_, hello)| hello.as_ref()?.copy.as_ref());
        let leading = copies.filter(|it| it.leads && it.founding.log == log);
        let before = leading.max_by_key(|it| it.term);
        sleep(self.beats(DOUBT_BEATS)).await;
        let mut status = self.status(patience).await?;
        let (Some(before), Some(leader)) = (before, &status.leader) else {
            return Ok(Readiness { status, is_changing: true });
        };
        let task = Task::Contact { node: self.cluster.name().to_owned(), patient: false };
        let contact = self
            .ask(leader, Request::Leader { log, task, secret: Default::default() }, patience)
            .await;
        let Ok(Ok(Answer::Contact { term, silent, .. })) = contact else {
            return Ok(Readiness { status, is_changing: true });
        };
        let followers = status.voters.iter_mut().filter(|it| it.role == Role::Follower);
        for row in followers.filter(|row| row.trouble.is_none()) {
            if silent.contains(&row.voter.name) {
                row.trouble = Some(VoterTrouble::Other("does not answer the leader".to_owned()));
            } else if row.applied < before.applied {
                row.trouble = Some(VoterTrouble::Other("is still catching up".to_owned()));
            }
        }
        let is_changing = term != before.term
            || before.is_joint.0 == Some(true)
            || !before.learners.is_empty()
            || status.voters.iter().any(|it| it.role == Role::Learner)
            || self.directory()?.voters != directory.voters;
        Ok(Readiness { status, is_changing })
    }
}
