//! Counts the services of the cluster by their health. Only the first call reads the whole catalog.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::NodeId;
use tidings::services::change_log::Followed;
use tidings::services::{Health, PackedInstance};
use tidings_server::api::overview::FailingChecks;
use tidings_server::checks::is_maintenance;
use tidings_server::verdict::facts::Services;

use crate::server::App;
use crate::server::caches::materialized::Incremental;

/// Among many instances, a few always fail. Below this share, they are no problem of the verdict.
const AILING_PERCENT_MIN: usize = 5;

/// The health of all services.
#[derive(Default)]
pub(super) struct ServiceCounts {
    /// Indexed by [`Health`].
    pub(super) instances: [usize; 3],
    pub(super) available: usize,
    /// Services that still work, but have a critical check on a live node. Instances on failed
    /// members do not count, because `tidings_members` already shows that fault.
    pub(super) degraded: usize,
    /// Services with only critical instances.
    pub(super) unavailable: Vec<String>,
    /// How many of those have no instance on a live member.
    pub(super) stranded: usize,
    /// The others of which enough checks warn or fail.
    pub(super) ailing: Vec<String>,
    /// Services with an instance that does not pass, for whatever reason.
    pub(super) unhealthy: usize,
    pub(super) failing_checks: FailingChecks,
}

/// What the counts need to know of one instance.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum InstanceState {
    Checked(Health),
    /// It has this health, but its operator knows.
    InMaintenance(Health),
    OnFailedHost,
}

#[derive(Default)]
struct Tally {
    services: BTreeMap<Arc<str>, BTreeMap<InstanceState, usize>>,
    /// The number of instances that do not pass, by host.
    unhealthy: BTreeMap<NodeId, usize>,
}

impl ServiceCounts {
    pub(super) fn facts(&self) -> Services {
        Services {
            total: self.total(),
            unavailable: self.unavailable.clone(),
            stranded: self.stranded,
            ailing: self.ailing.clone(),
            instances: self.instances.iter().sum(),
            failing_checks: self.failing_checks,
        }
    }

    pub(super) fn of(app: &App) -> ServiceCounts {
        let mut counts = ServiceCounts::default();
        with_tally(app, |tally| {
            tally.services.iter().for_each(|(name, states)| counts.add(name, states));
        });
        counts.failing_checks.nodes = ailing_nodes(app);
        counts
    }

    pub(super) fn total(&self) -> usize {
        self.available + self.degraded + self.unavailable.len()
    }

    /// Takes the number of instances in each state that a service has.
    pub(super) fn add(&mut self, name: &str, instances: &BTreeMap<InstanceState, usize>) {
        for (state, count) in instances {
            self.instances[state.health() as usize] += count;
        }

        let states = || instances.keys().copied();
        let serves = states().any(|state| state.health() != Health::Critical);
        let check_fails = states().any(|state| {
            state.health() == Health::Critical && state != InstanceState::OnFailedHost
        });
        match serves {
            true if check_fails => self.degraded += 1,
            true => self.available += 1,
            false => {
                self.unavailable.push(name.to_owned());
                self.stranded += usize::from(!check_fails);
            }
        }

        self.unhealthy += usize::from(states().any(|state| state.health() != Health::Passing));

        let all: usize = instances.values().sum();
        let ailing: usize =
            instances.iter().filter(|(state, _)| state.ails()).map(|(_, count)| count).sum();
        self.failing_checks.instances += ailing;
        if serves && ailing * 100 >= all * AILING_PERCENT_MIN {
            self.ailing.push(name.to_owned());
        }
    }
}

/// The hosts with an instance that does not pass, in order.
pub(super) fn unhealthy_hosts(app: &App) -> Vec<NodeId> {
    with_tally(app, |tally| tally.unhealthy.keys().copied().collect())
}

/// The live members and the external nodes of which an own check warns or fails.
fn ailing_nodes(app: &App) -> usize {
    app.catalog.count_nodes_with(|checks| {
        checks.iter().any(|check| check.health != Health::Passing)
            && !checks.iter().any(|check| is_maintenance(&check.id))
    })
}

fn with_tally<R>(app: &App, read: impl FnOnce(&Tally) -> R) -> R {
    app.materialized.of_instances_in_turn("", &app.catalog, InstanceState::of, read)
}

impl InstanceState {
    fn of(instance: &PackedInstance) -> InstanceState {
        let of_host = instance.host.checks.iter().map(|check| check.id.as_str());
        let checks = || instance.service.results().map(|(id, _)| id).chain(of_host);
        match instance.health {
            _ if !instance.host.alive => InstanceState::OnFailedHost,
            Health::Passing => InstanceState::Checked(Health::Passing),
            health if checks().any(is_maintenance) => InstanceState::InMaintenance(health),
            health => InstanceState::Checked(health),
        }
    }

    fn health(self) -> Health {
        match self {
            InstanceState::Checked(health) | InstanceState::InMaintenance(health) => health,
            InstanceState::OnFailedHost => Health::Critical,
        }
    }

    /// Maintenance is intended, and a failed member is a problem of its own.
    fn ails(self) -> bool {
        matches!(self, InstanceState::Checked(health) if health != Health::Passing)
    }
}

impl Incremental for Tally {
    type Part = InstanceState;
    const FOLLOWED: Followed = Followed::Everything;

    fn add(&mut self, instance: &Arc<PackedInstance>, state: InstanceState) {
        let states = self.services.entry(instance.service.name().into()).or_default();
        *states.entry(state).or_default() += 1;

        if state.health() != Health::Passing {
            *self.unhealthy.entry(instance.host.id).or_default() += 1;
        }
    }

    fn remove(&mut self, instance: &Arc<PackedInstance>, state: InstanceState) {
        let name = instance.service.name();
        let states = self.services.get_mut(name).expect("it was added");
        count_down(states, &state);
        if states.is_empty() {
            self.services.remove(name);
        }

        if state.health() != Health::Passing {
            count_down(&mut self.unhealthy, &instance.host.id);
        }
    }

    fn weight(&self) -> usize {
        self.services.len() + self.unhealthy.len()
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    let count = counts.get_mut(key).expect("it was added");
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
}
