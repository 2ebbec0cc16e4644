//! The queue of updates, and the choice of what is sent next and to which peers. Updates are
//! piggybacked on probe packets and sent in gossip rounds.

pub(crate) mod admission;
pub(crate) mod pace;
pub(crate) mod rates;

use std::net::SocketAddr;
use std::time::Duration;

use crate::base::clocks::Hlc;
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::policy::Mode;
use crate::base::rng::Rng;
use crate::base::time::{Now, Time};
use crate::config::{Config, Damping};
use crate::convergence::delay::Delays;
use crate::convergence::message::Delivery;
use crate::detection::message::{Refutation, put_accusation, put_verdict};
use crate::dissemination::queue::{Encoded, Ready, RetransmitPolicy, Topic, UpdateQueue};
use crate::dissemination::rounds::Rounds;
use crate::dissemination::trail::Provenance;
use crate::flow;
use crate::flow::budget::Traffic;
use crate::io::{Output, Path, RequestId};
use crate::limits::{GOSSIP_BYTES_MAX, REQUESTS_MAX};
use crate::membership::record::{Accusers, Precedence, Standing, put_record};
use crate::membership::table::Slot;
use crate::node::env::Env;
use crate::node::gossip::admission::Admission;
use crate::node::gossip::pace::PaceControl;
use crate::node::gossip::rates::RateLimits;
use crate::node::packets::{BytesFor, REFUTATION_FLAG, Source};
use crate::node::replica::Replica;
use crate::node::requests::PendingRequest;
use crate::node::swim::Swim;
use crate::peers::{Choice, Round};
use crate::state::entry::{Advert, Entry};
use crate::wire::frame::kind;
use crate::wire::packet;

/// The state of the gossip component.
pub(crate) struct Gossip {
    pub queue: UpdateQueue,
    pub rounds: Rounds,
    pub choice: Choice,
    pub admission: Admission,
    pub limits: RateLimits,
    pub pace: PaceControl,
    /// How the update that is being handled travelled: its hops and age.
    pub provenance: Provenance,
    /// Chooses the peer to pull from, and decides randomly whether to drop an update
    /// ([`Damping::Coin`]).
    pub rng: Rng,
    /// How long updates took to arrive.
    pub delays: Delays,
}

