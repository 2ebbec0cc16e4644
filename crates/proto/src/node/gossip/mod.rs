//! The queue of updates, and the choice of what is sent next and to which peers. Updates are
//! piggybacked on probe packets and sent in gossip rounds.

pub(crate) mod admission;
pub(crate) mod pace;
pub(crate) mod rates;

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::base::policy::Mode;
use crate::base::rng::Rng;
use crate::base::time::{Now, Time};
use crate::config::{Config, Damping, PeerChoice};
use crate::convergence::delay::{self, Delays};
use crate::convergence::message::Delivery;
use crate::detection::message::Refutation;
use crate::dissemination::queue::{Encoded, Ready, RetransmitPolicy, Topic, UpdateQueue};
use crate::dissemination::rounds::Rounds;
use crate::dissemination::trail::Provenance;
use crate::flow;
use crate::flow::budget::Traffic;
use crate::io::{Output, Path, RequestId};
use crate::limits::{MEMBERS_MAX, REQUESTS_MAX};
use crate::membership::record::Precedence;
use crate::membership::table::{ME, Slot, Table};
use crate::node::env::BytesFor;
use crate::node::env::Env;
use crate::node::env::Source;
use crate::node::env::Usage;
use crate::node::env::requests::PendingRequest;
use crate::node::gossip::admission::Admission;
use crate::node::gossip::pace::PaceControl;
use crate::node::gossip::rates::{Limit, RateLimits};
use crate::peers::{self, Choice, Round};
use crate::wire::packet;

/// A flag in the queue key of a member update: only the incarnation changed, so a short refutation
/// is sent instead of the record.
pub(crate) const REFUTATION_FLAG: u64 = 1 << 32;

/// The state of the gossip component.
pub(crate) struct Gossip {
    queue: UpdateQueue,
    rounds: Rounds,
    choice: Choice,
    admission: Admission,
    limits: RateLimits,
    pace: PaceControl,
    /// How the update that is being handled travelled: its hops and age.
    pub provenance: Provenance,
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
            choice: Choice::new(seed),
            admission: Admission::default(),
            limits: RateLimits::default(),
            pace: PaceControl::new(config, now),
            provenance: Provenance::NONE,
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

impl GossipCx<'_> {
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
            BytesFor::Gossip => &mut self.env.stats.bytes_gossip,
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

    pub(crate) fn transmit_limit(&self) -> u32 {
        flow::transmit_limit(self.env.config.transmit_factor, self.table.size())
    }

    /// Appends updates to the packet that starts at `start` and goes to `peers` receivers. Returns
    /// false if there were none.
    pub(crate) fn add_updates(&mut self, start: usize, peers: usize) -> bool {
        let now = self.env.now.mono;
        if self.gossip.queue.is_empty() {
            return false;
        }
        let end = (self.env.out.bytes.len() + self.env.config.changes_bytes)
            .min(start + self.env.config.datagram_bytes);
        let tick = self.env.config.tick;
        let max_age = match self.env.config.damping {
            Damping::Age => tick * self.env.config.damping_threshold,
            _ => Duration::MAX,
        };
        let (mut bytes, mut by_mode) = (std::mem::take(&mut self.env.out.bytes), [0; 3]);
        let before = bytes.len();
        let policy = RetransmitPolicy { now, max_age, last: self.lowest_topic() };
        let counts = self.gossip.queue.fill(
            &mut bytes,
            end,
            policy,
            // Inlined, this would slow down the loop over the updates that are encoded already.
            #[inline(never)]
            |topic, key, trail, out| {
                let owner = if topic < Topic::State { self.members } else { self.state };
                let update = Update { topic, key, trail };
                let mode = owner.mode(update);
                // Peers that did not get this update within a tick will pull it.
                let max_age =
                    if mode == Some(Mode::PushPull) { max_age.min(tick) } else { max_age };
                if trail.hops_and_age(now).is_some_and(|(_, age)| age > max_age) {
                    return Encoded::Gone;
                }
                let before = out.len();
                let encoded = owner.encode(update, self.env, out);
                if let (Some(mode), true) = (mode, out.len() <= end) {
                    by_mode[mode as usize] += out.len() - before;
                }
                encoded
            },
        );
        self.env.out.bytes = bytes;
        for (mode, bytes) in Mode::ALL.into_iter().zip(by_mode) {
            self.count_mode(mode, bytes, peers as u64);
        }
        self.gossip.pace.note_copies(counts.iter().sum(), peers, self.env.out.bytes.len() - before);
        let [accusations, members, state, events] = counts.map(|c| (c * peers) as u64);
        self.env.stats.accusations_sent += accusations;
        self.env.stats.member_updates_sent += members;
        self.env.stats.entry_updates_sent += state;
        self.env.stats.event_updates_sent += events;
        accusations + members + state + events > 0
    }

