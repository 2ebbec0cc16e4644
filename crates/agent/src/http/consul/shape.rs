//! The JSON of Consul for nodes, services and checks. All endpoints take it from here.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::{Value, json};
use tidings::services::{Check, Health, Host, Instance};
use tidings::{Member, NodeId, Service, Status};
use tidings_settings::duration;

use crate::checks::CheckView;

/// A node, whether it offers services or not.
pub(super) struct NodeFacts<'a> {
    id: NodeId,
    name: &'a str,
    addr: SocketAddr,
    tags: &'a BTreeMap<String, String>,
    alive: bool,
}

impl<'a> From<&'a Host> for NodeFacts<'a> {
    fn from(host: &'a Host) -> NodeFacts<'a> {
        let Host { id, name, addr, tags, alive, .. } = host;
        NodeFacts { id: *id, name, addr: *addr, tags, alive: *alive }
    }
}

impl<'a> From<&'a Member> for NodeFacts<'a> {
    fn from(member: &'a Member) -> NodeFacts<'a> {
        let Member { id, name, addr, tags, status, .. } = member;
        NodeFacts { id: *id, name, addr: *addr, tags, alive: *status != Status::Failed }
    }
}

pub(super) fn node(facts: &NodeFacts<'_>, datacenter: &str) -> Value {
    let address = facts.addr.ip().to_string();
    let own = |(name, _): &(&String, &String)| !name.starts_with('.');
    json!({
        "ID": uuid(facts.id.as_u128()),
        "Node": facts.name,
        "Address": address,
        "Datacenter": datacenter,
        "TaggedAddresses": node_addresses(&address),
        "Meta": facts.tags.iter().filter(own).collect::<BTreeMap<_, _>>(),
        "CreateIndex": 1,
        "ModifyIndex": 1,
    })
}

fn node_addresses(address: &str) -> Value {
    let family = if address.contains(':') { "ipv6" } else { "ipv4" };
    json!({
        "lan": address,
        format!("lan_{family}"): address,
        "wan": address,
        format!("wan_{family}"): address,
    })
}

pub(super) fn service(service: &Service, created: u64, modified: u64) -> Value {
    json!({
        "ID": service.id,
        "Service": service.name,
        "Tags": service.tags,
        "Address": service.address,
        "TaggedAddresses": service_addresses(service),
        "Meta": service.meta,
        "Port": service.port,
        "Weights": weights(service),
        "EnableTagOverride": false,
        "Proxy": {},
        "Connect": {},
        "PeerName": "",
        "CreateIndex": created,
        "ModifyIndex": modified,
    })
}

fn service_addresses(service: &Service) -> Value {
    let address = |(tag, (address, port)): (&String, &(String, u16))| {
        (tag.clone(), json!({ "Address": address, "Port": port }))
    };
    service.tagged_addresses.iter().map(address).collect::<serde_json::Map<_, _>>().into()
}

fn weights(service: &Service) -> Value {
    json!({ "Passing": service.weights.passing, "Warning": service.weights.warning })
}

/// An element of `/v1/catalog/service/NAME`.
pub(super) fn catalog_entry(instance: &Instance, datacenter: &str) -> Value {
    let (host, service) = (node(&NodeFacts::from(&*instance.host), datacenter), &instance.service);
    json!({
        "ID": host["ID"],
        "Node": host["Node"],
        "Address": host["Address"],
        "Datacenter": datacenter,
        "TaggedAddresses": host["TaggedAddresses"],
        "NodeMeta": host["Meta"],
        "ServiceKind": "",
        "ServiceID": service.id,
        "ServiceName": service.name,
        "ServiceTags": service.tags,
        "ServiceAddress": service.address,
        "ServiceTaggedAddresses": service_addresses(service),
        "ServiceWeights": weights(service),
        "ServiceMeta": service.meta,
        "ServicePort": service.port,
        "ServiceSocketPath": "",
        "ServiceEnableTagOverride": false,
        "ServiceProxy": {},
        "ServiceConnect": {},
        "ServiceLocality": null,
        "CreateIndex": instance.created,
        "ModifyIndex": instance.modified,
    })
}

/// An element of `/v1/health/service/NAME`.
pub(super) fn health_entry(instance: &Instance, datacenter: &str) -> Value {
    let facts = NodeFacts::from(&*instance.host);
    let mut checks = node_checks(&facts, &instance.host.checks);
    checks.extend(service_checks(instance));
    json!({
        "Node": node(&facts, datacenter),
        "Service": service(&instance.service, instance.created, instance.modified),
        "Checks": checks,
    })
}

/// The checks of a node itself. The first says whether the node is alive; it has Consul's name.
pub(super) fn node_checks(facts: &NodeFacts<'_>, checks: &[Check]) -> Vec<Value> {
    let mut alive = Check::new("serfHealth");
    "Serf Health Status".clone_into(&mut alive.name);
    alive.kind = String::new();
    alive.health = if facts.alive { Health::Passing } else { Health::Critical };
    let output = match facts.alive {
        true => "Agent alive and reachable",
        false => "Agent not live or unreachable",
    };
    let others = checks.iter().map(|own| check(facts.name, own, "", None));
    std::iter::once(check(facts.name, &alive, output, None)).chain(others).collect()
}

/// The checks of one service. Their output stays with the owner.
pub(super) fn service_checks(instance: &Instance) -> Vec<Value> {
    let (node, service) = (&instance.host.name, &instance.service);
    service.checks.iter().map(|own| check(node, own, "", Some(service))).collect()
}

/// A check of this agent, with its output.
pub(super) fn own_check(node: &str, view: &CheckView) -> Value {
    let mut value = check(node, &view.check, &view.output, view.service.as_ref());
    value["Interval"] = json!(duration::show(view.interval));
    value["Timeout"] = json!(duration::show(view.timeout));
    value
}

fn check(node: &str, check: &Check, output: &str, service: Option<&Service>) -> Value {
    json!({
        "Node": node,
        "CheckID": check.id,
        "Name": check.name,
        "Status": check.health.as_str(),
        "Notes": check.notes,
        "Output": output,
        "ServiceID": service.map_or("", |service| &service.id),
        "ServiceName": service.map_or("", |service| &service.name),
        "ServiceTags": service.map_or(&[][..], |service| &service.tags),
        "Type": check.kind,
        "Interval": "",
        "Timeout": "",
        "ExposedPort": 0,
        "Definition": {},
        "CreateIndex": 1,
        "ModifyIndex": 1,
    })
}

pub(super) fn uuid(number: u128) -> String {
    let hex = format!("{number:032x}");
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}
