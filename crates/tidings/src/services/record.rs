//! What a node says about a service that it offers, and how it is encoded.

use std::collections::BTreeMap;

use tidings_proto::limits::KEY_BYTES_MAX;
use tidings_proto::node::EntryView;
use tidings_proto::wire::codec::{Decoded, Reader, put_bytes, put_varint};

use super::corrections::NODE;
use crate::errors::Error;

/// A service that a node offers. Each node can offer many, and several instances of one service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Service {
    /// Unique on its node. By default, the name of the service.
    pub id: String,
    /// The name by which clients find it.
    pub name: String,
    /// Labels by which clients select instances.
    pub tags: Vec<String>,
    /// Where clients reach it: an IP address or a host name. If empty, the address of the node.
    pub address: String,
    /// The port on which it listens.
    pub port: u16,
    /// Its ports by name, if it has several. A client that names none gets [`Service::port`].
    pub ports: Vec<NamedPort>,
    /// Further facts, for any use.
    pub meta: BTreeMap<String, String>,
    /// Addresses for other networks, such as `wan`.
    pub tagged_addresses: BTreeMap<String, (String, u16)>,
    /// Its share of the requests.
    pub weights: Weights,
    /// The service is as healthy as the worst of these. Without checks it is healthy while its node
    /// is alive.
    pub checks: Vec<Check>,
    /// Its role in a service mesh, such as `connect-proxy`. Empty for an ordinary service. This field
    /// and the next three are kept for clients of Consul, and have no effect.
    pub kind: String,
    /// Consul's `EnableTagOverride`.
    pub enable_tag_override: bool,
    /// Consul's `Proxy` as JSON, or empty.
    pub proxy: String,
    /// Consul's `Connect` as JSON, or empty.
    pub connect: String,
}

/// One of several ports of a service.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct NamedPort {
    /// The name by which clients ask for it, such as `grpc`.
    pub name: String,
    /// Its number.
    pub port: u16,
    /// Consul's `Default`. It is kept for clients of Consul, and has no effect.
    pub is_default: bool,
}

impl NamedPort {
    /// A port that is not marked as the default.
    pub fn new(name: impl Into<String>, port: u16) -> NamedPort {
        NamedPort { name: name.into(), port, is_default: false }
    }
}

/// The share of requests that an instance should get, compared with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Weights {
    /// The weight while all checks pass.
    pub passing: u16,
    /// The weight while a check warns.
    pub warning: u16,
}

impl Weights {
    pub(super) fn decode(r: &mut Reader<'_>) -> Decoded<Weights> {
        Ok(Weights { passing: number(r, "weight")?, warning: number(r, "weight")? })
    }
}

impl Default for Weights {
    fn default() -> Weights {
        Weights { passing: 1, warning: 1 }
    }
}

/// The result of a health check, as all nodes see it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub struct Check {
    /// Unique on its node.
    pub id: String,
    /// A title for people.
    pub name: String,
    /// The last result.
    pub health: Health,
    /// A description for people.
    pub notes: String,
    /// What does the check, such as `http`.
    pub kind: String,
    /// What the check has reported. Every change of it is sent to all nodes;
    /// [`Services::set_output`](super::Services::set_output) shows it only on this one.
    pub output: String,
    /// How another program should run the check: Consul's `Definition` as JSON, or empty.
    pub definition: String,
}

/// From good to bad, so the worst is the greatest.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Health {
    /// The service works.
    Passing,
    /// The service works, but needs attention.
    Warning,
    /// The service should get no requests.
    #[default]
    Critical,
}

