//! Simulates how an agent gossips one update, whatever `broadcast` says: it sends it to a few peers
//! at once, then per tick until it was sent often enough, and also with every ping and ack.
//! Later, nodes find it by comparing fingerprints. This simulates nodes and events, but no packets
//! or state, so it is a hundred times faster than the packet simulator with the same settings.
//!
//! The cluster is idle: no node fails, and there are no other updates. Only timers and the network
//! cause delays; a busy machine is slower. A lost probe leads to further pings, which carry the
//! update too. Suspicions are left out.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::config::Detector;
use tidings_proto::{Config, flow};
use tidings_sim::network::Latency;

use super::LOSS_MAX;

/// The time of a run grows with the number of nodes: more would take seconds per run.
pub const NODES_MAX: u32 = 1_000_000;
/// The first retransmission of TCP. Each further one takes twice as long, as in `network`.
const RETRANSMIT: Instant = 200_000_000;

/// An idle cluster, and the network between its nodes.
#[derive(Clone, Copy, Debug)]
pub struct Cluster<'a> {
    pub nodes: u32,
    pub config: &'a Config,
    /// One-way delay.
    pub latency: Latency,
    /// The probability that a datagram is lost, or a packet of a stream, which TCP repeats.
    pub loss: f64,
}

/// The cost of one update.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct EagerRun {
    /// Time from the write until the last node knew it.
    pub seconds: f64,
    /// Datagrams that carried it until then, including lost ones, divided by the number of nodes.
    pub messages_per_node: f64,
}

/// Nanoseconds since the write.
type Instant = u64;

/// What the network delivers. Ordered only so that simultaneous events have an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Arrival {
    Update { to: u32 },
    Ping { from: u32, to: u32, word: Content },
    Ack { to: u32, word: Content },
    PingRequest { asker: u32, helper: u32, target: u32, word: Content },
}

/// What a datagram of a probe contains about the update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Content {
    /// The sender did not know it.
    Nothing,
    /// A different fingerprint, which is a reason to sync.
    Fingerprint,
    /// The update itself.
    Update,
}

/// All timers of one kind have the same length, so they end in the order in which they started.
struct EagerSpread<'a, 'r> {
    cluster: Cluster<'a>,
    /// Number of sends after which a node stops.
    limit: u32,
    rng: &'r mut Rng,
    sends: Vec<u32>,
    /// Uninformed nodes in no order, and the position of each node in this list.
    unaware: Vec<u32>,
    place: Vec<u32>,
    now: Instant,
    rounds: VecDeque<(Instant, u32)>,
    probes: VecDeque<(Instant, u32)>,
    arrivals: BinaryHeap<Reverse<(Instant, Arrival)>>,
    messages: u64,
    /// The times at which nodes learnt the update, in order.
    learnt: Vec<Instant>,
}

const AWARE: u32 = u32::MAX;

