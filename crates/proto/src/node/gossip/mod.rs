//! Sends packets, and spreads updates: along the broadcast tree, or by gossip to random peers.
//!
//! | file | what it does |
//! |---|---|
//! | `relay`, `links` | sends keys, events and tags along the tree |
//! | `changes` | sends joins and reports of closed ports along it too |
//! | `epidemic` | gossips the other updates, in rounds and piggybacked on probes |
//! | `admission`, `rates`, `pace` | limits what peers may send; the byte budget |

pub(crate) mod admission;
mod changes;
mod epidemic;
mod links;
pub(crate) mod pace;
pub(crate) mod rates;
pub(crate) mod relay;

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::policy::Mode;
use crate::base::rng::Rng;
use crate::base::time::{Now, Time};
use crate::config::Config;
use crate::convergence::delay::{self, Delays};
use crate::convergence::message::Delivery;
use crate::dissemination::queue::{Encoded, Topic, UpdateQueue};
use crate::dissemination::rounds::Rounds;
use crate::dissemination::surge::Surge;
use crate::dissemination::trail::Provenance;
use crate::dissemination::tree::Order;
use crate::io::{Output, Path, RequestId, Stats};
use crate::limits::{FORWARDED_MAX, MEMBERS_MAX, RELAY_BYTES_MAX, REQUESTS_MAX};
use crate::membership::table::{Slot, Table};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Source;
use crate::node::env::Usage;
use crate::node::env::requests::PendingRequest;
use crate::node::gossip::admission::Admission;
use crate::node::gossip::links::Links;
use crate::node::gossip::pace::PaceControl;
use crate::node::gossip::rates::{Limit, RateLimits};
use crate::node::gossip::relay::Relay;
use crate::peers::Choice;
use crate::state::entry::Entry;
use crate::wire::compression::{compress_frames, has_several_keys};
use crate::wire::packet;

/// A flag in the queue key of a member update: only the incarnation changed, so a short refutation
/// is sent instead of the record.
pub(crate) const REFUTATION_FLAG: u64 = 1 << 32;

/// The state of the gossip component.
pub(crate) struct Gossip {
    queue: UpdateQueue,
    rounds: Rounds,
    /// Of updates about members.
    surge: Surge,
    relay: Relay,
    links: Links,
    choice: Choice,
    admission: Admission,
    limits: RateLimits,
    pace: PaceControl,
    /// Chooses the peer to pull from, and decides randomly whether to drop an update
    /// ([`Damping::Coin`]).
    rng: Rng,
    /// How long updates took to arrive.
    delays: Delays,
}

/// A component whose updates gossip sends. The queue holds only their keys.
pub(crate) trait Updates {
    /// Appends the newest version of an update, after its path.
    fn encode(&self, update: Update, env: &Env, out: &mut Vec<u8>) -> Encoded;

    /// The mode of the keyspace, if the update is an entry.
    fn mode(&self, _update: Update) -> Option<Mode> {
        None
    }

    /// Whether a later write has replaced the update in this frame, which was encoded some time ago.
    fn is_outdated(&self, _frame: &[u8], _env: &Env) -> bool {
        false
    }

    /// Whether this component suspects many members at once.
    fn sees_outage(&self) -> bool {
        false
    }

    /// Whether lookups depend on an accusation, so that it must miss no member.
    fn has_urgent_accusation(&self, _env: &Env) -> bool {
        false
    }

    /// The expected round trip to a member, if this component knows it.
    fn round_trip(&self, _member: Slot) -> Option<Duration> {
        None
    }
}

/// An update that is being sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Update {
    pub topic: Topic,
    pub key: u64,
    pub trail: Provenance,
}

impl Gossip {
    pub(crate) fn new(config: &Config, seed: &[u8; 32], now: Time) -> Gossip {
        Gossip {
            queue: UpdateQueue::default(),
            rounds: Rounds::default(),
            surge: Surge::default(),
            choice: Choice::new(seed),
            admission: Admission::default(),
            limits: RateLimits::default(),
            pace: PaceControl::new(config, now),
            relay: Relay::default(),
            links: Links::new(),
            rng: Rng::fork(seed, "pulling"),
            delays: Delays::default(),
        }
    }
}

/// The gossip component, and what it reads of the others to fill packets.
pub(crate) struct GossipCx<'a> {
    pub env: &'a mut Env,
    pub gossip: &'a mut Gossip,
    pub table: &'a Table,
    /// The owners of accusations and member records, and of entries and events.
    pub members: &'a dyn Updates,
    pub state: &'a dyn Updates,
}

