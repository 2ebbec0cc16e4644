//! Explains the checks of an external instance: what each checker has found, or why nobody runs them.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::services::Instance;
use tidings::{Members, NodeId, Owners};
use tidings_server::api::services as api;
use tidings_server::checks::external::{is_probe, status_of};
use tidings_server::health::reports::{Outcome, Source};

use crate::native::redaction;
use crate::server::{App, Caller};

const HOW_TO_RUN: &str = "nobody runs it, so it keeps its registered status: to have it run, give \
    it a Definition with HTTP, TCP or GRPC, and its node the NodeMeta external-node = \"true\"";
const UNATTENDED: &str = "no administrator is there to run it, so it keeps its last status";

/// The checkers as they are during one request.
pub(super) struct Panel {
    app: Arc<App>,
    members: Members,
    /// It copies all agents, and most requests concern no external node.
    choice: OnceCell<Owners>,
}

/// Checkers by name, each with the status that it has published.
type Votes = BTreeMap<String, (NodeId, &'static str)>;

impl Panel {
    pub(super) fn new(app: Arc<App>) -> Panel {
        Panel { members: app.node.members(), app, choice: OnceCell::new() }
    }

    /// Adds the checkers or the advice to each check, and returns the agents that have the outputs.
    pub(super) fn explain<'i>(
        &self,
        instance: &'i Instance,
        described: &mut api::Instance,
    ) -> Vec<Source<'i>> {
        let mut agents = BTreeMap::new();
        for check in &mut described.checks {
            let Some(votes) = self.votes(&instance.host.name, &check.id) else {
                check.advice = Some(HOW_TO_RUN.to_owned());
                continue;
            };

            check.advice = votes.is_empty().then(|| UNATTENDED.to_owned());
            for (node, (agent, status)) in votes {
                agents.insert(agent, node.clone());
                let (status, output) = (status.to_owned(), String::new());
                check.checkers.push(api::Checker { node, status, output });
            }
        }

        let source = |(agent, agent_name)| Source { instance, agent, agent_name };
        agents.into_iter().map(source).collect()
    }

    /// `None` if the cluster does not run this check.
    fn votes(&self, node: &str, id: &str) -> Option<Votes> {
        let catalog = &self.app.catalog;
        let check = catalog.checkers(|all| all.check(node, id).cloned());
        let check = check.filter(|check| is_probe(&check.definition))?;

        let choice = self.choice.get_or_init(|| catalog.checkers(|all| all.choice(&self.members)));
        let chosen = choice.of(&check.node).into_iter();
        let mut votes = Votes::from_iter(chosen.map(|it| (it.name.clone(), (it.id, "unknown"))));

        // During a handover, an agent that is no longer chosen still counts.
        for (agent, outcome) in catalog.checkers(|all| all.outcomes(&check)) {
            let member = self.members.iter().find(|member| member.id == agent);
            votes.extend(member.map(|it| (it.name.clone(), (agent, status_of(outcome)))));
        }
        Some(votes)
    }
}

/// Adds the outputs of one checker.
pub(super) fn add_report(described: &mut api::Instance, agent: &str, outcome: &Outcome) {
    for check in &mut described.checks {
        let Some(checker) = check.checkers.iter_mut().find(|it| it.node == agent) else { continue };
        checker.output = match outcome {
            Ok(report) => {
                let last = report.history.get(&check.id).and_then(|results| results.last());
                let last = last.filter(|last| last.status == checker.status);
                last.map_or(String::new(), |last| last.output.clone())
            }
            // The error would name the agent.
            Err(_) => "its output is missing, because it has not answered".to_owned(),
        };
    }
}

/// Hides the names of the checkers that the caller may not read.
pub(super) fn redact(caller: &Caller, described: &mut api::Instance) {
    for checker in described.checks.iter_mut().flat_map(|check| &mut check.checkers) {
        checker.node = redaction::node(caller, std::mem::take(&mut checker.node));
    }
}
