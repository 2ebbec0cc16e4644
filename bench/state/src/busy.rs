//! Measures how often peers miss a node whose program keeps its runtime busy, on real sockets.

use std::net::{SocketAddr, UdpSocket};
use std::thread;
use std::time::{Duration, Instant};

use chitchat::ProtocolVersion::V1;
use chitchat::transport::UdpTransport;
use chitchat::{ChitchatHandle, spawn_chitchat};
use tidings::{Builder, Node};
use tidings_bench_report::{Bar, Row, Sample};
use tokio::runtime::{self, Runtime};

use crate::scuttlebutt;

const WORKERS: usize = 2;
const TASKS: usize = 200;
/// Each task computes for this long before it yields.
const TURN: Duration = Duration::from_millis(50);
const LOOK_PERIOD: Duration = Duration::from_millis(100);
const MEETING_LIMIT: Duration = Duration::from_secs(120);

/// The load lasts for `time` in each of three clusters.
pub fn measure(nodes: usize, time: Duration, give: &mut dyn FnMut(Row)) {
    let peer = chitchat(nodes, time);
    let mut compare = |place: &str, ours: f64, bar: Bar| {
        let name = format!("a busy program among {nodes} nodes, {place}: missing");
        give(Row { name, unit: "%", ours: Sample::one(ours), peer: Some(Sample::one(peer)), bar });
    };

    compare("own thread", tidings(nodes, time, Builder::own_thread), Bar::Limit(0.0));
    compare("shared runtime", tidings(nodes, time, |builder| builder), Bar::Shown);
}

fn tidings(nodes: usize, time: Duration, place: fn(Builder) -> Builder) -> f64 {
    let calm = new_runtime();
    let program = new_runtime();
    let mut peers: Vec<Node> = Vec::new();
    for number in 1..nodes {
        let builder = Node::builder(format!("node-{number:05}"));
        let builder = builder.join(peers.first().map(Node::addr));
        peers.push(calm.block_on(builder.start()).expect("a peer starts"));
    }

    let builder = place(Node::builder("busy")).join([peers[0].addr()]);
    let busy = program.block_on(builder.start()).expect("the busy node starts");
    percent_missing(&program, time, &peers, |peer| {
        peer.members().healthy().any(|member| member.id == busy.id())
    })
}

fn chitchat(nodes: usize, time: Duration) -> f64 {
    let calm = new_runtime();
    let program = new_runtime();
    let start = |runtime: &Runtime, number: usize, seed: Option<&ChitchatHandle>| {
        let mut config = scuttlebutt::config(number, free_addr(), V1);
        let seed = seed.map(|seed| seed.chitchat_id().gossip_advertise_addr.to_string());
        config.seed_nodes.extend(seed);
        runtime.block_on(spawn_chitchat(config, Vec::new(), &UdpTransport)).expect("it starts")
    };

    let mut peers = Vec::new();
    for number in 1..nodes {
        peers.push(start(&calm, number, peers.first()));
    }

    let busy = start(&program, 0, peers.first());
    percent_missing(&program, time, &peers, |peer| {
        peer.chitchat().blocking_lock().live_nodes().any(|id| id == busy.chitchat_id())
    })
}

/// Loads the program, and returns the share of all looks in which a peer did not see its node.
fn percent_missing<P>(
    program: &Runtime,
    time: Duration,
    peers: &[P],
    sees: impl Fn(&P) -> bool,
) -> f64 {
    let began = Instant::now();
    while !peers.iter().all(&sees) {
        assert!(began.elapsed() < MEETING_LIMIT, "the nodes have not met");
        thread::sleep(LOOK_PERIOD);
    }
    thread::sleep(time / 4); // the detectors learn what is usual

    let end = Instant::now() + time;
    for _ in 0..TASKS {
        program.spawn(compute_until(end));
    }

    let mut looks = 0;
    let mut misses = 0;
    while Instant::now() < end {
        looks += peers.len();
        misses += peers.iter().filter(|peer| !sees(peer)).count();
        thread::sleep(LOOK_PERIOD);
    }
    100.0 * misses as f64 / looks as f64
}

async fn compute_until(end: Instant) {
    while Instant::now() < end {
        let began = Instant::now();
        while began.elapsed() < TURN {
            std::hint::spin_loop();
        }
        tokio::task::yield_now().await;
    }
}

fn new_runtime() -> Runtime {
    let built = runtime::Builder::new_multi_thread().worker_threads(WORKERS).enable_all().build();
    built.expect("a runtime")
}

/// chitchat must know its port before it binds it.
fn free_addr() -> SocketAddr {
    UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a free port")
}
