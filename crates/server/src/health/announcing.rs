//! Announces the problems and the shared settings of this agent. It sends nothing while they stay the same.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::Error;
use tidings::errors::{CommandError, Stopped};
use tokio::time::timeout;

use super::gathering::{open_alarms, own_facts};
use super::polls::Poll;
use super::{Monitor, causes, quorums};
use crate::agent::AgentState;
use crate::api::verdict::Problem;
use crate::enrolment::groups;
use crate::verdict::announced;
use crate::verdict::differences::{self, Shared};

const INTERVAL: Duration = Duration::from_secs(3);

/// One reserved tag of this agent. The empty value stands for none.
struct Announcement {
    tag: &'static str,
    shown: String,
    /// The last value that was refused, so that the agent's log says that only once.
    refused: Option<String>,
}

/// Runs until the node stops, which is the only error.
pub(super) async fn keep_announcing(monitor: Arc<Monitor>) -> Result<!, Stopped> {
    let agent = &*monitor.agent;
    let mut problems = Announcement::new(announced::TAG);
    let mut settings = Announcement::new(differences::TAG);
    let mut edition = Announcement::new(groups::TAG);
    let mut reloads = agent.restart.facts.subscribe();
    let mut earlier = Vec::new();

    loop {
        settings.set(agent, shared_settings(agent).await?).await;
        let issued = agent.enrolment.edition().map(|edition| edition.to_string());
        edition.set(agent, issued.unwrap_or_default()).await;
        agent.foreign_site.send_replace(foreign_site(agent));
        let _ = timeout(INTERVAL, reloads.changed()).await; // it looks in both cases

        let found = own_problems(&monitor, &monitor.polls.last()).await?;
        log_new(agent, &found, &earlier);
        problems.set(agent, announced::tag_of(&found)).await;
        earlier = found;
    }
}

/// What this agent has to add to the verdicts of the others.
pub(super) async fn own_problems(monitor: &Monitor, poll: &Poll) -> Result<Vec<Problem>, Stopped> {
    let agent = &monitor.agent;
    let mut facts = own_facts(monitor).await?;
    if facts.own.outside.is_some() {
        return Ok(Vec::new());
    }

    // Other agents know only what gossip says about the quorums, as every member does.
    if monitor.polls.are_taken {
        facts.quorums = quorums::known(agent, poll).await?;
    }
    causes::review(monitor, &facts.quorums).await?;
    facts.alarms = open_alarms(agent);
    Ok(announced::problems(&facts))
}

async fn shared_settings(agent: &AgentState) -> Result<String, Stopped> {
    let datacenter = agent.datacenter().to_ascii_lowercase();
    let mut own = vec![Shared { key: "datacenter", value: datacenter, default: "dc1" }];
    if agent.node.pool().is_some() {
        let value = agent.about.wan_access.to_string();
        own.push(Shared { key: "wan_access", value, default: "discovery" });
    }

    let value = agent.node.query(|view, _| view.config().split_policy.to_string()).await?;
    own.push(Shared { key: "split_policy", value, default: "none" });

    Ok(agent.node.with_tag_groups(|groups| {
        let tags = groups.live().filter_map(|group| group.tag(differences::TAG));
        differences::tag_of(&own, &BTreeSet::from_iter(tags))
    }))
}

fn foreign_site(agent: &AgentState) -> Option<String> {
    let of_most = agent.node.with_tag_groups(|groups| {
        let tags =
            groups.live().map(|it| (it.tag(differences::TAG).unwrap_or(""), it.names().len()));
        differences::value_of_most("datacenter", tags).map(str::to_owned)
    });
    of_most.filter(|site| !site.eq_ignore_ascii_case(agent.datacenter()))
}

/// An alarm has a line of its own.
fn log_new(agent: &AgentState, found: &[Problem], earlier: &[Problem]) {
    let new = found.iter().filter(|problem| earlier.iter().all(|old| old.name != problem.name));
    for Problem { name, what, next, .. } in new {
        if open_alarms(agent).iter().all(|alarm| alarm.name() != name) {
            tracing::warn!("{name}: {what} {next}");
        }
    }
}

impl Announcement {
    fn new(tag: &'static str) -> Announcement {
        Announcement { tag, shown: String::new(), refused: None }
    }

    async fn set(&mut self, agent: &AgentState, value: String) {
        if value == self.shown {
            return;
        }

        let result = match value.as_str() {
            "" => agent.node.unset_reserved_tag(self.tag).await,
            _ => agent.node.set_reserved_tag(self.tag, value.clone()).await,
        };
        match result {
            Ok(()) => self.shown = value,
            // A member that is leaving has nothing more to announce.
            Err(Error::Refused(CommandError::Left)) => {}
            Err(_) if self.refused.as_ref() == Some(&value) => {}
            Err(error) => {
                tracing::warn!("cannot tell the other members of this agent's state yet: {error}");
                self.refused = Some(value);
            }
        }
    }
}