impl Cluster<'_> {
    /// Returns an error that names the invalid value and what was expected.
    pub fn check(&self) -> Result<(), String> {
        let Cluster { nodes, config, loss, .. } = *self;
        if !(1..=NODES_MAX).contains(&nodes) {
            return Err(format!("nodes {nodes}: expected 1 to {NODES_MAX}"));
        }
        if !(0.0..=LOSS_MAX).contains(&loss) {
            return Err(format!("loss {loss}: expected 0 to {LOSS_MAX}"));
        }
        if !config.anti_entropy {
            let why = "gossip alone sometimes misses a node forever";
            return Err(format!("anti_entropy false: expected true; {why}"));
        }
        if config.detector != Detector::Swim {
            let why = "probes carry updates, and heartbeats are not simulated";
            return Err(format!("detector {}: expected swim; {why}", config.detector));
        }
        config.check().map_err(|error| error.to_string())
    }

    /// Spreads one update in a checked cluster until all nodes know it.
    pub fn run(&self, rng: &mut Rng) -> EagerRun {
        if self.nodes == 1 {
            return EagerRun { seconds: 0.0, messages_per_node: 0.0 };
        }
        let spread = self.spread(rng);
        EagerRun {
            seconds: spread.now as f64 / 1e9,
            messages_per_node: spread.messages as f64 / f64::from(self.nodes),
        }
    }

    /// Seconds until the first node (the writer, at 0), the second, and so on knew the update, as
    /// means over this many runs.
    pub fn infection(&self, runs: u32, rng: &mut Rng) -> Vec<f64> {
        let mut sums = vec![0.0; self.nodes as usize];
        for _ in 0..if self.nodes > 1 { runs } else { 0 } {
            let learnt = self.spread(rng).learnt;
            sums.iter_mut().zip(learnt).for_each(|(sum, at)| *sum += at as f64 / 1e9);
        }
        sums.iter().map(|sum| sum / f64::from(runs.max(1))).collect()
    }

    fn spread<'r>(&self, rng: &'r mut Rng) -> EagerSpread<'_, 'r> {
        // Nodes start at different times, so their rounds never synchronise.
        let period = nanos(self.config.probe_period);
        let mut probes: Vec<_> = (0..self.nodes).map(|node| (rng.below(period), node)).collect();
        probes.sort_unstable();
        let limit = if self.config.gossip {
            flow::transmit_limit(self.config.transmit_factor, self.nodes as usize)
        } else {
            0
        };
        let mut spread = EagerSpread {
            cluster: *self,
            limit,
            rng,
            sends: vec![0; self.nodes as usize],
            unaware: (0..self.nodes).collect(),
            place: (0..self.nodes).collect(),
            now: 0,
            rounds: VecDeque::new(),
            probes: probes.into(),
            arrivals: BinaryHeap::new(),
            messages: 0,
            learnt: Vec::with_capacity(self.nodes as usize),
        };
        spread.learn(0);
        while !spread.unaware.is_empty() {
            spread.next();
        }
        spread
    }
}

impl EagerSpread<'_, '_> {
    /// Handles the next event. There always is one, because probes never end.
    fn next(&mut self) {
        let at = |timer: Option<&(Instant, u32)>| timer.map_or(Instant::MAX, |&(at, _)| at);
        let round = at(self.rounds.front());
        let probe = at(self.probes.front());
        let arrival = self.arrivals.peek().map_or(Instant::MAX, |Reverse((at, _))| *at);
        self.now = round.min(probe).min(arrival);
        if arrival == self.now {
            let Some(Reverse((_, arrival))) = self.arrivals.pop() else { return };
            self.arrive(arrival);
        } else if round == self.now {
            let Some((_, node)) = self.rounds.pop_front() else { return };
            self.round(node, self.cluster.config.fanout);
        } else {
            let Some((_, node)) = self.probes.pop_front() else { return };
            self.probe(node);
        }
    }

