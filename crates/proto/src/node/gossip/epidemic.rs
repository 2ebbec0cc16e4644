//! Gossips updates to random peers, in rounds and piggybacked on the packets of probes.

use std::net::SocketAddr;
use std::time::Duration;

use super::{Gossip, GossipCx, REFUTATION_FLAG, Update, count_copies};
use crate::base::id::NodeId;
use crate::base::policy::Mode;
use crate::config::{Damping, PeerChoice};
use crate::detection::message::Refutation;
use crate::dissemination::queue::{Encoded, Ready, RetransmitPolicy, TOPICS, Topic};
use crate::dissemination::trail::Provenance;
use crate::flow;
use crate::flow::budget::Traffic;
use crate::io::Output;
use crate::membership::record::Precedence;
use crate::membership::table::{ME, Slot};
use crate::node::env::{BytesFor, Source};
use crate::peers::{self, Round};
use crate::wire::packet;

impl GossipCx<'_> {
    pub(crate) fn transmit_limit(&self) -> u32 {
        flow::transmit_limit(self.env.config.transmit_factor, self.table.size())
    }

    /// How often an update of each topic is sent. Accusations are sent half as often, because each
    /// further accuser queues them again. So are updates about members in a surge: one sync then
    /// fetches the few that a node has missed.
    pub(super) fn transmit_limits(&self) -> [u32; 5] {
        let limit = self.transmit_limit();
        let halved = |is_halved| if is_halved { limit.div_ceil(2) } else { limit };
        [
            halved(!self.members.has_urgent_accusation(self.env)),
            halved(self.surges()),
            limit,
            limit,
            limit,
        ]
    }

    /// Without syncs, nothing would repair what fewer copies miss.
    pub(crate) fn surges(&self) -> bool {
        self.gossip.surge.is_on(self.env.now.mono) && self.env.config.anti_entropy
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
        let (members, state) = (self.members, self.state);
        let counts = self.gossip.queue.fill(
            &mut bytes,
            end,
            policy,
            // Inlined, this would slow down the loop over the updates that are encoded already.
            #[inline(never)]
            |topic, key, trail, out| {
                let owner = if topic.is_about_member() { members } else { state };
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
        for (topic, count) in TOPICS.into_iter().zip(counts) {
            count_copies(&mut self.env.stats, topic, count * peers);
        }
        counts != [0; 5]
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

    /// Rumour mongering: each round sends the queued updates to a few random peers.
    ///
    /// A rumour ends at this node once it was sent [`Self::transmit_limits`] times, or earlier by
    /// [`Self::on_duplicate`]. So its cost is bounded, and anti-entropy repairs what it misses.
    pub(crate) fn run_round(&mut self) {
        let now = self.env.now.mono;
        if self.table.live().is_empty() && self.env.config.anti_entropy {
            // Any future peer gets these by a sync. The backlog would flood it with duplicates.
            self.gossip.queue.clear(Topic::Service);
            self.gossip.queue.clear(Topic::State);
            self.gossip.queue.clear(Topic::Event);
        }

        // 1. A fresh update gets a round of its own, to more peers.
        let prompt = self.gossip.queue.has_fresh() && self.gossip.rounds.take_prompt(now);
        let is_eager = prompt && !self.surges();
        let k = if is_eager { self.env.config.eager_fanout } else { self.env.config.fanout };

        // 2. Send, count the copies, and drop the updates that have reached their limit.
        let peers = self.gossip_to(k, prompt);

        // 3. Rounds go on for as long as the queue has a rumour.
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
    pub(super) fn replace_refused(&mut self, to: SocketAddr) {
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
            let limit = self.transmit_limits()[usize::from(first_update.0)];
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
        let in_outage = self.members.sees_outage();
        let round = Round { in_outage, ..Round::by(&self.env.config, k, now) };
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
            self.gossip.queue.sent(by_chance, self.transmit_limits());
        }
        let sent = peers.len();
        self.gossip.choice.sent_to(self.table, first_update, &peers, now);
        self.gossip.choice.picked = peers;
        sent
    }

    /// Counts a duplicate. With damping by counter or coin, enough duplicates stop this node from
    /// sending the update, because most members seem to know it.
    pub(crate) fn on_duplicate(&mut self, topic: Topic, key: u64, via: Source) {
        let threshold = self.env.config.damping_threshold;
        let cold = match self.env.config.damping {
            Damping::Sends | Damping::Age => return,
            Damping::Counter => {
                let theirs = via.trail(self.env.now.mono).duplicates();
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
    pub(crate) fn broadcast(&mut self, topic: Topic, key: u64, trail: Provenance) {
        if self.env.config.gossip || topic == Topic::Accusation {
            self.enqueue(topic, key, trail.without_duplicates(), Ready::NONE);
            self.gossip.rounds.fresh(self.env.now.mono, self.env.config.batch);
        }
    }

    /// Queues the new incarnation of a member whose facts did not change. The short frame is
    /// encoded once and stored in the queue.
    pub(crate) fn broadcast_refutation(&mut self, slot: Slot, trail: Provenance) {
        if self.env.config.gossip {
            let Precedence { incarnation, sum, .. } = self.table.precedence(slot);
            let subject = self.table.id(slot).short();
            let (frame, len) = Refutation { subject, incarnation, sum }.frame();
            let (key, provenance) = (u64::from(slot) | REFUTATION_FLAG, trail.without_duplicates());
            self.enqueue(Topic::Member, key, provenance, Ready::new(&frame, len));
            self.gossip.rounds.fresh(self.env.now.mono, self.env.config.batch);
        }
    }

    /// Adds an update to a queue of limited size. If it is full, the update that was sent most
    /// often is dropped and counted; a sync delivers it where it is missing.
    fn enqueue(&mut self, topic: Topic, key: u64, provenance: Provenance, ready: Ready) {
        self.gossip.pace.counted.changes += 1;
        if topic == Topic::Member {
            self.gossip.surge.note(self.env.now.mono);
        }
        if self.gossip.queue.push_ready(topic, key, provenance, self.env.config.queue_max, ready) {
            self.count_shed(topic);
        }
    }

    /// Queues an update that other members send as well: a suspicion, a failure, or a member that
    /// came back. The round may be delayed if there are many.
    pub(crate) fn repeat(&mut self, topic: Topic, key: u64) {
        if self.env.config.gossip || topic == Topic::Accusation {
            self.enqueue(topic, key, Provenance::NONE, Ready::NONE);
            self.gossip.rounds.relay(
                self.env.now.mono,
                self.env.config.batch,
                self.env.config.tick,
            );
        }
    }

    /// Queues a failure verdict for two rounds only, or one in a surge. Nearly all members know the
    /// accusers and reach the verdict themselves; sending it as often as other updates would
    /// dominate the traffic when a whole rack dies.
    pub(crate) fn relay_verdict(&mut self, slot: Slot) {
        self.gossip.surge.note(self.env.now.mono);
        let rounds = if self.surges() { 1 } else { 2 };
        let copies = rounds * self.env.config.fanout as u32;
        let limit = self.transmit_limits()[Topic::Member as usize];
        self.gossip.queue.remove(Topic::Member, u64::from(slot));
        self.gossip.queue.remind(Topic::Member, u64::from(slot), copies, limit);
        self.gossip.rounds.at_next_round(self.env.now.mono, self.env.config.tick);
    }

    /// Queues further accusers for one more round. The first accusation is the important one, and
    /// it was sent already.
    pub(crate) fn relay_accusers(&mut self, slot: Slot) {
        let copies = self.env.config.fanout as u32;
        let limit = self.transmit_limits()[Topic::Accusation as usize];
        self.gossip.queue.remind(Topic::Accusation, u64::from(slot), copies, limit);
        self.gossip.rounds.at_next_round(self.env.now.mono, self.env.config.tick);
    }

    /// Whether the byte budget allows the next round now. If not, the round is postponed.
    pub(crate) fn may_run_round(&mut self) -> bool {
        let class = match self.gossip.queue.first_topic() {
            None | Some(Topic::Accusation) => return true,
            Some(Topic::Member) => Traffic::Members,
            Some(Topic::Service | Topic::State) => Traffic::State,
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Broadcast, Config};
    use crate::node::alone::{Alone, addr};

    fn with_peers(peers: u8) -> Alone {
        let mut node = Alone::new(Config { broadcast: Broadcast::Gossip, ..Config::lan() });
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