    /// The lowest-priority topic that the byte budget allows now.
    fn lowest_topic(&self) -> Topic {
        match self.gossip.pace.budget.last_allowed() {
            None => Topic::Accusation,
            Some(Traffic::Members | Traffic::Syncs) => Topic::Member,
            Some(Traffic::State) => Topic::State,
            Some(Traffic::Events) => Topic::Event,
        }
    }

    /// Whether to piggyback updates on a packet to this member, and to repair differences with it.
    /// Members in other zones are only used now and then, to save traffic between zones.
    pub(crate) fn crosses(&mut self, id: NodeId) -> bool {
        let round = Round::by(&self.env.config, 1, self.env.now.mono);
        let Some(slot) = self.table.find(id) else { return true };
        self.gossip.choice.crosses(self.table, slot, round)
    }

    /// Sends queued updates to a few peers, and schedules the next round.
    pub(crate) fn run_round(&mut self) {
        let now = self.env.now.mono;
        if self.table.live().is_empty() && self.env.config.anti_entropy {
            // Any future peer gets these by a sync. The backlog would flood it with duplicates.
            self.gossip.queue.clear(Topic::State);
            self.gossip.queue.clear(Topic::Event);
        }
        let prompt = self.gossip.queue.has_fresh() && self.gossip.rounds.take_prompt(now);
        let k = if prompt { self.env.config.eager_fanout } else { self.env.config.fanout };
        let peers = self.gossip_to(k, prompt);
        let fresh_left = self.gossip.queue.has_fresh();
        let left = if self.gossip.queue.is_empty() || peers == 0 {
            None
        } else if fresh_left && prompt {
            Some(self.env.config.batch.max(Duration::from_millis(1)))
        } else {
            Some(self.gossip.rounds.interval(now, self.env.config.tick))
        };
        self.gossip.rounds.sent(now, left, fresh_left);
    }

    /// A gossip packet was refused because no process listens at its destination. Sends the round's
    /// updates to another peer instead.
    pub(crate) fn replace_refused(&mut self, to: SocketAddr) {
        let now = self.env.now.mono;
        let at = |&slot: &Slot| self.table.in_use(slot) && self.table.addr(slot) == to;
        let Some(place) = self.gossip.choice.last.iter().position(at) else { return };
        let slot = self.gossip.choice.last.swap_remove(place);
        // A peer that has refused before is only chosen if there is no better one.
        let last_resort = self.gossip.choice.refused.contains(slot, now);
        self.gossip.choice.refused.add(slot, now);
        let listens = |&slot: &Slot| !self.gossip.choice.refused.contains(slot, now);
        if last_resort || !self.table.live().iter().any(listens) {
            return; // no other peer is left; the next round tries them all again
        }
        if let Some(first_update) = self.gossip.choice.last_update {
            let limit = self.transmit_limit();
            self.gossip.queue.unsend(first_update, limit);
            self.env.stats.peers_replaced += 1;
            self.gossip_to(1, false);
        }
    }

