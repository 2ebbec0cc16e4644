//! Compares the plan for the broadcast tree with the packet simulator at the same settings: time
//! and bytes must agree within a tenth.

use std::time::Duration;

use tidings_lab::epidemic::eager::Cluster;
use tidings_lab::plan::{Plan, Timers, plan};
use tidings_lab::tree::{TreeModel, USUAL_MESSAGE_BYTES};
use tidings_proto::Config;
use tidings_proto::config::Broadcast;
use tidings_proto::convergence::quiet::LOSS_ASSUMED;
use tidings_sim::observe::Topic;
use tidings_sim::statistics::{Summary, mean};
use tidings_sim::work::Work;
use tidings_sim::{Conditions, Latency, World, WorldConfig};
use tidings_sweep::sized;

const MS: Duration = Duration::from_millis(1);
const NEAR: Latency = Latency::Uniform(Duration::from_micros(250), Duration::from_micros(750));
const FAR: Latency = Latency::Uniform(Duration::from_millis(25), Duration::from_millis(75));
/// IP and UDP headers, and encryption.
const OVERHEAD_BYTES: u64 = 28 + 20;

/// The writers write one key each in turn. Returns the seconds until all had each key, and the bytes
/// of each node.
fn packets(cluster: Cluster<'_>, steps: usize, writers: &[usize]) -> (Vec<f64>, Vec<f64>) {
    let (nodes, Cluster { latency, loss, .. }) = (cluster.nodes as usize, cluster);
    let conditions = Conditions { latency, loss, ..Conditions::lan() };
    let world = WorldConfig { conditions, checks: false, ..WorldConfig::default() };
    let mut world = World::converged(5, world, nodes, cluster.config);
    world.run_for(cluster.config.probe_period * 5);
    let mut topics = Vec::new();
    for step in 0..steps {
        if !writers.is_empty() {
            let key = format!("k{step}");
            topics.push(Topic::key("kv", key.as_bytes()));
            world.track(Topic::key("kv", key.as_bytes()));
            world.set(writers[step % writers.len()], key, [b'v'; 200]);
        }
        world.run_for(cluster.config.tick / 2);
    }
    world.run_for(MS * 5000);
    let took = topics.iter().map(|topic| {
        let spread = world.untrack(topic);
        assert_eq!(spread.reached.len(), nodes);
        spread.reached.values().max().expect("nodes").since(spread.since).as_secs_f64()
    });
    let took = took.collect();
    let sent = (0..nodes).map(|host| world.traffic(host));
    let bytes = sent.map(|it| (it.bytes_sent + it.datagrams_sent * OVERHEAD_BYTES) as f64);
    (took, bytes.collect())
}

fn planned(cluster: Cluster<'_>) -> Plan {
    plan(&Timers::Agent(cluster), &Work::quiet(1)).expect("nobody stops it")
}

