//! The services and checks of this agent. No change looks at other services than its own.
//!
//! The *owner* of a check is the id of its service, or [`NODE`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings::services::{Check, Health, PackedService};
use tidings::{Error, Service};
use tokio::task::AbortHandle;

use super::definition::{CheckDefinition, Probe};
use super::expiry::Deadlines;
use super::held::Held;
use super::mirror::Mirror;
use super::recent::{Recent, Removals};
use super::room::{of_check, of_service};
use super::store::Record;
use crate::os;

/// The owner of the checks that concern the whole node. No service has this id.
pub(super) const NODE: &str = "";
/// Consul's ids for the checks that stand for maintenance mode. The second precedes a service's id.
pub(super) const NODE_MAINTENANCE: &str = "_node_maintenance";
pub(super) const SERVICE_MAINTENANCE: &str = "_service_maintenance:";
const NO_MEMORY: &str = "(no memory for the output)";

#[derive(Debug, Default)]
pub(super) struct State {
    services: BTreeMap<String, Registered>,
    checks: BTreeMap<String, Running>,
    /// The owner and the id of each check.
    owned: BTreeSet<(Box<str>, Box<str>)>,
    deadlines: Deadlines,
    /// The reason of each owner that is in maintenance mode.
    maintenance: BTreeMap<String, String>,
    /// The owners that have changed since `take_changed`.
    changed: BTreeSet<String>,
    /// The warnings about each registration over HTTP that has any.
    pub(super) warnings: BTreeMap<Subject, Vec<String>>,
    /// The owners that are not published until their changes have been checked.
    pub(super) held: BTreeMap<String, Held>,
    pub(super) file_warnings: Vec<String>,
    /// The first field of the files that is not understood.
    pub(super) file_flaw: Option<String>,
    /// The instances of Consul. Each counts only while `services` lacks its id.
    pub(super) mirror: Mirror,
    pub(super) polling: Option<Task>,
    pub(super) removals: Removals,
    /// Of the services and the checks, without outputs.
    memory: usize,
    /// The sum of [`Running::output_memory`].
    output_memory: usize,
    /// The memory of the registrations that are under way.
    pub(super) reserved: usize,
}

#[derive(Debug)]
pub(super) struct Registered {
    /// Without checks.
    pub(super) service: PackedService,
    /// Whether it comes from a service file.
    pub(super) from_file: bool,
}

#[derive(Debug)]
pub(super) struct Running {
    pub(super) definition: Arc<CheckDefinition>,
    pub(super) owner: String,
    /// Whether it comes from a service file.
    pub(super) from_file: bool,
    pub(super) health: Health,
    pub(super) output: String,
    pub(super) recent: Recent,
    /// Results in a row that were good or bad.
    pub(super) successes: u16,
    pub(super) failures: u16,
    /// When its TTL expires. Only [`State::set_deadline`] changes it.
    pub(super) deadline: Option<Duration>,
    pub(super) runner: Option<Task>,
    /// Deregisters the service if it stays critical.
    pub(super) removal: Option<Task>,
}

/// What a request has registered.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subject {
    Service(String),
    Check(String),
}

/// A task that ends when this is dropped.
#[derive(Debug)]
pub(super) struct Task(pub(super) AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    /// The catalog has two more copies of an output.
    fn output_memory(&self) -> usize {
        3 * self.output.len() + self.recent.text_bytes()
    }
}

impl State {
    pub(super) fn memory(&self) -> usize {
        self.memory
    }

    /// Keeps a result of a check. While all outputs take `memory_max`, a longer one is left out, so
    /// that a change of status needs no memory.
    pub(super) fn note_result(
        &mut self,
        id: &str,
        result: Health,
        output: String,
        memory_max: usize,
    ) {
        let Some(running) = self.checks.get_mut(id) else { return };
        let others = self.output_memory - running.output_memory();
        let fits = self.output_memory < memory_max || output.len() <= NO_MEMORY.len();

        running.output = if fits { output } else { NO_MEMORY.to_owned() };
        running.recent.add(os::unix_ms(), result, &running.output);
        self.output_memory = others + running.output_memory();
    }

