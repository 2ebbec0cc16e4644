//! The JSON of `services.json`, and of each write in its journal. Services and checks are written as
//! clients register them.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::Timestamp;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value};
use tidings::Service;
use tidings::services::{Health, PackedService};
use tidings_settings::duration;

use super::{Record, Records, Saved};
use crate::api::catalog as api;
use crate::checks::held::{HeldChange, Unchecked};
use crate::checks::state::NODE;
use crate::checks::{CheckDefinition, Definition, Probe, Source};
use crate::document::Fields;

#[derive(Default, Serialize)]
pub(super) struct Document<'a> {
    saved_at: String,
    /// In the journal: the services whose records this replaces or deletes.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    replaces: Vec<&'a str>,
    services: Vec<Packed<'a>>,
    /// Checks of the node.
    checks: Vec<StoredCheck<'a>>,
    /// Checks that were added to services from files.
    added_checks: Vec<StoredCheck<'a>>,
    /// The reasons for maintenance mode: that of the node, and those of services.
    maintenance: Option<&'a str>,
    maintained: BTreeMap<&'a str, &'a str>,
    /// The services that come from Consul.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mirrored: Vec<&'a str>,
    /// The changes whose callers have yet to be checked, by service.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    held: BTreeMap<&'a str, Vec<StoredChange<&'a Unchecked, Document<'a>>>>,
}

#[derive(Serialize, Deserialize)]
struct StoredChange<Caller, Before> {
    by: Caller,
    /// A document with one record.
    before: Before,
}

/// A service that is unpacked only while it is written, so that a large file takes little memory.
struct Packed<'a> {
    id: &'a str,
    service: &'a PackedService,
    checks: &'a [Arc<CheckDefinition>],
}

impl Serialize for Packed<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (service, checks) = (self.service.unpack(self.id), self.checks.iter().map(Arc::as_ref));
        StoredService::new(&service, checks).serialize(serializer)
    }
}

