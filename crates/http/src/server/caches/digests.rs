//! The digests of nodes, instances and checks, from which hashed indexes are made.
//!
//! They leave out what only one agent knows: its indexes, and the outputs of its checks.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::Serialize;
use tidings::Service;
use tidings::services::{Check, Host, Instance, Names, PackedListing};
use tidings_server::acl::Resource;

use crate::server::Caller;
use crate::server::caches::indexes::digest;
use crate::server::work::Meter;

/// The steps to hash one item.
pub(crate) const HASHING_STEPS: usize = 500;
/// Those to find that it is hashed already, or that a caller may see it.
const FINDING_STEPS: usize = 10;

/// The digests of all registrations by the name of their service, so that each is hashed once.
#[derive(Default)]
pub(crate) struct Registrations(Mutex<HashMap<Arc<str>, Arc<HashedService>>>);

struct HashedService {
    listing: Arc<PackedListing>,
    /// One for each instance that has exactly this name.
    digests: Vec<u64>,
    sum: u64,
}

/// A node without its health.
pub(crate) fn node(host: &Host) -> u64 {
    let external = host.external.as_ref().map(|node| (&node.id, &node.tagged_addresses));
    of(&(host.id.as_u128(), &host.name, host.address(), &host.tags, external))
}

/// An instance without its health.
pub(crate) fn registration(instance: &Instance) -> u64 {
    let Service {
        id,
        name,
        tags,
        address,
        port,
        ports,
        meta,
        tagged_addresses,
        weights,
        checks: _,
        kind,
        enable_tag_override,
        proxy,
        connect,
    } = &*instance.service;
    let endpoint = (address, port, tagged_addresses, weights.passing, weights.warning);
    let rest = (kind, enable_tag_override, proxy, connect);
    let without_ports = of(&(node(&instance.host), id, name, tags, meta, endpoint, rest));

    // A service without named ports has no bytes for them, so its digest is the same at all agents.
    ports.iter().fold(without_ports, |sum, own| of(&(sum, &own.name, own.port, own.is_default)))
}

/// An instance with its health.
pub(crate) fn instance(instance: &Instance) -> u64 {
    let Instance { host, service, .. } = instance;
    let sum =
        |checks: &[Check]| checks.iter().map(|own| check(host, own)).fold(0, u64::wrapping_add);
    let digest = of(&(registration(instance), host.alive, sum(&host.checks), sum(&service.checks)));
    with_suspicion(host, digest)
}

/// The same if the lookup shows its host as critical before the verdict.
pub(crate) fn held_back(suspect: &Instance) -> u64 {
    of(&(instance(suspect), "held back"))
}

/// It follows the whole instance, as its `ModifyIndex` does. Some proxies watch only the checks to
/// learn of a new port.
pub(crate) fn service_check(owner: &Instance, id: &str) -> u64 {
    of(&(instance(owner), id))
}

/// The only check that a host does not list itself says whether it is alive.
pub(crate) fn node_check(host: &Host, id: &str) -> u64 {
    let own = host.checks.iter().find(|own| own.id == id);
    let is_in_doubt = !host.alive && host.behind_cut.is_some();
    let liveness = || with_suspicion(host, if is_in_doubt { 2 } else { host.alive.into() });
    of(&(&host.name, own.map_or_else(liveness, |own| check(host, own))))
}

/// Any other host adds nothing to the digest.
fn with_suspicion(host: &Host, digest: u64) -> u64 {
    if host.is_suspect() { of(&(digest, "suspect")) } else { digest }
}

pub(crate) fn of(value: &impl Serialize) -> u64 {
    digest(&[&serde_json::to_vec(value).expect("the keys of its maps are text")])
}

impl Registrations {
    /// The sum for the instances of a service on the nodes that the caller sees. `None` if the
    /// meter has ended the job.
    pub(crate) fn sum(
        &self,
        name: &Arc<str>,
        listing: Arc<PackedListing>,
        caller: &Caller,
        meter: &Meter,
    ) -> Option<u64> {
        let known = self.0.lock().get(name).cloned();
        let hashed = match known {
            Some(known) if Arc::ptr_eq(&known.listing, &listing) => known,
            earlier => {
                let hashed =
                    Arc::new(HashedService::new(name, listing, earlier.as_deref(), meter)?);
                self.0.lock().insert(Arc::clone(name), Arc::clone(&hashed));
                hashed
            }
        };
        if caller.sees_all(Resource::Node) {
            return Some(hashed.sum);
        }

        meter.allows(hashed.digests.len() * FINDING_STEPS).then(|| {
            let all = hashed.listing.named(name).zip(&hashed.digests);
            all.filter(|(instance, _)| {
                caller.rights().may_read(Resource::Node, &instance.host.name)
            })
            .fold(0_u64, |sum, (_, digest)| sum.wrapping_add(*digest))
        })
    }

    /// Forgets the services that are gone, once they are the majority.
    pub(crate) fn sweep(&self, names: &Names) {
        let mut services = self.0.lock();
        if services.len() > 2 * names.tags.len() {
            services.retain(|name, _| names.tags.contains_key(name));
        }
    }
}

impl HashedService {
    fn new(
        name: &str,
        listing: Arc<PackedListing>,
        earlier: Option<&HashedService>,
        meter: &Meter,
    ) -> Option<HashedService> {
        meter.allows(listing.instances.len() * FINDING_STEPS).then_some(())?;
        // The earlier listing holds its instances, so no new one can have the address of one.
        let known: HashMap<_, _> = earlier
            .iter()
            .flat_map(|earlier| earlier.listing.named(name).map(Arc::as_ptr).zip(&earlier.digests))
            .collect();

        let digests = listing.named(name).map(|instance| match known.get(&Arc::as_ptr(instance)) {
            Some(digest) => Some(**digest),
            None => meter.allows(HASHING_STEPS).then(|| registration(&instance.unpack())),
        });
        let digests: Vec<u64> = digests.collect::<Option<_>>()?;
        let sum = digests.iter().copied().fold(0, u64::wrapping_add);
        Some(HashedService { listing, digests, sum })
    }
}

fn check(host: &Host, check: &Check) -> u64 {
    let Check { id, name, health, notes, kind, output, definition } = check;
    // The agent of a member shows outputs that it sends to nobody.
    let output = host.external.is_some().then_some(output);
    of(&(id, name, health.as_str(), notes, kind, output, definition))
}
