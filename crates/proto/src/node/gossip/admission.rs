//! Limits how much work one sender can cause. A sender pays for its packets from a token bucket,
//! and packets with new information are nearly free, so an honest member never reaches the limit.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::GossipCx;
use super::rates::Limit;
use crate::base::time::Time;
use crate::dissemination::queue::Topic;
use crate::flow::buckets::{Allowance, Buckets};
use crate::limits::UNKNOWN_SENDERS_MAX;
use crate::membership::table::Slot;
use crate::state::entry::Advert;
use crate::wire::frame::{Frames, is_probe, kind};
use crate::wire::packet::HEADER_BYTES;

/// The fixed cost of a packet, in bytes: receiving and answering it.
const PACKET_COST: f32 = 1024.0;
/// The part of its cost that a useful packet pays. A node that spreads new updates or answers
/// requests may have a lot to send.
const USEFUL_PRICE: f32 = 1.0 / 16.0;
/// The repeated packets of the tree that are free for a member. Each first copy earns another one.
const REPEATS: Allowance = Allowance { capacity: 512.0, per_second: 1.0 };
/// A bucket holds the allowance of this many seconds.
const SAVED_SECONDS: f32 = 128.0;
/// Probes and acks may overdraw the bucket by this part of its capacity, so that failure detection
/// works while gossip is throttled.
const LIVENESS_SHARE: f32 = 1.0 / 8.0;
/// The same for the tree. Otherwise the duplicates that members gossip after a sync would block
/// their acknowledgements, and the updates that the tree then gives up would cause the next sync.
const TREE_SHARE: f32 = LIVENESS_SHARE / 2.0;
/// In a cluster of two, a node receives one ping and one ack per probe period. Twice as many
/// packets are allowed.
const PROBE_PACKETS: f32 = 4.0;
/// A member may send us this many times what we send to a member.
const RATE_TOLERANCE: f32 = 1.25;

/// A request that makes this node examine this many entries without sending them costs as much as
/// another request. Examining them takes a few milliseconds. A sync that looks through as many
/// entries as a node can hold stays within [`Limit::Requests`].
const SCANS_PER_REQUEST: f32 = 10_000.0;

/// Bucket keys of unknown senders start here. Those below belong to members.
pub(crate) const STRANGER: u32 = 1 << 31;

/// What senders of packets have used, and what this node sends itself.
#[derive(Debug, Default)]
pub(crate) struct Admission {
    packets: Buckets,
    repeats: Buckets,
    own_rate: OwnRate,
    /// The rate limits of a member and of an unknown sender, computed once per second.
    limits: [Allowance; 2],
    limits_until: Time,
}

/// The rate at which this node sends gossip, in cost per second. Members are allowed a similar
/// rate.
#[derive(Debug, Default)]
struct OwnRate {
    per_second: f32,
    /// The cost of what was sent since `at`.
    sent: u64,
    at: Time,
}

impl Admission {
    pub(super) fn on_gossip_sent(&mut self, bytes: usize, packets: u64) {
        self.own_rate.sent += bytes as u64 + packets * PACKET_COST as u64;
    }
}

/// The bucket that pays for a packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RateLimitKey(pub u32);

impl RateLimitKey {
    /// Each member has its own bucket. Other senders share buckets by the hash of their address.
    pub(crate) fn of(member: Option<Slot>, from: SocketAddr, salt: u64) -> RateLimitKey {
        RateLimitKey(member.unwrap_or_else(|| STRANGER | unknown_sender_key(from, salt)))
    }
}

/// Whether a packet contained new information.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usefulness {
    Useful,
    /// It brings an update along the tree, or confirms one.
    Acknowledged,
    /// It does so for a second time, because something was lost or late.
    Repeated,
    /// Garbage, only duplicates, or a bare probe.
    Nothing,
}

