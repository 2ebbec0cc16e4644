//! Takes over the registrations of the data directory at the start, and those of service files at the
//! start and at each reload.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings::Node;
use tidings::services::{Health, PackedService};
use tokio::time::Instant;

use super::aging::HealthAge;
use super::held::Held;
use super::moves::Inherited;
use super::results::REPORTS_SAVED_EVERY;
use super::state::{NODE, State, service_id};
use super::{CheckDefinition, Defined, Definition, Registrar, Saved};
use crate::last_run::LastRun;

const SERVICES_AT_ONCE: usize = 128;

/// The checks that this agent published before it restarted, by owner.
#[derive(Default)]
pub(super) struct Offered(BTreeMap<String, Vec<(String, Health)>>);

impl Offered {
    pub(super) fn by(node: &Node) -> Offered {
        let mut services = node.services().packed();
        let of_node = services.remove(NODE).map_or(Vec::new(), |node| results(&node));
        let services = services.into_iter().map(|(id, service)| (id, results(&service)));
        Offered(services.chain([(NODE.to_owned(), of_node)]).collect())
    }

    pub(super) fn health(&self, owner: &str, check: &str) -> Option<Health> {
        Some(self.0.get(owner)?.iter().find(|(id, _)| id == check)?.1)
    }
}

fn results(service: &PackedService) -> Vec<(String, Health)> {
    service.results().map(|(id, health)| (id.to_owned(), health)).collect()
}

impl Registrar {
    pub(super) fn restore(
        self: &Arc<Registrar>,
        saved: Saved,
        last_run: Option<LastRun>,
        files: Defined,
    ) {
        let mut offered = Offered::by(&self.node);
        self.resume_mirror(&saved, last_run, &mut offered);
        let absence = last_run.map(|run| run.absence);
        let (mut state, silence) = (self.state(), saved.age().saturating_sub(REPORTS_SAVED_EVERY));
        let add_checks = |state: &mut State, owner: &str| {
            for check in &saved.records[owner].checks {
                if state.has_owner(owner) && !state.checks().contains_key(&check.id) {
                    self.run(state, check.clone(), owner, false, offered.health(owner, &check.id));
                }
            }
        };
        let mut of_files = Vec::new();
        for (owner, record) in &saved.records {
            if !record.held.is_empty() {
                state.held.insert(owner.clone(), Held::saved(record.held.clone()));
                state.note_change(owner.clone());
            }
            record
                .service
                .iter()
                .for_each(|service| state.put_service(service.unpack(owner), false));
            match state.has_owner(owner) {
                true => add_checks(&mut state, owner),
                false => of_files.push(owner),
            }
        }
        self.put_files(&mut state, files, &offered);
        of_files.into_iter().for_each(|owner| add_checks(&mut state, owner));
        let mut has_moved = false;
        for (owner, record) in saved.records {
            match (state.has_owner(&owner), record.is_mirrored) {
                (true, false) => state.set_maintenance(&owner, record.maintenance),
                (true, true) => has_moved = true,
                (false, _) => {}
            }
        }
        self.expire(&mut state, HealthAge { silence, absence }, &offered);
        self.memory.send_replace(state.memory());
        let mut owners = state.take_changed();
        if let Some(saver) = &self.saver {
            saver.begin_with(owners.iter().map(|owner| (owner.clone(), state.record(owner))));
            if has_moved {
                saver.save([]); // no file has the maintenance that an instance has inherited
            }
        }
        // A service can be offered still whose file was removed while the agent was down.
        owners.extend(offered.0.into_keys());
        self.publish_together(&state, &owners);
    }

    /// Gives the mirror its instances back, so that they stay until Consul has answered.
    fn resume_mirror(&self, saved: &Saved, last_run: Option<LastRun>, offered: &mut Offered) {
        let mut state = self.state();
        for (id, service) in self.node.services().packed() {
            if id != NODE && saved.records.get(&id).is_some_and(|record| record.is_mirrored) {
                // A new file with this id asks the mirror, which knows whether these are outdated.
                offered.0.remove(&id);
                state.note_change(id.clone());
                state.mirror.resume(Instant::now(), service.unpack(&id), last_run);
            }
        }
    }