    /// Fails a check without a result. Returns its owner.
    pub(super) fn fail(&mut self, id: &str, output: &str) -> Option<&str> {
        let running = self.checks.get_mut(id)?;
        self.output_memory -= running.output_memory();
        (running.health, running.output) = (Health::Critical, output.to_owned());
        self.output_memory += running.output_memory();
        Some(&running.owner)
    }

    pub(super) fn services(&self) -> &BTreeMap<String, Registered> {
        &self.services
    }

    /// Without checks.
    pub(super) fn service(&self, id: &str) -> Option<Service> {
        Some(self.services.get(id)?.service.unpack(id))
    }

    /// Without checks, and with the mirrored ones.
    pub(super) fn all_services(&self) -> impl Iterator<Item = Service> {
        let own = self.services.iter().map(|(id, known)| known.service.unpack(id));
        own.chain(self.mirrored().cloned())
    }

    /// The instances of Consul that no file or request replaces, without checks.
    pub(super) fn mirrored(&self) -> impl Iterator<Item = &Service> {
        self.mirror.services().filter(|service| !self.has_owner(&service.id))
    }

    pub(super) fn is_mirrored(&self, id: &str) -> bool {
        !self.has_owner(id) && self.mirror.service(id).is_some()
    }

    pub(super) fn deadlines_mut(&mut self) -> &mut Deadlines {
        &mut self.deadlines
    }

    pub(super) fn deadlines(&self) -> &Deadlines {
        &self.deadlines
    }

    pub(super) fn set_deadline(&mut self, id: &str, at: Option<Duration>) {
        let Some(running) = self.checks.get_mut(id) else { return };
        self.deadlines.replace(id, std::mem::replace(&mut running.deadline, at), at);
    }

    pub(super) fn checks(&self) -> &BTreeMap<String, Running> {
        &self.checks
    }

    /// For results. The owner, the definition, the output and the recent results must stay the same.
    pub(super) fn check_mut(&mut self, id: &str) -> Option<&mut Running> {
        self.checks.get_mut(id)
    }

    pub(super) fn checks_of(&self, owner: &str) -> impl Iterator<Item = &Running> {
        let from = self.owned.range((owner.into(), Box::default())..);
        from.take_while(move |(known, _)| **known == *owner).map(|(_, id)| &self.checks[&**id])
    }

    pub(super) fn has_owner(&self, owner: &str) -> bool {
        owner == NODE || self.services.contains_key(owner)
    }

    pub(super) fn put_service(&mut self, service: Service, from_file: bool) {
        self.changed.insert(service.id.clone());
        self.removals.forget(&service.id);
        if from_file {
            self.warnings.remove(&Subject::Service(service.id.clone()));
        }
        let registered = Registered { service: PackedService::new(&service), from_file };
        self.memory += of_service(&service.id, &registered.service);
        if let Some(old) = self.services.insert(service.id.clone(), registered) {
            self.memory -= of_service(&service.id, &old.service);
        }
    }

    /// Removes a service with its checks. Returns false if there is no such service.
    pub(super) fn remove_service(&mut self, id: &str, reason: &str) -> bool {
        let Some(old) = self.services.remove(id) else { return false };
        self.removals.note(id, reason);
        self.memory -= of_service(id, &old.service);
        self.retain_checks(id, |_| false);
        self.set_maintenance(id, None);
        self.warnings.remove(&Subject::Service(id.to_owned()));
        true
    }

    /// Replaces the check with the same id, whoever owns it.
    pub(super) fn put_check(&mut self, running: Running) {
        let id = running.definition.id.clone();
        self.unlist(&id);
        self.changed.insert(running.owner.clone());
        self.owned.insert((running.owner.as_str().into(), id.as_str().into()));
        self.memory += of_check(&running.definition);
        self.output_memory += running.output_memory();
        self.checks.insert(id, running);
    }

    /// Returns false if there is no such check.
    pub(super) fn remove_check(&mut self, id: &str) -> bool {
        self.warnings.remove(&Subject::Check(id.to_owned()));
        self.unlist(id).is_some()
    }

    fn unlist(&mut self, id: &str) -> Option<()> {
        let running = self.checks.remove(id)?;
        self.memory -= of_check(&running.definition);
        self.output_memory -= running.output_memory();

        let Running { owner, deadline, .. } = running;
        self.owned.remove(&(owner.as_str().into(), id.into()));
        self.deadlines.replace(id, deadline, None);
        self.changed.insert(owner);
        Some(())
    }