impl Gossip {
    pub(crate) fn new(config: &Config, seed: &[u8; 32], now: Time) -> Gossip {
        Gossip {
            queue: UpdateQueue::default(),
            rounds: Rounds::default(),
            choice: Choice::new(seed),
            admission: Admission::default(),
            limits: RateLimits::default(),
            pace: PaceControl::new(config, seed, now),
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
    pub swim: &'a Swim,
    pub replica: &'a Replica,
}

impl GossipCx<'_> {
    pub(crate) fn count_bytes(&mut self, spent: BytesFor, bytes: usize) {
        *self.bytes_counter(spent) += bytes as u64;
        self.spend(bytes);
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
        flow::transmit_limit(self.env.config.transmit_factor, self.swim.table.size())
    }

    /// Appends updates to the packet that starts at `start` and goes to `peers` receivers. Returns
    /// false if there were none.
    pub(crate) fn add_updates(&mut self, start: usize, peers: usize) -> bool {
        let now = self.env.now.mono;
        if self.gossip.queue.is_empty() {
            return false;
        }
        let parts = UpdateSources {
            config: &self.env.config,
            key: &self.env.key,
            swim: self.swim,
            replica: self.replica,
            now,
        };
        let end = (self.env.out.bytes.len() + self.env.config.changes_bytes)
            .min(start + self.env.config.datagram_bytes);
        let tick = self.env.config.tick;
        let max_age = match self.env.config.damping {
            Damping::Age => tick * self.env.config.damping_threshold,
            _ => Duration::MAX,
        };
        let (store, pulling, mut by_mode) = (&self.replica.store, &self.replica.pulling, [0; 3]);
        let before = self.env.out.bytes.len();
        let policy = RetransmitPolicy { now, max_age, last: self.lowest_topic() };
        let counts = self.gossip.queue.fill(
            &mut self.env.out.bytes,
            end,
            policy,
            // Inlined, this would slow down the loop over the updates that are encoded already.
            #[inline(never)]
            |topic, key, provenance, out| {
                let kept = if topic == Topic::State { store.get(key as u32) } else { None };
                let mode = kept.map(|kept| pulling.mode(&kept.entry.keyspace));
                // Peers that did not get this update within a tick will pull it.
                let max_age =
                    if mode == Some(Mode::PushPull) { max_age.min(tick) } else { max_age };
                if provenance.hops_and_age(now).is_some_and(|(_, age)| age > max_age) {
                    return Encoded::Gone;
                }
                let before = out.len();
                let encoded = parts.encode(topic, key, provenance, out);
                if let (Some(mode), true) = (mode, out.len() <= end) {
                    by_mode[mode as usize] += out.len() - before;
                }
                encoded
            },
        );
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
        let Some(slot) = self.swim.table.find(id) else { return true };
        self.gossip.choice.crosses(&self.swim.table, slot, round)
    }

    /// Sends queued updates to a few peers, and schedules the next round.
    pub(crate) fn run_round(&mut self) {
        let now = self.env.now.mono;
        if self.swim.table.live().is_empty() && self.env.config.anti_entropy {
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
        if self.gossip.choice.hot.is_waiting() {
            self.gossip.rounds.fresh(now, self.env.config.batch.max(Duration::from_millis(1)));
        }
    }

    /// A gossip packet was refused because no process listens at its destination. Sends the round's
    /// updates to another peer instead.
    pub(crate) fn replace_refused(&mut self, to: SocketAddr) {
        let now = self.env.now.mono;
        let at = |&slot: &Slot| self.swim.table.in_use(slot) && self.swim.table.addr(slot) == to;
        let Some(place) = self.gossip.choice.last.iter().position(at) else { return };
        let slot = self.gossip.choice.last.swap_remove(place);
        // A peer that has refused before is only chosen if there is no better one.
        let last_resort = self.gossip.choice.refused.contains(slot, now);
        self.gossip.choice.refused.add(slot, now);
        let listens = |&slot: &Slot| !self.gossip.choice.refused.contains(slot, now);
        if last_resort || !self.swim.table.live().iter().any(listens) {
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
        self.gossip.choice.round(&self.swim.table, round, &mut peers);
        let by_chance = peers.len() as u32;
        if fresh {
            self.gossip.choice.add_preferred(&self.swim.table, now, &mut peers);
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
                    let to = self.swim.table.addr(slot);
                    self.send_to_peer(start, to);
                }
            }
            let limit = self.transmit_limit();
            self.gossip.queue.sent(by_chance, limit);
        }
        let sent = peers.len();
        self.gossip.choice.sent_to(&self.swim.table, first_update, &peers, now);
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
            let Precedence { incarnation, sum, .. } = self.swim.table.precedence(slot);
            let subject = self.swim.table.id(slot).short();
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

    /// If the byte budget does not allow sending the next update now, returns when it will.
    pub(crate) fn blocked_until(&mut self) -> Option<Time> {
        let class = match self.gossip.queue.first_topic()? {
            Topic::Accusation => return None,
            Topic::Member => Traffic::Members,
            Topic::State => Traffic::State,
            Topic::Event => Traffic::Events,
        };
        if self.gossip.budget_allows(class) {
            return None;
        }
        self.env.stats.budget_waits += 1;
        self.gossip.pace.counted.waits += 1;
        Some(self.gossip.pace.budget.wait(class))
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
        if asked.ask.expects_entries() {
            self.replica.put_epoch(&mut self.env.out.bytes);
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
    /// How long the byte budget needs to send this many updates, at most ten seconds.
    pub(crate) fn budget_time(&self, updates: usize) -> Duration {
        let bytes = updates as f64 * self.pace.tuned.map_or(0.0, |tuned| tuned.load.change_bytes);
        self.pace.budget.time_for(bytes).min(Duration::from_secs(10))
    }

    pub(crate) fn budget_allows(&self, class: Traffic) -> bool {
        self.pace.budget.allows(class)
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

/// Encodes an entry or, if it is too large for gossip, an announcement that peers can fetch it
/// here.
pub(crate) fn put_entry(
    out: &mut Vec<u8>,
    entry: &Entry,
    provenance: Provenance,
    key: &HashKey,
    now: Time,
) {
    let size = entry.value.as_ref().map_or(0, |v| v.len()) + entry.key.len();
    provenance.put(out, now);
    let start = out.len();
    if size <= GOSSIP_BYTES_MAX {
        entry.put(out, key, now);
    }
    if size > GOSSIP_BYTES_MAX || out.len() - start > GOSSIP_BYTES_MAX {
        out.truncate(start);
        let advert = Advert { keyspace: &entry.keyspace, key: &entry.key, dot: entry.dot };
        advert.put(out, kind::ADVERT);
    }
}

/// Encodes updates when a packet is filled. The queue itself holds only keys.
struct UpdateSources<'a> {
    config: &'a Config,
    key: &'a HashKey,
    swim: &'a Swim,
    replica: &'a Replica,
    now: Time,
}

impl UpdateSources<'_> {
    fn encode(&self, topic: Topic, key: u64, provenance: Provenance, out: &mut Vec<u8>) -> Encoded {
        match topic {
            Topic::Accusation => {
                let slot = key as Slot;
                let Some(s) = self.swim.suspicions.get(slot) else { return Encoded::Gone };
                put_accusation(out, self.swim.table.id(slot), s.incarnation, &s.accusers);
            }
            Topic::Member => {
                let slot = key as Slot; // the cast drops the refutation flag
                if !self.swim.table.in_use(slot) {
                    return Encoded::Gone;
                }
                provenance.put(out, self.now);
                let (id, precedence) = (self.swim.table.id(slot), self.swim.table.precedence(slot));
                let none = Accusers::default();
                let accusers = self.swim.cases.get(&id).map_or(&none, |case| &case.accusers);
                if precedence.standing == Standing::Failed {
                    put_verdict(
                        out,
                        id,
                        precedence.incarnation,
                        accusers,
                        self.config.accusers_required,
                    );
                } else if key & REFUTATION_FLAG != 0 && precedence.standing == Standing::Alive {
                    let Precedence { incarnation, sum, .. } = precedence;
                    Refutation { subject: id.short(), incarnation, sum }.put(out);
                } else {
                    put_record(out, precedence, &self.swim.table.facts(slot).bytes, &none);
                }
            }
            Topic::State => {
                let Some(kept) = self.replica.store.get(key as u32) else { return Encoded::Gone };
                let entry = &kept.entry;
                if let Some(delta) =
                    self.replica.writes.deltas.of(key as u32).filter(|it| it.can_replace(entry))
                {
                    provenance.put(out, self.now);
                    delta.put(out, self.key);
                    return Encoded::Yes;
                }
                put_entry(out, entry, provenance, self.key, self.now);
            }
            Topic::Event => {
                let Some(event) = self.replica.events.by_number(key) else { return Encoded::Gone };
                provenance.put(out, self.now);
                event.put(out, self.key, self.now);
            }
        }
        Encoded::Yes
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