    /// Fails the checks whose recorded health is too old to trust.
    fn expire(&self, state: &mut State, age: HealthAge, offered: &Offered) {
        let expired = state.checks().iter().filter_map(|(id, running)| {
            let is_new = running.from_file && offered.health(&running.owner, id).is_none();
            let objection = age.objection(&running.definition).filter(|_| !is_new)?;
            Some((id.clone(), objection))
        });
        for (id, output) in expired.collect::<Vec<_>>() {
            let Some(owner) = state.fail(&id, output) else { continue };
            self.node.services().set_output(service_id(owner), &id, Health::Critical, output);
        }
    }

    /// Replaces the services and checks that come from files. Returns whether anything has changed.
    /// It blocks, and lets the reports of checks pass between its steps.
    pub fn replace_files(self: &Arc<Registrar>, files: Defined) -> bool {
        let offered = Offered::default();
        let mut changed = BTreeSet::new();
        let mut state = self.state();
        Registrar::begin_files(&mut state, &files);
        self.put_node_checks(&mut state, files.checks, &offered);

        for (definition, count) in files.services.into_values().zip(1_usize..) {
            self.put_service(&mut state, definition, &offered);
            if count.is_multiple_of(SERVICES_AT_ONCE) {
                changed.extend(self.save_changed(&mut state));
                drop(state);
                // Without a pause, this thread would get the lock again before any that waits.
                std::thread::sleep(Duration::from_millis(1));
                state = self.state();
            }
        }

        changed.extend(self.save_changed(&mut state));

        self.publish_together(&state, &changed);
        !changed.is_empty()
    }

    fn put_files(self: &Arc<Registrar>, state: &mut State, files: Defined, offered: &Offered) {
        Registrar::begin_files(state, &files);
        self.put_node_checks(state, files.checks, offered);
        for definition in files.services.into_values() {
            self.put_service(state, definition, offered);
        }
    }

    /// Notes the warnings of the files, and removes the services that they no longer have.
    fn begin_files(state: &mut State, files: &Defined) {
        let warnings = files.warnings.iter().map(ToString::to_string);
        state.file_warnings = files.flaws.iter().cloned().chain(warnings).collect();
        state.file_warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        state.held.iter_mut().for_each(|(owner, held)| held.follow(owner, files));
        state.file_flaw = files.flaws.first().cloned();
        let gone = state.services().iter();
        let gone = gone.filter(|(id, known)| known.from_file && !files.services.contains_key(*id));
        for id in gone.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            state.remove_service(&id, "a reload no longer found it in the service files");
        }
    }

    fn put_service(self: &Arc<Registrar>, state: &mut State, new: Definition, offered: &Offered) {
        if is_registered(state, &new) {
            return;
        }

        let id = new.service.id.clone();
        // A changed file leaves the checks that were added over HTTP.
        let keeps_added = state.services().get(&id).is_some_and(|known| known.from_file);
        let inherited = Inherited::by(&id, state);
        state.put_service(new.service, true);
        inherited.maintain(state, &id);
        state.retain_checks(&id, |old| {
            keeps_added && !old.from_file || new.checks.iter().any(|it| it.id == old.definition.id)
        });
        for check in new.checks {
            let recorded = offered.health(&id, &check.id);
            let recorded = recorded.or_else(|| inherited.status(state, &id, &check.id));
            self.run(state, Arc::new(check), &id, true, recorded);
        }
    }

    /// This comes before the services, or they would inherit a failing one as maintenance.
    fn put_node_checks(
        self: &Arc<Registrar>,
        state: &mut State,
        checks: Vec<CheckDefinition>,
        offered: &Offered,
    ) {
        let ids: BTreeSet<&String> = checks.iter().map(|check| &check.id).collect();
        state.retain_checks(NODE, |old| !old.from_file || ids.contains(&old.definition.id));
        for check in checks {
            if !is_running(state, NODE, &check) {
                let recorded = offered.health(NODE, &check.id);
                let recorded = recorded.or_else(|| state.mirror.status(NODE, &check.id));
                self.run(state, Arc::new(check), NODE, true, recorded);
            }
        }
    }
}

/// Whether the service of a file is in use as it is defined.
fn is_registered(state: &State, Definition { service, checks }: &Definition) -> bool {
    state.service(&service.id).as_ref() == Some(service)
        && state.checks_of(&service.id).filter(|it| it.from_file).count() == checks.len()
        && checks.iter().all(|check| is_running(state, &service.id, check))
}

fn is_running(state: &State, owner: &str, check: &CheckDefinition) -> bool {
    let running = state.checks().get(&check.id);
    running.is_some_and(|it| it.from_file && it.owner == owner && *it.definition == *check)
}