impl<'a> GossipCx<'a> {
    /// Passes on an update that is new on this node.
    pub(crate) fn spread(&mut self, topic: Topic, key: u64, via: Source) {
        match via {
            Source::Own => self.publish(topic, key),
            Source::Tree(..) | Source::Joining => {}
            Source::Gossip(..) | Source::Sync => {
                self.broadcast(topic, key, via.trail(self.env.now.mono));
            }
        }
    }

    /// No process listens at this address.
    pub(crate) fn on_unreachable(&mut self, to: SocketAddr) {
        self.bypass_refused(to);
        self.replace_refused(to);
    }

    fn owner_of(&self, topic: Topic) -> &'a dyn Updates {
        if topic.is_about_member() { self.members } else { self.state }
    }

    fn count_shed(&mut self, topic: Topic) {
        *match topic {
            Topic::Accusation => &mut self.env.stats.shed_accusations,
            Topic::Member => &mut self.env.stats.shed_members,
            Topic::Service | Topic::State => &mut self.env.stats.shed_state,
            Topic::Event => &mut self.env.stats.shed_events,
        } += 1;
    }

    pub(crate) fn count_bytes(&mut self, spent: BytesFor, bytes: usize) {
        *self.bytes_counter(spent) += bytes as u64;
        self.spend(bytes);
        match spent {
            BytesFor::Gossip => self.gossip.admission.on_gossip_sent(bytes, 0),
            _ => self.gossip.pace.counted.other_bytes += bytes as u64,
        }
    }

    /// Counts what was written to the outbox since `start`.
    pub(crate) fn count_since(&mut self, spent: BytesFor, start: usize) {
        self.count_bytes(spent, self.env.out.bytes.len() - start);
    }

    /// Moves bytes of a packet from one counter to another.
    pub(crate) fn recount_bytes(&mut self, packet: BytesFor, part: BytesFor, bytes: usize) {
        *self.bytes_counter(packet) -= bytes as u64;
        *self.bytes_counter(part) += bytes as u64;
    }

    fn bytes_counter(&mut self, spent: BytesFor) -> &mut u64 {
        match spent {
            BytesFor::Probe => &mut self.env.stats.bytes_probe,
            BytesFor::Repeat => &mut self.env.stats.bytes_repeat,
            BytesFor::Heartbeats => &mut self.env.stats.bytes_heartbeats,
            BytesFor::Gossip | BytesFor::Tree => &mut self.env.stats.bytes_gossip,
            BytesFor::Join => &mut self.env.stats.bytes_join,
            BytesFor::Receipts => &mut self.env.stats.bytes_receipts,
            BytesFor::Aggregates => &mut self.env.stats.bytes_aggregates,
            BytesFor::Digest => &mut self.env.stats.bytes_digest,
            BytesFor::Sketch => &mut self.env.stats.bytes_sketch,
            BytesFor::Delta => &mut self.env.stats.bytes_delta,
            BytesFor::Pull => &mut self.env.stats.bytes_pull,
        }
    }

    pub(crate) fn count_datagram(&mut self, bytes: usize) {
        self.env.stats.datagrams_sent += 1;
        self.env.stats.datagram_bytes_sent += bytes as u64;
    }

    /// Seals and sends a datagram without adding updates.
    pub(crate) fn send_bare(&mut self, start: usize, to: SocketAddr) {
        packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        self.count_datagram(self.env.out.bytes.len() - start);
        let bytes = start..self.env.out.bytes.len();
        self.env.out.items.push(Output::Datagram { to, bytes });
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.env.stats.bytes_over_budget += self.gossip.pace.budget.spend(bytes as f64);
    }

    pub(crate) fn count_mode(&mut self, mode: Mode, bytes: usize, copies: u64) {
        count_mode(&mut self.env.stats, mode, bytes * copies as usize);
    }

    /// Sends the request that starts at `start`. Returns `None` if too many requests are pending.
    pub(crate) fn ask(
        &mut self,
        start: usize,
        asked: PendingRequest,
        timeout: Duration,
    ) -> Option<RequestId> {
        if self.env.asked.len() >= REQUESTS_MAX {
            self.env.out.bytes.truncate(start);
            return None;
        }
        if let Some(peer) = asked.peer {
            self.compress_for(peer, start);
        }
        packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        self.env.next_request += 1;
        let id = RequestId(self.env.next_request);
        self.env.stats.requests_sent += 1;
        self.env.stats.stream_bytes_sent += (self.env.out.bytes.len() - start) as u64;
        self.count_bytes(asked.ask.byte_category(), self.env.out.bytes.len() - start);
        let to = asked.addr;
        self.env.asked.insert(id, asked);
        let bytes = start..self.env.out.bytes.len();
        self.env.out.items.push(Output::Request { to, id, bytes, timeout });
        Some(id)
    }

    /// Compresses the message of a stream that starts at `start`, if the peer is a member.
    pub(crate) fn compress_for(&mut self, peer: NodeId, start: usize) {
        let start = start + packet::HEADER_BYTES;
        let may_leak = || self.env.has_acls && has_several_keys(&self.env.out.bytes[start..]);
        if self.env.config.compression && self.table.find(peer).is_some() && !may_leak() {
            compress_frames(&mut self.env.out.bytes, start);
        }
    }

    pub(crate) fn send_response(&mut self, spent: BytesFor, id: RequestId, start: usize) {
        packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        let bytes = start..self.env.out.bytes.len();
        self.env.stats.stream_bytes_sent += bytes.len() as u64;
        self.count_bytes(spent, bytes.len());
        self.env.out.items.push(Output::Response { id, bytes });
    }

    /// Counts the bytes of a datagram, then adds updates and sends it.
    pub(crate) fn send(&mut self, spent: BytesFor, start: usize, to: SocketAddr) {
        self.count_since(spent, start);
        self.fill_and_send(start, to);
    }

    /// Fills the rest of a packet with updates and sends it.
    pub(crate) fn fill_and_send(&mut self, start: usize, to: SocketAddr) {
        let first_update = self.env.out.bytes.len();
        if !self.gossip.queue.is_empty() && self.add_updates(start, 1) {
            self.gossip.queue.sent(1, self.transmit_limits());
        }
        self.count_since(BytesFor::Gossip, first_update);
        self.send_bare(start, to);
    }
}

