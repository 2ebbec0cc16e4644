//! Asks members on behalf of an operation, and says in the operator's words why one does not answer.

use std::sync::Arc;

use futures_util::{StreamExt, stream};

use super::Shared;
use super::answering::blocked;
use super::links::Lost;
use super::messages::{Answer, Hello, Refusal, Reply, Request};
use super::times::MEMBER_BEATS;
use crate::Error;
use crate::cluster::{Health, Lane, Peer};
use crate::model::Voter;

/// What to do about members that gossip reports as failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absent {
    Block,
    /// A recovery cannot wait for them, nor for those that have only just died.
    Skip,
}

impl Shared {
    pub(super) async fn ask_member(&self, name: &str, request: Request) -> Result<Answer, Error> {
        explain(name, self.ask(name, request, self.beats(MEMBER_BEATS)).await)
    }

    /// A member that can be a voter, with the present id of its file.
    pub(super) async fn voter_named(&self, name: &str) -> Result<Voter, Error> {
        if self.cluster.member(name).is_none_or(|member| member.health == Health::Left) {
            let reason = format!("{name:?} is no member of this cluster: see `tidings members`");
            return Err(Error::Invalid { reason });
        }
        match &self.ask_member(name, Request::Hello).await?.into_hello()?.voter {
            Some(Ok(id)) => Ok(Voter { name: name.to_owned(), id: *id }),
            Some(Err(reason)) => Err(blocked(format!("{name:?} cannot vote: {reason}"))),
            None => {
                let reason = format!("{name:?} cannot vote: start it with --voter and --data-dir");
                Err(Error::Invalid { reason })
            }
        }
    }

    /// Asks every member that has not left, this node included. Members that were built without
    /// consensus know no log and serve no locks, so they give no answer and block nothing.
    pub(super) async fn ask_all(
        &self,
        request: &Request,
        absent: Absent,
    ) -> Result<Vec<(String, Answer)>, Error> {
        let mut members = self.cluster.members();
        members.retain(|member| member.health != Health::Left);
        let obstacles = members.iter().filter_map(obstacle).collect();
        if absent == Absent::Block {
            refuse_any(obstacles)?;
        }
        members.retain(|member| obstacle(member).is_none());
        let ask = |Peer { name, .. }| async move {
            let reply = self.ask(&name, request.clone(), self.beats(MEMBER_BEATS)).await;
            self.links.close_if_idle(&name, Lane::Forwarding);
            (name, reply)
        };
        let replies: Vec<_> = stream::iter(members).map(ask).buffered(AT_ONCE).collect().await;
        let (mut answers, mut obstacles) = (Vec::new(), Vec::new());
        for (name, reply) in replies {
            if reply == Err(Lost::Unsupported) || reply.is_err() && absent == Absent::Skip {
                continue;
            }
            match explain(&name, reply) {
                Ok(answer) => answers.push((name, answer)),
                Err(Error::Blocked { reason }) => obstacles.push(reason),
                Err(error) => return Err(error),
            }
        }
        refuse_any(obstacles).map(|()| answers)
    }

    pub(super) async fn greet_all(
        &self,
        absent: Absent,
    ) -> Result<Vec<(String, Arc<Hello>)>, Error> {
        let answers = self.ask_all(&Request::Hello, absent).await?.into_iter();
        answers.map(|(name, answer)| Ok((name, answer.into_hello()?))).collect()
    }
}

impl Answer {
    pub(super) fn into_hello(self) -> Result<Arc<Hello>, Error> {
        match self {
            Answer::Hello(hello) => Ok(hello),
            other => Err(other.unexpected()),
        }
    }
}

pub(super) fn explain(name: &str, reply: Result<Reply, Lost>) -> Result<Answer, Error> {
    Err(match reply {
        Ok(Ok(answer)) => return Ok(answer),
        Ok(Err(Refusal::Error(Error::Conflict { reason }))) => {
            Error::Conflict { reason: format!("{name:?} refuses: {reason}") }
        }
        Ok(Err(Refusal::Error(Error::Forbidden { reason }))) => {
            Error::Forbidden { reason: format!("{name:?} refuses: {reason}") }
        }
        Ok(Err(Refusal::Error(error))) => blocked(format!("{name:?} refuses: {error}")),
        Ok(Err(_)) => blocked(format!("the file of the voter {name:?} has changed meanwhile")),
        Err(Lost::Unsupported) => blocked(format!("{name:?} was built without consensus")),
        Err(Lost::NotSent | Lost::Sent) => blocked(format!("{name:?} does not answer")),
    })
}

fn obstacle(Peer { name, health, .. }: &Peer) -> Option<String> {
    (*health == Health::Failed).then(|| format!("{name:?} has failed"))
}

fn refuse_any(mut obstacles: Vec<String>) -> Result<(), Error> {
    if obstacles.is_empty() {
        return Ok(());
    }
    if obstacles.len() > NAMED_MAX {
        let more = obstacles.len() - NAMED_MAX;
        obstacles.splice(NAMED_MAX.., [format!("and {more} more")]);
    }
    Err(blocked(format!(
        "every member must confirm this, but {}: start or upgrade them, or remove them with \
         `tidings force-leave`, and repeat the command",
        obstacles.join(", ")
    )))
}

const AT_ONCE: usize = 64;
const NAMED_MAX: usize = 10;
