//! Asks the voters and the members of the store, and combines their answers with gossip.

use tidings::Stopped;

use super::polls::Poll;
use crate::agent::AgentState;
use crate::verdict::facts::Quorums;

pub(super) async fn ask(agent: &AgentState) -> Poll {
    let began = Some(tokio::time::Instant::now());
    let (log, ring) = tokio::join!(super::log::ask(agent), super::ring::ask(agent));
    Poll { began, log, ring }
}

pub(super) async fn known(agent: &AgentState, poll: &Poll) -> Result<Quorums, Stopped> {
    Ok(Quorums {
        log: super::log::facts(agent, poll.log.as_ref()),
        wants_log: agent.uses_consensus(),
        ring: super::ring::facts(agent, poll.ring.as_ref()).await?,
        wants_ring: agent.about.offers_store,
    })
}
