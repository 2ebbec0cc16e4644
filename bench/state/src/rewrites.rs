//! Measures ten nodes that each rewrite their keys every five seconds, in virtual time.

use std::time::Duration;

use chitchat::Chitchat;
use chitchat::ProtocolVersion::V1;
use tidings_bench_report::{Bar, Row, Sample, cpu};
use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::limits::SUPERSEDED_MAX;
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};

use crate::ours::Pairs;
use crate::{cluster_state, scuttlebutt};

const NODES: usize = 10;
const PERIOD: Duration = Duration::from_secs(5);
/// The entries of Tidings grow for so many rounds, which are therefore not measured.
const FIRST_ROUNDS: usize = SUPERSEDED_MAX;
const ROUNDS: usize = 5;
/// Each node of chitchat gossips with so many peers once a second.
const CHITCHAT_PEERS: usize = 3;

/// The order in which a node writes its keys.
#[derive(Clone, Copy)]
enum Order {
    Fixed,
    Shuffled,
}

/// The totals of all nodes.
#[derive(Default)]
struct Cost {
    bytes: u64,
    /// Until all nodes have all values.
    time: Duration,
    cpu: Duration,
}

pub fn measure(keys: usize, give: &mut dyn FnMut(Row)) {
    let usual = Config::lan();
    let uncompressed = Config { compression: false, ..Config::lan() };

    let mut compare = |case: &str, ours: &Cost, peer: &Cost, [bytes, time]: [Bar; 2]| {
        let kinds =
            [("each node sends", "B/s", bytes), ("time", "ns", time), ("CPU", "ns", Bar::Shown)];
        let figures = ours.figures().into_iter().zip(peer.figures());
        for ((what, unit, bar), (ours, peer)) in kinds.into_iter().zip(figures) {
            let name = format!("rewriting {keys} keys{case}: {what}");
            give(Row { name, unit, ours, peer: Some(peer), bar });
        }
    };

    let ours = tidings(keys, Order::Fixed, &usual);
    let peer = chitchat(keys, Order::Fixed);
    compare(", beside chitchat", &ours, &peer, [Bar::Ratio(2.0), Bar::Ratio(1.0)]);
    let peer = tidings(keys, Order::Fixed, &uncompressed);
    compare(", beside no compression", &ours, &peer, [Bar::Shown, Bar::Shown]);

    let ours = tidings(keys, Order::Shuffled, &usual);
    let peer = chitchat(keys, Order::Shuffled);
    compare(" in random order, beside chitchat", &ours, &peer, [Bar::Shown, Bar::Shown]);
}

impl Cost {
    /// The bytes of one node in a second, and the time and the CPU time of one round.
    fn figures(&self) -> [Sample; 3] {
        let rate = self.bytes as usize / NODES / PERIOD.as_secs() as usize;
        let totals = [rate, self.time.as_nanos() as usize, self.cpu.as_nanos() as usize];
        totals.map(|total| Sample::count(total / ROUNDS))
    }
}

/// Gives `run` the writes of each node for one round. It returns the round's bytes and time.
fn rounds(keys: usize, order: Order, mut run: impl FnMut(&[Pairs]) -> (u64, Duration)) -> Cost {
    let rng = &mut Rng::from_u64(9);
    let mut cost = Cost::default();
    for round in 0..FIRST_ROUNDS + ROUNDS {
        let writes = Vec::from_iter((0..NODES).map(|node| {
            let pair =
                |key| (format!("node-{node}/key-{key:04}"), cluster_state::shard(rng, round));
            let mut pairs = Pairs::from_iter((0..keys).map(pair));
            if let Order::Shuffled = order {
                rng.shuffle(&mut pairs);
            }
            pairs
        }));

        let before = cpu();
        let (bytes, time) = run(&writes);
        if round >= FIRST_ROUNDS {
            cost.cpu += Duration::from_nanos(cpu() - before);
            cost.bytes += bytes;
            cost.time += time;
        }
    }
    cost
}

fn tidings(keys: usize, order: Order, config: &Config) -> Cost {
    let mut world =
        joined(1, WorldConfig { checks: false, ..WorldConfig::default() }, NODES, config);
    let sent = |world: &World| -> u64 {
        let traffic = world.up().map(|host| world.traffic(host));
        traffic.map(|traffic| traffic.bytes_sent + traffic.stream_bytes_sent).sum()
    };

    let mut written = 0;
    rounds(keys, order, |writes| {
        let before = sent(&world);
        for (host, pairs) in writes.iter().enumerate() {
            for (key, value) in pairs {
                world.set(host, key, value);
                written += 1;
            }
        }

        let is_behind = |world: &World| {
            let applied =
                |host| world.view(host).vector().iter().map(|(_, upto)| upto).sum::<u64>();
            world.up().any(|host| applied(host) < written)
        };
        let time = world.run_while(PERIOD, Duration::from_millis(1), is_behind);
        let time = time.expect("Tidings ends a round before the next");
        world.run_for(PERIOD - time);
        (sent(&world) - before, time)
    })
}

/// The nodes take turns, and an exchange takes no time. So nothing is ever sent twice.
fn chitchat(keys: usize, order: Order) -> Cost {
    let mut nodes = Vec::from_iter((0..NODES).map(|node| scuttlebutt::node(node, Vec::new(), V1)));
    let rng = &mut Rng::from_u64(10);

    let mut written = 0;
    rounds(keys, order, |writes| {
        for (node, pairs) in nodes.iter_mut().zip(writes) {
            for (key, value) in pairs {
                node.self_node_state().set(key, value);
                written += 1;
            }
        }

        let mut bytes = 0;
        let mut time = None;
        for turn in 0..NODES * PERIOD.as_secs() as usize {
            bytes += gossip(&mut nodes, turn % NODES, rng);
            if nodes.iter().all(|node| scuttlebutt::held(node, NODES).1 == written) {
                time.get_or_insert(Duration::from_secs(turn as u64) / NODES as u32);
            }
        }
        (bytes as u64, time.expect("chitchat ends a round before the next"))
    })
}

fn gossip(nodes: &mut [Chitchat], from: usize, rng: &mut Rng) -> usize {
    let mut peers = Vec::from_iter((0..NODES).filter(|&peer| peer != from));
    rng.shuffle(&mut peers);

    let exchange = |&peer: &usize| {
        let [node, peer] = nodes.get_disjoint_mut([from, peer]).expect("two nodes");
        scuttlebutt::exchange(node, peer, V1)
    };
    peers[..CHITCHAT_PEERS].iter().map(exchange).sum()
}
