//! Shows the registrations of this agent, with what only it knows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::Service;
use tidings::services::{Check, PackedService};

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
        let state = self.state();
        let mirrored = state.mirrored().map(|service| &service.id);
        let ids = BTreeSet::from_iter(state.services().keys().chain(mirrored));
        ids.into_iter().cloned().collect()
    }

    pub fn service(&self, id: &str) -> Option<Service> {
        let state = self.state();
        state.service(id).or_else(|| state.mirror.service(id).cloned())
    }

    /// `None` also for a mirrored service.
    pub fn packed(&self, id: &str) -> Option<PackedService> {
        Some(self.state().services().get(id)?.service.clone())
    }

    /// The services of this agent that have exactly this name, by id, and the mirrored ones last.
    pub fn services_named(&self, name: &str) -> Vec<Service> {
        let state = self.state();
        let named = state.services().iter().filter(|(_, known)| known.service.name() == name);
        let mirrored = state.mirrored().filter(|service| service.name == name);
        named.map(|(id, known)| known.service.unpack(id)).chain(mirrored.cloned()).collect()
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
        let of_files = state.file_warnings.iter().cloned();
        listed(namesakes.chain(state.mirror.warnings()).chain(of_files).chain(over_http))
    }

    /// The first field of the service files that is not understood.
    pub fn file_flaw(&self) -> Option<String> {
        self.state().file_flaw.clone()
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

fn mirrored_views(mut service: Service) -> Vec<CheckView> {
    let checks = std::mem::take(&mut service.checks);
    let service = Some(Arc::new(service));
    let view = |mut check: Check| {
        let output = std::mem::take(&mut check.output);
        CheckView { check, output, service: service.clone(), interval: None, timeout: None }
    };
    checks.into_iter().map(view).collect()
}

fn views(state: &State, owner: &str) -> Vec<CheckView> {
    if state.is_mirrored(owner) {
        return state.mirror.offer(owner).map(mirrored_views).unwrap_or_default();
    }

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