impl Gossip {
    pub(crate) fn next_deadline(&self) -> Time {
        self.rounds.next_deadline().min(self.relay.next_deadline(self.links.next_deadline()))
    }

    pub(crate) fn is_round_due(&self, now: Time) -> bool {
        self.rounds.is_due(now)
    }

    /// Does what needs no exact time.
    pub(crate) fn keep_house(&mut self, now: Time) {
        self.relay.forwarded.expire(now);
        self.links.forget_idle(now);
        self.relay.has_left_to_syncs &= self.is_budget_short();
    }

    /// The updates that wait to be sent.
    pub(crate) fn backlog(&self) -> usize {
        self.queue.len() + self.relay.unsent()
    }

    /// The updates that were never sent: those of this topic, and all in its lane of the tree.
    pub(crate) fn never_sent(&self, topic: Topic) -> usize {
        self.queue.never_sent(topic) + self.relay.unsent_with(topic)
    }

    /// Copies new updates to a member that this node has admitted, until the tree knows it.
    pub(crate) fn on_admitted(&mut self, slot: Slot, until: Time) {
        self.choice.newcomers.push(slot, until);
    }

    /// Schedules a round for updates that their owner sends itself.
    pub(crate) fn schedule_round(&mut self, now: Time, batch: Duration) {
        self.rounds.fresh(now, batch);
    }

    /// The updates that gossip still sends.
    pub(crate) fn queue(&self) -> &UpdateQueue {
        &self.queue
    }

    pub(crate) fn is_queued(&self, topic: Topic, key: u64) -> bool {
        self.queue.has(topic, key) || self.relay.is_queued(topic, key)
    }

    pub(crate) fn waits_for_tree(&self, topic: Topic, key: u64) -> bool {
        self.relay.is_queued(topic, key)
    }

    /// Stops sending an update.
    pub(crate) fn withdraw(&mut self, topic: Topic, key: u64) {
        self.queue.remove(topic, key);
    }

    pub(crate) fn withdraw_all(&mut self, topic: Topic) {
        self.queue.clear(topic);
        self.relay.drop_unsent(topic);
    }

    pub(crate) fn limits(&mut self) -> &mut RateLimits {
        &mut self.limits
    }

    pub(crate) fn allows(&self, limit: Limit, member: u32, env: &Env) -> bool {
        self.limits.allows(limit, member, &env.config, env.now.mono)
    }

    /// One of these peers, at random. There must be at least one.
    pub(crate) fn choose<T: Copy>(&mut self, peers: &[T]) -> T {
        peers[self.choice.rng.index(peers.len())]
    }

