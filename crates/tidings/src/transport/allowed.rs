//! The allow list: the networks with which a node exchanges packets.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ipnet::{IpNet, Ipv4Net};

use crate::errors::AllowListError;

/// An empty list allows all addresses.
#[derive(Clone, Debug, Default)]
pub(crate) struct AllowList(Option<Arc<[IpNet]>>);

impl AllowList {
    pub(crate) fn parse(entries: &[String]) -> Result<AllowList, AllowListError> {
        let parse = |it: &String| network(it).ok_or(AllowListError::Entry { value: it.clone() });
        let networks = entries.iter().map(parse).collect::<Result<Arc<[IpNet]>, _>>()?;
        Ok(AllowList(Some(networks).filter(|networks| !networks.is_empty())))
    }

    pub(crate) fn allows(&self, addr: SocketAddr) -> bool {
        let Some(networks) = &self.0 else { return true };
        let ip = addr.ip().to_canonical();
        networks.iter().any(|network| network.contains(&ip))
    }

    /// All members usually have the same list, so they would refuse a node that its own list
    /// excludes.
    pub(crate) fn check_own(&self, addr: SocketAddr) -> Result<(), AllowListError> {
        if self.allows(addr) { Ok(()) } else { Err(AllowListError::OwnAddress { addr }) }
    }

    pub(crate) fn is_same(&self, other: &AllowList) -> bool {
        self.0.as_ref().map(Arc::as_ptr) == other.0.as_ref().map(Arc::as_ptr)
    }
}

fn network(text: &str) -> Option<IpNet> {
    let text = text.trim();
    let network = text.parse().or_else(|_| text.parse::<IpAddr>().map(IpNet::from)).ok()?;
    let IpNet::V6(v6) = network else { return Some(network) };
    match v6.addr().to_ipv4_mapped().zip(v6.prefix_len().checked_sub(96)) {
        Some((v4, bits)) => Ipv4Net::new(v4, bits).ok().map(IpNet::V4),
        None => Some(network),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::errors::NETWORK_EXPECTED;

    fn allows(entries: &[&str], ip: &str) -> bool {
        let entries: Vec<String> = entries.iter().map(ToString::to_string).collect();
        AllowList::parse(&entries).unwrap().allows(SocketAddr::new(ip.parse().unwrap(), 1))
    }

    #[test]
    fn networks_and_addresses_match_in_either_notation() {
        assert!(allows(&[], "192.0.2.1"));
        let list = ["10.1.2.3/16", "192.0.2.7", "fd00::/8", "::ffff:172.16.0.0/108"];
        for ip in ["10.1.0.0", "::ffff:10.1.9.9", "192.0.2.7", "fd12::1", "172.31.0.1"] {
            assert!(allows(&list, ip), "{ip}");
        }
        for ip in ["10.2.0.0", "192.0.2.8", "fe80::1", "172.32.0.1", "::10.1.0.1"] {
            assert!(!allows(&list, ip), "{ip}");
        }
        assert!(!allows(&["::/0"], "::ffff:10.0.0.1"), "it counts as IPv4");
    }

    #[test]
    fn a_bad_entry_is_named() {
        for bad in ["", "10.0.0.0/33", "10.0.0", "host", "10.0.0.1:7946"] {
            let refused = AllowList::parse(&["::1".to_owned(), bad.to_owned()]).unwrap_err();
            assert_eq!(
                refused.to_string(),
                format!("allowed network {bad:?}: expected {NETWORK_EXPECTED}")
            );
        }
    }
}