    fn arrive(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Update { to } => self.learn(to),
            Arrival::Ping { from, to, word } => {
                // The ack leaves before the node reads the update.
                let answer = self.content_of(to);
                if let Some(delay) = self.carried() {
                    self.after(delay, Arrival::Ack { to: from, word: answer });
                }
                self.receive(to, word);
            }
            Arrival::Ack { to, word } => self.receive(to, word),
            Arrival::PingRequest { asker, helper, target, word } => {
                self.ping(helper, target);

                // The request and the helper's answer have no fingerprint.
                if self.content_of(helper) == Content::Update
                    && let Some(delay) = self.carried()
                {
                    self.after(delay, Arrival::Update { to: asker });
                }
                if word == Content::Update {
                    self.learn(helper);
                }
            }
        }
    }

    /// Sends the update at once, while it is new.
    fn learn(&mut self, node: u32) {
        let place = std::mem::replace(&mut self.place[node as usize], AWARE);
        if place == AWARE {
            return;
        }
        self.learnt.push(self.now);
        self.unaware.swap_remove(place as usize);
        if let Some(&moved) = self.unaware.get(place as usize) {
            self.place[moved as usize] = place;
        }
        self.round(node, self.cluster.config.eager_fanout);
    }

    /// Sends to distinct random peers. Peers that know the update are only counted.
    fn round(&mut self, node: u32, fanout: usize) {
        if self.sends[node as usize] >= self.limit {
            return;
        }
        let others = self.cluster.nodes - 1;
        let fanout = fanout.min(others as usize) as u32;
        let mut chosen = [0; 64]; // the most that a fanout may be
        let mut hits = 0;
        for call in 0..fanout {
            let missed = self.unaware.len() - hits;
            if !self.rng.chance(missed as f64 / f64::from(others - call)) {
                continue;
            }
            chosen[hits] = loop {
                let peer = self.unaware[self.rng.index(self.unaware.len())];
                if !chosen[..hits].contains(&peer) {
                    break peer;
                }
            };
            if let Some(delay) = self.carried() {
                self.after(delay, Arrival::Update { to: chosen[hits] });
            }
            hits += 1;
        }
        self.messages += u64::from(fanout);
        self.sends[node as usize] += fanout;
        if self.sends[node as usize] < self.limit {
            self.rounds.push_back((self.now + nanos(self.cluster.config.tick), node));
        }
    }

    fn probe(&mut self, node: u32) {
        let target = self.other_than(node);
        self.ping(node, target);

        let is_ping_lost = self.is_lost();
        if is_ping_lost || self.is_lost() {
            self.escalate(node, target);
        }
        self.probes.push_back((self.now + nanos(self.cluster.config.probe_period), node));
    }

    /// The timeout is left out, because probes that were lost before the write make up for it.
    fn escalate(&mut self, node: u32, target: u32) {
        self.ping(node, target);

        let bystanders = self.cluster.nodes as usize - 2;
        for _ in 0..self.cluster.config.indirect_probes.min(bystanders) {
            let helper = self.other_than(node);
            let word = self.content_of(node);
            if let Some(delay) = self.carried() {
                self.after(delay, Arrival::PingRequest { asker: node, helper, target, word });
            }
        }
    }

    fn ping(&mut self, from: u32, to: u32) {
        let word = self.content_of(from);
        if let Some(delay) = self.carried() {
            self.after(delay, Arrival::Ping { from, to, word });
        }
    }

    fn other_than(&mut self, node: u32) -> u32 {
        let drawn = self.rng.below(u64::from(self.cluster.nodes - 1)) as u32;
        drawn + u32::from(drawn >= node)
    }

    /// An idle node that receives an unknown fingerprint starts a sync at once.
    fn receive(&mut self, node: u32, word: Content) {
        match word {
            Content::Nothing => {}
            Content::Update => self.learn(node),
            Content::Fingerprint if self.place[node as usize] == AWARE => {}
            Content::Fingerprint => {
                // One round trip to connect and one for the request.
                let delay = (0..4).map(|_| self.streamed()).sum();
                self.after(delay, Arrival::Update { to: node });
            }
        }
    }

    /// What the next ping or ack of this node contains. Counts as a send if it carries the update.
    fn content_of(&mut self, node: u32) -> Content {
        if self.place[node as usize] != AWARE {
            return Content::Nothing;
        }
        if self.sends[node as usize] >= self.limit {
            return Content::Fingerprint;
        }
        self.sends[node as usize] += 1;
        self.messages += 1;
        Content::Update
    }

    /// The delay of a datagram, or `None` if it is lost.
    fn carried(&mut self) -> Option<Instant> {
        (!self.is_lost()).then(|| nanos(self.cluster.latency.sample(self.rng)))
    }

    /// The one-way delay of a stream packet, with retransmissions.
    fn streamed(&mut self) -> Instant {
        let lost = (0..8).take_while(|_| self.is_lost()).count();
        let again = RETRANSMIT * ((1 << lost) - 1);
        again + nanos(self.cluster.latency.sample(self.rng))
    }

    fn is_lost(&mut self) -> bool {
        self.cluster.loss > 0.0 && self.rng.chance(self.cluster.loss)
    }

    fn after(&mut self, delay: Instant, arrival: Arrival) {
        self.arrivals.push(Reverse((self.now + delay, arrival)));
    }
}

fn nanos(duration: Duration) -> Instant {
    u64::try_from(duration.as_nanos()).unwrap_or(Instant::MAX / 4)
}