impl GossipCx<'_> {
    /// Charges for a datagram and returns whether to read it.
    pub(crate) fn admits_packet(
        &mut self,
        payer: RateLimitKey,
        bytes: &[u8],
        terms: Allowance,
    ) -> bool {
        let overdraft = terms.capacity * overdraft_share(bytes);
        let (cost, now) = (PACKET_COST + bytes.len() as f32, self.env.now.mono);
        self.gossip.admission.packets.overdraw(payer.0, cost, overdraft, terms, now)
    }

    /// Returns what a datagram cost, as far as it was useful.
    pub(crate) fn refund(
        &mut self,
        payer: RateLimitKey,
        bytes: usize,
        usefulness: Usefulness,
        terms: Allowance,
    ) {
        let (repeats, now) = (&mut self.gossip.admission.repeats, self.env.now.mono);
        let price = match usefulness {
            Usefulness::Nothing => return,
            Usefulness::Useful => USEFUL_PRICE,
            // The tree is free, because acknowledgements pace it. So are as many repeats.
            Usefulness::Acknowledged => {
                repeats.take(payer.0, -1.0, REPEATS, now);
                0.0
            }
            Usefulness::Repeated if repeats.try_take(payer.0, 1.0, REPEATS, now) => 0.0,
            Usefulness::Repeated => return,
        };
        let refund = (PACKET_COST + bytes as f32) * (1.0 - price);
        self.gossip.admission.packets.take(payer.0, -refund, terms, now);
    }

    /// The rate limit of a sender.
    pub(crate) fn packet_limit(&mut self, payer: RateLimitKey) -> Allowance {
        let now = self.env.now.mono;
        if now >= self.gossip.admission.limits_until {
            self.measure_own_rate();
            let peers = self.table.live().len().max(1);
            let unknown = peers.min(UNKNOWN_SENDERS_MAX as usize);
            self.gossip.admission.limits = [peers, unknown].map(|sharing| self.limit_for(sharing));
            self.gossip.admission.limits_until = now + Duration::from_secs(1);
        }
        self.gossip.admission.limits[usize::from(payer.0 >= STRANGER)]
    }

    /// The configured allowance, what probes need, and 1.25 times the average rate at which this
    /// node sends to one of `sharing` receivers.
    fn limit_for(&self, sharing: usize) -> Allowance {
        let similar = RATE_TOLERANCE * self.gossip.admission.own_rate.per_second / sharing as f32;
        let probes = PROBE_PACKETS * PACKET_COST / self.env.config.probe_period.as_secs_f32();
        let allowance = self.env.config.peer_allowance as f32;
        let per_second = allowance + probes + similar;
        Allowance { capacity: (allowance + probes) * SAVED_SECONDS, per_second }
    }

    fn measure_own_rate(&mut self) {
        let now = self.env.now.mono;
        let own_rate = &mut self.gossip.admission.own_rate;
        let passed = now.since(own_rate.at).as_secs_f32();
        if passed < 1.0 {
            return;
        }
        let rate = std::mem::take(&mut own_rate.sent) as f32 / passed;
        let weight = (passed / 8.0).min(1.0);
        own_rate.per_second += (rate - own_rate.per_second) * weight;
        own_rate.at = now;
    }

    /// Notes a pushed packet. Peers push the same updates, and their copies are no flood.
    pub(crate) fn expect_like_traffic(&mut self, bytes: usize) {
        self.gossip.admission.on_gossip_sent(bytes, 1);
    }

    /// Whether to serve a request.
    pub(crate) fn admits_request(&mut self, payer: RateLimitKey, bytes: &[u8]) -> bool {
        let now = self.env.now.mono;
        let mut take = |limit| self.gossip.limits.try_take(limit, payer.0, &self.env.config, now);
        take(Limit::Requests) || fetches_service(bytes) && take(Limit::ServiceFetches)
    }

    /// Charges for the work of a request, because a short request can cause a lot of it.
    pub(crate) fn charge_request(&mut self, payer: RateLimitKey, looked_at: u64) {
        if looked_at > 0 {
            let price = looked_at as f32 / SCANS_PER_REQUEST;
            let (config, now) = (&self.env.config, self.env.now.mono);
            self.gossip.limits.take(Limit::Requests, payer.0, price, config, now);
        }
    }
}

fn fetches_service(request: &[u8]) -> bool {
    let first = Frames::new(request.get(HEADER_BYTES..).unwrap_or_default()).next();
    let Some(Ok((kind::FETCH, body))) = first else { return false };
    Advert::decode(body).is_ok_and(|advert| Topic::of_keyspace(advert.keyspace).is_urgent())
}

/// How far a packet may overdraw the bucket, by its first frame. Updates may be piggybacked on it.
fn overdraft_share(bytes: &[u8]) -> f32 {
    match bytes.get(HEADER_BYTES).copied() {
        Some(frame) if is_probe(frame) => LIVENESS_SHARE,
        Some(kind::HANDOVER | kind::TREE_ACK) => TREE_SHARE,
        _ => 0.0,
    }
}

/// Whether the frame carries an update that can be a duplicate.
pub(crate) fn is_update(frame: u8) -> bool {
    use kind::{ACCUSATION, ADVERT, ENTRY, ENTRY_DELTA, EVENT, MEMBER, REFUTATION, VERDICT};
    matches!(
        frame,
        MEMBER | ACCUSATION | ENTRY | ADVERT | EVENT | VERDICT | REFUTATION | ENTRY_DELTA
    ) || matches!(
        frame,
        kind::EVENT_PART
            | kind::SIGNED_ROOT
            | kind::SIGNED_CHANGE
            | kind::REVOCATION
            | kind::DELEGATION
    )
}

/// The bucket for an unknown address. The salt differs between nodes, so that an attacker cannot
/// choose an address that shares a bucket with another one.
fn unknown_sender_key(from: SocketAddr, salt: u64) -> u32 {
    let ip = match from.ip() {
        IpAddr::V4(ip) => u128::from(u32::from(ip)),
        IpAddr::V6(ip) => u128::from(ip),
    };
    let parts = [salt, ip as u64, (ip >> 64) as u64, u64::from(from.port())];
    let hash = parts.into_iter().fold(0u64, |h, part| {
        let mixed = (h ^ part).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        mixed ^ mixed >> 32
    });
    hash as u32 % UNKNOWN_SENDERS_MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::node::alone::Alone;

    #[test]
    fn pings_and_acks_pass_while_gossip_is_throttled() {
        let mut node = Alone::new(Config::lan());
        let payer = RateLimitKey(node.add_member(2));
        let limit = node.gossip().packet_limit(payer);
        let mut admits = |frame: u8| node.gossip().admits_packet(payer, &[frame; 1200], limit);
        assert!((0..100_000).any(|_| !admits(kind::ENTRY)));
        for frame in [kind::PING, kind::SHORT_PING, kind::ACK, kind::COORDINATE] {
            assert!(admits(frame), "frame {frame}");
        }
    }

    #[test]
    fn the_tree_passes_while_gossip_is_throttled_but_cannot_block_probes() {
        let mut node = Alone::new(Config::lan());
        let payer = RateLimitKey(node.add_member(2));
        let limit = node.gossip().packet_limit(payer);
        let mut admits = |frame: u8| node.gossip().admits_packet(payer, &[frame; 1200], limit);

        assert!((0..100_000).any(|_| !admits(kind::ENTRY)));
        assert!(admits(kind::HANDOVER) && admits(kind::TREE_ACK));

        assert!((0..100).any(|_| !admits(kind::HANDOVER)));
        assert!(admits(kind::PING));
    }
}
