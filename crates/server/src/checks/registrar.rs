//! Changes the registrations of this agent, and publishes and saves each change.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tidings::services::Health;
use tidings::{Error, Node, Service};
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::clock::Clock;
use super::definition::admit;
use super::moves::Inherited;
use super::state::{self, NODE, NODE_MAINTENANCE, SERVICE_MAINTENANCE, State, Subject};
use super::store::Saver;
use super::{CheckDefinition, Defined, Definition, Saved, aging, cut, namesakes, room};
use crate::last_run::{LastRun, RunFile};
use crate::{children, memory};

/// All registrations of this agent.
#[derive(Debug)]
pub struct Registrar {
    pub(super) node: Node,
    state: Mutex<State>,
    /// Keeps what was registered over HTTP, if there is a data directory.
    pub(super) saver: Option<Saver>,
    run_file: Option<RunFile>,
    /// Checks run on a thread of their own, so that they delay neither gossip nor HTTP.
    pub(super) runners: Handle,
    pub(super) clock: Arc<Clock>,
    /// What the registrations take, for the node.
    pub(super) memory: watch::Sender<usize>,
    pub(super) output_memory_max: usize,
    pub(super) has_setup: bool,
}

impl Registrar {
    /// Continues with the services that were registered over HTTP before a restart, and with those of
    /// service files. Without `runners`, the checks get a thread of their own.
    pub fn start(
        node: Node,
        data_dir: Option<&Path>,
        saved: Saved,
        last_run: Option<LastRun>,
        files: Defined,
        runners: Option<Handle>,
        has_setup: bool,
    ) -> io::Result<Arc<Registrar>> {
        let runners = runners.map_or_else(start_thread, Ok)?;
        let saver = data_dir.map(|dir| Saver::start(dir, &saved, &runners));
        runners.spawn(namesakes::log(node.clone()));
        let clock = Arc::new(Clock::new());
        runners.spawn({
            let clock = clock.clone();
            async move { clock.tick().await }
        });
        let run_file = data_dir.map(RunFile::new);
        let (memory, reported) = watch::channel(0);
        runners.spawn(room::keep_reporting(node.clone(), reported));
        let registrar = Arc::new(Registrar {
            node,
            state: Mutex::default(),
            saver,
            run_file,
            runners,
            clock,
            memory,
            output_memory_max: memory::CHECK_OUTPUTS.bytes(),
            has_setup,
        });
        registrar.start_expiry();
        registrar.restore(saved, last_run, files);
        if let Some(file) = registrar.run_file.clone() {
            registrar.runners.spawn(aging::note_running(Arc::downgrade(&registrar), file));
        }
        registrar.hidden().iter().for_each(|warning| tracing::warn!("{warning}"));
        Ok(registrar)
    }

    /// Registers a service, or replaces the one with the same id. Checks that it had before keep
    /// their health until they run again; others of the old service end, if `only` is set.
    pub fn register(
        self: &Arc<Registrar>,
        Definition { service, checks }: Definition,
        only: bool,
        warnings: Vec<String>,
    ) -> Result<(), Error> {
        let (mut state, id) = (self.state(), service.id.clone());
        self.may_offer(&service)?;
        let kept =
            if only { Vec::from_iter(state.maintenance_check(&id)) } else { state.results(&id) };
        let new = checks.iter().map(|check| check.record(Health::Critical));
        let inherited = Inherited::by(&id, &state);
        let drained = inherited.maintenance.iter().map(|why| state::maintenance_check(&id, why));
        admit(&service, kept.into_iter().chain(new).chain(drained))?;
        checks.iter().try_for_each(|check| state.admit_check(&id, &check.id))?;
        state.put_service(service, false);
        inherited.maintain(&mut state, &id);
        if only {
            state.retain_checks(&id, |old| checks.iter().any(|new| new.id == old.definition.id));
        }
        for check in checks {
            let recorded = inherited.status(&state, &id, &check.id);
            self.run(&mut state, Arc::new(check), &id, false, recorded);
        }
        warn(&mut state, Subject::Service(id), warnings);
        self.commit(&mut state);
        Ok(())
    }

    /// Returns false if there is no such service. `tidings why` gives the reason.
    pub fn deregister(&self, id: &str, reason: &str) -> bool {
        let mut state = self.state();
        let known = state.remove_service(id, reason);
        self.commit(&mut state);
        known
    }

    /// Adds a check to a service of this agent, or to the node. Returns false if there is no such
    /// service.
    pub fn add_check(
        self: &Arc<Registrar>,
        check: CheckDefinition,
        service: Option<&str>,
        warnings: Vec<String>,
    ) -> Result<bool, Error> {
        let (mut state, owner) = (self.state(), service.unwrap_or(NODE));
        if !state.has_owner(owner) {
            return Ok(false);
        }
        if let Some(service) = state.service(owner) {
            let checks = state.results(owner).into_iter().chain([check.record(Health::Critical)]);
            admit(&service, checks)?;
        }
        state.admit_check(owner, &check.id)?;
        warn(&mut state, Subject::Check(check.id.clone()), warnings);
        let recorded = state.mirror.status(owner, &check.id);
        self.run(&mut state, Arc::new(check), owner, false, recorded);
        self.commit(&mut state);
        Ok(true)
    }