    /// Sends the same packets to `k` peers and, if the updates are fresh, also to the preferred
    /// ones. Returns the number of peers.
    fn gossip_to(&mut self, k: usize, fresh: bool) -> usize {
        let now = self.env.now.mono;
        let first_update = self.gossip.queue.first().map(|(topic, key)| (topic as u8, key));
        let round = Round::by(&self.env.config, k, now);
        let mut peers = std::mem::take(&mut self.gossip.choice.picked);
        self.gossip.choice.round(self.table, round, &mut peers);
        let by_chance = peers.len() as u32;
        if fresh {
            self.gossip.choice.add_preferred(self.table, now, &mut peers);
        }
        if !peers.is_empty() {
            for _ in 0..self.env.config.burst_packets {
                let start = self.env.begin();
                if !self.add_updates(start, peers.len()) {
                    self.env.out.bytes.truncate(start);
                    break;
                }
                packet::seal(&mut self.env.out.bytes, start, &self.env.key);
                for &slot in &peers {
                    let to = self.table.addr(slot);
                    self.send_to_peer(start, to);
                }
            }
            let limit = self.transmit_limit();
            self.gossip.queue.sent(by_chance, limit);
        }
        let sent = peers.len();
        self.gossip.choice.sent_to(self.table, first_update, &peers, now);
        self.gossip.choice.picked = peers;
        sent
    }

    /// Counts a duplicate. With damping by counter or coin, enough duplicates stop this node from
    /// sending the update, because most members seem to know it.
    pub(crate) fn on_duplicate(&mut self, topic: Topic, key: u64) {
        let threshold = self.env.config.damping_threshold;
        let cold = match self.env.config.damping {
            Damping::Sends | Damping::Age => return,
            Damping::Counter => {
                let theirs = self.gossip.provenance.duplicates();
                self.gossip.queue.on_duplicate(topic, key, theirs) >= threshold
            }
            Damping::Coin => {
                self.gossip.queue.has(topic, key)
                    && self.gossip.rng.chance(1.0 / f64::from(threshold))
            }
        };
        if cold {
            self.env.stats.updates_damped += 1;
            self.gossip.queue.remove(topic, key);
        }
    }

    /// Sends a sealed gossip packet to one more peer.
    pub(crate) fn send_to_peer(&mut self, start: usize, to: SocketAddr) {
        let bytes = start..self.env.out.bytes.len();
        self.count_datagram(bytes.len());
        self.count_bytes(BytesFor::Gossip, bytes.len());
        self.env.stats.gossip_packets_sent += 1;
        self.gossip.admission.on_gossip_sent(0, 1);
        self.env.out.items.push(Output::Datagram { to, bytes });
    }

    /// Queues a new update and schedules a gossip round for it at once.
    pub(crate) fn broadcast(&mut self, topic: Topic, key: u64) {
        if self.env.config.gossip || topic == Topic::Accusation {
            self.enqueue(topic, key, self.gossip.provenance.without_duplicates(), Ready::NONE);
            self.gossip.rounds.fresh(self.env.now.mono, self.env.config.batch);
        }
    }

    /// Queues the new incarnation of a member whose facts did not change. The short frame is
    /// encoded once and stored in the queue.
    pub(crate) fn broadcast_refutation(&mut self, slot: Slot) {
        if self.env.config.gossip {
            let Precedence { incarnation, sum, .. } = self.table.precedence(slot);
            let subject = self.table.id(slot).short();
            let (frame, len) = Refutation { subject, incarnation, sum }.frame();
            let (key, provenance) =
                (u64::from(slot) | REFUTATION_FLAG, self.gossip.provenance.without_duplicates());
            self.enqueue(Topic::Member, key, provenance, Ready::new(&frame, len));
            self.gossip.rounds.fresh(self.env.now.mono, self.env.config.batch);
        }
    }

    /// Adds an update to a queue of limited size. If it is full, the update that was sent most
    /// often is dropped and counted; a sync delivers it where it is missing.
    fn enqueue(&mut self, topic: Topic, key: u64, provenance: Provenance, ready: Ready) {
        self.gossip.pace.counted.changes += 1;
        if self.gossip.queue.push_ready(topic, key, provenance, self.env.config.queue_max, ready) {
            let shed = match topic {
                Topic::Accusation => &mut self.env.stats.shed_accusations,
                Topic::Member => &mut self.env.stats.shed_members,
                Topic::State => &mut self.env.stats.shed_state,
                Topic::Event => &mut self.env.stats.shed_events,
            };
            *shed += 1;
        }
    }

