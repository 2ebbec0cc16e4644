//! The fields of Consul's answers that can be read from a packed service. A filter that names no
//! others drops an instance before it is unpacked.

use std::collections::BTreeMap;

use serde::Serialize;
use tidings::services::{Health, PackedInstance, PackedService};

use super::filter::Element;
use crate::server::message::streamed;

/// The fields that [`checks_of`] has.
pub(super) const OF_OWNER: &str = "Node ServiceID ServiceName ServiceTags";

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Service<'a, T, M> {
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: T,
    meta: M,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Node<'a> {
    node: &'a str,
    meta: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct HealthEntry<'a, S> {
    node: Node<'a>,
    service: S,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Check<'a, T> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    id: &'a str,
    status: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: T,
}

/// The fields that the outline of such an element has.
pub(super) fn fields(element: Element) -> &'static str {
    match element {
        Element::Service => "ID Service Tags Meta",
        Element::Check => "Node CheckID Status ServiceID ServiceName ServiceTags",
        Element::HealthEntry => {
            "Node.Node Node.Meta Service.ID Service.Service Service.Tags Service.Meta"
        }
        Element::Node | Element::CatalogEntry | Element::Member | Element::Event => "",
    }
}

pub(super) fn service<'a>(id: &'a str, packed: &'a PackedService) -> impl Serialize {
    let (tags, meta) = (streamed::list(packed.tags()), streamed::object(packed.meta()));
    Service { id, service: packed.name(), tags, meta }
}

pub(super) fn health_entry(instance: &PackedInstance) -> impl Serialize {
    let node = Node { node: &instance.host.name, meta: &instance.host.tags };
    HealthEntry { node, service: service(instance.id(), &instance.service) }
}

pub(super) fn check<'a>(
    node: &'a str,
    (service_id, packed): (&'a str, &'a PackedService),
    (id, health): (&'a str, Health),
) -> impl Serialize {
    let (service_name, service_tags) = (packed.name(), streamed::list(packed.tags()));
    Check { node, id, status: health.as_str(), service_id, service_name, service_tags }
}

/// What all checks of a service have in common.
pub(super) fn checks_of<'a>(
    node: &'a str,
    id: &'a str,
    packed: &'a PackedService,
) -> impl Serialize {
    check(node, (id, packed), ("", Health::Passing))
}
