//! The answers of Consul's API about nodes, services and checks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// An element of `/v1/health/service/NAME`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HealthEntry {
    pub node: Node,
    pub service: Service,
    pub checks: Vec<Check>,
    /// The agent may be cut off from the node, and shows the instance as it last was.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub last_known: bool,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Node")]
    pub name: String,
    pub address: String,
    pub datacenter: String,
    pub tagged_addresses: BTreeMap<String, String>,
    pub meta: BTreeMap<String, String>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    #[serde(rename = "ID")]
    pub id: String,
    #[serde(rename = "Service")]
    pub name: String,
    pub tags: Vec<String>,
    pub address: String,
    pub tagged_addresses: BTreeMap<String, Address>,
    pub meta: BTreeMap<String, String>,
    pub port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<NamedPort>,
    pub weights: Weights,
    pub enable_tag_override: bool,
    /// As it was registered, like `connect`.
    pub proxy: Map<String, Value>,
    pub connect: Map<String, Value>,
    pub peer_name: String,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NamedPort {
    pub name: String,
    pub port: u16,
    pub default: bool,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Address {
    pub address: String,
    pub port: u16,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    pub passing: u16,
    pub warning: u16,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Check {
    pub node: String,
    #[serde(rename = "CheckID")]
    pub id: String,
    pub name: String,
    pub status: String,
    pub notes: String,
    pub output: String,
    #[serde(rename = "ServiceID")]
    pub service_id: String,
    pub service_name: String,
    pub service_tags: Vec<String>,
    #[serde(rename = "Type")]
    pub kind: String,
    /// Only the agent of the check knows this, and `timeout`.
    pub interval: String,
    pub timeout: String,
    pub exposed_port: u16,
    /// As it was registered for an external service.
    pub definition: Map<String, Value>,
    pub create_index: u64,
    pub modify_index: u64,
}

/// An element of `/v1/catalog/service/NAME`: a service with its node, in one flat object.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct CatalogEntry {
    #[serde(rename = "ID")]
    id: String,
    node: String,
    address: String,
    datacenter: String,
    tagged_addresses: BTreeMap<String, String>,
    node_meta: BTreeMap<String, String>,
    service_kind: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: String,
    service_tags: Vec<String>,
    service_address: String,
    service_tagged_addresses: BTreeMap<String, Address>,
    service_weights: Weights,
    service_meta: BTreeMap<String, String>,
    service_port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    service_ports: Vec<NamedPort>,
    service_socket_path: &'static str,
    service_enable_tag_override: bool,
    service_proxy: Map<String, Value>,
    service_connect: Map<String, Value>,
    service_locality: (),
    create_index: u64,
    modify_index: u64,
}

/// `/v1/catalog/node/NAME` with services by id, and `/v1/catalog/node-services/NAME` with a list.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeServices<S> {
    pub node: Option<Node>,
    pub services: Option<S>,
}

impl From<&tidings::services::NamedPort> for NamedPort {
    fn from(named: &tidings::services::NamedPort) -> NamedPort {
        NamedPort { name: named.name.clone(), port: named.port, default: named.is_default }
    }
}

impl CatalogEntry {
    pub fn new(node: Node, service: Service) -> CatalogEntry {
        CatalogEntry {
            id: node.id,
            node: node.name,
            address: node.address,
            datacenter: node.datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: service.kind,
            service_id: service.id,
            service_name: service.name,
            service_tags: service.tags,
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses,
            service_weights: service.weights,
            service_meta: service.meta,
            service_port: service.port,
            service_ports: service.ports,
            service_socket_path: "",
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: service.proxy,
            service_connect: service.connect,
            service_locality: (),
            create_index: service.create_index,
            modify_index: service.modify_index,
        }
    }
}
