//! Turns the answer of a route into the input of a watch script.
//!
//! Consul passes the answer through the types of its Go client, which changes the order of the fields
//! and the empty ones. Scripts that use `grep` or `cut` depend on both.

use serde_json::Value;

use self::Field::{Nested, NestedIfAny, NodeMeta, NullIfEmpty, Optional, Or, Plain};
use crate::config::watch::Kind;

/// One line of JSON. `answer` is null if no key was found.
pub(super) fn input(kind: Kind, answer: &Value) -> String {
    let json = match kind {
        Kind::Key => written(&answer[0], KEY),
        Kind::Prefix => written(answer, KEY),
        Kind::Services => answer.to_string(),
        Kind::Nodes => written(answer, NODE),
        Kind::Service => written(answer, INSTANCE),
        Kind::Checks => written(answer, CHECK),
        Kind::Event => written(answer, EVENT),
    };
    let escape = |json: String, it: char| json.replace(it, &format!("\\u{:04x}", u32::from(it)));
    ['<', '>', '&', '\u{2028}', '\u{2029}'].into_iter().fold(json, escape) + "\n"
}

/// The names of fields in their order, and how each is written.
type Layout = &'static [(&'static str, Field)];

enum Field {
    Plain,
    /// Left out if it is empty.
    Optional,
    NullIfEmpty,
    /// The same for an external node without an ID. In Consul, a member always has metadata.
    NodeMeta,
    /// This JSON stands for a missing value.
    Or(&'static str),
    Nested(Layout),
    /// The same, but left out if it is missing.
    NestedIfAny(Layout),
}

fn written(value: &Value, layout: Layout) -> String {
    let field = |name: &str, how: &Field| {
        let (lacks_id, value) = (value["ID"] == "", &value[name]);
        let is_empty = value.is_null() || value.as_object().is_some_and(|it| it.is_empty());
        let json = match how {
            Optional | NestedIfAny(_) if is_empty => return None,
            NullIfEmpty if is_empty => "null".to_owned(),
            NodeMeta if is_empty && lacks_id => "null".to_owned(),
            Or(missing) if value.is_null() => (*missing).to_owned(),
            Nested(layout) | NestedIfAny(layout) => written(value, layout),
            _ => value.to_string(),
        };
        Some(format!("\"{name}\":{json}"))
    };
    match value {
        Value::Array(items) => {
            format!("[{}]", Vec::from_iter(items.iter().map(|it| written(it, layout))).join(","))
        }
        Value::Object(_) => {
            let fields = layout
                .iter()
                .flat_map(|(names, how)| names.split(' ').filter_map(move |name| field(name, how)));
            format!("{{{}}}", Vec::from_iter(fields).join(","))
        }
        other => other.to_string(),
    }
}

const TEXT: Field = Or("\"\"");
const KEY: Layout =
    &[("Key CreateIndex ModifyIndex LockIndex Flags Value", Plain), ("Session", TEXT)];
const NODE: Layout = &[
    ("ID Node Address Datacenter", Plain),
    ("TaggedAddresses", NullIfEmpty),
    ("Meta", NodeMeta),
    ("CreateIndex ModifyIndex", Plain),
];
const INSTANCE: Layout =
    &[("Node", Nested(NODE)), ("Service", Nested(SERVICE)), ("Checks", Nested(CHECK))];
const SERVICE: Layout = &[
    ("Kind", Optional),
    ("ID Service Tags", Plain),
    ("Meta", NullIfEmpty),
    ("Port", Plain),
    ("Ports", NestedIfAny(&[("Name Port Default", Plain)])),
    ("Address", Plain),
    ("TaggedAddresses", Optional),
    ("Weights EnableTagOverride CreateIndex ModifyIndex", Plain),
    ("Proxy", Nested(PROXY)),
    ("Connect", Plain),
];
const PROXY: Layout = &[
    ("DestinationServiceName DestinationServiceID LocalServiceAddress LocalServicePort", Optional),
    ("Config Upstreams", Optional),
    ("MeshGateway Expose", Plain),
];
const CHECK: Layout = &[
    ("Node CheckID Name Status Notes Output ServiceID ServiceName ServiceTags Type", Plain),
    ("Definition", Nested(DEFINITION)),
    ("CreateIndex ModifyIndex", Plain),
];
const DEFINITION: Layout = &[
    ("Interval Timeout DeregisterCriticalServiceAfter", Or("\"0s\"")),
    ("HTTP", TEXT),
    ("Header", Plain),
    ("Method Body", TEXT),
    ("TLSSkipVerify", Or("false")),
    ("TCP", TEXT),
];
const EVENT: Layout =
    &[("ID Name Payload NodeFilter ServiceFilter TagFilter Version LTime", Plain)];
