//! The facts about the Raft log.

use std::time::Duration;

use tidings_consensus::model::{Role, Status, Voter, VoterTrouble};

use super::readiness::why_down;
use crate::agent::AgentState;
use crate::api::status::Consensus as Summary;
use crate::config::strong::ALL_KEYS;
use crate::verdict::facts::{Absent, Log, Need};

/// How long a voter may take to answer.
const PATIENCE: Duration = Duration::from_millis(1500);

pub(super) async fn ask(agent: &AgentState) -> Option<Status> {
    agent.node.consensus().directory()?;
    let status = agent.node.consensus().status_within(PATIENCE).await;
    status.inspect_err(|error| tracing::debug!("the voters cannot be asked: {error}")).ok()
}

pub(super) fn facts(agent: &AgentState, asked: Option<&Status>) -> Option<Log> {
    let (directory, members) = (agent.node.consensus().directory()?, agent.node.members());
    let asked = asked.filter(|it| it.log == directory.founding.log);
    let absence = |voter: &Voter| {
        let trouble = || asked?.voters.iter().find(|it| it.voter == *voter)?.trouble.clone();
        let (why, need) = match why_down(&members, &voter.name) {
            Some(why) => (why.to_owned(), Need::Start),
            None if trouble()? == VoterTrouble::Silent => (trouble()?.to_string(), Need::Link),
            None => (trouble()?.to_string(), Need::Look),
        };
        Some(Absent { name: voter.name.clone(), why, need })
    };
    let absent = Vec::from_iter(directory.voters.iter().filter_map(absence));
    let down = absent.iter().filter(|it| it.need == Need::Start).count();
    let voters = Vec::from_iter(directory.voters.iter().map(|it| it.name.clone()));
    let has_quorum = 2 * down < voters.len()
        && asked.is_none_or(|it| it.leader.is_some())
        && summary(agent)?.has_leader != Some(false);
    let spares = asked.iter().flat_map(|it| &it.voters).filter(|it| {
        matches!(it.role, Role::Spare) && it.trouble.is_none() && !voters.contains(&it.voter.name)
    });
    Some(Log {
        spares: spares.map(|it| it.voter.name.clone()).collect(),
        closed_prefixes: closed_prefixes(agent),
        voters,
        has_quorum,
        absent,
        remedy: asked.and_then(|it| it.remedy.clone()),
        withholds_locks: asked.is_some_and(|it| it.withholds_locks),
    })
}

/// For the agent's own status. It asks no voter, so it is quick without a quorum too.
pub fn summary(agent: &AgentState) -> Option<Summary> {
    let log = Some(agent.node.consensus()).filter(|log| log.is_used())?;
    let (directory, own) = (log.directory(), log.counters().voter);
    let voters =
        Vec::from_iter(directory.iter().flat_map(|it| &it.voters).map(|it| it.name.clone()));
    let votes = voters.iter().any(|name| name == agent.node.name());
    let role = match &own {
        Some(own) if own.leads => "leader",
        Some(_) if votes => "follower",
        _ if agent.about.is_voter => "spare",
        _ => "client",
    };
    let members = agent.node.members();
    let is_alive = |name: &String| members.healthy().any(|member| member.name == *name);
    Some(Summary {
        log: directory.map(|it| it.founding.log.to_string()),
        role: role.to_owned(),
        has_leader: own.filter(|_| votes).map(|own| own.has_leader),
        absent: voters.iter().filter(|name| !is_alive(name)).cloned().collect(),
        voters,
    })
}

/// The strong prefixes that this agent knows of, but that no open one covers.
fn closed_prefixes(agent: &AgentState) -> Vec<String> {
    let (known, directory) =
        (agent.node.consensus().prefixes(), agent.node.consensus().directory());
    let open = || directory.iter().flat_map(|it| &it.prefixes).filter(|prefix| prefix.open);
    let closed = known.iter().filter(|prefix| !open().any(|it| prefix.starts_with(&it.bytes)));
    closed.map(|prefix| as_written(prefix)).collect()
}

pub fn as_written(prefix: &[u8]) -> String {
    if prefix.is_empty() {
        ALL_KEYS.to_owned()
    } else {
        String::from_utf8_lossy(prefix).into_owned()
    }
}