impl Health {
    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Health::Passing => "passing",
            Health::Warning => "warning",
            Health::Critical => "critical",
        }
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Health> {
        let all = [Health::Passing, Health::Warning, Health::Critical];
        all.into_iter().find(|health| health.as_str() == text)
    }

    pub(super) fn decode(r: &mut Reader<'_>) -> Decoded<Health> {
        r.u8("health").map(Health::from_byte)
    }

    pub(super) fn from_byte(byte: u8) -> Health {
        match byte {
            0 => Health::Passing,
            1 => Health::Warning,
            _ => Health::Critical,
        }
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

impl Service {
    /// A service with this name as its id, on the node's address.
    pub fn new(name: impl Into<String>, port: u16) -> Service {
        let name = name.into();
        Service {
            id: name.clone(),
            name,
            tags: Vec::new(),
            address: String::new(),
            port,
            ports: Vec::new(),
            meta: BTreeMap::new(),
            tagged_addresses: BTreeMap::new(),
            weights: Weights::default(),
            checks: Vec::new(),
            kind: String::new(),
            enable_tag_override: false,
            proxy: String::new(),
            connect: String::new(),
        }
    }

    /// Sets the id, so that a node can offer several instances of one service.
    pub fn id(mut self, id: impl Into<String>) -> Service {
        self.id = id.into();
        self
    }

    /// Adds a tag.
    pub fn tag(mut self, tag: impl Into<String>) -> Service {
        self.tags.push(tag.into());
        self
    }

    /// Adds a check. Its result is critical until [`Services::set_health`](super::Services::set_health)
    /// reports another one.
    pub fn check(mut self, id: impl Into<String>) -> Service {
        self.checks.push(Check::new(id));
        self
    }

    /// The result of all checks.
    pub fn health(&self) -> Health {
        worst(&self.checks)
    }

    /// Checks what a user gave.
    pub fn check_limits(&self) -> Result<(), Error> {
        let refuse = |expected: &str| {
            Err(Error::Service { id: self.id.clone(), expected: expected.to_owned() })
        };
        if self.id.is_empty() || self.id.len() > ID_BYTES_MAX {
            return refuse("an id of 1 to 256 bytes");
        }
        if self.name.is_empty() || self.name.len() > NAME_BYTES_MAX {
            return refuse("a name of 1 to 128 bytes");
        }
        if self.checks.len() > CHECKS_MAX {
            return refuse("at most 64 checks");
        }

        let encoded = self.encode(None);
        if encoded.len() > SERVICE_BYTES_MAX {
            return refuse("at most 64 KiB of tags, meta and checks");
        }
        // Readers of all releases limit each part, and would drop the whole service.
        if encoded.len() > RECORD_BYTES_MAX && Service::decode(&self.id, &encoded).is_err() {
            return refuse("at most 16 KiB in each tag, value and check, and 16,384 tags");
        }
        Ok(())
    }

    pub(super) fn without_checks(self) -> Service {
        Service { checks: Vec::new(), ..self }
    }

    /// The record without an id, which has the checks of a node.
    pub(super) fn of_node(checks: Vec<Check>) -> Service {
        Service { checks, ..Service::new("", 0) }
    }

    /// The record in an entry, and the number by which corrections name it. Entries that a node
    /// other than the owner wrote do not count.
    pub(super) fn read(entry: &EntryView) -> Option<(u64, Service)> {
        let (owner, id) = entry.key.split_first_chunk()?;
        let (owner, id) = (tidings_proto::NodeId(*owner), std::str::from_utf8(id).ok()?);
        let seq = match entry.dot {
            dot if !dot.is_from(owner) => return None,
            _ if id.is_empty() => NODE,
            dot if dot.origin == owner => dot.seq,
            // Each process counts from 1, so the writer has to be part of the number.
            dot => dot.seq + (dot.origin.short() >> 36),
        };
        Some((seq, Service::decode(id, entry.value.as_deref()?).ok()?))
    }

    /// [`PackedService`](super::PackedService) reads these bytes too, and only it reads the
    /// [creation index](super::creation).
    pub(crate) fn encode(&self, created: Option<u64>) -> Vec<u8> {
        let mut out = Vec::new();
        let text = |out: &mut Vec<u8>, text: &str| put_bytes(out, text.as_bytes());
        text(&mut out, &self.name);
        put_varint(&mut out, self.tags.len() as u64);
        self.tags.iter().for_each(|tag| text(&mut out, tag));
        text(&mut out, &self.address);
        put_varint(&mut out, u64::from(self.port));
        put_varint(&mut out, self.meta.len() as u64);
        for (key, value) in &self.meta {
            text(&mut out, key);
            text(&mut out, value);
        }
        put_varint(&mut out, self.tagged_addresses.len() as u64);
        for (tag, (address, port)) in &self.tagged_addresses {
            text(&mut out, tag);
            text(&mut out, address);
            put_varint(&mut out, u64::from(*port));
        }
        put_varint(&mut out, u64::from(self.weights.passing));
        put_varint(&mut out, u64::from(self.weights.warning));
        put_varint(&mut out, self.checks.len() as u64);
        for check in &self.checks {
            put_bytes(&mut out, &check.encode());
        }
        // Without these, the record is the same as in releases that do not know them.
        let mesh = [&self.kind, &self.proxy, &self.connect];
        let has_mesh = self.enable_tag_override || mesh.iter().any(|field| !field.is_empty());
        let has_tail = created.is_some() || !self.ports.is_empty();
        if has_mesh || has_tail {
            out.push(u8::from(self.enable_tag_override));
            mesh.iter().for_each(|field| text(&mut out, field));
        }

        // Releases before 0.8 ignore the rest.
        if has_tail {
            put_varint(&mut out, created.unwrap_or(0));
            put_varint(&mut out, self.ports.len() as u64);
            for named in &self.ports {
                text(&mut out, &named.name);
                put_varint(&mut out, u64::from(named.port));
                out.push(u8::from(named.is_default));
            }
        }
        out
    }

    /// Later versions may append fields, which this one ignores.
    pub(super) fn decode(id: &str, bytes: &[u8]) -> Decoded<Service> {
        Service::decode_within(id, bytes, RECORD_BYTES_MAX)
    }

    /// `max` limits each text and list.
    pub(super) fn decode_within(id: &str, bytes: &[u8], max: usize) -> Decoded<Service> {
        let text = |r: &mut Reader<'_>, what| r.text(max, what).map(str::to_owned);
        let count = |r: &mut Reader<'_>, what| r.count(max, 1, what);
        let mut r = Reader::new(bytes);
        let mut service = Service::new(String::new(), 0).id(id);
        service.name = text(&mut r, "name")?;
        for _ in 0..count(&mut r, "tags")? {
            service.tags.push(text(&mut r, "tag")?);
        }
        service.address = text(&mut r, "address")?;
        service.port = number(&mut r, "port")?;
        for _ in 0..count(&mut r, "meta")? {
            service.meta.insert(text(&mut r, "meta")?, text(&mut r, "meta")?);
        }
        for _ in 0..count(&mut r, "addresses")? {
            let tag = text(&mut r, "tag")?;
            let address = (text(&mut r, "address")?, number(&mut r, "port")?);
            service.tagged_addresses.insert(tag, address);
        }
        service.weights = Weights::decode(&mut r)?;
        for _ in 0..count(&mut r, "checks")? {
            service.checks.push(Check::decode_within(r.bytes(max, "check")?, max)?);
        }
        if !r.is_empty() {
            service.enable_tag_override = r.u8("tag override")? & 1 == 1;
            service.kind = text(&mut r, "kind")?;
            (service.proxy, service.connect) = (text(&mut r, "proxy")?, text(&mut r, "connect")?);
        }
        if !r.is_empty() {
            r.varint("creation index")?;
            for _ in 0..count(&mut r, "ports")? {
                let name = text(&mut r, "port name")?;
                let port = number(&mut r, "port")?;
                let is_default = r.u8("port flags")? & 1 == 1;
                service.ports.push(NamedPort { name, port, is_default });
            }
        }
        Ok(service)
    }
}

impl Check {
    /// A check with this name as its id. It is critical until somebody reports a result.
    pub fn new(id: impl Into<String>) -> Check {
        let id = id.into();
        Check {
            name: id.clone(),
            id,
            health: Health::Critical,
            notes: String::new(),
            kind: "ttl".to_owned(),
            output: String::new(),
            definition: String::new(),
        }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.health as u8];
        for text in [&self.id, &self.name, &self.notes, &self.kind] {
            put_bytes(&mut out, text.as_bytes());
        }
        if !self.output.is_empty() || !self.definition.is_empty() {
            put_bytes(&mut out, self.output.as_bytes());
            put_bytes(&mut out, self.definition.as_bytes());
        }
        out
    }

    pub(super) fn decode(bytes: &[u8]) -> Decoded<Check> {
        Check::decode_within(bytes, RECORD_BYTES_MAX)
    }

    fn decode_within(bytes: &[u8], max: usize) -> Decoded<Check> {
        let text = |r: &mut Reader<'_>, what| r.text(max, what).map(str::to_owned);
        let mut r = Reader::new(bytes);
        let health = Health::decode(&mut r)?;
        let (id, name) = (text(&mut r, "check")?, text(&mut r, "name")?);
        let (notes, kind) = (text(&mut r, "notes")?, text(&mut r, "kind")?);
        let (output, definition) = match r.is_empty() {
            true => Default::default(),
            false => (text(&mut r, "output")?, text(&mut r, "definition")?),
        };
        Ok(Check { id, name, health, notes, kind, output, definition })
    }
}

