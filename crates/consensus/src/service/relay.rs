//! A voter passes requests on for a node that cannot reach their receiver.

use std::sync::Arc;

use super::Shared;
use super::links::Lost;
use super::messages::{Answer, Hello, Origin, Refusal, Reply, Request, Task};
use super::times::CONTACT_BEATS;
use crate::cluster::{Lane, Party, Right};
use crate::model::LogId;

impl Shared {
    /// Sends the task to the leader once. The sender's deadline ends the wait, because it cancels.
    pub(super) async fn relay(&self, log: LogId, task: Task, from: &dyn Party) -> Reply {
        self.admit(&Request::Leader { log, task: task.clone(), secret: Default::default() }, from)?;
        let leader = self.seat.member_of(log)?.replica.followed().ok_or(Refusal::NotLeader)?;
        let request = Request::Relayed { log, task, origin: Origin::of(from) };
        match self.links.call(&leader, Lane::Forwarding, &request).reply().await {
            Ok(reply) => reply,
            Err(Lost::NotSent | Lost::Unsupported) => Err(Refusal::NotLeader),
            Err(Lost::Sent) => Err(Refusal::Unknown),
        }
    }

    /// Does the task with the rights of its origin, and not with those of the relay.
    pub(super) async fn take_relayed(
        &self,
        (log, task): (LogId, Task),
        origin: Origin,
        relay: &dyn Party,
    ) -> Reply {
        // A relay that requires no signatures has believed whatever the origin claimed.
        if is_checked(relay) && !origin.is_checked {
            return Err(Refusal::NotLeader);
        }
        self.seat.member_of(log)?.lead(self, task, &origin).await
    }

    pub(super) async fn relay_hello(&self, log: LogId, name: &str) -> Reply {
        self.seat.member_of(log)?;
        if self.directory()?.voters.iter().all(|voter| voter.name != name) {
            return Err(Refusal::NotVoter);
        }
        let reply = self.ask(name, Request::Hello, self.beats(CONTACT_BEATS)).await;
        reply.unwrap_or(Err(Refusal::NotVoter))
    }

    /// Asks the voter `through` to greet another one.
    pub(super) async fn greet_through(
        &self,
        through: &str,
        log: LogId,
        name: &str,
    ) -> Option<Arc<Hello>> {
        let request = Request::RelayHello { log, name: name.to_owned() };
        match self.ask(through, request, self.beats(CONTACT_BEATS)).await {
            Ok(Ok(Answer::Hello(hello))) => Some(hello),
            _ => None,
        }
    }
}

impl Origin {
    fn of(party: &dyn Party) -> Origin {
        Origin {
            is_checked: is_checked(party),
            votes: party.may(Right::Vote),
            operates: party.may(Right::Operate),
            advances: party.may(Right::Advance),
        }
    }
}

impl Party for Origin {
    fn may(&self, right: Right) -> bool {
        match right {
            Right::Vote => self.votes,
            Right::Operate => self.operates,
            Right::Advance => self.advances,
        }
    }

    /// The relay has compared the names in the task with the certificate, which only it has seen.
    fn is(&self, _: &str) -> bool {
        !self.is_checked
    }

    fn reject(&self, what: &'static str, reason: &str) {
        tracing::warn!("a voter has relayed {what} for a member, but {reason}");
    }
}

/// Whether this node requires signatures. If not, a party may speak even under the name of nobody.
fn is_checked(party: &dyn Party) -> bool {
    !party.is("")
}
