//! `/v1/health/state`: the checks of all nodes and services that have some result. Only the first
//! request reads the whole catalog.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::Arc;

use tidings::services::change_log::Followed;
use tidings::services::last_known::BehindCut;
use tidings::services::{Host, PackedInstance};
use tidings_server::api::catalog::Check;

use super::selection::{Outcome, Selection};
use super::{outline, shape};
use crate::server::ApiError;
use crate::server::caches::digests;
use crate::server::caches::materialized::Incremental;

/// The wanted checks of all instances.
#[derive(Default)]
struct ServiceChecks {
    /// By the address of the instance, which is unique while it is held here.
    wanted: HashMap<usize, Vec<Listed>>,
    /// The number of instances that the caller may not see.
    hidden: usize,
}

/// A check that is described only when its turn comes, because each repeats the tags of its service.
#[derive(Clone)]
pub(super) enum Listed {
    OfNode(Arc<Host>, Box<Check>),
    /// With the place of the check in its service.
    OfService(Arc<PackedInstance>, usize),
}

/// All checks with this result, or `any`. Consul also knows the state `unknown`, which none has.
pub(super) fn state(wanted: &Selection<'_>) -> Result<Vec<u8>, ApiError> {
    let mut checks = wanted.of_all_nodes(|host| node_checks(wanted, host));

    let read = |all: &ServiceChecks| {
        wanted.caller.noting(all.hidden == 0);
        // With this estimate, a long list goes straight to the right lane.
        if wanted.may_describe(all.wanted.len()) {
            checks.extend(all.wanted.values().flatten().cloned());
        }
    };
    wanted.of_all_instances(|instance| service_checks(wanted, instance), read);

    sort_by_host(&mut checks);
    let checks = wanted.nearest_first(checks, |check| check.host().id);
    wanted.list_admitted(checks.into_iter().map(|check| check.describe(wanted)))
}

fn node_checks(wanted: &Selection<'_>, host: &Arc<Host>) -> Vec<Listed> {
    let mut checks = shape::node_checks(host);
    checks.retain(|check| has_state(wanted, &check.status) && wanted.keeps(|| check));
    checks.into_iter().map(|check| Listed::OfNode(Arc::clone(host), check.into())).collect()
}

/// The places of the wanted checks of an instance.
fn service_checks(wanted: &Selection<'_>, instance: &PackedInstance) -> Outcome<Vec<usize>> {
    // Such a host is no member yet, so no list of nodes has it either.
    if instance.host.behind_cut == Some(BehindCut::Unlisted) || !wanted.admits_node(&instance.host)
    {
        return Outcome::Unwanted;
    }
    if !wanted.may_read(instance) {
        return Outcome::Hidden;
    }
    if !wanted.sees_instance(instance) {
        return Outcome::Unwanted; // the meter has ended the job
    }

    let unpacked = LazyCell::new(|| instance.unpack());
    let is_admitted = |&(place, result): &(usize, _)| {
        let service = (instance.id(), &instance.service);
        let describe = || shape::service_check(&unpacked, &unpacked.service.checks[place]);
        wanted.keeps_by(|| outline::check(&instance.host.name, service, result), describe)
    };
    let results = instance.service.results().enumerate();
    let fitting = results.filter(|(_, (_, health))| has_state(wanted, health.as_str()));
    let places = Vec::from_iter(fitting.filter(is_admitted).map(|(place, _)| place));

    if places.is_empty() { Outcome::Unwanted } else { Outcome::Wanted(places) }
}

fn has_state(wanted: &Selection<'_>, status: &str) -> bool {
    wanted.name.eq_ignore_ascii_case("any") || wanted.name.eq_ignore_ascii_case(status)
}

/// Consul's order: by the names of nodes and the ids of checks, both in any letter case. The sort is
/// stable, so the checks of one node or instance keep their order if their ids are equal.
fn sort_by_host(checks: &mut [Listed]) {
    checks.sort_by_cached_key(|check| {
        let Host { name, external, id, .. } = check.host();
        let host = (name.to_lowercase(), external.is_some(), name.clone(), *id);
        let service = match check {
            Listed::OfNode(..) => None,
            Listed::OfService(instance, _) => Some(instance.id().to_owned()),
        };
        (host, check.id().to_lowercase(), service)
    });
}

impl Listed {
    /// The check with its digest.
    pub(super) fn describe(self, wanted: &Selection<'_>) -> (Check, u64) {
        match self {
            Listed::OfNode(host, check) => {
                let digest = wanted.digest(|| digests::node_check(&host, &check.id));
                (*check, digest)
            }
            Listed::OfService(packed, place) => {
                let instance = packed.unpack();
                let check = &instance.service.checks[place];
                let digest = wanted.digest(|| digests::service_check(&instance, &check.id));
                (shape::service_check(&instance, check), digest)
            }
        }
    }

    pub(super) fn id(&self) -> &str {
        match self {
            Listed::OfNode(_, check) => &check.id,
            Listed::OfService(instance, place) => {
                let (id, _) = instance.service.results().nth(*place).expect("it has this check");
                id
            }
        }
    }

    fn host(&self) -> &Host {
        match self {
            Listed::OfNode(host, _) => host,
            Listed::OfService(instance, _) => &instance.host,
        }
    }
}

impl Incremental for ServiceChecks {
    type Part = Outcome<Vec<usize>>;
    const FOLLOWED: Followed = Followed::Everything;

    fn add(&mut self, instance: &Arc<PackedInstance>, part: Self::Part) {
        match part {
            Outcome::Hidden => self.hidden += 1,
            Outcome::Unwanted => {}
            Outcome::Wanted(places) => {
                let listed = |place| Listed::OfService(Arc::clone(instance), place);
                let checks = places.into_iter().map(listed).collect();
                self.wanted.insert(Arc::as_ptr(instance).addr(), checks);
            }
        }
    }

    fn remove(&mut self, instance: &Arc<PackedInstance>, part: Self::Part) {
        match part {
            Outcome::Hidden => self.hidden -= 1,
            Outcome::Unwanted => {}
            Outcome::Wanted(_) => {
                self.wanted.remove(&Arc::as_ptr(instance).addr()).expect("it was added");
                // Otherwise each read would pay for the most checks that ever failed at once.
                self.wanted.shrink_to(4 * self.wanted.len());
            }
        }
    }

    fn weight(&self) -> usize {
        self.wanted.len()
    }
}
