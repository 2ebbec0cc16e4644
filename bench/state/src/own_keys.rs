//! Measures a cluster whose nodes have keys of their own: its start, its cost at rest, single changes,
//! and how often peers miss a node whose program keeps its runtime busy.

use std::time::{Duration, Instant};

use chitchat::ChitchatHandle;
use tidings::Node;
use tidings_bench_report::{Bar, Row, Sample};
use tidings_proto::base::rng::Rng;
use tokio::runtime::{self, Runtime};
use tokio::time::sleep;

use crate::cluster_state;
use crate::running::{BUSY, Counted, RunningNode};

const KEYS: usize = 1000;
const CHANGES: usize = 9;
const WORKERS: usize = 2;
const TASKS: usize = 200;
/// Each task computes for this long before it yields.
const TURN: Duration = Duration::from_millis(50);
const LOOK_PERIOD: Duration = Duration::from_millis(100);
const WAIT_LIMIT: Duration = Duration::from_secs(300);

/// The program is busy for `time`, and the cluster rests for half of that.
pub fn measure(count: usize, time: Duration, give: &mut dyn FnMut(Row)) {
    let ours = figures::<Node>(count, time);
    let peer = figures::<Counted<ChitchatHandle>>(count, time);

    let kinds = [
        ("start, time", "ns", Bar::Shown),
        ("start, each node sends", "B", Bar::Shown),
        ("unchanged, each node sends", "B/s", Bar::Ratio(1.0)),
        ("one change reaches all", "ns", Bar::Ratio(0.1)),
        ("a busy program is missing", "%", Bar::Limit(0.0)),
    ];
    for ((what, unit, bar), (ours, peer)) in kinds.into_iter().zip(ours.into_iter().zip(peer)) {
        let name = format!("own keys, {count} nodes: {what}");
        give(Row { name, unit, ours: Sample::one(ours), peer: Some(Sample::one(peer)), bar });
    }
}

fn figures<N: RunningNode>(count: usize, time: Duration) -> [f64; 5] {
    let calm = new_runtime();
    let program = new_runtime();
    let rng = &mut Rng::from_u64(11);

    let began = Instant::now();
    let mut nodes = Vec::new();
    for number in 0..count {
        let shards = (1..KEYS).map(|key| (format!("shard/{key:04}"), cluster_state::shard(rng, 0)));
        let keys = shards.chain([("ready".into(), "yes".into())]).collect();
        let runtime = if number == BUSY { &program } else { &calm };
        nodes.push(runtime.block_on(N::start(number, nodes.first(), keys)));
    }

    calm.block_on(async {
        for member in &nodes {
            until_all(&nodes, async |reader| reader.has(member, "ready", "yes").await).await;
        }
        let start_time = began.elapsed();

        sleep(time / 4).await;
        let start_bytes = mean_bytes(&nodes).await;
        sleep(time / 2).await;
        let rate = (mean_bytes(&nodes).await - start_bytes) / (time / 2).as_secs_f64();

        let change = median_change(&nodes, rng).await;
        let missing = percent_missing(&program, time, &nodes).await;
        [start_time.as_nanos() as f64, start_bytes, rate, change.as_nanos() as f64, missing]
    })
}

async fn mean_bytes(nodes: &[impl RunningNode]) -> f64 {
    let mut bytes = 0;
    for node in nodes {
        bytes += node.bytes_sent().await;
    }
    bytes as f64 / nodes.len() as f64
}

async fn median_change<N: RunningNode>(nodes: &[N], rng: &mut Rng) -> Duration {
    let mut times = Vec::new();
    for round in 1..=CHANGES {
        // Otherwise each change would begin just after a round of gossip.
        sleep(Duration::from_millis(rng.below(1000))).await;
        let writer = &nodes[rng.index(nodes.len())];
        let value = cluster_state::shard(rng, round);

        let began = Instant::now();
        writer.set("shard/0007", &value).await;
        until_all(nodes, async |reader| reader.has(writer, "shard/0007", &value).await).await;
        times.push(began.elapsed());
    }

    times.sort();
    times[CHANGES / 2]
}

/// Loads the program, and returns the share of all looks in which a peer did not see its node.
async fn percent_missing<N: RunningNode>(program: &Runtime, time: Duration, nodes: &[N]) -> f64 {
    until_all(nodes, async |peer| peer.is_live(&nodes[BUSY]).await).await;
    let end = Instant::now() + time;
    for _ in 0..TASKS {
        program.spawn(compute_until(end));
    }

    let mut looks = 0;
    let mut misses = 0;
    while Instant::now() < end {
        for peer in nodes[..BUSY].iter().chain(&nodes[BUSY + 1..]) {
            looks += 1;
            misses += u32::from(!peer.is_live(&nodes[BUSY]).await);
        }
        sleep(LOOK_PERIOD).await;
    }
    100.0 * f64::from(misses) / f64::from(looks)
}

async fn until_all<N>(nodes: &[N], holds: impl AsyncFn(&N) -> bool) {
    let began = Instant::now();
    for node in nodes {
        while !holds(node).await {
            assert!(began.elapsed() < WAIT_LIMIT, "some node has not got the news");
            sleep(Duration::from_millis(1)).await;
        }
    }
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
