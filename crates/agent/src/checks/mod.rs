//! The services that users have registered with this agent. Runs their checks and reports changes of
//! their health to the cluster; the output of checks stays here.

mod address;
mod children;
mod clock;
mod definition;
mod document;
mod files;
mod formats;
mod grpc;
#[cfg(feature = "hcl")]
mod hcl;
mod http;
mod probe;
mod runner;
mod saved;
mod saver;
mod script;
#[cfg(feature = "tls")]
mod tls;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tidings::services::{Check, Health};
use tidings::{Error, Node, Service};
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use clock::Clock;
pub(crate) use definition::{CheckDefinition, Definition, Probe, Source};
pub(crate) use document::Fields;
pub(crate) use files::{Defined, list as service_files, read as read_files};
pub(crate) use formats::read_document;
pub(crate) use saved::Saved;
use saver::Saver;

/// Bytes of a check's output that are kept. The rest is cut off.
pub(crate) const OUTPUT_BYTES_MAX: usize = 4096;
/// While services report, the agent saves its file this often. So after a restart, the age of the
/// file says for how long no service has reported.
const REPORTS_SAVED_EVERY: Duration = Duration::from_secs(1);

/// All registrations of this agent.
#[derive(Debug)]
pub(crate) struct Registrar {
    node: Node,
    state: Mutex<State>,
    /// Keeps what was registered over HTTP, if there is a data directory.
    saver: Option<Saver>,
    /// Checks run on a thread of their own, so that they delay neither gossip nor HTTP.
    runners: Handle,
    clock: Arc<Clock>,
}

#[derive(Clone, Debug, Default)]
struct State {
    services: BTreeMap<String, Registered>,
    checks: BTreeMap<String, Running>,
    /// The reason, while the node is in maintenance mode.
    maintenance: Option<String>,
    file_warnings: Vec<String>,
}

impl State {
    /// The checks of a service, or those of the node.
    fn checks_of<'a>(&'a self, id: Option<&'a str>) -> impl Iterator<Item = &'a CheckDefinition> {
        let own = self.checks.values().filter(move |running| running.service.as_deref() == id);
        own.map(|running| &*running.definition)
    }

    /// Removes a service with its checks. Returns false if there is no such service.
    fn remove(&mut self, id: &str) -> bool {
        self.checks.retain(|_, running| running.service.as_deref() != Some(id));
        self.services.remove(id).is_some()
    }

    /// A service as other nodes see it, with its checks.
    fn record(&self, id: &str) -> Option<Service> {
        let registered = self.services.get(id)?;
        let mut record = registered.service.clone();
        record.checks = self.results(Some(id));
        record.checks.extend(service_maintenance(registered));
        Some(record)
    }

    /// Refuses a check that has replaced one of another service, which would look healthy then.
    fn keeps_checks_of(&self, before: &State) -> Result<(), Error> {
        for (check, old) in &before.checks {
            if let Some(new) = self.checks.get(check).filter(|new| new.service != old.service) {
                let owner =
                    old.service.as_ref().map_or("the node".to_owned(), |id| format!("{id:?}"));
                let expected = format!("a check ID other than {check:?}, which belongs to {owner}");
                return Err(Error::Service {
                    id: new.service.clone().unwrap_or_default(),
                    expected,
                });
            }
        }
        Ok(())
    }

    /// The checks that were added over HTTP to services from files, as documents.
    fn added_checks(&self) -> Vec<serde_json::Value> {
        let added = |running: &Running| {
            let id = running.service.as_ref().filter(|_| !running.from_file)?;
            let mut document =
                self.services.get(id)?.from_file.then(|| running.definition.document())?;
            document["ServiceID"] = id.clone().into();
            Some(document)
        };
        self.checks.values().filter_map(added).collect()
    }

    fn results(&self, id: Option<&str>) -> Vec<Check> {
        let own = self.checks.values().filter(|running| running.service.as_deref() == id);
        own.map(|running| running.definition.record(running.health)).collect()
    }
}

#[derive(Clone, Debug)]
struct Registered {
    /// Without checks.
    service: Service,
    /// Whether it comes from a service file.
    from_file: bool,
    /// The reason, while the service is in maintenance mode.
    maintenance: Option<String>,
}

#[derive(Clone, Debug)]
struct Running {
    definition: Arc<CheckDefinition>,
    /// The id of the service; `None` if the check concerns the whole node.
    service: Option<String>,
    /// Whether it comes from a service file.
    from_file: bool,
    health: Health,
    output: String,
    /// Results in a row that were good or bad.
    successes: u16,
    failures: u16,
    /// Wakes the check if the service has reported its health itself.
    reported: Arc<Notify>,
    _runner: Arc<Task>,
    /// Deregisters the service if it stays critical.
    removal: Option<Arc<Task>>,
}

