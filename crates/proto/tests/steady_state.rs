//! Checks the cost of an idle cluster: no allocations for packets, and small packets.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use tidings_proto::base::clocks::Hlc;
use tidings_proto::config::{Detector, PhiForm};
use tidings_proto::io::{Input, Outbox, Output};
use tidings_proto::membership::facts::{FactStore, Facts};
use tidings_proto::membership::known::Known;
use tidings_proto::{Config, Identity, Node, NodeId, Now, Snapshot, Time};

use crate::meter;

const NODES: usize = 200;
/// Nodes in the tests with heartbeats, whose cost grows with the square of the number.
const BEATING: usize = 60;

fn id(i: usize) -> NodeId {
    // The first bytes have to differ.
    NodeId::from_u128((i as u128 + 1) << 64 | (i as u128 + 1))
}

fn addr(i: usize) -> SocketAddr {
    SocketAddr::from(([10, 0, (i / 250) as u8, (i % 250) as u8 + 1], 7946))
}

fn cluster(n: usize, config: &Config) -> Vec<Node> {
    let store = FactStore::default();
    let now = Now { mono: Time::from_secs(1), wall_ms: 1 };
    let facts = (0..n).map(|i| {
        let (id, name) = (id(i), format!("n{i}"));
        let facts = Facts::new(id, &name, addr(i), 0, Hlc::new(1, 0), None, &BTreeMap::new());
        store.intern(facts.expect("facts fit"))
    });
    let known = Arc::new(Known::new(&config.cluster, facts));
    let start = |i: usize| {
        let identity = Identity {
            id: id(i),
            name: format!("n{i}"),
            addr: addr(i),
            tags: Vec::new(),
            boot: 0,
            replaces: None,
            fresh: true,
        };
        let snapshot = Snapshot { members: Some(Arc::clone(&known)), ..Snapshot::default() };
        Node::new(config.clone(), identity, [i as u8; 32], snapshot, store.clone(), now)
            .expect("fits")
    };
    (0..n).map(start).collect()
}

/// Runs an idle cluster for `periods` periods and delivers every datagram at once. Returns the
/// number of calls, the sizes of the datagrams, and the number of allocations in `Node::handle`.
fn rest(nodes: &mut [Node], out: &mut Outbox, from: u64, periods: u64) -> (u64, Vec<usize>, u64) {
    let (mut calls, mut sizes, mut allocations) = (0, Vec::new(), 0);
    let mut post: Vec<(usize, SocketAddr, Vec<u8>)> = Vec::new();
    for tick in from * 100..(from + periods) * 100 {
        let now = Now { mono: Time::from_millis(1000 + tick * 10), wall_ms: 1000 + tick * 10 };
        for i in 0..nodes.len() {
            if nodes[i].next_deadline() > now.mono && tick > 0 {
                continue;
            }
            let mut inputs: Vec<(usize, Option<(SocketAddr, Vec<u8>)>)> = vec![(i, None)];
            while let Some((to, datagram)) = inputs.pop() {
                let before = meter::allocations();
                match &datagram {
                    None => nodes[to].handle(now, Input::Tick, out),
                    Some((from, bytes)) => {
                        let input = Input::Datagram { from: *from, sender: None, bytes };
                        nodes[to].handle(now, input, out);
                    }
                }
                allocations += meter::allocations() - before;
                calls += 1;
                for item in out.items.drain(..) {
                    let Output::Datagram { to: peer, bytes } = item else {
                        panic!("unexpected in an idle cluster: {item:?}")
                    };
                    sizes.push(bytes.len());
                    post.push((to, peer, out.bytes[bytes].to_vec()));
                }
                out.clear();
                for (sender, peer, bytes) in post.drain(..) {
                    let target =
                        (0..nodes.len()).find(|&n| addr(n) == peer).expect("a node's address");
                    inputs.push((target, Some((addr(sender), bytes))));
                }
            }
        }
    }
    (calls, sizes, allocations)
}

#[test]
fn an_idle_cluster_allocates_nothing_and_sends_small_packets() {
    let mut nodes = cluster(NODES, &Config::lan());
    let mut out = Outbox::default();
    rest(&mut nodes, &mut out, 0, 135); // buffers are full-size, all have sent their coordinate
    let (calls, sizes, allocations) = rest(&mut nodes, &mut out, 135, 30);
    let per_node = sizes.len() as f64 * 2.0 / (NODES as f64 * 30.0);
    println!(
        "{calls} calls, {} datagrams, {per_node:.2} sent and received per node and period",
        sizes.len()
    );
    assert_eq!(allocations, 0, "allocations in {calls} calls");
    assert!((3.6..=4.4).contains(&per_node), "{per_node}");
    let largest = sizes.iter().max().expect("datagrams were sent");
    assert!(*largest <= 46, "a ping takes {largest} bytes");
    let mean = sizes.iter().sum::<usize>() as f64 / sizes.len() as f64;
    assert!((37.0..=38.0).contains(&mean), "ping and ack, one in 16 with a coordinate: {mean}");
}

/// Heartbeats need more and larger packets, but no allocations either.
#[test]
fn heartbeats_allocate_nothing_per_packet() {
    for detector in [Detector::Heartbeat, Detector::Phi(PhiForm::LossAware)] {
        let mut nodes = cluster(BEATING, &Config { detector, ..Config::lan() });
        let mut out = Outbox::default();
        rest(&mut nodes, &mut out, 0, 135); // all have received all counters
        let (calls, sizes, allocations) = rest(&mut nodes, &mut out, 135, 20);
        let bytes = sizes.iter().sum::<usize>() as f64 / (BEATING as f64 * 20.0);
        println!("{detector}: {calls} calls, {bytes:.0} bytes sent per node and period");
        assert_eq!(allocations, 0, "{detector}: allocations in {calls} calls");
        assert!(sizes.iter().all(|&size| size <= 1400));
        assert!(bytes < 60.0 * BEATING as f64, "{bytes}");
        let judged = |n: &Node| (0..BEATING).filter(|&i| n.view().level(id(i)).is_some()).count();
        assert!(nodes.iter().all(|n| judged(n) == BEATING - 1), "all members send heartbeats");
    }
}
