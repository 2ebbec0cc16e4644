//! Runs one check again and again.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::Member;
use tidings::services::{Health, Subject};
use tokio::time::{Instant, sleep_until};

use super::attempt::NoResult;
use super::clock::Clock;
use super::{CheckDefinition, Probe, Registrar};
use crate::outbound::Targets;

/// Runs an alias or a periodic check, until it is aborted or the agent ends.
pub(super) async fn run(
    registrar: Weak<Registrar>,
    clock: Arc<Clock>,
    check: Arc<CheckDefinition>,
) {
    if let Probe::Alias { node, service } = &check.probe {
        return Box::pin(mirror(registrar, &check, node.as_deref(), service.as_deref())).await;
    }
    let mut due = Instant::now() + first_wait(&check.id, check.interval);
    loop {
        sleep_until(due).await;
        let running = clock.run();
        let paused = clock.paused();
        let (mut health, mut output) = probe_once(&check).await;
        if health == Health::Critical && clock.paused() > paused {
            (health, output) = probe_once(&check).await; // the pause can be the reason
        }
        drop(running);
        let Some(registrar) = registrar.upgrade() else { return };
        registrar.note(&check.id, health, output);
        drop(registrar);
        due = (due + check.interval).max(Instant::now());
    }
}

async fn probe_once(check: &CheckDefinition) -> (Health, String) {
    // No other agent runs this check, so an abstention would leave a dead service passing.
    let failed = |(NoResult::Refused(why) | NoResult::Shortage(why))| (Health::Critical, why);
    check.attempt(Targets::Any).await.unwrap_or_else(failed)
}

impl Registrar {
    /// The health of a service on a node, or of the node itself.
    async fn health_of(&self, node: Option<&str>, service: Option<&str>) -> (Health, String) {
        let name = node.unwrap_or(self.node.name()).to_owned();
        let wanted = name.clone();
        let member = self.node.query(move |view, _| view.member(&wanted)).await.ok().flatten();
        let alive = |member: &Member| member.status.is_live();
        let Some(member) = member.filter(alive) else {
            return (Health::Critical, format!("node {name} is not alive"));
        };
        let catalog = self.node.catalog();
        let Some(id) = service else {
            let checks = catalog.node_checks(member.id);
            let worst = checks.iter().map(|check| check.health).max();
            return (worst.unwrap_or(Health::Passing), format!("the health of node {name}"));
        };
        match catalog.packed_instance(member.id, id) {
            Some(instance) => (instance.health, format!("the health of {id} on {name}")),
            None => (Health::Critical, format!("node {name} has no service {id}")),
        }
    }
}

/// Gives a check the health of another service whenever that changes.
async fn mirror(
    registrar: Weak<Registrar>,
    check: &CheckDefinition,
    node: Option<&str>,
    service: Option<&str>,
) {
    let subscribe = |registrar: Arc<Registrar>| {
        let node = node.unwrap_or(registrar.node.name());
        let subject = service.map_or(Subject::Host(node), |id| Subject::Instance(node, id));
        registrar.node.catalog().subscribe(subject)
    };
    let Some(mut changes) = registrar.upgrade().map(subscribe) else { return };
    loop {
        changes.borrow_and_update();
        let Some(registrar) = registrar.upgrade() else { return };
        let (health, output) = registrar.health_of(node, service).await;
        registrar.note(&check.id, health, output);
        drop(registrar);
        if changes.changed().await.is_err() {
            return; // the node has stopped
        }
    }
}

/// Checks that were registered together do not all run at the same moment.
pub(super) fn first_wait(name: &str, interval: Duration) -> Duration {
    interval.min(FIRST_WAIT_MAX).mul_f64(part_of(name))
}

/// A number from 0 to 1 that depends on the name.
fn part_of(name: &str) -> f64 {
    f64::from(blake3::hash(name.as_bytes()).as_bytes()[0]) / 256.0
}

/// The first run comes within this time.
const FIRST_WAIT_MAX: Duration = Duration::from_secs(1);
