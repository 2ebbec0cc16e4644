//! Turns addresses, instances and tags into the records that a question asks for.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::rr::rdata::name::CNAME;
use hickory_proto::rr::rdata::{A, AAAA, SRV, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use tidings::NodeId;
use tidings::services::{Endpoint, Health, Host, PackedInstance};

use super::addresses::{Address, Addresses, port_of};
use super::key::Key;
use super::names::Domain;
use super::offer::{Item, Offer};

/// A name, its domain, and the type of records that is wanted.
#[derive(Clone, Copy)]
pub(super) struct Question<'a> {
    pub(super) name: &'a Name,
    pub(super) domain: &'a Domain,
    pub(super) kind: RecordType,
}

/// The records of one name, before aliases are followed.
#[derive(Default)]
pub(super) struct Found {
    pub(super) answers: Vec<Record>,
    pub(super) offer: Option<Arc<Offer>>,
    /// Targets whose addresses have yet to be looked up.
    pub(super) unresolved: Vec<Name>,
}

/// The instances for which a name stands.
pub(super) struct Instances {
    pub(super) all: Vec<Arc<PackedInstance>>,
    /// Only a prepared query with `Near` has these. Nodes that are missing here come first.
    pub(super) distances: HashMap<NodeId, Duration>,
    /// The names of these nodes are not used as targets.
    pub(super) ambiguous: HashSet<NodeId>,
    /// The name of the port that SRV records give, unless they give the usual one.
    pub(super) port: Option<String>,
}

impl Instances {
    fn distance_of(&self, instance: &PackedInstance) -> Duration {
        self.distances.get(&instance.host.id).copied().unwrap_or_default()
    }
}

