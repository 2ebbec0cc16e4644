//! What a service does for each request: it reads members, flags and typed values, and reports
//! members that it cannot reach.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings::flags::{Share, ValueType};
use tidings::session::Session;
use tidings::testing::Network;
use tidings::watch::What;
use tidings::{Config, Error, Event, Member, Node, Status};
use tidings_proto::base::rng::Rng;
use tidings_sweep::sized;
use tokio::time::{Instant, sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

/// Nodes with the names `n0`, `n1` and so on, which know each other.
async fn cluster(network: &Network, size: usize, config: &Config) -> Vec<Node> {
    let mut nodes = Vec::new();
    for n in 0..size {
        nodes.push(network.node(format!("n{n}")).config(config.clone()).start().await.unwrap());
    }
    sleep(3 * SECOND).await;
    nodes
}

async fn time_until(condition: impl Fn() -> bool) -> Duration {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < 60 * SECOND, "the condition never holds");
        sleep(SECOND / 100).await;
    }
    began.elapsed()
}

fn status(node: &Node, of: &str) -> Status {
    node.members().get(of).unwrap().status
}

#[tokio::test(start_paused = true)]
async fn reads_share_their_data_and_a_list_never_changes() {
    let nodes = cluster(&Network::seeded(1), 2, &Config::lan()).await;
    let (node, flags) = (&nodes[0], nodes[0].flags());
    let before = node.members();
    node.set_tag("load", 3).await.unwrap();
    let after = node.members();
    assert_eq!(before.get("n0").unwrap().tag("load"), None);
    assert_eq!(after.get("n0").unwrap().tag("load"), Some("3"));
    assert!(std::ptr::eq(before.get("n1").unwrap(), after.get("n1").unwrap()));
    assert_eq!(after.get("n"), None);

    flags.set("on", ValueType::Bool, true).await.unwrap();
    assert!(std::sync::Arc::ptr_eq(&flags.get("on").unwrap(), &flags.get("on").unwrap()));
    node.stop().await;
    assert_eq!((node.members(), flags.get_bool("on")), (after, Some(true)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_thread_reads_its_change_as_soon_as_the_call_returns() {
    let node = Network::seeded(1).node("a").start().await.unwrap();
    for n in 0..500 {
        node.set_tag("n", n).await.unwrap();
        assert_eq!(node.members().get("a").unwrap().tag("n"), Some(&*n.to_string()));
        node.flags().set("on", ValueType::Bool, n % 2 == 0).await.unwrap();
        assert_eq!(node.flags().get_bool("on"), Some(n % 2 == 0));
    }
}

/// Compares the copies with the core on the node's own task, so that nothing changes in between.
async fn assert_copies_match(node: &Node, seed: u64) {
    let handle = node.clone();
    let compared = node.query(move |view, _| {
        let mut members: Vec<Member> = view.members().collect();
        members.iter_mut().for_each(|member| member.tags.retain(|name, _| !name.starts_with('.')));
        members.sort_by(|a, b| (&a.name, a.id).cmp(&(&b.name, b.id)));
        assert_eq!(handle.members().iter().cloned().collect::<Vec<_>>(), members, "seed {seed}");
        let copies = handle.flags().list().into_iter().map(|f| (f.dot, f.value.clone()));
        let flags = view.flags().into_iter().map(|f| (f.dot, f.value().clone()));
        assert_eq!(copies.collect::<Vec<_>>(), flags.collect::<Vec<_>>(), "seed {seed}");
    });
    compared.await.ok(); // a node that has lost its name has stopped
}

#[tokio::test(start_paused = true)]
async fn members_and_flags_match_the_core_under_random_faults() {
    let mut config = Config::local();
    (config.member_retention, config.gc_interval) = (10 * SECOND, 2 * SECOND);
    for seed in 0..sized(2, 10, 300) {
        let (network, mut rng) = (Network::seeded(seed), Rng::from_u64(seed));
        let mut nodes = cluster(&network, 4, &config).await;
        for step in 0..60 {
            let (at, flag) = (rng.index(4), format!("f{}", rng.below(2)));
            let (node, name) = (nodes[at].clone(), format!("n{at}"));
            let zone = Share::percent(100.0).in_zone("1");
            // Commands may be refused, for example by a node that has left.
            match rng.below(10) {
                0 => network.partition([&*name]),
                1 => network.heal(),
                2 => drop(node.leave().await),
                3 | 4 => drop(node.set_tag("zone", rng.below(2)).await),
                5 => drop(node.flags().set(flag, ValueType::Integer, step).await),
                6 => drop(node.flags().stage(flag, step, zone).await),
                7 => drop(node.flags().delete(flag).await),
                restart => {
                    network.crash(&name);
                    let builder = network.node(name).config(config.clone());
                    let builder = if restart == 8 { builder.data_dir("data") } else { builder };
                    nodes[at] = builder.start().await.unwrap();
                }
            }
            sleep(Duration::from_millis(1 << rng.below(13))).await;
            for node in &nodes {
                assert_copies_match(node, seed).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_learns_of_many_members_at_once_lists_them_all() {
    let network = Network::seeded(1);
    let _nodes = cluster(&network, 40, &Config::lan()).await;
    let late = network.node("late").start().await.unwrap();
    late.joined().await.unwrap();
    assert_eq!(late.members().healthy().count(), 41);
}

#[tokio::test(start_paused = true)]
async fn a_flag_that_was_deleted_during_a_long_partition_is_reported() {
    let network = Network::seeded(1);
    let mut config = Config::local();
    config.tombstone_bytes_max = 0; // the tombstone is gone when the partition heals
    let nodes = cluster(&network, 3, &config).await;
    nodes[0].flags().set("old", ValueType::Bool, true).await.unwrap();
    sleep(SECOND).await;
    network.partition(["n2"]);
    nodes[0].flags().delete("old").await.unwrap();
    sleep(120 * SECOND).await;
    let mut watch = nodes[2].watch();
    network.heal();
    let deleted = |what| matches!(what, What::Event(Event::Flag { value: None, .. }));
    let reported = async { while !deleted(watch.next().await.unwrap().what) {} };
    timeout(60 * SECOND, reported).await.expect("the watch reports the delete");
    assert_eq!(nodes[2].flags().get("old"), None);
    assert_eq!(nodes[2].stats().await.unwrap().entries_removed_by_resync, 1);
}

#[tokio::test(start_paused = true)]
async fn a_reported_member_is_probed_at_once() {
    for seed in 0..10 {
        let network = Network::seeded(seed);
        let nodes = cluster(&network, 5, &Config::lan()).await;
        network.crash("n4");
        nodes[0].report_unreachable(nodes[4].id());
        let took = time_until(|| status(&nodes[0], "n4") != Status::Alive).await;
        assert!(took < Config::lan().probe_timeout + SECOND / 20, "seed {seed}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn false_reports_cost_few_probes_and_cause_no_suspicion() {
    let nodes = cluster(&Network::seeded(1), 3, &Config::lan()).await;
    let before = nodes[0].stats().await.unwrap();
    for _ in 0..1000 {
        nodes.iter().for_each(|node| nodes[0].report_unreachable(node.id()));
        sleep(SECOND / 100).await;
    }
    let after = nodes[0].stats().await.unwrap();
    assert!((20..=31).contains(&(after.probes_sent - before.probes_sent)), "{after:?}");
    assert_eq!(after.suspicions, 0);
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_is_detected_within_the_chosen_time() {
    for (size, time) in [(2, SECOND), (3, SECOND), (12, SECOND), (5, 20 * SECOND)] {
        let network = Network::seeded(1);
        let nodes = cluster(&network, size, &Config::lan().detect_within(time)).await;
        network.pause("n0");
        let all = || nodes[1..].iter().all(|node| status(node, "n0") == Status::Failed);
        let took = time_until(all).await;
        assert!(time * 2 / 5 < took && took <= time, "{size} nodes: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_fastest_detection_stays_within_the_allowance_of_peers() {
    let config = Config::lan().detect_within(SECOND / 5);
    let nodes = cluster(&Network::seeded(1), 2, &config).await;
    sleep(60 * SECOND).await;
    let stats = nodes[0].stats().await.unwrap();
    assert_eq!((stats.drop_limited, stats.suspicions), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_keyspace_without_writes_is_empty_once_the_node_has_joined() {
    let network = Network::seeded(1);
    let space = network.node("a").start().await.unwrap().keyspace("new");
    assert_eq!(space.get("k").await, Ok(None));
    assert_eq!(space.with(&mut Session::new()).get("k").await, Ok(None));
    let lost = network.node("b").join(["nowhere:7946"]).start().await.unwrap();
    assert!(lost.keyspace("new").get("k").await.is_err());
}

#[tokio::test(start_paused = true)]
async fn typed_values_are_json_and_a_wrong_one_names_its_key() {
    let space = Network::seeded(1).node("a").start().await.unwrap().keyspace("loads");
    let loads = space.typed::<Vec<f64>>();
    loads.set("a", &vec![0.5]).ttl(SECOND).await.unwrap();
    assert_eq!(space.get("a").await.unwrap().unwrap(), b"[0.5]");
    assert!(matches!(loads.set("a", &vec![f64::NAN]).await, Err(Error::Value { .. })));
    assert_eq!(loads.list("").await.unwrap(), [(b"a".to_vec(), vec![0.5])]);

    loads.set("exact", &vec![0.45175395145262565]).await.unwrap();
    assert_eq!(loads.get("exact").await.unwrap().unwrap(), [0.45175395145262565]);

    space.set("b", "text").await.unwrap();
    let wrong = loads.list("").await.unwrap_err().to_string();
    assert!(wrong.starts_with("loads/b: expected ") && wrong.contains("Vec<f64>"), "{wrong}");
    sleep(2 * SECOND).await;
    assert_eq!(loads.get("a").await, Ok(None));
}

#[tokio::test(start_paused = true)]
async fn sessions_and_typed_values_use_the_merge_function() {
    let largest = |a: &[u8], b: &[u8]| a.max(b).to_vec();
    let node = Network::seeded(1).node("a").merge("best", largest, &["1", "2"]);
    let (space, mut session) = (node.start().await.unwrap().keyspace("best"), Session::new());
    space.typed().set("k", &7).await.unwrap();
    space.with(&mut session).set("k", "3").await.unwrap();
    assert_eq!(space.with(&mut session).get("k").await.unwrap().unwrap(), b"7");
    assert_eq!(space.typed::<u8>().list("").await.unwrap(), [(b"k".to_vec(), 7)]);
}

#[tokio::test(start_paused = true)]
async fn a_newcomer_reads_the_merge_of_concurrent_writes_at_any_size() {
    let all_lines = |a: &[u8], b: &[u8]| {
        let texts = [a, b].map(|text| std::str::from_utf8(text).unwrap());
        let lines = BTreeSet::from_iter(texts.into_iter().flat_map(str::lines));
        Vec::from_iter(lines).join("\n").into_bytes()
    };
    let network = Network::seeded(1);
    let start = |name: &str| network.node(name).merge("notes", all_lines, &["1", "2"]).start();
    let line_of = |name: &str| name.repeat(400_000);

    let names = ["a", "b", "c", "d", "e", "f"];
    let mut writers = Vec::new();
    for name in names {
        writers.push(start(name).await.unwrap());
    }
    sleep(3 * SECOND).await;

    let mut writes = tokio::task::JoinSet::new();
    for writer in writers.clone() {
        writes.spawn(
            async move { writer.keyspace("notes").set("all", line_of(writer.name())).await },
        );
    }
    assert!(writes.join_all().await.iter().all(Result::is_ok));
    sleep(10 * SECOND).await;

    let newcomer = start("newcomer").await.unwrap();
    newcomer.joined_within(10 * SECOND).await.unwrap();
    let read = newcomer.keyspace("notes").get("all").await.unwrap().unwrap();
    assert!(read == names.map(line_of).join("\n").as_bytes());
}