/// A task that ends when nothing refers to it any more.
#[derive(Debug)]
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Running {
    /// The health after one more result, once enough of them agree.
    fn count(&mut self, result: Health) -> Health {
        let definition = &self.definition;
        if result != Health::Critical {
            (self.successes, self.failures) = (self.successes.saturating_add(1), 0);
            return if self.successes >= definition.passing_after { result } else { self.health };
        }
        (self.successes, self.failures) = (0, self.failures.saturating_add(1));
        if self.failures >= definition.critical_after {
            Health::Critical
        } else if self.failures >= definition.warning_after {
            self.health.max(Health::Warning) // a failure never improves the health
        } else {
            self.health
        }
    }
}

/// A check of this agent with what only its owner knows.
#[derive(Debug)]
pub(crate) struct CheckView {
    pub(crate) check: Check,
    pub(crate) output: String,
    /// The service that it belongs to, if any.
    pub(crate) service: Option<Service>,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
}

impl Registrar {
    /// Continues with the services that were registered over HTTP before a restart, and with those of
    /// service files.
    pub(crate) fn start(
        node: Node,
        data_dir: Option<&Path>,
        saved: Saved,
        files: Defined,
    ) -> io::Result<Arc<Registrar>> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let runners = runtime.handle().clone();
        let thread = std::thread::Builder::new().name("checks".to_owned());
        thread.spawn(move || runtime.block_on(std::future::pending::<()>()))?;
        children::reap_orphans(&runners)?;
        let saver = data_dir.map(|dir| Saver::start(dir.join(saved::SAVED_FILE), &runners));
        let clock = Arc::new(Clock::new());
        runners.spawn({
            let clock = clock.clone();
            async move { clock.tick().await }
        });
        let registrar =
            Arc::new(Registrar { node, state: Mutex::default(), saver, runners, clock });
        registrar.restore(saved, files);
        Ok(registrar)
    }

    fn restore(self: &Arc<Registrar>, saved: Saved, files: Defined) {
        let mut state = self.state();
        for definition in saved.services {
            self.put(&mut state, definition, true, false);
        }
        for check in saved.checks {
            self.run(&mut state, check, None, false);
        }
        self.put_files(&mut state, files);
        for (id, check) in saved.added_checks {
            if state.services.contains_key(&id) && !state.checks.contains_key(&check.id) {
                self.run(&mut state, check, Some(id), false);
            }
        }
        self.expire(&mut state, saved.age.saturating_sub(REPORTS_SAVED_EVERY));
        state.maintenance = saved.maintenance;
        for (id, reason) in saved.maintained {
            if let Some(registered) = state.services.get_mut(&id) {
                registered.maintenance = Some(reason);
            }
        }
        // A service can be offered still whose file was removed while the agent was down.
        let offered = self.node.services().list().into_iter().map(|service| service.id.clone());
        let ids: BTreeSet<String> = offered.chain(state.services.keys().cloned()).collect();
        ids.iter().for_each(|id| self.publish(&state, Some(id)));
        self.publish(&state, None);
    }

    /// Fails the checks whose TTL ran out while the agent was down, and got no report for `silence`.
    fn expire(self: &Arc<Registrar>, state: &mut State, silence: Duration) {
        let mut expired = Vec::new();
        for (id, running) in &mut state.checks {
            let is_new = running.from_file && self.recorded(&running.service, id).is_none();
            if !is_new && matches!(running.definition.probe, Probe::Ttl(ttl) if ttl <= silence) {
                running.health = Health::Critical;
                running.output = "the TTL expired while the agent was down".to_owned();
                expired.push(id.clone());
            }
        }
        expired.iter().for_each(|id| self.plan_removal(state, id));
    }

    /// Makes and publishes a change of a service or, without an id, of the node. `change` returns
    /// false if it finds nothing to change. If the result is invalid, the old state remains.
    fn change(
        &self,
        service: Option<&str>,
        change: impl FnOnce(&mut State) -> bool,
    ) -> Result<bool, Error> {
        let mut state = self.state();
        let before = state.clone();
        if !change(&mut state) {
            return Ok(false);
        }
        let record = service.and_then(|id| state.record(id));
        let fits = record.map_or(Ok(()), |record| record.check_limits());
        if let Err(error) = fits.and_then(|()| state.keeps_checks_of(&before)) {
            *state = before;
            return Err(error);
        }
        self.save(&state);
        self.publish(&state, service);
        Ok(true)
    }

    /// Waits until the changes so far are in the data directory, if there is one. After an error,
    /// they remain in effect and the agent keeps trying.
    pub(crate) async fn saved(&self) -> Result<(), String> {
        let Some(saver) = &self.saver else { return Ok(()) };
        saver.saved().await
    }

    /// Begins to write what was registered over HTTP to the data directory.
    fn save(&self, state: &State) {
        let Some(saver) = &self.saver else { return };
        let services = |tls: bool| -> Vec<_> {
            let over_http = state.services.iter().filter(|(_, registered)| !registered.from_file);
            let needs_tls = |id: &str| state.checks_of(Some(id)).any(|c| c.probe.needs_tls());
            over_http
                .filter(|(id, _)| needs_tls(id) == tls)
                .map(|(id, r)| definition::document(&r.service, state.checks_of(Some(id))))
                .collect()
        };
        let checks = |tls: bool| -> Vec<_> {
            let over_http = state.checks.values().filter(|r| r.service.is_none() && !r.from_file);
            let chosen = over_http.filter(|r| r.definition.probe.needs_tls() == tls);
            chosen.map(|r| r.definition.document()).collect()
        };
        let maintained =
            state.services.iter().filter_map(|(id, r)| Some((id, r.maintenance.as_ref()?)));
        // The first release does not start if it finds a check with TLS in the lists that it knows.
        let document = serde_json::json!({
            "services": services(false),
            "checks": checks(false),
            "tls_services": services(true),
            "tls_checks": checks(true),
            "added_checks": state.added_checks(),
            "maintenance": state.maintenance,
            "maintained": maintained.collect::<BTreeMap<_, _>>(),
        });
        saver.save(document);
    }

    /// Replaces the services and checks that come from files. Returns whether anything has changed.
    pub(crate) fn replace_files(self: &Arc<Registrar>, files: Defined) -> bool {
        let mut state = self.state();
        let changed = self.put_files(&mut state, files);
        changed.iter().for_each(|id| self.publish(&state, id.as_deref()));
        if !changed.is_empty() {
            self.save(&state);
        }
        !changed.is_empty()
    }

    /// Returns the ids of the services that have changed, and `None` for the checks of the node.
    fn put_files(self: &Arc<Registrar>, state: &mut State, files: Defined) -> Vec<Option<String>> {
        state.file_warnings = files.warnings.iter().map(ToString::to_string).collect();
        state.file_warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        let new = |id: &String| files.services.contains_key(id);
        let old = |(id, registered): (&String, &Registered)| {
            (registered.from_file && !new(id)).then(|| id.clone())
        };
        let mut changed: Vec<String> = state.services.iter().filter_map(old).collect();
        for id in &changed {
            state.remove(id);
        }
        for definition in files.services.into_values() {
            let id = &definition.service.id;
            let own = |r: &&Running| r.from_file && r.service.as_ref() == Some(id);
            let same = state.services.get(id).is_some_and(|r| r.service == definition.service)
                && state.checks.values().filter(own).count() == definition.checks.len()
                && definition.checks.iter().all(|check| {
                    state.checks.get(&check.id).is_some_and(|running| *running.definition == *check)
                });
            if !same {
                changed.push(id.clone());
                self.put(state, definition, true, true);
            }
        }
        let mut changed: Vec<Option<String>> = changed.into_iter().map(Some).collect();
        if self.put_node_checks(state, files.checks) {
            changed.push(None);
        }
        changed
    }

    /// Replaces the checks of the node that come from files. Returns whether anything has changed.
    fn put_node_checks(
        self: &Arc<Registrar>,
        state: &mut State,
        checks: Vec<CheckDefinition>,
    ) -> bool {
        let known = state.checks.len();
        let kept = |id: &String| checks.iter().any(|check| check.id == *id);
        state.checks.retain(|id, r| !r.from_file || r.service.is_some() || kept(id));
        let mut changed = state.checks.len() != known;
        for check in checks {
            let old = state.checks.get(&check.id);
            if old.is_none_or(|old| !old.from_file || *old.definition != check) {
                self.run(state, check, None, true);
                changed = true;
            }
        }
        changed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a service, or replaces the one with the same id. Checks that it had before keep
    /// their health until they run again; others of the old service end, if `only` is set.
    pub(crate) fn register(
        self: &Arc<Registrar>,
        definition: Definition,
        only: bool,
    ) -> Result<bool, Error> {
        let id = definition.service.id.clone();
        self.change(Some(&id), |state| {
            self.put(state, definition, only, false);
            true
        })
    }

    fn put(
        self: &Arc<Registrar>,
        state: &mut State,
        definition: Definition,
        only: bool,
        from_file: bool,
    ) {
        let Definition { service, checks } = definition;
        let id = service.id.clone();
        let known = state.services.remove(&id);
        // A changed file leaves the checks that were added over HTTP.
        let keeps_added = from_file && known.as_ref().is_some_and(|known| known.from_file);
        let maintenance = known.and_then(|known| known.maintenance);
        state.services.insert(id.clone(), Registered { service, from_file, maintenance });
        if only {
            let kept = |check: &String| checks.iter().any(|new| new.id == *check);
            state.checks.retain(|check, r| {
                r.service.as_ref() != Some(&id) || kept(check) || keeps_added && !r.from_file
            });
        }
        for check in checks {
            self.run(state, check, Some(id.clone()), from_file);
        }
    }

    /// Returns false if there is no such service.
    pub(crate) fn deregister(&self, id: &str) -> Result<bool, Error> {
        self.change(Some(id), |state| state.remove(id))
    }

    /// Adds a check to a service of this agent, or to the node. Returns false if there is no such
    /// service.
    pub(crate) fn add_check(
        self: &Arc<Registrar>,
        check: CheckDefinition,
        service: Option<&str>,
    ) -> Result<bool, Error> {
        self.change(service, |state| {
            let known = service.is_none_or(|id| state.services.contains_key(id));
            if known {
                self.run(state, check, service.map(str::to_owned), false);
            }
            known
        })
    }

    /// Returns false if there is no such check.
    pub(crate) fn remove_check(&self, id: &str) -> Result<bool, Error> {
        let service = self.service_of(id);
        self.change(service.as_deref(), |state| state.checks.remove(id).is_some())
    }

    /// Takes a service out of use, or the whole node, until the reason is removed. Returns false if
    /// there is no such service.
    pub(crate) fn maintain(
        &self,
        service: Option<&str>,
        reason: Option<String>,
    ) -> Result<bool, Error> {
        self.change(service, |state| {
            let place = match service {
                None => Some(&mut state.maintenance),
                Some(id) => state.services.get_mut(id).map(|known| &mut known.maintenance),
            };
            place.map(|place| *place = reason.map(cut)).is_some()
        })
    }

    /// The service has reported its health itself. Returns false if it has no such check.
    pub(crate) fn report(
        self: &Arc<Registrar>,
        check: &str,
        health: Health,
        output: String,
    ) -> bool {
        let reported = self.state().checks.get(check).map(|running| running.reported.clone());
        reported.iter().for_each(|reported| reported.notify_one());
        self.note(check, health, output);
        if self.saver.as_ref().is_some_and(|saver| saver.is_older_than(REPORTS_SAVED_EVERY)) {
            self.save(&self.state());
        }
        reported.is_some()
    }

    /// The id of the service that has this check.
    pub(crate) fn service_of(&self, check: &str) -> Option<String> {
        self.state().checks.get(check)?.service.clone()
    }

    /// What is ignored or unusable in the current definitions.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.state().file_warnings.clone()
    }

    /// The services of this agent, by id.
    pub(crate) fn services(&self) -> Vec<Service> {
        self.state().services.values().map(|registered| registered.service.clone()).collect()
    }

    /// The checks of this agent, by id.
    pub(crate) fn checks(&self) -> Vec<CheckView> {
        let state = self.state();
        let service = |id: &String| state.services.get(id).map(|r| r.service.clone());
        let view = |running: &Running| CheckView {
            check: running.definition.record(running.health),
            output: running.output.clone(),
            service: running.service.as_ref().and_then(service),
            interval: running.definition.interval,
            timeout: running.definition.timeout,
        };
        let maintained = state.services.values().filter_map(|registered| {
            let check = service_maintenance(registered)?;
            Some(CheckView::of(check, Some(registered.service.clone())))
        });
        let node = node_maintenance(&state).map(|check| CheckView::of(check, None));
        state.checks.values().map(view).chain(maintained).chain(node).collect()
    }

    /// Starts a check, or replaces the one with the same id.
    fn run(
        self: &Arc<Registrar>,
        state: &mut State,
        new: CheckDefinition,
        service: Option<String>,
        from_file: bool,
    ) {
        let id = new.id.clone();
        let old = state.checks.remove(&id);
        let before = old.as_ref().map(|old| old.health).or_else(|| self.recorded(&service, &id));
        let health = before.or(new.initial).unwrap_or(Health::Critical);
        let output = old.map_or_else(String::new, |old| old.output);
        let (health, output) = match new.probe {
            Probe::Impossible { why, .. } => (Health::Critical, why.to_owned()),
            _ => (health, output),
        };
        let (definition, reported) = (Arc::new(new), Arc::new(Notify::new()));
        let (registrar, clock) = (Arc::downgrade(self), self.clock.clone());
        let task = runner::run(registrar, clock, definition.clone(), reported.clone());
        let running = Running {
            definition,
            service,
            from_file,
            health,
            output,
            successes: 0,
            failures: 0,
            reported,
            _runner: Arc::new(Task(self.runners.spawn(task).abort_handle())),
            removal: None,
        };
        state.checks.insert(id.clone(), running);
        self.plan_removal(state, &id);
    }

    /// The health that a check had before this agent restarted.
    fn recorded(&self, service: &Option<String>, check: &str) -> Option<Health> {
        let services = self.node.services().list();
        let service = services.iter().find(|known| Some(&known.id) == service.as_ref())?;
        Some(service.checks.iter().find(|known| known.id == check)?.health)
    }

    /// Notes one result of a check, and publishes it if the health changes.
    fn note(self: &Arc<Registrar>, id: &str, result: Health, output: String) {
        let mut state = self.state();
        let Some(running) = state.checks.get_mut(id) else { return };
        running.output = cut(output);
        running.health = running.count(result);
        if running.health != Health::Critical {
            running.removal = None;
        }
        let service = running.service.clone();
        self.plan_removal(&mut state, id);
        self.publish(&state, service.as_deref());
    }

    /// Deregisters the service of a critical check after its time, unless it recovers.
    fn plan_removal(self: &Arc<Registrar>, state: &mut State, id: &str) {
        let Some(running) = state.checks.get_mut(id) else { return };
        let (Some(after), Some(service)) =
            (running.definition.deregister_after, running.service.clone())
        else {
            return;
        };
        if running.health != Health::Critical || running.removal.is_some() {
            return;
        }
        let (registrar, clock) = (Arc::downgrade(self), self.clock.clone());
        let removal = self.runners.spawn(async move {
            clock.sleep(after).await;
            if registrar.upgrade().is_some_and(|own| own.deregister(&service) == Ok(true)) {
                tracing::warn!("service {service:?} was critical for {after:?}: deregistered");
            }
        });
        running.removal = Some(Arc::new(Task(removal.abort_handle())));
    }

    /// Hands a service, or the checks of the node, to the library, which repeats the announcement
    /// until it succeeds.
    fn publish(&self, state: &State, service: Option<&str>) {
        let services = self.node.services();
        let Some(id) = service else {
            let mut checks = state.results(None);
            checks.extend(node_maintenance(state));
            return drop(services.set_node_checks(checks));
        };
        match state.record(id) {
            Some(record) => drop(services.replace(record)),
            None => drop(services.withdraw(id)),
        }
    }
}

