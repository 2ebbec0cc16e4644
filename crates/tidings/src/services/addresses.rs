//! The instances and external nodes by their IP addresses, for reverse lookups. This exists for the
//! agent, so any release may change it.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;

use super::instance::Host;
use super::packed::PackedInstance;
use super::topics::Change;

/// The tagged address at which clients reach a node or a service with IPv4.
pub const TAG_V4: &str = "lan_ipv4";
/// The same for IPv6.
pub const TAG_V6: &str = "lan_ipv6";

/// Reads an address as it was registered. A mapped address is the IPv4 address that it stands for.
pub fn parse_ip(text: &str) -> Option<IpAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    bare.parse().ok().map(|ip: IpAddr| ip.to_canonical())
}

/// It has at most three entries for each instance and each external node.
#[derive(Debug, Default)]
pub(super) struct AddressIndex {
    /// No entry has `None`, which only begins a range.
    instances: BTreeSet<(IpAddr, Option<ByName>)>,
    externals: BTreeMap<(IpAddr, String), Arc<Host>>,
}

/// Orders instances by the name of their service, without a copy of that name.
#[derive(Debug)]
struct ByName(Arc<PackedInstance>);

impl AddressIndex {
    /// The names of the service and the node of each instance that has an address of its own in
    /// this range, by address and service.
    pub(super) fn instances(
        &self,
        range: RangeInclusive<IpAddr>,
    ) -> impl Iterator<Item = (&str, &str)> {
        let from_start = self.instances.range((*range.start(), None)..);
        let inside = from_start.take_while(move |(ip, _)| range.contains(ip));
        let instances = inside.filter_map(|(_, instance)| instance.as_ref());
        instances.map(|ByName(instance)| (instance.service.name(), instance.host.name.as_str()))
    }

    /// The external nodes with an address in this range, by address and name.
    pub(super) fn externals(
        &self,
        range: RangeInclusive<IpAddr>,
    ) -> impl Iterator<Item = &Arc<Host>> {
        let from_start = self.externals.range((*range.start(), String::new())..);
        from_start.take_while(move |((ip, _), _)| range.contains(ip)).map(|(_, host)| host)
    }

    pub(super) fn apply(&mut self, changes: &[Change]) {
        for (instance, is_new) in
            changes.iter().filter(|change| matters(change)).flat_map(Change::steps)
        {
            let endpoint = instance.service.endpoint();
            for ip in ips(endpoint.address, |tag| endpoint.tagged_address(tag)) {
                let entry = (ip, Some(ByName(Arc::clone(instance))));
                if is_new {
                    self.instances.insert(entry);
                } else {
                    self.instances.remove(&entry);
                }
            }
        }
    }

    pub(super) fn replace_host(&mut self, old: Option<&Arc<Host>>, new: Option<&Arc<Host>>) {
        if let Some(old) = old {
            for ip in external_ips(old) {
                self.externals.remove(&(ip, old.name.clone()));
            }
        }

        if let Some(new) = new {
            for ip in external_ips(new) {
                self.externals.insert((ip, new.name.clone()), Arc::clone(new));
            }
        }
    }
}

impl Ord for ByName {
    fn cmp(&self, other: &ByName) -> Ordering {
        let by_name = self.0.service.name().cmp(other.0.service.name());
        by_name.then_with(|| self.0.key.cmp(&other.0.key))
    }
}

impl PartialOrd for ByName {
    fn partial_cmp(&self, other: &ByName) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for ByName {
    fn eq(&self, other: &ByName) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for ByName {}

/// A member that fails changes all its instances, but neither their names nor their addresses. Any
/// new record matters, or the index would keep the old one in memory.
fn matters(change: &Change) -> bool {
    let Change { old: Some(old), new: Some(new) } = change else { return true };
    old.service != new.service || old.host.name != new.host.name
}

fn external_ips(host: &Host) -> impl Iterator<Item = IpAddr> {
    host.external.iter().flat_map(|node| {
        ips(&node.address, |tag| node.tagged_addresses.get(tag).map(String::as_str))
    })
}

fn ips<'a>(
    main: &'a str,
    tagged: impl Fn(&str) -> Option<&'a str>,
) -> impl Iterator<Item = IpAddr> {
    let texts = [Some(main), tagged(TAG_V4), tagged(TAG_V6)];
    texts.into_iter().flatten().filter_map(parse_ip).filter(|ip| !ip.is_unspecified())
}