impl Question<'_> {
    fn wants(&self, data: &RData) -> bool {
        let is_for_addresses = matches!(self.kind, RecordType::A | RecordType::AAAA);
        self.kind == RecordType::ANY
            || self.kind == data.record_type()
            || (is_for_addresses && matches!(data, RData::CNAME(_)))
    }

    /// Those of these records that are wanted.
    pub(super) fn found(&self, all: impl IntoIterator<Item = RData>, ttl: Duration) -> Found {
        let record = |data| Record::from_rdata(self.name.clone(), seconds(ttl), data);
        let answers = all.into_iter().filter(|data| self.wants(data)).map(record).collect();
        Found { answers, ..Found::default() }
    }

    /// The wanted IP addresses. Without any, the alias.
    pub(super) fn addresses(&self, addresses: Addresses) -> Vec<RData> {
        let wanted = Vec::from_iter(addresses.ips().map(address).filter(|data| self.wants(data)));
        match addresses.main {
            Address::Alias(name) if wanted.is_empty() => vec![RData::CNAME(CNAME(name))],
            _ => wanted,
        }
    }

    /// Whether only the instances that are held back have an address of the wanted family.
    pub(super) fn needs_held_back(
        &self,
        preferred: &[Arc<PackedInstance>],
        held_back: &[Arc<PackedInstance>],
    ) -> bool {
        let has_address = |instance: &Arc<PackedInstance>| {
            Addresses::of_instance(instance, self.name)
                .is_some_and(|all| !self.addresses(all).is_empty())
        };
        self.kind.is_ip_addr()
            && held_back.iter().any(has_address)
            && !preferred.iter().any(has_address)
    }

    /// A name can have only one alias, so each query gets any of them.
    pub(super) fn offered(&self, offer: Arc<Offer>) -> Found {
        if offer.len() > 0 {
            return Found {
                answers: Vec::new(),
                unresolved: offer.host_names.clone(),
                offer: Some(offer),
            };
        }

        let alias = fastrand::choice(&offer.aliases).map(|name| RData::CNAME(CNAME(name.clone())));
        self.found(alias, Duration::from_secs(offer.ttl.into()))
    }

    pub(super) fn offer(&self, mut instances: Instances, ttl: Duration, seed: u64) -> Offer {
        // Of instances with the same record, the nearest counts.
        let Instances { all, distances, .. } = &mut instances;
        all.sort_by_cached_key(|instance| distances.get(&instance.host.id).copied());

        let (items, aliases) = match self.kind {
            RecordType::SRV => (self.locations(&instances), Vec::new()),
            _ => self.addresses_and_aliases(&instances),
        };
        let mut offer = Offer::new(items, aliases, seconds(ttl), seed);
        offer.is_last_known =
            instances.all.iter().any(|instance| instance.host.behind_cut.is_some());
        offer
    }

    /// Each wanted address once, and the nearest aliases.
    fn addresses_and_aliases(&self, instances: &Instances) -> (Vec<Item>, Vec<Name>) {
        let mut items = Vec::new();
        let mut known = HashSet::new();
        let mut aliases = Vec::new();
        let mut nearest_alias = None;

        for instance in &instances.all {
            let Some(addresses) = Addresses::of_instance(instance, self.name) else { continue };
            let distance = instances.distance_of(instance);
            for data in self.addresses(addresses) {
                if let RData::CNAME(CNAME(name)) = data {
                    let is_nearest = *nearest_alias.get_or_insert(distance) == distance;
                    aliases.extend(is_nearest.then_some(name));
                } else if known.insert(data.ip_addr()) {
                    items.push(Item { data, distance, addresses: None });
                }
            }
        }
        (items, aliases)
    }

    /// One SRV record for each target and port.
    fn locations(&self, instances: &Instances) -> Vec<Item> {
        let mut known = HashSet::new();
        let locate = |instance: &Arc<PackedInstance>| {
            let service @ Endpoint { weights, .. } = instance.service.endpoint();
            let port = port_of(instance, instances.port.as_deref())?;
            let (target, addresses) =
                self.target(&instance.host, &service, &instances.ambiguous)?;
            let is_passing = instance.health == Health::Passing;
            let weight = if is_passing { weights.passing } else { weights.warning };

            known.insert((Key(target.clone()), port)).then(|| Item {
                data: RData::SRV(SRV::new(1, weight, port, target)),
                distance: instances.distance_of(instance),
                addresses: addresses.map(|addresses| addresses.ips().collect()),
            })
        };
        instances.all.iter().filter_map(locate).collect()
    }

    /// The name for the SRV record of an instance, and its addresses unless it is a host name.
    fn target(
        &self,
        host: &Host,
        service: &Endpoint<'_>,
        ambiguous: &HashSet<NodeId>,
    ) -> Option<(Name, Option<Addresses>)> {
        let main = match Address::of_service(service) {
            Some(own) => own,
            None => {
                let addresses = Addresses::of_host(host)?;
                match (&addresses.main, self.domain.name_of(&host.name, "node")) {
                    (Address::Ip(_), Some(name)) if !ambiguous.contains(&host.id) => {
                        return Some((name, Some(addresses)));
                    }
                    _ => addresses.main,
                }
            }
        };
        match main {
            Address::Ip(ip) => Some((self.domain.name_of_address(ip)?, Some(Addresses::of_ip(ip)))),
            Address::Alias(name) => Some((name, None)),
        }
    }
}

pub(super) fn address(ip: IpAddr) -> RData {
    match ip {
        IpAddr::V4(ip) => RData::A(A(ip)),
        IpAddr::V6(ip) => RData::AAAA(AAAA(ip)),
    }
}

/// A tag as `KEY=VALUE` (RFC 1464). As in Consul, a key with the prefix `rfc1035-` is left out.
pub(super) fn text(key: &str, value: &str) -> Option<RData> {
    let text = match key.to_ascii_lowercase().starts_with("rfc1035-") {
        true => value.to_owned(),
        false => {
            format!("{}={}", key.replace('`', "``").replace('=', "`="), value.replace('`', "``"))
        }
    };
    let parts = if text.is_empty() { vec![&[][..]] } else { text.as_bytes().chunks(255).collect() };
    TXT::try_new(parts.into_iter()).ok().map(RData::TXT) // no message could hold a longer one
}

pub(super) fn seconds(ttl: Duration) -> u32 {
    u32::try_from(ttl.as_secs()).unwrap_or(u32::MAX)
}