impl CheckView {
    /// A check that nobody runs.
    fn of(check: Check, service: Option<Service>) -> CheckView {
        let (output, never) = (check.notes.clone(), Duration::ZERO);
        CheckView { check, output, service, interval: never, timeout: never }
    }
}

/// Consul's name for the check that takes a service out of use.
fn service_maintenance(registered: &Registered) -> Option<Check> {
    let reason = registered.maintenance.as_ref()?;
    let id = format!("_service_maintenance:{}", registered.service.id);
    Some(maintenance(id, "Service Maintenance Mode", reason))
}

fn node_maintenance(state: &State) -> Option<Check> {
    let reason = state.maintenance.as_ref()?;
    Some(maintenance("_node_maintenance".to_owned(), "Node Maintenance Mode", reason))
}

fn maintenance(id: String, name: &str, reason: &str) -> Check {
    let mut check = Check::new(id);
    (check.name, check.notes) = (name.to_owned(), reason.to_owned());
    check.kind = "maintenance".to_owned();
    check
}

/// Cuts a text to what is kept of it.
fn cut(mut text: String) -> String {
    if text.len() > OUTPUT_BYTES_MAX {
        let end = (0..=OUTPUT_BYTES_MAX).rev().find(|&end| text.is_char_boundary(end));
        text.truncate(end.unwrap_or(0));
        text.shrink_to_fit();
    }
    text
}
