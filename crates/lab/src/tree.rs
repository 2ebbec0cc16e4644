//! Simulates how one update travels along the broadcast tree, without packets or state. The times
//! of retransmissions are those of the core's own link.
//!
//! The cluster is idle and has one zone, and no node fails. Syncs count only after a sender has
//! given up, so the model is too slow where retransmissions take longer than a probe period.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tidings_proto::config::Broadcast;
use tidings_proto::dissemination::link::{Link, LinkTerms, Parcel, Undelivered};
use tidings_proto::dissemination::queue::Topic;
use tidings_proto::dissemination::retry_budget::RetryBudget;
use tidings_proto::dissemination::trail::Provenance;
use tidings_proto::dissemination::tree::{MemberRange, TreeAck};
use tidings_proto::limits::GOSSIP_BYTES_MAX;
use tidings_proto::{Config, Time};

use crate::epidemic::eager::Cluster;

/// An acknowledgement with the headers of IPv4 and UDP, and encryption.
pub const ACK_BYTES: u32 = 78;
/// A message with a short key and a value of 200 bytes, with the same headers.
pub const USUAL_MESSAGE_BYTES: u32 = 346;
/// The entry of a larger message is announced by gossip.
pub const MESSAGE_BYTES_MAX: u32 = GOSSIP_BYTES_MAX as u32 + 100;
/// An announcement is about as large as a message without a value.
pub const ANNOUNCEMENT_BYTES: u32 = USUAL_MESSAGE_BYTES - 200;
/// The acknowledgements from which a relay has learnt its round trips.
const RELAY_ACKS: u64 = 16;

/// A cluster that uses the tree.
#[derive(Clone, Copy, Debug)]
pub struct TreeModel<'a>(Cluster<'a>);

/// The datagrams that a node sends for one update, including lost ones.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Datagrams {
    pub messages: f64,
    pub acks: f64,
}

/// The cost of one update of a random writer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct TreeLoad {
    /// The mean of all nodes.
    pub per_node: Datagrams,
    /// The first member of the tree, which serves the largest range.
    pub busiest_relay: Datagrams,
    /// The node that wrote the update, including what it relays.
    pub writer: Datagrams,
}

/// How one update has spread.
#[derive(Clone, Debug)]
pub struct TreeRun {
    /// The seconds after which each node had it.
    pub learnt: Vec<f64>,
    pub load: TreeLoad,
}

/// What a sender does while no acknowledgement comes, in seconds since its first packet.
struct Retries {
    sends: Vec<f64>,
    /// From then on, it serves the receiver's range itself.
    bypass: f64,
}

/// A node that serves a range.
#[derive(Clone, Copy)]
struct Sender<'r> {
    node: usize,
    since: f64,
    retries: &'r Retries,
}

struct TreeSpread<'a, 'r> {
    cluster: Cluster<'a>,
    writer: usize,
    rng: &'r mut Rng,
    of_relays: &'r Retries,
    run: TreeRun,
}

