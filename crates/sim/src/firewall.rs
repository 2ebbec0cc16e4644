//! Blocks packets between sets of hosts. A lookup tests two bits, however many hosts there are.

use crate::network::Transport;

/// Identifies a firewall rule.
pub type FirewallRuleId = u64;

/// A rule that blocks packets.
#[derive(Clone, Debug)]
pub enum FirewallRule {
    /// Blocks all packets between hosts on different sides. Hosts beyond the list are on side 0.
    Sides(Vec<u16>),
    /// Blocks packets of these transports from one set of hosts to another.
    OneWay { from: Hosts, to: Hosts, datagrams: bool, streams: bool },
}

/// A set of host numbers.
#[derive(Clone, Debug, Default)]
pub struct Hosts(Vec<u64>);

impl Hosts {
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|&bits| bits == 0)
    }

    pub fn contains(&self, host: usize) -> bool {
        self.0.get(host / 64).is_some_and(|bits| bits >> (host % 64) & 1 == 1)
    }
}

impl FromIterator<usize> for Hosts {
    fn from_iter<I: IntoIterator<Item = usize>>(hosts: I) -> Hosts {
        let mut bits = Vec::new();
        for host in hosts {
            if bits.len() <= host / 64 {
                bits.resize(host / 64 + 1, 0);
            }
            bits[host / 64] |= 1 << (host % 64);
        }
        Hosts(bits)
    }
}

impl FirewallRule {
    /// Lets only streams pass between these hosts.
    pub fn no_datagrams(hosts: Hosts) -> FirewallRule {
        FirewallRule::OneWay { from: hosts.clone(), to: hosts, datagrams: true, streams: false }
    }

    pub(crate) fn blocks(&self, sender: usize, receiver: usize, transport: Transport) -> bool {
        match self {
            FirewallRule::Sides(sides) => {
                let side = |host: usize| sides.get(host).copied().unwrap_or(0);
                side(sender) != side(receiver)
            }
            FirewallRule::OneWay { from, to, datagrams, streams } => {
                let transport =
                    if transport == Transport::Datagram { *datagrams } else { *streams };
                transport && from.contains(sender) && to.contains(receiver)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_blocks_one_direction_one_transport_or_everything_between_sides() {
        let (from, to) = (Hosts::from_iter([1, 200]), Hosts::from_iter([3]));
        let rule = FirewallRule::OneWay { from, to, datagrams: true, streams: false };
        assert!(
            rule.blocks(200, 3, Transport::Datagram) && !rule.blocks(3, 200, Transport::Datagram)
        );
        assert!(!rule.blocks(200, 3, Transport::Stream) && !rule.blocks(2, 3, Transport::Datagram));
        let split = FirewallRule::Sides(vec![0, 1, 2]);
        assert!(split.blocks(1, 2, Transport::Stream) && !split.blocks(0, 9, Transport::Stream));
    }
}