    /// The random numbers with which peers are chosen.
    pub(crate) fn peer_rng(&mut self) -> &mut Rng {
        &mut self.choice.rng
    }

    /// The order of the members in the tree. Probes are paired by it too.
    pub(crate) fn order(&mut self) -> &mut Order {
        &mut self.links.order
    }

    /// A random share of the interval between pulls.
    pub(crate) fn pull_jitter(&mut self) -> f64 {
        self.rng.unit()
    }

    pub(crate) fn prefer(&mut self, members: impl Iterator<Item = Slot>, until: Time) {
        self.choice.preferred.set(members, until);
    }

    pub(crate) fn on_heard(&mut self, slot: Slot) {
        self.choice.refused.remove(slot);
    }

    pub(crate) fn delays(&self) -> &Delays {
        &self.delays
    }

    pub(crate) fn usage(&self, config: &Config) -> [Usage; 5] {
        [
            Usage::of("queued updates", self.backlog(), config.queue_max * 7 + MEMBERS_MAX),
            Usage::of("delay topics", self.delays.counts().0, delay::TOPICS_MAX + 1),
            Usage::of("write deliveries", self.delays.counts().1, delay::WAYS_MAX),
            Usage::of("bytes waiting in the tree", self.links.waiting_bytes(), 2 * RELAY_BYTES_MAX),
            Usage::of("forwarded updates", self.relay.forwarded.remembered(), FORWARDED_MAX),
        ]
    }

    /// Records that a member record or an event was new on this node.
    pub(crate) fn on_learned(&mut self, topic: Topic, via: Source, now: Now) {
        let way = self.delivery(via, None, now);
        match topic {
            Topic::Event => self.delays.events.add(way),
            _ => self.delays.members.add(way),
        }
    }

    /// Lets this node forward so many further frames of what it has just learned.
    pub(crate) fn expect_relayed(&mut self, frames: u8, now: Time) {
        (0..frames).for_each(|_| self.relay.forwarded.earn(now));
    }

    /// Records that an entry has won on this node.
    pub(crate) fn on_entry_learned(&mut self, entry: &Entry, via: Source, now: Now) {
        /// Clocks that follow NTP differ by less.
        const DISAGREEMENT_MS_MAX: u64 = 100;

        let way = self.delivery(via, Some(entry.timestamp), now);
        if via != Source::Joining {
            // The trail misses the time that a packet waits, as in the socket of a paused process.
            let arrival_ms = |delay: Duration| entry.timestamp.wall_ms() + delay.as_millis() as u64;
            let agrees = |delay| arrival_ms(delay).abs_diff(now.wall_ms) <= DISAGREEMENT_MS_MAX;
            let is_confirmed = via == Source::Own || way.delay.is_some_and(agrees);
            self.delays.entry(&entry.keyspace, entry.dot, way, is_confirmed);
        }
    }

    /// How an update has arrived, for receipts and statistics.
    fn delivery(&mut self, via: Source, timestamp: Option<Hlc>, now: Now) -> Delivery {
        self.relay.forwarded.earn(now.mono);
        let (hops, delay) = via.trail(now.mono).hops_and_age(now.mono).unzip();
        match via {
            Source::Own => Delivery { path: Path::Own, hops, delay },
            Source::Gossip(..) => Delivery { path: Path::Gossip, hops, delay },
            Source::Tree(..) => Delivery { path: Path::Tree, hops, delay },
            Source::Sync | Source::Joining => {
                let since = |timestamp: Hlc| now.wall_ms.saturating_sub(timestamp.wall_ms());
                let delay = timestamp.map(|timestamp| Duration::from_millis(since(timestamp)));
                Delivery { path: Path::Sync, hops, delay }
            }
        }
    }
}

fn count_copies(stats: &mut Stats, topic: Topic, copies: usize) {
    match topic {
        Topic::Accusation => stats.accusations_sent += copies as u64,
        Topic::Member => stats.member_updates_sent += copies as u64,
        Topic::Service | Topic::State => stats.entry_updates_sent += copies as u64,
        Topic::Event => stats.event_updates_sent += copies as u64,
    }
}

fn count_mode(stats: &mut Stats, mode: Mode, bytes: usize) {
    match mode {
        Mode::Push => stats.bytes_mode_push += bytes as u64,
        Mode::Pull => stats.bytes_mode_pull += bytes as u64,
        Mode::PushPull => stats.bytes_mode_push_pull += bytes as u64,
    }
}
