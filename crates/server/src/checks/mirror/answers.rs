//! Reads the lists of a Consul agent.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::Value;
use tidings::Service;
use tidings::services::{Check, Health};

use crate::checks::{Definition, Fields, Source, cut};

/// The answer to `/v1/agent/services`, by id.
pub(super) type Services = BTreeMap<String, Entry>;
/// The answer to `/v1/agent/checks`, by the id of the service and then by that of the check.
/// The checks of the node have the empty id of a service.
pub(super) type Checks = BTreeMap<String, BTreeMap<String, Check>>;

#[derive(Clone, Debug)]
pub(super) enum Entry {
    /// Without checks.
    Service(Box<Service>),
    /// A proxy or a gateway of the service mesh.
    Proxy,
    Refused(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ConsulCheck {
    #[serde(rename = "ServiceID")]
    service_id: String,
    status: String,
    name: Option<String>,
    notes: Option<String>,
    output: Option<String>,
    #[serde(rename = "Type")]
    kind: Option<String>,
}

pub(super) fn services(body: &[u8]) -> Result<Services, String> {
    let all: BTreeMap<String, Value> = serde_json::from_slice(body)
        .map_err(|error| format!("expected a list of services: {}", cut(error.to_string())))?;

    let entries = all.into_iter().map(|(id, value)| {
        let entry = entry(&id, value).unwrap_or_else(Entry::Refused);
        (id, entry)
    });
    Ok(entries.collect())
}

pub(super) fn checks(body: &[u8]) -> Result<Checks, String> {
    let all: BTreeMap<String, ConsulCheck> = serde_json::from_slice(body)
        .map_err(|error| format!("expected a list of checks: {}", cut(error.to_string())))?;

    let mut checks = Checks::new();
    for (id, found) in all {
        let mut check = Check::new(&id);
        check.health = Health::parse(&found.status).unwrap_or(Health::Critical);
        check.name = found.name.unwrap_or_default();
        check.notes = found.notes.unwrap_or_default();
        check.kind = found.kind.unwrap_or_default();
        check.output = cut(found.output.unwrap_or_default());
        checks.entry(found.service_id).or_default().insert(id, check);
    }
    Ok(checks)
}

fn entry(id: &str, value: Value) -> Result<Entry, String> {
    let Value::Object(mut object) = value else { return Err("expected an object".to_owned()) };
    if object.get("Kind").and_then(Value::as_str).is_some_and(|kind| !kind.is_empty()) {
        return Ok(Entry::Proxy);
    }
    check_id(id)?;

    // Apart from this name, the answer has the shape of a registration.
    let name = object.remove("Service").unwrap_or_default();
    object.insert("Name".to_owned(), name);
    let fields = Fields::of("", object.into())?;
    let service = Definition::read(&fields, Source::Http)?.service;
    Ok(Entry::Service(Box::new(service.id(id))))
}

/// Refuses an id for which `/v1/agent/service/ID` never answers 404, because the mirror could never
/// remove its instance. Consul redirects such a request, or takes it for another route.
fn check_id(id: &str) -> Result<(), &'static str> {
    let path = id.strip_suffix('/').unwrap_or(id);
    if path.split('/').any(|part| ["", ".", ".."].contains(&part)) {
        return Err("expected an ID without an empty part, . or .. between slashes");
    }

    let first_part = id.split('/').next();
    if id == "register" || matches!(first_part, Some("deregister" | "maintenance")) {
        return Err("expected an ID that is not register, and whose first part is not deregister \
                    or maintenance, because Consul's API uses these paths");
    }
    Ok(())
}