impl<'a> TreeModel<'a> {
    /// `None` if the settings of the cluster rule out the tree.
    pub fn of(cluster: Cluster<'a>) -> Option<TreeModel<'a>> {
        let Config { broadcast, gossip, .. } = *cluster.config;
        let is_used = broadcast == Broadcast::Tree && gossip;
        is_used.then_some(TreeModel(cluster))
    }

    /// The hops to the last member, without loss.
    pub fn hops(&self) -> u32 {
        let rest = |&size: &usize| size.checked_sub(1).map(|_| size.div_ceil(self.ways()) - 1);
        let ranges = std::iter::successors(Some(self.0.nodes as usize), rest);
        if self.0.nodes > 1 { ranges.count() as u32 - 1 } else { 0 }
    }

    /// The parts into which a node divides its range.
    pub fn ways(&self) -> usize {
        self.0.config.eager_fanout.max(2)
    }

    /// Spreads one update in a checked cluster.
    pub fn run(&self, rng: &mut Rng) -> TreeRun {
        let nodes = self.0.nodes as usize;
        // Relays use their links for the updates of all writers, but a writer seldom uses its own.
        let (of_writer, of_relays) = (self.retries(0, rng), self.retries(RELAY_ACKS, rng));
        let writer = Sender { node: rng.index(nodes), since: 0.0, retries: &of_writer };
        let mut run = TreeRun { learnt: vec![f64::INFINITY; nodes], load: TreeLoad::default() };
        run.learnt[writer.node] = 0.0;
        let mut spread =
            TreeSpread { cluster: self.0, writer: writer.node, rng, of_relays: &of_relays, run };
        spread.serve(0..nodes, self.ways(), &[writer]);
        spread.run.load.per_node.messages /= nodes as f64;
        spread.run.load.per_node.acks /= nodes as f64;
        spread.run
    }

    /// Seconds until the first node (the writer, at 0), the second, and so on knew the update, as
    /// means over this many runs.
    pub fn infection(&self, runs: u32, rng: &mut Rng) -> Vec<f64> {
        let mut means = vec![0.0; self.0.nodes as usize];
        for _ in 0..runs {
            let mut learnt = self.run(rng).learnt;
            learnt.sort_by(f64::total_cmp);
            means.iter_mut().zip(learnt).for_each(|(mean, at)| *mean += at / f64::from(runs));
        }
        means
    }

    /// Lets a link measure this many round trips, and then watches it send to a silent member.
    fn retries(&self, acks: u64, rng: &mut Rng) -> Retries {
        let Config { batch, tick, datagram_bytes: room, burst_packets: window, .. } =
            *self.0.config;
        let (terms, latency) = (LinkTerms { batch, tick, room, window }, self.0.latency);
        let mut round_trip = || latency.sample(rng) + latency.sample(rng);
        let guess = (0..8).map(|_| round_trip()).sum::<Duration>() / 8;
        let (mut link, mut left) = (Link::new(guess), Undelivered::default());
        let mut budget = RetryBudget::default();
        let mut now = Time::ZERO;
        for _ in 0..acks {
            link.push(parcel(now));
            let packet = link
                .poll(now, terms, |_| false, &mut budget, &mut left)
                .expect("an idle link sends")
                .name;
            now += round_trip();
            link.on_ack(TreeAck { packet, declined: false }, now, terms, &mut budget, &mut left);
            now += batch + guess * 2;
        }
        self.observe_loss(&mut budget);

        let (first, mut sends, mut bypass) = (now, Vec::new(), f64::INFINITY);
        link.push(parcel(now));
        while now != Time::NEVER {
            let seconds = now.since(first).as_secs_f64();
            sends.extend(link.poll(now, terms, |_| false, &mut budget, &mut left).map(|_| seconds));
            if !left.ranges.is_empty() {
                bypass = bypass.min(seconds);
            }
            now = link.next_deadline(terms);
        }
        // A packet can also get too old before its sender would bypass the receiver.
        Retries { bypass: bypass.min(sends[sends.len() - 1]), sends }
    }

    /// Shows the budget the usual share of losses, evenly spaced.
    fn observe_loss(&self, budget: &mut RetryBudget) {
        let delivered = (1.0 - self.0.loss).powi(2);
        let transmissions_for = |packets: u32| (f64::from(packets) / delivered.max(0.1)) as u32;
        for packets in 0..100 {
            budget.on_timely_ack(transmissions_for(packets + 1) - transmissions_for(packets));
        }
    }
}

impl Datagrams {
    /// `message_bytes` is the size of a message with all headers.
    pub fn bytes(self, message_bytes: u32) -> f64 {
        self.messages * f64::from(message_bytes) + self.acks * f64::from(ACK_BYTES)
    }
}

impl TreeLoad {
    pub fn mean(loads: &[TreeLoad]) -> TreeLoad {
        let mean = |of: fn(&TreeLoad) -> Datagrams| Datagrams {
            messages: loads.iter().map(|it| of(it).messages).sum::<f64>() / loads.len() as f64,
            acks: loads.iter().map(|it| of(it).acks).sum::<f64>() / loads.len() as f64,
        };
        TreeLoad {
            per_node: mean(|it| it.per_node),
            busiest_relay: mean(|it| it.busiest_relay),
            writer: mean(|it| it.writer),
        }
    }
}

impl TreeRun {
    /// The time until the last node had the update.
    pub fn seconds(&self) -> f64 {
        self.learnt.iter().copied().fold(0.0, f64::max)
    }
}

impl<'r> TreeSpread<'_, 'r> {
    /// Several nodes serve a range if they have bypassed its relay.
    fn serve(&mut self, mut range: Range<usize>, ways: usize, senders: &[Sender<'r>]) {
        let mut next = Vec::new();
        for parts in (1..=ways.min(range.len())).rev() {
            let (head, end) = (range.start, range.start + range.len().div_ceil(parts));
            let mut relay = Sender { node: head, since: f64::INFINITY, retries: self.of_relays };
            next.clear();
            for &sender in senders {
                if sender.node == head {
                    relay.since = relay.since.min(sender.since);
                    continue;
                }
                let (with_range, answered) = self.send(sender, head);
                relay.since = relay.since.min(with_range);
                let bypass = sender.since + sender.retries.bypass;
                next.extend((answered > bypass).then_some(Sender { since: bypass, ..sender }));
            }
            if head + 1 < end {
                next.extend(relay.since.is_finite().then_some(relay));
                self.serve(head + 1..end, ways, &next);
            }
            range.start = end;
        }
    }

    /// Repeats a packet until it is acknowledged. Returns when the receiver was told to serve its
    /// range, and when the sender had the answer; infinite for never.
    fn send(&mut self, sender: Sender<'_>, to: usize) -> (f64, f64) {
        let (mut learnt, mut with_range) = (f64::INFINITY, f64::INFINITY);
        let (mut answered, mut at) = (f64::INFINITY, sender.since);
        for &after in &sender.retries.sends {
            at = sender.since + after;
            if answered <= at {
                break;
            }
            self.count(sender.node, |sent| sent.messages += 1.0);
            let Some(arrived) = self.carry(at) else { continue };
            learnt = learnt.min(arrived);
            if after < sender.retries.bypass {
                with_range = with_range.min(arrived);
            }
            self.count(to, |sent| sent.acks += 1.0);
            answered = self.carry(arrived).map_or(answered, |back| back.min(answered));
        }
        // The next probe that arrives shows the difference, and a sync repairs it.
        while learnt.is_infinite() {
            at += self.cluster.config.probe_period.as_secs_f64();
            learnt = self.carry(at).unwrap_or(learnt);
        }
        self.run.learnt[to] = self.run.learnt[to].min(learnt);
        (with_range, answered)
    }

    /// When a datagram arrives, or `None` if it is lost.
    fn carry(&mut self, sent: f64) -> Option<f64> {
        let is_lost = self.cluster.loss > 0.0 && self.rng.chance(self.cluster.loss);
        (!is_lost).then(|| sent + self.cluster.latency.sample(self.rng).as_secs_f64())
    }

    fn count(&mut self, node: usize, add: fn(&mut Datagrams)) {
        add(&mut self.run.load.per_node);
        if node == 0 {
            add(&mut self.run.load.busiest_relay);
        }
        if node == self.writer {
            add(&mut self.run.load.writer);
        }
    }
}

fn parcel(since: Time) -> Parcel {
    let (frame, range) = (Arc::from([]), Some(MemberRange::ALL));
    Parcel { frame, trail: Provenance::NONE, topic: Topic::State, mode: None, range, since }
}
