//! Hosts behind a narrow link. All their streams and datagrams share one queue in each direction.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::time::Time;

/// The narrow links, by their host.
#[derive(Clone, Debug, Default)]
pub struct NarrowLinks(BTreeMap<usize, NarrowLink>);

#[derive(Clone, Debug, Default)]
struct NarrowLink {
    bytes_per_second: u64,
    datagrams_overtake: bool,
    sends_until: Time,
    receives_until: Time,
    received_bytes: u64,
}

impl NarrowLinks {
    pub fn limit(&mut self, host: usize, bytes_per_second: u64) {
        assert!(bytes_per_second > 0, "a link without bandwidth is a cut");
        self.0.entry(host).or_default().bytes_per_second = bytes_per_second;
    }

    /// As [`NarrowLinks::limit`], but datagrams pass at once. A burst of gossip can fill a link by
    /// itself, and then probes really get no answer.
    pub fn limit_streams(&mut self, host: usize, bytes_per_second: u64) {
        self.limit(host, bytes_per_second);
        self.0.entry(host).or_default().datagrams_overtake = true;
    }

    /// All that the link of this host has carried to it, also of transfers that broke off.
    pub fn received_bytes(&self, host: usize) -> u64 {
        self.0[&host].received_bytes
    }

    /// The bytes per second between two hosts, if one of them has a narrow link.
    pub(crate) fn rate(&self, from: usize, to: usize) -> Option<u64> {
        [from, to].iter().filter_map(|host| Some(self.0.get(host)?.bytes_per_second)).min()
    }

    /// Queues bytes, and returns when they have passed.
    pub(crate) fn pass(&mut self, from: usize, to: usize, bytes: usize, now: Time) -> Time {
        let mut passed = now;
        if let Some(link) = self.0.get_mut(&from) {
            link.sends_until = link.sends_until.max(now) + time_of(bytes, link.bytes_per_second);
            passed = link.sends_until;
        }
        if let Some(link) = self.0.get_mut(&to) {
            link.receives_until =
                link.receives_until.max(now) + time_of(bytes, link.bytes_per_second);
            link.received_bytes += bytes as u64;
            passed = passed.max(link.receives_until);
        }
        passed
    }

    /// The same for a datagram, which a full queue drops.
    pub(crate) fn pass_datagram(
        &mut self,
        from: usize,
        to: usize,
        bytes: usize,
        now: Time,
    ) -> Option<Time> {
        let [up, down] =
            [from, to].map(|host| self.0.get(&host).filter(|link| !link.datagrams_overtake));
        if up.or(down).is_none() {
            return Some(now);
        }

        let is_full = up.is_some_and(|link| link.sends_until > now + QUEUE_MAX)
            || down.is_some_and(|link| link.receives_until > now + QUEUE_MAX);
        (!is_full).then(|| self.pass(from, to, bytes, now))
    }
}

pub(crate) fn time_of(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_nanos(bytes as u64 * 1_000_000_000 / bytes_per_second.max(1))
}

const QUEUE_MAX: Duration = Duration::from_secs(2);
