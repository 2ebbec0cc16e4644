//! An instance with its node as one record, in which it travels to another site.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::lookup::Doubt;
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_addr, put_bytes, put_varint};

use super::external::ExternalNode;
use super::instance::Host;
use super::last_known::BehindCut;
use super::packed::{PackedInstance, PackedListing, PackedService, created_in};
use super::record::{Check, Service, count, text};
use super::topics::order_in_any_case;

impl PackedInstance {
    /// A node by itself, as an instance of no service.
    pub(crate) fn of_host(host: Arc<Host>) -> PackedInstance {
        let (key, health) = (host.id.0.into(), host.health());
        let service = PackedService::new(&Service::new("", 0));
        PackedInstance {
            host,
            service,
            key,
            health,
            is_superseded: false,
            created: 0,
            modified: 0,
            registered: 0,
        }
    }

    /// Its key and its record. Of the indexes they have only that of the creation, because the
    /// others differ between gateways.
    pub(crate) fn ship(&self) -> (Arc<[u8]>, Arc<[u8]>) {
        let Host { alive, avoided, is_unsteady, .. } = *self.host;
        let flags = [(alive, ALIVE), (avoided, AVOIDED), (is_unsteady, UNSTEADY)];
        self.ship_with(flags.into_iter().filter_map(|(is_set, flag)| is_set.then_some(flag)).sum())
    }

    /// The same as if its host still answered.
    pub(crate) fn ship_as_reachable(&self) -> (Arc<[u8]>, Arc<[u8]>) {
        self.ship_with(ALIVE)
    }

    /// The same for a host from which the gateway may be cut off.
    pub(crate) fn ship_in_doubt(&self, doubt: Doubt) -> (Arc<[u8]>, Arc<[u8]>) {
        self.ship_with(match doubt {
            Doubt::LastKnown => IN_DOUBT | ALIVE,
            Doubt::Unknown => IN_DOUBT,
            Doubt::Superseded => IN_DOUBT | SUPERSEDED,
        })
    }

    fn ship_with(&self, flags: u8) -> (Arc<[u8]>, Arc<[u8]>) {
        let host = &*self.host;
        let mut out = vec![VERSION, flags];
        put_bytes(&mut out, host.name.as_bytes());
        put_addr(&mut out, host.addr);
        put_varint(&mut out, host.tags.len() as u64);
        for text in host.tags.iter().flat_map(<[&String; 2]>::from) {
            put_bytes(&mut out, text.as_bytes());
        }
        put_varint(&mut out, host.checks.len() as u64);
        host.checks.iter().for_each(|check| put_bytes(&mut out, &check.encode()));
        put_bytes(&mut out, &host.external.as_ref().map_or_else(Vec::new, |node| node.encode()));
        put_bytes(&mut out, self.service.bytes());
        (Arc::clone(&self.key), out.into())
    }

    /// Reads a record that has arrived at `index` and replaces `old`. Also returns about how much
    /// memory the instance takes. A later version may append fields.
    pub(crate) fn unship(
        (key, record): (&Arc<[u8]>, &[u8]),
        index: u64,
        old: Option<&PackedInstance>,
    ) -> Decoded<(PackedInstance, usize)> {
        let (mut key_reader, r) = (Reader::new(key), &mut Reader::new(record));
        let id = key_reader.id("node")?;
        let service_id =
            str::from_utf8(key_reader.rest()).map_err(|_| DecodeError::Invalid("id"))?;
        if r.u8("version")? < VERSION {
            return Err(DecodeError::Invalid("version"));
        }
        let (flags, name, addr) = (r.u8("flags")?, text(r, "node")?, r.addr("address")?);
        let has = |flag: u8| flags & flag != 0;
        let mark = if has(ALIVE) { BehindCut::Restored } else { BehindCut::Unknown };
        let mut host = Host {
            id,
            name,
            addr,
            tags: BTreeMap::new(),
            alive: has(ALIVE),
            avoided: has(AVOIDED),
            is_unsteady: has(UNSTEADY),
            behind_cut: has(IN_DOUBT).then_some(mark),
            checks: Vec::new(),
            external: None,
        };
        for _ in 0..count(r, "tags")? {
            host.tags.insert(text(r, "tag")?, text(r, "tag")?);
        }
        for _ in 0..count(r, "checks")? {
            host.checks.push(Check::decode(r.bytes(record.len(), "check")?)?);
        }
        let external = Some(r.bytes(record.len(), "external node")?).filter(|it| !it.is_empty());
        host.external = external.map(ExternalNode::decode).transpose()?.map(Arc::new);
        let encoded = r.bytes(record.len(), "service")?;
        let service = Service::decode(service_id, encoded)?;
        // An instance that was stored before 0.8 has no creation index until its agent writes it.
        let created = created_in(encoded).or(old.map(|old| old.created)).unwrap_or(index);
        let pairs =
            host.external.as_ref().map_or(0, |it| it.meta.len() + it.tagged_addresses.len());
        let bytes = record.len() + (4 + host.tags.len() + host.checks.len() + pairs) * PART_BYTES;
        let (packed, health) = (PackedService::new(&service), service.health().max(host.health()));
        let is_registered_as = |old: &&PackedInstance| {
            old.created == created
                && old.host.is_registered_as(&host)
                && old.service.unpack(service_id).without_checks() == service.without_checks()
        };
        let instance = PackedInstance {
            created,
            modified: index,
            registered: old.filter(is_registered_as).map_or(index, |it| it.registered),
            host: Arc::new(host),
            service: packed,
            key: Arc::clone(key),
            health,
            is_superseded: has(SUPERSEDED),
        };
        Ok((instance, bytes))
    }
}

impl PackedListing {
    /// In the order of the catalog.
    pub(crate) fn sorted(index: u64, mut instances: Vec<Arc<PackedInstance>>) -> PackedListing {
        instances.sort_by(|a, b| order_in_any_case((&a.host, a.id()), (&b.host, b.id())));
        PackedListing { index, instances }
    }
}

const VERSION: u8 = 1;

// The flags of a record.
const ALIVE: u8 = 1;
const AVOIDED: u8 = 2;
const UNSTEADY: u8 = 4;
const IN_DOUBT: u8 = 8;
const SUPERSEDED: u8 = 16;

/// About the memory of a tag or a check besides its text.
const PART_BYTES: usize = 160;