    /// Queues an update that other members send as well: a suspicion, a failure, or a member that
    /// came back. The round may be delayed if there are many.
    pub(crate) fn relay(&mut self, topic: Topic, key: u64) {
        if self.env.config.gossip || topic == Topic::Accusation {
            self.enqueue(topic, key, Provenance::NONE, Ready::NONE);
            self.gossip.rounds.relay(
                self.env.now.mono,
                self.env.config.batch,
                self.env.config.tick,
            );
        }
    }

    /// Queues a failure verdict for two rounds only. Nearly all members know the accusers and reach
    /// the verdict themselves; sending it as often as other updates would dominate the traffic when
    /// a whole rack dies.
    pub(crate) fn relay_verdict(&mut self, slot: Slot) {
        let copies = 2 * self.env.config.fanout as u32;
        let limit = self.transmit_limit();
        self.gossip.queue.remove(Topic::Member, u64::from(slot));
        self.gossip.queue.remind(Topic::Member, u64::from(slot), copies, limit);
        self.gossip.rounds.at_next_round(self.env.now.mono, self.env.config.tick);
    }

    /// Queues further accusers for one more round. The first accusation is the important one, and
    /// it was sent already.
    pub(crate) fn relay_accusers(&mut self, slot: Slot) {
        let copies = self.env.config.fanout as u32;
        let limit = self.transmit_limit();
        self.gossip.queue.remind(Topic::Accusation, u64::from(slot), copies, limit);
        self.gossip.rounds.at_next_round(self.env.now.mono, self.env.config.tick);
    }

    /// Seals and sends a datagram without adding updates.
    pub(crate) fn send_bare(&mut self, start: usize, to: SocketAddr) {
        packet::seal(&mut self.env.out.bytes, start, &self.env.key);
        self.count_datagram(self.env.out.bytes.len() - start);
        let bytes = start..self.env.out.bytes.len();
        self.env.out.items.push(Output::Datagram { to, bytes });
    }

    /// Whether the byte budget allows the next round now. If not, the round is postponed.
    pub(crate) fn may_run_round(&mut self) -> bool {
        let class = match self.gossip.queue.first_topic() {
            None | Some(Topic::Accusation) => return true,
            Some(Topic::Member) => Traffic::Members,
            Some(Topic::State) => Traffic::State,
            Some(Topic::Event) => Traffic::Events,
        };
        if self.gossip.budget_allows(class) {
            return true;
        }
        self.env.stats.budget_waits += 1;
        self.gossip.pace.counted.waits += 1;
        self.gossip.rounds.wait_until(self.gossip.pace.budget.wait(class));
        false
    }

    /// Chooses the peer to pull from.
    pub(crate) fn peer_to_pull(&mut self) -> Option<SocketAddr> {
        let Gossip { choice, rng, .. } = self.gossip;
        let (table, mut peer) = (self.table, std::mem::take(&mut choice.picked));
        let is_me = |slot| table.addr(slot) == table.addr(ME);
        match self.env.config.peer_choice {
            PeerChoice::Zoned => {
                choice.round(table, Round::by(&self.env.config, 1, self.env.now.mono), &mut peer);
            }
            _ => peers::uniform(table, 1, rng, is_me, &mut peer),
        }
        choice.picked = peer;
        choice.picked.first().map(|&slot| table.addr(slot))
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.env.stats.bytes_over_budget += self.gossip.pace.budget.spend(bytes as f64);
    }

    pub(crate) fn count_mode(&mut self, mode: Mode, bytes: usize, copies: u64) {
        let counter = match mode {
            Mode::Push => &mut self.env.stats.bytes_mode_push,
            Mode::Pull => &mut self.env.stats.bytes_mode_pull,
            Mode::PushPull => &mut self.env.stats.bytes_mode_push_pull,
        };
        *counter += bytes as u64 * copies;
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
            let limit = self.transmit_limit();
            self.gossip.queue.sent(1, limit);
        }
        self.count_since(BytesFor::Gossip, first_update);
        self.send_bare(start, to);
    }
}

