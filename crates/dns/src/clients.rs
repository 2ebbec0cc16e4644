//! Decides who may ask, and how much each client gets in datagrams.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use ipnet::IpNet;

/// The networks that may ask besides this host.
pub(super) struct Clients(Vec<IpNet>);

impl Clients {
    pub(super) fn new(networks: Vec<IpNet>) -> Clients {
        Clients(networks)
    }

    /// On an IPv6 socket, an IPv4 client has a mapped address. Either form may be listed.
    pub(super) fn admit(&self, client: IpAddr) -> bool {
        let plain = client.to_canonical();
        plain.is_loopback() || self.0.iter().any(|n| n.contains(&plain) || n.contains(&client))
    }
}

/// Counts the replies to each client in the present second. The sender of a datagram can be forged,
/// so this bounds what the agent can be made to send to a third host. Loopback has no limit.
#[derive(Default)]
pub(super) struct Rates {
    since: Option<Instant>,
    counts: HashMap<IpAddr, usize>,
}

impl Rates {
    /// Whether the client gets another reply. If not, it has to use TCP, which proves its address.
    pub(super) fn admit(&mut self, client: IpAddr, now: Instant) -> bool {
        if client.to_canonical().is_loopback() {
            return true;
        }
        if self.since.is_none_or(|since| now - since >= Duration::from_secs(1)) {
            self.since = Some(now);
            self.counts.clear();
        }
        if self.counts.len() >= CLIENTS_MAX && !self.counts.contains_key(&client) {
            return false;
        }
        let count = self.counts.entry(client).or_default();
        *count += 1;
        *count <= REPLIES_PER_SECOND
    }

    /// Counts a long reply to an admitted query as several.
    pub(super) fn charge(&mut self, client: IpAddr, bytes: usize) {
        if let Some(count) = self.counts.get_mut(&client) {
            *count += bytes.saturating_sub(1) / REPLY_BYTES;
        }
    }
}

const REPLIES_PER_SECOND: usize = 1000;
/// The size that counts as one reply.
const REPLY_BYTES: usize = 1232;
/// Clients that are counted in one second. While there are more, all others have to use TCP.
const CLIENTS_MAX: usize = 10_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mapped_addresses_count_as_what_they_stand_for() {
        let clients = Clients::new(vec!["10.0.0.0/8".parse().unwrap()]);
        for client in ["::ffff:127.0.0.1", "::1", "::ffff:10.1.1.1", "10.1.1.1"] {
            assert!(clients.admit(client.parse().unwrap()), "{client}");
        }
        for client in ["::ffff:11.0.0.1", "11.0.0.1", "fd00::1"] {
            assert!(!clients.admit(client.parse().unwrap()), "{client}");
        }
    }

    #[test]
    fn long_replies_use_up_the_second_sooner() {
        let (mut rates, start) = (Rates::default(), Instant::now());
        let mut replies = |client: &str, bytes, now| {
            let client = client.parse().unwrap();
            let reply =
                |_: &_| rates.admit(client, now).then(|| rates.charge(client, bytes)).is_some();
            (0..2000).filter(reply).count()
        };
        assert_eq!(replies("10.0.0.1", REPLY_BYTES, start), 1000);
        assert_eq!(replies("10.0.0.2", 10 * REPLY_BYTES, start), 100);
        assert_eq!(replies("::ffff:127.0.0.1", 10 * REPLY_BYTES, start), 2000);
        assert_eq!(replies("10.0.0.1", 100, start + Duration::from_secs(1)), 1000);
    }
}
