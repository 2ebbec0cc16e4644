//! Describes nodes, services and checks as Consul does. All endpoints take them from here.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::Map;
use tidings::Service;
use tidings::services::last_known::BehindCut;
use tidings::services::{Check, Health, Host, Instance};
use tidings_server::api::catalog as api;
use tidings_server::checks::CheckView;
use tidings_server::document::go_types::{CONNECT, DEFINITION, PROXY};
use tidings_settings::duration;

const SERF_HEALTH: &str = "serfHealth";

pub(super) fn node(host: &Host, datacenter: &str) -> api::Node {
    let address = host.address();
    let tagged_addresses = match &host.external {
        Some(external) => external.tagged_addresses.clone(),
        None => {
            let tags = ["lan", "wan"].into_iter().chain(tags_of(host.addr.ip()));
            tags.map(|tag| (tag.to_owned(), address.clone())).collect()
        }
    };
    api::Node {
        id: node_id(host),
        name: host.name.clone(),
        address,
        datacenter: datacenter.to_owned(),
        tagged_addresses,
        meta: host.tags.clone(),
        create_index: 1,
        modify_index: 1,
    }
}

/// Empty for an external node that was registered without one.
pub(super) fn node_id(host: &Host) -> String {
    host.external.as_ref().map_or_else(|| uuid(host.id.as_u128()), |node| node.id.clone())
}

/// A service of an agent, which tags the address of the service by its family.
pub(super) fn service(service: &Service, created: u64, modified: u64) -> api::Service {
    let mut described = as_registered(service, created, modified);
    for tag in service.address.parse().map(tags_of).into_iter().flatten() {
        let own = || api::Address { address: service.address.clone(), port: service.port };
        described.tagged_addresses.entry(tag.to_owned()).or_insert_with(own);
    }
    described
}

/// The service of an instance. Its indexes do not follow its health.
pub(super) fn offered(instance: &Instance) -> api::Service {
    let describe = if instance.host.external.is_some() { as_registered } else { service };
    describe(&instance.service, instance.created, instance.registered)
}

pub(super) fn catalog_entry(instance: &Instance, datacenter: &str) -> api::CatalogEntry {
    api::CatalogEntry::new(node(&instance.host, datacenter), offered(instance))
}

pub(super) fn health_entry(instance: &Instance, datacenter: &str) -> api::HealthEntry {
    let mut checks = node_checks(&instance.host);
    checks.extend(service_checks(instance));
    api::HealthEntry {
        node: node(&instance.host, datacenter),
        service: offered(instance),
        checks,
        last_known: is_last_known(&instance.host),
    }
}

/// An instance on a suspect, for a lookup that has better ones.
pub(super) fn held_back_entry(instance: &Instance, datacenter: &str) -> api::HealthEntry {
    let mut entry = health_entry(instance, datacenter);
    let of_node = entry.checks.iter_mut().filter(|check| check.service_id.is_empty());
    for check in of_node.filter(|check| check.id == SERF_HEALTH) {
        check.status = Health::Critical.as_str().to_owned();
    }
    entry
}

fn is_last_known(host: &Host) -> bool {
    host.behind_cut == Some(BehindCut::Restored)
}

/// The checks of a node itself. A member has one that says whether it is alive.
pub(super) fn node_checks(host: &Host) -> Vec<api::Check> {
    let alive = host.external.is_none().then(|| {
        let (health, output) = match host.alive {
            true if is_last_known(host) => (Health::Passing, "Last known state: agent unreachable"),
            // A proxy that waits for a change of any check then looks up its services again.
            true if host.is_suspect() => (Health::Passing, "Agent suspected to be unreachable"),
            true => (Health::Passing, "Agent alive and reachable"),
            // The same holds when the doubt ends, and the last known instances leave the lookups.
            false if host.behind_cut.is_some() => (Health::Critical, "Agent dead or partitioned"),
            false => (Health::Critical, "Agent not live or unreachable"),
        };
        let (name, output) = ("Serf Health Status".to_owned(), output.to_owned());
        Check { name, health, output, kind: String::new(), ..Check::new(SERF_HEALTH) }
    });
    let all = host.checks.iter().chain(&alive).map(|own| check(&host.name, own, None));
    sorted(all.map(|check| api::Check { create_index: 1, modify_index: 1, ..check }).collect())
}

pub(super) fn service_checks(instance: &Instance) -> Vec<api::Check> {
    sorted(instance.service.checks.iter().map(|own| service_check(instance, own)).collect())
}

pub(super) fn service_check(instance: &Instance, own: &Check) -> api::Check {
    let Instance { host, service, created, modified, .. } = instance;
    api::Check {
        create_index: *created,
        modify_index: *modified,
        ..check(&host.name, own, Some(service))
    }
}

/// Checks of one node in Consul's order.
fn sorted(mut checks: Vec<api::Check>) -> Vec<api::Check> {
    checks.sort_by_cached_key(|check| check.id.to_lowercase());
    checks
}

/// A check of this agent, with what only the agent knows.
pub(super) fn own_check(node: &str, view: &CheckView) -> api::Check {
    api::Check {
        output: view.output.clone(),
        interval: view.interval.map(duration::show_as_go).unwrap_or_default(),
        timeout: view.timeout.map(duration::show_as_go).unwrap_or_default(),
        ..check(node, &view.check, view.service.as_deref())
    }
}

pub(super) fn uuid(number: u128) -> String {
    let hex = format!("{number:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

pub(super) fn as_registered(service: &Service, created: u64, modified: u64) -> api::Service {
    let address = |(tag, (address, port)): (&String, &(String, u16))| {
        (tag.clone(), api::Address { address: address.clone(), port: *port })
    };
    let mut proxy = PROXY.shown(&service.proxy);
    for always in ["MeshGateway", "Expose"] {
        proxy.entry(always).or_insert_with(|| Map::new().into());
    }
    let weights = service.weights;
    api::Service {
        kind: service.kind.clone(),
        id: service.id.clone(),
        name: service.name.clone(),
        tags: service.tags.clone(),
        address: service.address.clone(),
        tagged_addresses: service.tagged_addresses.iter().map(address).collect::<BTreeMap<_, _>>(),
        meta: service.meta.clone(),
        port: service.port,
        ports: service.ports.iter().map(api::NamedPort::from).collect(),
        weights: api::Weights { passing: weights.passing, warning: weights.warning },
        enable_tag_override: service.enable_tag_override,
        proxy,
        connect: CONNECT.shown(&service.connect),
        peer_name: String::new(),
        create_index: created,
        modify_index: modified,
    }
}

pub(super) fn check(node: &str, check: &Check, service: Option<&Service>) -> api::Check {
    api::Check {
        node: node.to_owned(),
        id: check.id.clone(),
        name: check.name.clone(),
        status: check.health.as_str().to_owned(),
        notes: check.notes.clone(),
        output: check.output.clone(),
        service_id: service.map(|service| service.id.clone()).unwrap_or_default(),
        service_name: service.map(|service| service.name.clone()).unwrap_or_default(),
        service_tags: service.map(|service| service.tags.clone()).unwrap_or_default(),
        kind: check.kind.clone(),
        definition: DEFINITION.shown(&check.definition),
        ..api::Check::default()
    }
}

fn tags_of(ip: IpAddr) -> [&'static str; 2] {
    if ip.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] }
}