impl<'a> Document<'a> {
    pub(super) fn of(records: &'a Records, at: Timestamp) -> Document<'a> {
        let mut document = Document { saved_at: at.to_string(), ..Document::default() };
        records.iter().for_each(|(owner, record)| document.add(owner, record));
        document
    }

    pub(super) fn of_changes(changes: &'a Records, at: Timestamp) -> Document<'a> {
        Document {
            replaces: changes.keys().map(String::as_str).collect(),
            ..Document::of(changes, at)
        }
    }

    fn add(&mut self, owner: &'a str, record: &'a Record) {
        let checks = record.checks.iter().map(Arc::as_ref);
        match &record.service {
            Some(service) => {
                self.services.push(Packed { id: owner, service, checks: &record.checks });
            }
            None if owner == NODE => self.checks.extend(checks.map(StoredCheck::new)),
            None => {
                self.added_checks.extend(checks.map(|check| StoredCheck {
                    service_id: Some(owner),
                    ..StoredCheck::new(check)
                }));
            }
        }
        for HeldChange { by, before: record } in &record.held {
            let mut before = Document::default();
            before.add(owner, record);
            self.held.entry(owner).or_default().push(StoredChange { by, before });
        }
        self.mirrored.extend(record.is_mirrored.then_some(owner));
        match (owner, record.maintenance.as_deref()) {
            (NODE, reason) => self.maintenance = reason,
            (id, reason) => self.maintained.extend(reason.map(|reason| (id, reason))),
        }
    }
}

/// A document whose services and checks are read one at a time. The JSON tree of a whole file would
/// take several times the memory that they take in a running agent.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ReadDocument {
    services: Vec<ReadService>,
    checks: Vec<ReadCheck>,
    added_checks: Vec<ReadCheck>,
    /// Releases up to 0.8 have stored what uses TLS in lists of its own.
    tls_services: Vec<ReadService>,
    tls_checks: Vec<ReadCheck>,
    held: BTreeMap<String, Vec<StoredChange<Unchecked, Value>>>,
    #[serde(flatten)]
    rest: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct ReadService(String, Record);

/// A check and its owner.
#[derive(Deserialize)]
#[serde(try_from = "Value")]
struct ReadCheck(String, Arc<CheckDefinition>);

impl TryFrom<Value> for ReadService {
    type Error = String;

    fn try_from(value: Value) -> Result<ReadService, String> {
        let fields = Fields::of("services", value)?;
        let Definition { service, checks } = Definition::read(&fields, Source::Saved)?;
        log_warnings(&fields);

        // Collected in place, the list would keep the capacity of the whole definitions.
        let mut record =
            Record { service: Some(PackedService::new(&service)), ..Record::default() };
        record.checks.extend(checks.into_iter().map(Arc::new));
        Ok(ReadService(service.id, record))
    }
}

impl TryFrom<Value> for ReadCheck {
    type Error = String;

    fn try_from(value: Value) -> Result<ReadCheck, String> {
        let fields = Fields::of("checks", value)?;
        let owner = fields.text("ServiceID")?.unwrap_or_default();
        let check = CheckDefinition::read(&fields, Source::Saved, "", "")?;
        log_warnings(&fields);
        Ok(ReadCheck(owner, Arc::new(check)))
    }
}

fn log_warnings(fields: &Fields) {
    fields.warnings().iter().for_each(|warning| tracing::warn!("saved services: {warning}"));
}

/// Reads a document, and adds it to what is known.
pub(super) fn apply(text: &[u8], saved: &mut Saved) -> Result<(), String> {
    let read: ReadDocument =
        serde_json::from_slice(text).map_err(|error| match error.is_data() {
            true => error.to_string(),
            false => format!("it is not JSON: {error}: expected an object"),
        })?;
    let (fields, records) = (Fields::of("", Value::Object(read.rest))?, &mut saved.records);
    for owner in fields.texts("replaces")? {
        records.remove(&owner);
    }
    for ReadService(id, record) in read.services.into_iter().chain(read.tls_services) {
        records.insert(id, record);
    }
    let checks = [read.checks, read.tls_checks, read.added_checks];
    for ReadCheck(owner, check) in checks.into_iter().flatten() {
        records.entry(owner).or_default().checks.push(check);
    }
    let of_node = fields.text("maintenance")?.map(|reason| (NODE.to_owned(), reason));
    for (owner, reason) in fields.map("maintained")?.into_iter().chain(of_node) {
        records.entry(owner).or_default().maintenance = Some(reason);
    }
    for id in fields.texts("mirrored")? {
        records.entry(id).or_default().is_mirrored = true;
    }
    for (owner, changes) in read.held {
        for StoredChange { by, before } in changes {
            let mut earlier = Saved::default();
            apply(before.to_string().as_bytes(), &mut earlier)?;
            let before = earlier.records.remove(&owner).unwrap_or_default();
            records.entry(owner.clone()).or_default().held.push(HeldChange { by, before });
        }
    }
    saved.at = fields.text("saved_at")?.and_then(|text| text.parse().ok());
    log_warnings(&fields);
    Ok(())
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct StoredService<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    name: &'a str,
    tags: &'a [String],
    address: &'a str,
    port: u16,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    ports: Vec<api::NamedPort>,
    meta: &'a BTreeMap<String, String>,
    tagged_addresses: BTreeMap<&'a str, StoredAddress<'a>>,
    weights: StoredWeights,
    checks: Vec<StoredCheck<'a>>,
    #[serde(skip_serializing_if = "str::is_empty")]
    kind: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    enable_tag_override: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    proxy: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    connect: Option<Value>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StoredAddress<'a> {
    address: &'a str,
    port: u16,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StoredWeights {
    passing: u16,
    warning: u16,
}

impl<'a> StoredService<'a> {
    pub fn new(
        service: &'a Service,
        checks: impl Iterator<Item = &'a CheckDefinition>,
    ) -> StoredService<'a> {
        let addresses = service.tagged_addresses.iter();
        let addresses = addresses
            .map(|(tag, (address, port))| (&**tag, StoredAddress { address, port: *port }));
        let (passing, warning) = (service.weights.passing, service.weights.warning);
        StoredService {
            id: &service.id,
            name: &service.name,
            tags: &service.tags,
            address: &service.address,
            port: service.port,
            ports: service.ports.iter().map(api::NamedPort::from).collect(),
            meta: &service.meta,
            tagged_addresses: addresses.collect(),
            weights: StoredWeights { passing, warning },
            checks: checks.map(StoredCheck::new).collect(),
            kind: &service.kind,
            enable_tag_override: service.enable_tag_override.then_some(true),
            // These are JSON, or empty.
            proxy: service.proxy.parse().ok(),
            connect: service.connect.parse().ok(),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct StoredCheck<'a> {
    #[serde(rename = "CheckID")]
    id: &'a str,
    #[serde(rename = "ServiceID", skip_serializing_if = "Option::is_none")]
    service_id: Option<&'a str>,
    name: &'a str,
    notes: &'a str,
    interval: String,
    timeout: String,
    success_before_passing: u16,
    failures_before_warning: u16,
    failures_before_critical: u16,
    deregister_critical_service_after: Option<String>,
    status: Option<&'static str>,
    #[serde(flatten)]
    probe: Option<StoredProbe<'a>>,
    #[serde(flatten)]
    tls: Option<StoredTls<'a>>,
}

#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "PascalCase")]
enum StoredProbe<'a> {
    Ttl {
        #[serde(rename = "TTL")]
        ttl: String,
    },
    Http {
        #[serde(rename = "HTTP")]
        url: &'a str,
        method: &'a str,
        header: BTreeMap<&'a str, Vec<&'a str>>,
        body: &'a str,
        disable_redirects: bool,
    },
    Tcp {
        #[serde(rename = "TCP")]
        target: &'a str,
        #[serde(rename = "TCPUseTLS")]
        tls: bool,
    },
    Grpc {
        #[serde(rename = "GRPC")]
        target: &'a str,
        #[serde(rename = "GRPCUseTLS")]
        tls: bool,
    },
    Alias {
        alias_node: Option<&'a str>,
        alias_service: Option<&'a str>,
    },
}

#[derive(Serialize)]
struct StoredTls<'a> {
    #[serde(rename = "TLSSkipVerify")]
    skip_verify: bool,
    #[serde(rename = "TLSServerName")]
    server_name: Option<&'a str>,
}

impl<'a> StoredCheck<'a> {
    fn new(check: &'a CheckDefinition) -> StoredCheck<'a> {
        StoredCheck {
            id: &check.id,
            service_id: None,
            name: &check.name,
            notes: &check.notes,
            interval: duration::show(check.interval),
            timeout: duration::show(check.timeout),
            success_before_passing: check.passing_after,
            failures_before_warning: check.warning_after,
            failures_before_critical: check.critical_after,
            deregister_critical_service_after: check.deregister_after.map(duration::show),
            status: check.initial.map(Health::as_str),
            probe: StoredProbe::new(&check.probe),
            tls: check.probe.tls().map(|tls| StoredTls {
                skip_verify: tls.skip_verify,
                server_name: tls.server_name.as_deref(),
            }),
        }
    }
}

impl<'a> StoredProbe<'a> {
    fn new(probe: &'a Probe) -> Option<StoredProbe<'a>> {
        Some(match probe {
            Probe::Ttl(ttl) => StoredProbe::Ttl { ttl: duration::show(*ttl) },
            Probe::Tcp(target, tls) => StoredProbe::Tcp { target, tls: tls.is_some() },
            Probe::Grpc(target, tls) => StoredProbe::Grpc { target, tls: tls.is_some() },
            Probe::Alias { node, service } => StoredProbe::Alias {
                alias_node: node.as_deref(),
                alias_service: service.as_deref(),
            },
            Probe::Http(http) => {
                let mut header: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
                http.headers
                    .iter()
                    .for_each(|(name, value)| header.entry(name).or_default().push(value));
                let (url, method, body) = (&http.url, &http.method, &http.body);
                StoredProbe::Http { url, method, header, body, disable_redirects: !http.redirects }
            }
            Probe::Script(_) | Probe::Impossible { .. } => return None,
        })
    }
}