    /// Removing the check of maintenance mode ends that mode. Returns false if there is no such check.
    pub fn remove_check(&self, id: &str) -> bool {
        let mut state = self.state();
        let mut known = state.remove_check(id);
        if !known && let Some(owner) = maintained_by(&state, id) {
            state.set_maintenance(owner, None);
            known = true;
        }
        self.commit(&mut state);
        known
    }

    /// The id of the service that has this check.
    pub fn service_of(&self, check: &str) -> Option<String> {
        let state = self.state();
        let owner = state.checks().get(check).map(|running| running.owner.as_str());
        state::service_id(owner.or_else(|| maintained_by(&state, check))?).map(str::to_owned)
    }

    /// Takes a service out of use, or the whole node, until the reason is removed. Returns false if
    /// there is no such service.
    pub fn maintain(&self, service: Option<&str>, reason: Option<String>) -> Result<bool, Error> {
        let (mut state, owner, reason) = (self.state(), service.unwrap_or(NODE), reason.map(cut));
        if !state.has_owner(owner) {
            return Ok(false);
        }
        if let (Some(service), Some(reason)) = (state.service(owner), &reason) {
            let check = state::maintenance_check(owner, reason);
            admit(&service, state.results(owner).into_iter().chain([check]))?;
        }
        state.set_maintenance(owner, reason);
        self.commit(&mut state);
        Ok(true)
    }

    /// Waits until the changes so far are in the data directory, if there is one. After an error,
    /// they remain in effect and the agent keeps trying.
    pub async fn saved(&self) -> Result<(), String> {
        let Some(saver) = &self.saver else { return Ok(()) };
        saver.saved().await
    }

    /// Leaves all registrations in `services.json`, before the agent ends on purpose.
    pub async fn close(&self) {
        if let (Some(saver), Some(file)) = (&self.saver, &self.run_file) {
            tokio::join!(saver.close(), aging::note_stop(file));
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Publishes what has changed, and begins to save it. Returns whether anything has.
    pub(super) fn commit(&self, state: &mut State) -> bool {
        let changed = self.save_changed(state);
        self.publish_together(state, &changed);
        !changed.is_empty()
    }

    /// Begins to save what has changed. Returns its owners, which the caller has to publish.
    pub(super) fn save_changed(&self, state: &mut State) -> BTreeSet<String> {
        let (changed, bytes) = (state.take_changed(), state.memory());
        self.memory.send_if_modified(|known| std::mem::replace(known, bytes) != bytes);
        if let Some(saver) = self.saver.as_ref().filter(|_| !changed.is_empty()) {
            saver.save(changed.iter().map(|owner| (owner.clone(), state.record(owner))));
        }
        changed
    }

    /// With signatures, they spread as one version.
    pub(super) fn publish_together(&self, state: &State, owners: &BTreeSet<String>) {
        let services = self.node.services();
        // The end of a batch wakes the publisher, which a repeated registration must not do.
        let _batch = (owners.len() > 1).then(|| services.batch());
        owners.iter().for_each(|owner| self.publish(state, owner));
    }

    /// Hands a service, or the checks of the node, to the library, which repeats the announcement
    /// until it succeeds.
    pub(super) fn publish(&self, state: &State, owner: &str) {
        if state.held.contains_key(owner) {
            return;
        }
        let (services, checks) = (self.node.services(), state.results(owner));
        match state.service(owner) {
            Some(known) if services.may_offer(&known).is_err() => {
                services.withdraw(owner);
            }
            Some(known) => drop(services.replace(Service { checks, ..known })),
            None if owner == NODE => drop(services.set_node_checks(checks)),
            None => match state.mirror.offer(owner) {
                Some(offer) if services.may_offer(&offer).is_ok() => self.offer_mirrored(offer),
                _ => drop(services.withdraw(owner)),
            },
        }
    }
}

/// Replaces the warnings about a registration. A client that repeats it adds nothing to the log.
pub(super) fn warn(state: &mut State, subject: Subject, warnings: Vec<String>) {
    let old = state.warnings.remove(&subject).unwrap_or_default();
    for warning in warnings.iter().filter(|warning| !old.contains(warning)) {
        tracing::warn!("{}", subject.warning(warning));
    }
    if !warnings.is_empty() {
        state.warnings.insert(subject, warnings);
    }
}

fn start_thread() -> io::Result<Handle> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let runners = runtime.handle().clone();
    let thread = std::thread::Builder::new().name("checks".to_owned());
    thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
    children::reap_orphans(&runners)?;
    Ok(runners)
}

/// The owner for whose maintenance mode this check stands.
fn maintained_by<'a>(state: &State, check: &'a str) -> Option<&'a str> {
    let service = check.strip_prefix(SERVICE_MAINTENANCE).and_then(state::service_id);
    let owner = service.or((check == NODE_MAINTENANCE).then_some(NODE))?;
    state.maintenance_check(owner).map(|_| owner)
}
