//! Services and instances as they are kept: in their encoding, which takes a tenth of the memory of
//! a [`Service`]. What most lookups need is read in place.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::wire::codec::{Decoded, Reader};

use super::Services;
use super::creation::INDEX_MAX;
use super::instance::{Host, Instance};
use super::record::{Health, Service, Weights, number};

/// A service without its id, and perhaps with its creation index. This exists for the agent, so any
/// release may change it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PackedService(Arc<[u8]>);

/// An [`Instance`]. This exists for the agent, so any release may change it.
#[derive(Clone, Debug)]
pub struct PackedInstance {
    /// The node that offers it.
    pub host: Arc<Host>,
    /// What that node has registered.
    pub service: PackedService,
    /// The identity of the host and then the id of the service, like the key of its entry.
    pub(super) key: Arc<[u8]>,
    /// The worst result of all checks of the service and its node.
    pub health: Health,
    /// Its host may be behind a cut, but other instances have served without it.
    pub(crate) is_superseded: bool,
    pub(super) created: u64,
    pub(super) modified: u64,
    pub(super) registered: u64,
}

/// The [`Listing`](super::Listing) of a name in any letter case. This exists for the agent, so any
/// release may change it.
#[derive(Clone, Debug)]
pub struct PackedListing {
    /// Rises with every change of these services.
    pub index: u64,
    /// The instances, healthy or not.
    pub instances: Vec<Arc<PackedInstance>>,
}

/// Where clients reach a service. This exists for the agent, so any release may change it.
#[derive(Clone, Copy, Debug)]
pub struct Endpoint<'a> {
    /// See [`Service::address`].
    pub address: &'a str,
    /// See [`Service::port`].
    pub port: u16,
    /// See [`Service::weights`].
    pub weights: Weights,
    meta: List<'a>,
    tagged_addresses: List<'a>,
}

/// A list in a record, before its items are read.
#[derive(Clone, Copy, Debug)]
struct List<'a> {
    count: usize,
    items: Reader<'a>,
}

impl PackedService {
    /// Packs all but the id.
    pub fn new(service: &Service) -> PackedService {
        PackedService::sharing(service, None, None)
    }

    /// Takes no memory of its own if the value of its entry has the same bytes.
    pub(super) fn sharing(
        service: &Service,
        created: Option<u64>,
        value: Option<&Arc<[u8]>>,
    ) -> PackedService {
        let bytes = service.encode(created);
        PackedService(value.filter(|it| it[..] == bytes).cloned().unwrap_or_else(|| bytes.into()))
    }

    /// The service that was packed.
    pub fn unpack(&self, id: &str) -> Service {
        // The outputs of checks can take it beyond the limits for the records of others.
        Service::decode_within(id, &self.0, ANY).expect(ENCODED_HERE)
    }

    /// See [`Service::name`].
    pub fn name(&self) -> &str {
        Reader::new(&self.0).text(ANY, "name").expect(ENCODED_HERE)
    }

    /// See [`Service::tags`].
    pub fn tags(&self) -> impl Iterator<Item = &str> {
        read_tags(&self.0).expect(ENCODED_HERE).0.read(|r| r.text(ANY, "tag"))
    }

    /// See [`Service::meta`].
    pub fn meta(&self) -> impl Iterator<Item = (&str, &str)> {
        self.endpoint().meta.read(|r| Ok((r.text(ANY, "meta")?, r.text(ANY, "meta")?)))
    }