/// The worst result; passing if there are no checks.
pub(super) fn worst(checks: &[Check]) -> Health {
    checks.iter().map(|check| check.health).max().unwrap_or(Health::Passing)
}

pub(super) fn text(r: &mut Reader<'_>, what: &'static str) -> Decoded<String> {
    r.text(RECORD_BYTES_MAX, what).map(str::to_owned)
}

pub(super) fn count(r: &mut Reader<'_>, what: &'static str) -> Decoded<usize> {
    r.count(RECORD_BYTES_MAX, 1, what)
}

pub(super) fn number(r: &mut Reader<'_>, what: &'static str) -> Decoded<u16> {
    r.varint(what).map(|value| value.try_into().unwrap_or(u16::MAX))
}

/// Bytes of a service's id, which is part of a key. A longer one is refused.
pub(super) const ID_BYTES_MAX: usize = 256;
const _: () = assert!(16 + ID_BYTES_MAX <= KEY_BYTES_MAX);
/// Bytes of a service's name. A longer one is refused.
pub(super) const NAME_BYTES_MAX: usize = 128;
/// Checks of one service. A service with more is refused.
pub(super) const CHECKS_MAX: usize = 64;
/// Encoded bytes of a service. A longer one is refused.
const SERVICE_BYTES_MAX: usize = 64 * 1024;
/// Encoded bytes of an external node, a check, or a text of a service. A longer one is refused.
pub(super) const RECORD_BYTES_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_core_tells_a_change_of_health_from_any_other() {
        let is_only_health = |change: fn(&mut Service)| {
            let mut changed = web();
            change(&mut changed);
            let [old, new] = [web(), changed].map(|service| service.encode(Some(7)));
            tidings_proto::signed::health::is_same_service(&old, &new)
        };

        assert!(is_only_health(|web| web.checks[1].health = Health::Passing));
        assert!(is_only_health(|web| web.checks[0].output = "refused".into()));
        assert!(!is_only_health(|web| web.port = 8081));
        assert!(!is_only_health(|web| web.weights.warning = 3));
        assert!(!is_only_health(|web| web.checks[0].definition = "{}".into()));
        assert!(!is_only_health(|web| web.checks.push(Check::new("maintenance"))));
        assert!(!is_only_health(|web| web.kind.clear()));
        assert!(!is_only_health(|web| web.ports[0].port = 9091));
    }

    fn web() -> Service {
        let mut web = Service::new("web", 8080).id("web-1").tag("v1").check("alive").check("disk");
        web.address = "10.0.0.1".into();
        web.meta.insert("version".into(), "1.2".into());
        web.tagged_addresses.insert("wan".into(), ("1.2.3.4".into(), 80));
        web.weights = Weights { passing: 10, warning: 2 };
        web.checks[0].health = Health::Warning;
        web.checks[1].notes = "free space".into();
        web.checks[1].output = "93 % used".into();
        (web.kind, web.enable_tag_override) = ("connect-proxy".into(), true);
        web.proxy = r#"{"DestinationServiceName":"db"}"#.into();
        web.ports = vec![NamedPort { is_default: true, ..NamedPort::new("grpc", 9090) }];
        web
    }

    #[test]
    fn a_record_survives_its_encoding_and_later_fields_are_ignored() {
        let mut bytes = web().encode(Some(7));
        assert_eq!(Service::decode("web-1", &bytes).unwrap(), web());
        bytes.extend_from_slice(b"a field of a later version");
        assert_eq!(Service::decode("web-1", &bytes).unwrap(), web());
    }

    #[test]
    fn the_fields_of_a_mesh_follow_a_record_of_the_first_format() {
        let mut service = Service::new("a", 1).check("c");
        let first = b"\x01a\0\0\x01\0\0\x01\x01\x01\x0a\x02\x01c\x01c\0\x03ttl";
        assert_eq!(service.encode(None), first);
        assert_eq!(Service::decode("a", first).unwrap(), service);
        service.connect = "{}".into();
        assert!(service.encode(None).starts_with(first));
        assert_eq!(Service::decode("a", &service.encode(None)).unwrap(), service);
    }

    #[test]
    fn the_creation_index_and_named_ports_follow_the_fields_of_a_mesh() {
        let mut service = Service::new("a", 1);
        service.ports.push(NamedPort::new("p", 9));
        let earlier = b"\x01a\0\0\x01\0\0\x01\x01\0\0\0\0\0";
        assert_eq!(service.encode(Some(7)), [&earlier[..], b"\x07\x01\x01p\x09\0"].concat());
    }

    #[test]
    fn limits_name_what_was_expected() {
        let refused = |service: Service| service.check_limits().unwrap_err().to_string();
        assert!(refused(Service::new("", 1)).contains("1 to 256 bytes"));
        assert!(refused(Service::new("", 1).id("x")).contains("a name"));
        assert!(refused(Service::new("x", 1).tag("t".repeat(20_000))).contains("16 KiB"));
        assert!(web().check_limits().is_ok());
    }

    proptest! {
        #[test]
        fn random_bytes_cause_no_panic(bytes: Vec<u8>, cut in 0..200usize) {
            let _ = Service::decode("x", &bytes);
            let whole = web().encode(Some(7));
            let _ = crate::services::packed::created_in(&bytes);
            let _ = Service::decode("x", &whole[..cut.min(whole.len())]);
        }
    }
}
