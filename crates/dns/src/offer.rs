//! The records of a service's instances, encoded in advance. A reply takes as many as fit, so its
//! cost does not depend on how many others there are.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;
use std::time::Duration;

use hickory_proto::rr::{Name, RData, Record};
use hickory_proto::serialize::binary::BinEncodable;

use super::key::Key;

#[derive(Debug, Default)]
pub(super) struct Offer {
    /// A truncated reply has the first ones.
    entries: Vec<Entry>,
    /// In the order of the first entries that name them.
    pub(super) targets: Vec<Target>,
    /// The first targets whose addresses have to be looked up.
    pub(super) host_names: Vec<Name>,
    /// Without entries, the name is an alias of one of these.
    pub(super) aliases: Vec<Name>,
    pub(super) ttl: u32,
    /// Whether it has instances that are only last known.
    pub(super) is_last_known: bool,
    /// What all entries take in a reply.
    answer_bytes: usize,
}

/// An address or an SRV record, before it is encoded.
pub(super) struct Item {
    pub(super) data: RData,
    pub(super) distance: Duration,
    /// Those of an SRV record's target, unless that is a host name.
    pub(super) addresses: Option<Vec<IpAddr>>,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) body: Body,
    /// A place in [`Offer::targets`].
    pub(super) target: Option<usize>,
    ip: Option<IpAddr>,
    distance: Duration,
}

#[derive(Debug)]
pub(super) enum Target {
    Known { encoded_name: Box<[u8]>, addresses: Vec<Body> },
    HostName(Name),
}

/// A record without its name.
pub(super) type Body = Box<[u8]>;

pub(super) const POINTER_BYTES: usize = 2;
/// The largest offset that a pointer can hold.
pub(super) const POINTER_MAX: usize = 0x3fff;
/// Where the target begins in the body of an SRV record.
pub(super) const TARGET_OFFSET: usize = 16;
const A_RECORD_BYTES: usize = 16;
/// Host names among the targets of one answer that are looked up. The client asks for the others.
const HOST_NAMES_MAX: usize = 256;

impl Offer {
    /// `seed` chooses the records that stay if not all fit.
    pub(super) fn new(mut items: Vec<Item>, aliases: Vec<Name>, ttl: u32, seed: u64) -> Offer {
        items.sort_by_cached_key(|item| rank(seed, &item.data));

        let mut offer = Offer { aliases, ttl, ..Offer::default() };
        let mut places = HashMap::new();
        for Item { data, distance, addresses } in &items {
            let body = encode(data.clone(), ttl);
            let target = if let RData::SRV(srv) = data { Some(&srv.target) } else { None };
            let target = target.map(|name| {
                let add = || offer.add_target(name, &body, addresses.as_deref());
                *places.entry(Key(name)).or_insert_with(add)
            });

            offer.answer_bytes += POINTER_BYTES + body.len();
            offer.entries.push(Entry { body, target, ip: data.ip_addr(), distance: *distance });
        }
        offer
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The entries for a reply with so much room. The nearest come first, and among them IPv4.
    /// Otherwise the order is random.
    pub(super) fn choose(&self, room: usize) -> Vec<&Entry> {
        let count = if self.answer_bytes <= room { self.len() } else { self.count_within(room) };

        let mut chosen = Vec::from_iter(&self.entries[..count]);
        fastrand::shuffle(&mut chosen);
        chosen.sort_by_key(|entry| (entry.distance, entry.ip.is_some_and(|ip| ip.is_ipv6())));
        chosen
    }

    /// All addresses, as records of this name.
    pub(super) fn address_records(&self, name: &Name) -> impl Iterator<Item = Record> {
        let ips = self.choose(usize::MAX).into_iter().filter_map(|entry| entry.ip);
        ips.map(|ip| Record::from_rdata(name.clone(), self.ttl, ip.into()))
    }

    /// How many entries fit together with the addresses of their targets.
    fn count_within(&self, room: usize) -> usize {
        let mut bytes = 0;
        let mut targets = 0;
        let fitting = self.entries.iter().take_while(|entry| {
            bytes += POINTER_BYTES + entry.body.len();
            if entry.target == Some(targets) {
                bytes += self.targets[targets].bytes_in(room);
                targets += 1;
            }
            bytes <= room
        });
        fitting.count()
    }

    fn add_target(&mut self, name: &Name, srv: &Body, addresses: Option<&[IpAddr]>) -> usize {
        if addresses.is_none() && self.host_names.len() < HOST_NAMES_MAX {
            self.host_names.push(name.clone());
        }

        self.targets.push(match addresses {
            Some(ips) => Target::Known {
                encoded_name: srv[TARGET_OFFSET..].into(),
                addresses: ips.iter().map(|&ip| encode(ip.into(), self.ttl)).collect(),
            },
            None => Target::HostName(name.clone()),
        });
        self.targets.len() - 1
    }
}

impl Target {
    /// What its addresses take in a reply. In a long one, no pointer may reach its name.
    fn bytes_in(&self, room: usize) -> usize {
        let Target::Known { encoded_name, addresses } = self else { return A_RECORD_BYTES };
        let name_bytes = if room > POINTER_MAX { encoded_name.len() } else { POINTER_BYTES };
        addresses.iter().map(|body| name_bytes + body.len()).sum()
    }
}

pub(super) fn rank(seed: u64, item: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    (seed, item).hash(&mut hasher);
    hasher.finish()
}

fn encode(data: RData, ttl: u32) -> Body {
    let record = Record::from_rdata(Name::root(), ttl, data).to_bytes();
    record.expect("an address or a name fits a message")[1..].into()
}