    /// Its addresses, port and weights.
    pub fn endpoint(&self) -> Endpoint<'_> {
        read_endpoint(&self.0).expect(ENCODED_HERE).0
    }

    /// The name and the number of each of [`Service::ports`].
    pub fn ports(&self) -> impl Iterator<Item = (&str, u16)> {
        let tail = read_tail(&self.0).expect(ENCODED_HERE);
        tail.into_iter().flat_map(|(_, ports)| ports.read(named_port))
    }

    /// The id and the result of each check.
    pub fn results(&self) -> impl Iterator<Item = (&str, Health)> {
        let checks = read_endpoint(&self.0).and_then(|(_, mut r)| List::skip(&mut r, skip_text));
        checks.expect(ENCODED_HERE).read(|r| {
            let mut check = Reader::new(r.bytes(ANY, "check")?);
            let health = Health::decode(&mut check)?;
            Ok((check.text(ANY, "check")?, health))
        })
    }

    /// The result of all checks.
    pub(super) fn health(&self) -> Health {
        self.results().map(|(_, health)| health).max().unwrap_or(Health::Passing)
    }

    /// The encoded record.
    pub fn bytes(&self) -> &[u8] {
        &self.0
    }

    pub(super) fn created(&self) -> Option<u64> {
        created_in(&self.0)
    }
}

impl Services {
    /// What this node offers, by id and as it is kept. The checks of the node have the empty id.
    #[doc(hidden)]
    pub fn packed(&self) -> BTreeMap<String, PackedService> {
        self.offers().borrow().services.clone()
    }
}

impl PackedInstance {
    /// The instance with all its fields.
    pub fn unpack(&self) -> Arc<Instance> {
        let PackedInstance { created, modified, registered, .. } = *self;
        let (host, service) = (self.host.clone(), Arc::new(self.service.unpack(self.id())));
        Arc::new(Instance { host, service, created, modified, registered })
    }

    /// See [`Service::id`].
    pub fn id(&self) -> &str {
        std::str::from_utf8(&self.key[16..]).expect("the catalog takes only ids that are text")
    }
}

impl PackedListing {
    /// The instances that have exactly this name.
    pub fn named(&self, name: &str) -> impl Iterator<Item = &Arc<PackedInstance>> {
        self.instances.iter().filter(move |it| it.service.name() == name)
    }
}

impl<'a> Endpoint<'a> {
    /// One of [`Service::tagged_addresses`], without its port.
    pub fn tagged_address(&self, tag: &str) -> Option<&'a str> {
        let mut all = self.tagged_addresses.read(tagged_address);
        all.find(|(known, _)| *known == tag).map(|(_, address)| address)
    }
}

impl<'a> List<'a> {
    /// Moves the reader to the end of the list.
    fn skip(r: &mut Reader<'a>, item: fn(&mut Reader<'a>) -> Decoded<()>) -> Decoded<List<'a>> {
        let list = List { count: r.count(ANY, 1, "list")?, items: *r };
        for _ in 0..list.count {
            item(r)?;
        }
        Ok(list)
    }

    fn read<T>(mut self, item: fn(&mut Reader<'a>) -> Decoded<T>) -> impl Iterator<Item = T> {
        (0..self.count).map(move |_| item(&mut self.items).expect(ENCODED_HERE))
    }
}

/// The creation index in a record of any node.
pub(super) fn created_in(record: &[u8]) -> Option<u64> {
    let (created, _) = read_tail(record).ok()??;
    (1..=INDEX_MAX).contains(&created).then_some(created)
}

/// Also returns the rest of the record.
fn read_tags(record: &[u8]) -> Decoded<(List<'_>, Reader<'_>)> {
    let mut r = Reader::new(record);
    skip_text(&mut r)?;
    Ok((List::skip(&mut r, skip_text)?, r))
}

/// Also returns the rest of the record.
fn read_endpoint(record: &[u8]) -> Decoded<(Endpoint<'_>, Reader<'_>)> {
    let (_, mut r) = read_tags(record)?;
    let (address, port) = (r.text(ANY, "address")?, number(&mut r, "port")?);
    let meta = List::skip(&mut r, |r| skip_text(r).and_then(|()| skip_text(r)))?;
    let tagged_addresses = List::skip(&mut r, |r| tagged_address(r).map(drop))?;
    let weights = Weights::decode(&mut r)?;
    Ok((Endpoint { address, port, weights, meta, tagged_addresses }, r))
}

