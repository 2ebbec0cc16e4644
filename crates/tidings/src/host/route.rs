//! Chooses the address to advertise for a node that listens on all interfaces.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

/// The first of these that exists: the address towards a seed, `current` if the host still has it,
/// the address towards a peer, that of the default route. It is never loopback. `source` gives the
/// local address towards a destination.
pub(crate) fn choose(
    source: impl Fn(IpAddr) -> Option<IpAddr>,
    current: Option<IpAddr>,
    seeds: impl IntoIterator<Item = IpAddr>,
    peers: impl IntoIterator<Item = IpAddr>,
) -> Option<IpAddr> {
    let source = |to| towards(&source, to);
    let mut to_seeds = seeds.into_iter().filter_map(source).peekable();
    let first = to_seeds.peek().copied();
    // If the seeds are in several networks, a change of their order must not move this node.
    (to_seeds.find(|&ip| Some(ip) == current).or(first))
        .or_else(|| current.filter(|&ip| source(ip) == current))
        .or_else(|| peers.into_iter().chain(INTERNET).find_map(source))
}

/// What `source` gives for a destination, unless that is loopback.
pub(crate) fn towards(source: impl Fn(IpAddr) -> Option<IpAddr>, to: IpAddr) -> Option<IpAddr> {
    source(to.to_canonical()).filter(|ip| !ip.is_loopback())
}

/// The local address towards `to`, from the routing table. Sends nothing.
pub(crate) fn source_towards(to: IpAddr) -> Option<IpAddr> {
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect((to, 9)).ok()?;
    Some(socket.local_addr().ok()?.ip()).filter(|ip| !ip.is_unspecified())
}

/// Only the default route leads to these addresses, which are reserved for documentation.
const INTERNET: [IpAddr; 2] = [
    IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)),
    IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_decide_before_the_current_address_peers_and_the_default_route() {
        let ip = |network: u8, host: u8| IpAddr::from([network, 0, 0, host]);
        // This is host 1 in the networks 10, 11 and 12. The last has the default route.
        let source = |to: IpAddr| match to {
            IpAddr::V4(to) if matches!(to.octets()[0], 10 | 11 | 127) => {
                Some(ip(to.octets()[0], 1))
            }
            _ => Some(ip(12, 1)),
        };
        for (current, seeds, peer, network) in [
            (None, vec![ip(127, 1), ip(10, 2)], None, 10),
            (Some(ip(12, 1)), vec![ip(10, 2)], None, 10),
            (Some(ip(11, 1)), vec![ip(10, 2), ip(11, 2)], None, 11),
            (Some(ip(11, 1)), vec![], Some(ip(10, 2)), 11),
            (Some(ip(11, 9)), vec![], Some(ip(10, 2)), 10),
            (Some(ip(127, 1)), vec![], None, 12),
        ] {
            assert_eq!(choose(source, current, seeds, peer), Some(ip(network, 1)), "{current:?}");
        }
    }
}