#[test]
fn times_and_bytes_are_those_of_the_packet_simulator() {
    let (lan, wan) = (Config::lan(), Config::wan());
    let narrow = Config { eager_fanout: 2, ..Config::lan() };
    let mut wrong = Vec::new();
    for (nodes, config, latency, loss) in [
        (5, &lan, NEAR, 0.0),
        (50, &lan, NEAR, 0.0),
        (300, &lan, NEAR, 0.0),
        (50, &narrow, NEAR, 0.0),
        (50, &lan, NEAR, 0.05),
        (50, &lan, NEAR, 0.15),
        (50, &wan, FAR, 0.0),
        (50, &wan, FAR, 0.05),
    ]
    .into_iter()
    .step_by(sized(4, 1, 1))
    {
        let (cluster, writes) = (Cluster { nodes, config, latency, loss }, 600);
        let writers = Vec::from_iter((0..writes).map(|step| step * 7 % nodes as usize));
        let (mut took, busy) = packets(cluster, writes, &writers);
        let (took, (_, idle)) = (Summary::of(&mut took), packets(cluster, writes, &[]));
        let bytes = Vec::from_iter(busy.iter().zip(idle).map(|(a, b)| (a - b) / writes as f64));
        let busiest = bytes.iter().copied().fold(0.0, f64::max);
        let plan = planned(cluster);
        let load = plan.tree.expect("the tree is the default");
        // Timeouts come in steps. The percentile of few writes may be on the next step.
        let [low, high] = [0.975, 0.999].map(|p| plan.seconds(plan.within(p)));
        for (what, planned, found) in [
            ("mean", plan.seconds(plan.expected()), took.mean),
            ("p99", took.p99.clamp(low, high), took.p99),
            ("bytes", load.per_node.bytes(USUAL_MESSAGE_BYTES), mean(&bytes)),
            ("busiest", load.busiest_relay.bytes(USUAL_MESSAGE_BYTES), busiest),
        ] {
            let line = format!("{nodes}, {latency:?}, loss {loss}: {what} {planned} for {found}");
            println!("{line}");
            wrong.extend(((planned / found - 1.0).abs() > 0.1).then_some(line));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn the_last_member_is_as_many_hops_away_as_stated() {
    let config = Config::lan();
    for (nodes, hops) in [(1, 0), (2, 1), (6, 1), (7, 2), (42, 2), (43, 3), (1000, 4)] {
        let cluster = Cluster { nodes, config: &config, latency: Latency::Constant(MS), loss: 0.0 };
        let plan = planned(cluster);
        assert_eq!(TreeModel::of(cluster).expect("the default").hops(), hops, "{nodes} nodes");
        assert_eq!((plan.seconds(plan.within(0.99)) * 1e3).round(), f64::from(hops), "{nodes}");
    }
}

#[test]
fn every_member_is_reached_even_if_almost_all_packets_are_lost() {
    let config = Config::lan();
    let plan = planned(Cluster { nodes: 10, config: &config, latency: NEAR, loss: 0.99 });
    assert!((10.0..3600.0).contains(&plan.seconds(plan.expected())), "{}", plan.expected());
}

/// `View::quiet` calculates with rounds of gossip, whichever way updates take.
#[test]
fn the_tree_has_finished_when_a_quiet_node_calls_convergence_likely() {
    for (config, latency) in [(Config::local(), NEAR), (Config::lan(), NEAR), (Config::wan(), FAR)]
    {
        for nodes in [2, 10, 200] {
            let world = World::converged(1, WorldConfig::default(), nodes as usize, &config);
            let needed = world.view(0).quiet().rounds_needed.expect("syncs are on");
            let plan = planned(Cluster { nodes, config: &config, latency, loss: LOSS_ASSUMED });
            let ticks = plan.within(0.99);
            assert!(ticks <= f64::from(needed), "{nodes} nodes, {latency:?}: {ticks} of {needed}");
        }
    }
}

#[test]
fn a_single_writer_sends_as_much_as_in_the_packet_simulator() {
    let (config, writes) = (Config::lan(), 40);
    let cluster = Cluster { nodes: 15, config: &config, latency: NEAR, loss: 0.0 };
    let (_, idle) = packets(cluster, writes, &[]);
    let cost = |it: usize| (packets(cluster, writes, &[it]).1[it] - idle[it]) / writes as f64;
    let found = mean(&Vec::from_iter((0..15).map(cost)));
    let load = planned(cluster).tree.expect("the tree is the default");
    let planned = load.writer.bytes(USUAL_MESSAGE_BYTES);
    assert!((planned / found - 1.0).abs() < 0.1, "{planned} for {found}");
}

#[test]
fn convergence_is_not_likely_while_the_budget_holds_updates_back() {
    // Along the tree, the writer sends each key only once, so the wait for its budget is shorter.
    for (nodes, broadcast, least_seconds) in
        [(1, Broadcast::Tree, 0), (15, Broadcast::Tree, 3), (15, Broadcast::Gossip, 11)]
    {
        let config = Config { bytes_per_second: 2000, broadcast, ..Config::lan() };
        let mut world = World::converged(1, WorldConfig::default(), nodes, &config);
        world.run_for(MS * 5000);
        for key in 0..150 {
            world.set(0, format!("k{key}"), [b'v'; 200]);
        }
        let mut seconds_held = 0;
        for _ in 0..600 {
            world.run_for(MS * 1000);
            let view = world.view(0);

            // The tree leaves its backlog to syncs, so an empty queue does not show that keys are out.
            let lacks_a_key =
                |host| (0..150).any(|key| world.get(host, format!("k{key}")).is_none());
            let is_spreading = world.up().any(lacks_a_key);
            assert!(!(is_spreading && view.quiet().likely), "{broadcast:?}: a member lacks a key");

            let is_pending = is_spreading || view.queued_updates() > 0;
            if nodes > 1 && view.is_budget_short() && is_pending {
                assert_eq!((view.quiet().lasted, view.quiet().likely), (Duration::ZERO, false));
                seconds_held += 1;
            }
        }
        assert!(seconds_held >= least_seconds, "{broadcast:?}: {seconds_held}");
        assert!(world.view(0).quiet().likely, "{nodes} nodes, in the end");
    }
}