impl Gossip {
    pub(crate) fn next_deadline(&self) -> Time {
        self.rounds.next_deadline()
    }

    /// Schedules a round for updates that their owner sends itself.
    pub(crate) fn schedule_round(&mut self, now: Time, batch: Duration) {
        self.rounds.fresh(now, batch);
    }

    /// The updates that wait to be sent.
    pub(crate) fn queue(&self) -> &UpdateQueue {
        &self.queue
    }

    pub(crate) fn is_queued(&self, topic: Topic, key: u64) -> bool {
        self.queue.has(topic, key)
    }

    /// Stops sending an update.
    pub(crate) fn withdraw(&mut self, topic: Topic, key: u64) {
        self.queue.remove(topic, key);
    }

    pub(crate) fn withdraw_all(&mut self, topic: Topic) {
        self.queue.clear(topic);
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

    pub(crate) fn is_refusing(&self, slot: Slot, now: Time) -> bool {
        self.choice.refused.contains(slot, now)
    }

    pub(crate) fn delays(&self) -> &Delays {
        &self.delays
    }

    pub(crate) fn delays_mut(&mut self) -> &mut Delays {
        &mut self.delays
    }

    pub(crate) fn usage(&self, config: &Config) -> [Usage; 3] {
        [
            Usage::of("queued updates", self.queue.len(), config.queue_max * 4 + MEMBERS_MAX),
            Usage::of("delay topics", self.delays.counts().0, delay::TOPICS_MAX + 1),
            Usage::of("write deliveries", self.delays.counts().1, delay::WAYS_MAX),
        ]
    }

    /// How the update that is being handled arrived, for receipts and statistics.
    pub(crate) fn delivery_path(
        &self,
        me: NodeId,
        via: Source,
        timestamp: Option<Hlc>,
        now: Now,
    ) -> Delivery {
        let sent = self.provenance.hops_and_age(now.mono);
        let (hops, delay) = sent.map_or((None, None), |(hops, age)| (Some(hops), Some(age)));
        match via {
            Source::Gossip(from) if from == me => {
                Delivery { path: Path::Own, hops: Some(0), delay: Some(Duration::ZERO) }
            }
            Source::Gossip(_) => Delivery { path: Path::Gossip, hops, delay },
            Source::Sync | Source::Joining => {
                let since = |timestamp: Hlc| now.wall_ms.saturating_sub(timestamp.wall_ms());
                let delay = timestamp.map(|timestamp| Duration::from_millis(since(timestamp)));
                Delivery { path: Path::Sync, hops: None, delay }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::alone::{Alone, addr};

    fn with_peers(peers: u8) -> Alone {
        let mut node = Alone::new(Config::lan());
        for number in 2..2 + peers {
            node.add_member(number);
        }
        node.set("k");
        node
    }

    /// Sends a packet, and returns how many entries were piggybacked on it.
    fn piggybacked(node: &mut Alone) -> u64 {
        let (start, before) = (node.env.begin(), node.env.stats.entry_updates_sent);
        node.gossip().send(BytesFor::Probe, start, addr(2));
        node.env.stats.entry_updates_sent - before
    }

    #[test]
    fn an_update_is_retransmitted_up_to_the_limit() {
        let mut node = with_peers(20);
        let copies: u64 = (0..100).map(|_| piggybacked(&mut node)).sum();
        assert_eq!(copies, u64::from(node.gossip().transmit_limit()));
        assert!(node.gossip.queue.is_empty());
    }

    #[test]
    fn a_node_without_peers_keeps_no_backlog() {
        let mut node = with_peers(0);
        node.gossip().run_round();
        assert_eq!(piggybacked(&mut node), 0);
    }

    #[test]
    fn a_peer_with_a_closed_port_is_replaced_at_once() {
        let mut node = with_peers(20);
        node.gossip().run_round();
        let first = node.sent_to();
        assert_eq!(first.len(), node.env.config.eager_fanout);
        node.gossip().replace_refused(first[0]);
        assert!(matches!(node.sent_to()[..], [other] if other != first[0]));
    }
}
