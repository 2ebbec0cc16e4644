//! Shows the registrations of this agent, with what only it knows.

use std::sync::Arc;
use std::time::Duration;

use tidings::Service;
use tidings::services::Check;

use super::state::{NODE, Running, State};
use super::{Registrar, namesakes};

/// Warnings that are listed. One more says how many others there are.
const WARNINGS_MAX: usize = 100;

/// A check of this agent with what only its owner knows.
#[derive(Debug)]
pub struct CheckView {
    pub check: Check,
    pub output: String,
    /// The service that it belongs to, if any.
    pub service: Option<Arc<Service>>,
    /// Only a check that runs periodically has this, and `timeout`.
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
}

impl Registrar {
    /// The services of this agent, by id.
    pub fn services(&self) -> Vec<Service> {
        self.service_ids().iter().filter_map(|id| self.service(id)).collect()
    }

    /// With these, a long list takes the lock for one service at a time, and reports get their turn.
    pub fn service_ids(&self) -> Vec<String> {
        self.state().services().keys().cloned().collect()
    }

    pub fn service(&self, id: &str) -> Option<Service> {
        self.state().service(id)
    }

    /// The services of this agent that have exactly this name, by id.
    pub fn services_named(&self, name: &str) -> Vec<Service> {
        let state = self.state();
        let named = state.services().iter().filter(|(_, known)| known.service.name() == name);
        named.map(|(id, known)| known.service.unpack(id)).collect()
    }

    /// The checks of one service, or those of the node.
    pub fn checks_of(&self, service: Option<&str>) -> Vec<CheckView> {
        views(&self.state(), service.unwrap_or(NODE))
    }

    /// What is ignored or unusable in the current definitions.
    pub fn warnings(&self) -> Vec<String> {
        let namesakes = namesakes::warnings(&self.node).into_iter().chain(self.hidden());
        let state = self.state();
        let over_http = state.warnings.iter().flat_map(|(subject, warnings)| {
            warnings.iter().map(|warning| subject.warning(warning))
        });
        listed(namesakes.chain(state.file_warnings.iter().cloned()).chain(over_http))
    }

    /// Those of the warnings that concern service files.
    pub fn file_warnings(&self) -> Vec<String> {
        listed(self.state().file_warnings.iter().cloned())
    }
}

fn listed(mut all: impl Iterator<Item = String>) -> Vec<String> {
    let mut listed: Vec<String> = all.by_ref().take(WARNINGS_MAX).collect();
    let more = Some(all.count()).filter(|count| *count > 0);
    listed.extend(
        more.map(|count| format!("{count} more warnings about services are in the agent's log")),
    );
    listed
}

fn views(state: &State, owner: &str) -> Vec<CheckView> {
    let service = state.service(owner).map(Arc::new);
    let view = |running: &Running| CheckView {
        check: running.definition.record(running.health),
        output: running.output.clone(),
        service: service.clone(),
        interval: running.definition.probe.is_periodic().then_some(running.definition.interval),
        timeout: running.definition.probe.is_periodic().then_some(running.definition.timeout),
    };
    let maintenance = state.maintenance_check(owner).map(|check| {
        let output = check.notes.clone();
        CheckView { check, output, service: service.clone(), interval: None, timeout: None }
    });
    state.checks_of(owner).map(view).chain(maintenance).collect()
}