    pub(super) fn retain_checks(&mut self, owner: &str, keep: impl Fn(&Running) -> bool) {
        let ended = self.checks_of(owner).filter(|running| !keep(running));
        for id in ended.map(|running| running.definition.id.clone()).collect::<Vec<_>>() {
            self.remove_check(&id);
        }
    }

    pub(super) fn set_maintenance(&mut self, owner: &str, reason: Option<String>) {
        let service = service_id(owner);
        match (&reason, self.maintenance.contains_key(owner)) {
            (Some(reason), false) => tracing::info!(service, reason, "maintenance begins"),
            (None, true) => tracing::info!(service, "maintenance ends"),
            _ => {}
        }
        match reason {
            Some(reason) => self.maintenance.insert(owner.to_owned(), reason),
            None => self.maintenance.remove(owner),
        };
        self.changed.insert(owner.to_owned());
    }

    /// The check that takes an owner out of use while it is in maintenance mode.
    pub(super) fn maintenance_check(&self, owner: &str) -> Option<Check> {
        self.maintenance.get(owner).map(|reason| maintenance_check(owner, reason))
    }

    pub(super) fn note_change(&mut self, owner: String) {
        self.changed.insert(owner);
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<String> {
        std::mem::take(&mut self.changed)
    }

    /// The checks of an owner as other nodes see them.
    pub(super) fn results(&self, owner: &str) -> Vec<Check> {
        let results = self.checks_of(owner).map(|it| it.definition.record(it.health));
        results.chain(self.maintenance_check(owner)).collect()
    }

    /// What has to survive a restart of an owner.
    pub(super) fn record(&self, owner: &str) -> Record {
        let service = self.services.get(owner).filter(|registered| !registered.from_file);
        // A request can replace the service of a file and leave its checks. Some run only from files.
        let is_kept = |check: &&Running| match check.definition.probe {
            Probe::Script(_) | Probe::Impossible { .. } => false,
            _ => service.is_some() || !check.from_file,
        };
        let checks = self.checks_of(owner).filter(is_kept);
        Record {
            service: service.map(|registered| registered.service.clone()),
            checks: checks.map(|running| running.definition.clone()).collect(),
            maintenance: self.maintenance.get(owner).cloned(),
            is_mirrored: self.is_mirrored(owner),
            held: self.held.get(owner).map(|held| held.changes.clone()).unwrap_or_default(),
        }
    }

    /// Refuses a check that would replace one of another owner, which would look healthy then.
    pub(super) fn admit_check(&self, owner: &str, id: &str) -> Result<(), Error> {
        let other = match self.checks.get(id).map(|running| running.owner.as_str()) {
            Some(NODE) if owner != NODE => "the node".to_owned(),
            Some(other) if other != owner => format!("{other:?}"),
            _ => return Ok(()),
        };
        let expected = format!("a check ID other than {id:?}, which belongs to {other}");
        Err(Error::Service { id: owner.to_owned(), expected })
    }
}

pub(super) fn maintenance_check(owner: &str, reason: &str) -> Check {
    let (id, name) = match owner {
        NODE => (NODE_MAINTENANCE.to_owned(), "Node Maintenance Mode"),
        id => (format!("{SERVICE_MAINTENANCE}{id}"), "Service Maintenance Mode"),
    };
    let mut check = Check::new(id);
    (check.name, check.notes) = (name.to_owned(), reason.to_owned());
    check.kind = "maintenance".to_owned();
    check
}

/// Whether the check with this id stands for maintenance mode.
pub fn is_maintenance(check: &str) -> bool {
    // The mirror of release 0.8 has appended the id of the instance to that of Consul's check.
    let of_node = check.split(':').next() == Some(NODE_MAINTENANCE);
    of_node || check.starts_with(SERVICE_MAINTENANCE)
}

/// The id of the service, unless the owner is the node.
pub(super) fn service_id(owner: &str) -> Option<&str> {
    Some(owner).filter(|owner| *owner != NODE)
}

impl Subject {
    pub(super) fn warning(&self, text: &str) -> String {
        match self {
            Subject::Service(id) => format!("service {id:?}, registered over HTTP: {text}"),
            Subject::Check(id) => format!("check {id:?}, over HTTP: {text}"),
        }
    }
}