/// The creation index and the named ports, unless the record ends before them.
fn read_tail(record: &[u8]) -> Decoded<Option<(u64, List<'_>)>> {
    let (_, mut r) = read_endpoint(record)?;
    let _checks = List::skip(&mut r, skip_text)?;
    if !r.is_empty() {
        r.u8("tag override")?;
        for field in ["kind", "proxy", "connect"] {
            r.bytes(ANY, field)?;
        }
    }
    if r.is_empty() {
        return Ok(None);
    }

    let created = r.varint("creation index")?;
    let ports = List::skip(&mut r, |r| named_port(r).map(drop))?;
    Ok(Some((created, ports)))
}

fn named_port<'a>(r: &mut Reader<'a>) -> Decoded<(&'a str, u16)> {
    let found = (r.text(ANY, "port name")?, number(r, "port")?);
    r.u8("port flags").map(|_| found)
}

fn skip_text(r: &mut Reader<'_>) -> Decoded<()> {
    r.bytes(ANY, "text").map(drop)
}

fn tagged_address<'a>(r: &mut Reader<'a>) -> Decoded<(&'a str, &'a str)> {
    let found = (r.text(ANY, "tag")?, r.text(ANY, "address")?);
    number(r, "port").map(|_| found)
}

const ANY: usize = usize::MAX;
const ENCODED_HERE: &str = "a packed service has the bytes that this process has encoded";

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;
    use crate::services::{Check, NamedPort};

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(tidings_sweep::sized(16, 256, 256)))]

        #[test]
        fn what_is_read_in_place_is_what_was_packed(
            (name, address, port, passing, warning) in any::<(String, String, u16, u16, u16)>(),
            tags in any::<Vec<String>>(),
            meta in any::<BTreeMap<String, String>>(),
            tagged_addresses in any::<BTreeMap<String, (String, u16)>>(),
            checks in any::<Vec<(String, bool)>>(),
            ports in any::<Vec<(String, u16)>>(),
            created in proptest::option::of(1..=INDEX_MAX),
        ) {
            let check = |(id, passes): (String, bool)| Check {
                health: if passes { Health::Passing } else { Health::Warning },
                ..Check::new(id)
            };
            let checks = checks.into_iter().map(check).collect();
            let (weights, base) = (Weights { passing, warning }, Service::new(name, port));
            let ports = ports.into_iter().map(|(name, port)| NamedPort::new(name, port)).collect();
            let service =
                Service { tags, address, meta, tagged_addresses, weights, checks, ports, ..base };
            let packed = PackedService::sharing(&service, created, None);
            prop_assert_eq!(packed.created(), created);
            prop_assert!(packed.ports().eq(service.ports.iter().map(|own| (&*own.name, own.port))));
            prop_assert_eq!(&packed.unpack(&service.id), &service);
            prop_assert_eq!((packed.name(), packed.health()), (&*service.name, service.health()));
            prop_assert!(packed.tags().eq(&service.tags));
            prop_assert!(packed.meta().eq(service.meta.iter().map(|(a, b)| (&**a, &**b))));
            prop_assert!(packed.results().eq(service.checks.iter().map(|it| (&*it.id, it.health))));
            let endpoint = packed.endpoint();
            prop_assert_eq!(endpoint.address, &service.address);
            prop_assert_eq!((endpoint.port, endpoint.weights), (port, weights));
            for (tag, (address, _)) in &service.tagged_addresses {
                prop_assert_eq!(endpoint.tagged_address(tag), Some(&**address));
            }
            prop_assert_eq!(endpoint.tagged_address("\0"), None);
        }
    }

    #[test]
    fn a_service_can_exceed_the_limits_of_a_record() {
        let mut service = Service::new("web", 1).check("disk");
        service.checks[0].output = "x".repeat(100_000);
        assert_eq!(PackedService::new(&service).unpack("web"), service);
    }

    #[test]
    fn only_a_value_with_the_same_bytes_is_shared() {
        let (web, db) = (Service::new("web", 1), Service::new("db", 1));
        let value = web.encode(None).into();
        assert!(Arc::ptr_eq(&PackedService::sharing(&web, None, Some(&value)).0, &value));
        assert_eq!(PackedService::sharing(&db, None, Some(&value)).unpack("db"), db);
    }
}
