//! Nodes on the network in memory, as tests of other programs use them.

use std::time::Duration;

use tidings::members::MemberChange;
use tidings::receipt::Receipt;
use tidings::testing::Network;
use tidings::watch::What;
use tidings::{Error, Event, JoinError, Node, Service, StartError, Status, Watch};
use tidings_proto::base::rng::Rng;
use tidings_sweep::sized;
use tokio::time::{Instant, sleep, timeout};

#[allow(dead_code)] // it has a `main` of its own
#[path = "../examples/replay.rs"]
mod replay;

/// Runs the cluster for this much virtual time.
async fn pass(seconds: f64) {
    sleep(Duration::from_secs_f64(seconds)).await;
}

fn sees(node: &Node, other: &str, status: Status) -> bool {
    let members = node.members();
    members.iter().any(|member| member.name == other && member.status == status)
}

#[tokio::test(start_paused = true)]
async fn a_key_spreads_between_two_nodes_while_no_time_passes() {
    let real = std::time::Instant::now();
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    pass(1.0).await;
    a.keyspace("kv").set("k", "v").await.unwrap();
    pass(600.0).await;
    assert_eq!(b.keyspace("kv").get("k").await.unwrap().as_deref(), Some(&b"v"[..]));
    assert!(sees(&a, "b", Status::Alive) && sees(&b, "a", Status::Alive));
    assert!(real.elapsed() < Duration::from_secs(60), "{:?}", real.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_real_node_refuses_a_paused_clock() {
    let refused = Node::builder("a").start().await.unwrap_err();
    assert!(matches!(refused, StartError::ClockPaused) && refused.misuse());
    assert!(refused.to_string().contains("`tidings::testing::Network`"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn nodes_use_the_tokio_clock() {
    let (network, began) = (Network::seeded(1), Instant::now());
    let a = network.node("a").start().await.unwrap();
    let first = a.keyspace("kv").set("k", "1").await.unwrap();
    pass(86_400.0).await;
    let second = a.keyspace("kv").set("k", "2").await.unwrap();
    let passed = second.timestamp.wall_ms() - first.timestamp.wall_ms();
    assert_eq!(passed, began.elapsed().as_millis() as u64);
}

#[tokio::test(start_paused = true)]
async fn a_crash_ends_readers_and_calls_and_is_detected() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    let mut watch = b.watch();
    pass(1.0).await;
    network.crash("b");
    while watch.next().await.is_some() {}
    assert!(b.stats().await.is_err());
    assert!(b.stopped().await.is_some());
    pass(10.0).await;
    assert!(sees(&a, "b", Status::Failed));
}

#[tokio::test(start_paused = true)]
async fn a_question_ends_with_the_node_that_asks() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    let mut questions = b.questions().unwrap();
    pass(1.0).await;
    let (asking, to) = (a.clone(), b.id());
    let asked = tokio::spawn(async move { asking.ask(to, vec![1], Duration::from_secs(60)).await });
    let question = questions.recv().await.unwrap();
    network.crash("a");
    assert!(matches!(asked.await.unwrap(), Err(Error::NoAnswer { name }) if name == "b"));
    question.answer(vec![2]);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_has_its_disk_until_that_is_erased() {
    let network = Network::seeded(1);
    let node = network.node("a").data_dir("data");
    let a = node.clone().start().await.unwrap();
    a.keyspace("kv").set("k", "v").await.unwrap();
    network.crash("a");
    let a = node.clone().start().await.unwrap();
    assert_eq!(a.keyspace("kv").get("k").await.unwrap().as_deref(), Some(&b"v"[..]));
    network.crash("a");
    network.erase_disk("a");
    let a = node.start().await.unwrap();
    assert_eq!(a.keyspace("kv").get("k").await.unwrap(), None);
}

#[tokio::test(start_paused = true)]
async fn packets_are_delayed_and_lost_as_the_test_says() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    pass(1.0).await;
    let (way, kv) = (Duration::from_millis(100), b.keyspace("kv"));
    network.set_delay(way..=way);
    a.keyspace("kv").set("k", "delayed").await.unwrap();
    sleep(way - Duration::from_millis(1)).await;
    assert_eq!(kv.get("k").await.unwrap(), None);
    pass(1.0).await;
    assert_eq!(kv.get("k").await.unwrap().as_deref(), Some(&b"delayed"[..]));

    let received =
        |node: Node| async move { node.query(|_, s| s.datagrams_received).await.unwrap() };
    network.set_loss(1.0);
    pass(1.0).await;
    let before = received(b.clone()).await;
    pass(5.0).await;
    assert_eq!(received(b.clone()).await, before);
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_is_suspected_and_refutes_it() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let _b = network.node("b").start().await.unwrap();
    pass(1.0).await;
    network.pause("b");
    pass(3.0).await;
    assert!(sees(&a, "b", Status::Suspect));
    network.resume("b");
    pass(3.0).await;
    assert!(sees(&a, "b", Status::Alive));
    network.pause("b");
    network.crash("b");
    let b = network.node("b").start().await.unwrap();
    timeout(Duration::from_secs(10), b.joined()).await.expect("a new node is not paused").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_node_has_joined_when_it_has_the_data_and_a_taken_name_is_an_error() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    a.joined().await.unwrap();
    a.keyspace("kv").set("k", "v").await.unwrap();
    let b = network.node("b").start().await.unwrap();
    b.joined().await.unwrap();
    assert_eq!(b.keyspace("kv").get("k").await.unwrap().as_deref(), Some(&b"v"[..]));
    let second = network.node("a").start().await.unwrap();
    let refused = second.joined().await.unwrap_err();
    assert!(matches!(&refused, JoinError::NameTaken { name, .. } if name == "a"), "{refused:?}");
    assert!(refused.to_string().starts_with("the name \"a\" belongs to another"), "{refused}");
}

#[tokio::test(start_paused = true)]
async fn a_node_that_does_not_join_in_time_says_why() {
    let (network, limit) = (Network::seeded(1), Duration::from_secs(10));
    let a = network.node("a").start().await.unwrap();
    a.joined_within(limit).await.unwrap();
    let isolated = network.node("b").join(["a:7946"]);
    network.partition(["b"]);
    for (node, cause) in [(network.node("a"), "has this name"), (isolated, "no answer in time")] {
        let error = node.start().await.unwrap().joined_within(limit).await.unwrap_err().to_string();
        assert!(error.starts_with("not joined within 10s: ") && error.contains(cause), "{error}");
    }
    a.stop().await;
    assert_eq!(a.joined().await, Err(JoinError::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_was_dropped_restarts_on_its_machine() {
    let node = Network::seeded(1).node("a").data_dir("data");
    node.clone().start().await.unwrap().keyspace("kv").set("k", "v").await.unwrap();
    let a = node.start().await.unwrap();
    assert_eq!(a.keyspace("kv").get("k").await.unwrap().unwrap(), b"v");
}

#[tokio::test(start_paused = true)]
async fn a_second_call_of_leave_waits_until_the_writes_are_handed_over() {
    let network = Network::seeded(1);
    let a = network.node("a").start().await.unwrap();
    let b = network.node("b").start().await.unwrap();
    pass(1.0).await;
    let way = Duration::from_millis(20);
    network.set_delay(way..=way);
    b.keyspace("kv").set("large", vec![7; 100_000]).await.unwrap();
    assert!(timeout(way / 2, b.leave()).await.is_err());
    assert_eq!((b.leave().await, b.leave().await), (Ok(()), Ok(())));
    b.stop().await;
    assert!(a.keyspace("kv").get("large").await.unwrap().is_some());
}

/// The first node has no seeds, so it comes back as a new cluster without data.
#[tokio::test(start_paused = true)]
async fn a_rolling_restart_without_disks_keeps_the_data() {
    for seed in 0..sized(5, 30, 30) {
        let (network, mut rng) = (Network::seeded(seed), Rng::from_u64(seed));
        let start = async |n: usize| {
            let node = network.node(format!("n{n}")).join(["n0:7946"]).start().await.unwrap();
            node.joined().await.unwrap();
            node
        };
        let mut nodes = Vec::new();
        for n in 0..2 + rng.index(3) {
            nodes.push(start(n).await);
        }
        nodes[0].keyspace("kv").set("k", "v").await.unwrap();
        pass(1.0 + rng.below(10) as f64).await;
        for (n, node) in nodes.iter_mut().enumerate() {
            node.leave().await.unwrap();
            node.stop().await;
            pass(rng.below(3) as f64).await;
            *node = start(n).await;
        }
        pass(5.0).await;
        for node in &nodes {
            assert!(node.keyspace("kv").get("k").await.unwrap().is_some(), "seed {seed}");
        }
    }
}

/// Takes and drops leases and writes their key in a random order, often without a pause in between.
#[tokio::test(start_paused = true)]
async fn no_lease_deletes_or_replaces_a_later_write() {
    for seed in 0..20 {
        let node = Network::seeded(seed).node("a").data_dir("data").start().await.unwrap();
        let (kv, mut rng, mut leases) = (node.keyspace("kv"), Rng::from_u64(seed), Vec::new());
        for step in 0..30 {
            leases.retain(|_| rng.chance(0.5));
            match rng.chance(0.5) {
                true => leases.push(kv.lease("k", [step], Duration::from_secs(3)).await.unwrap()),
                false => drop(kv.set("k", [step]).await.unwrap()),
            }
            pass(rng.below(4) as f64).await;
            assert_eq!(kv.get("k").await.unwrap(), Some(vec![step]), "seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_holders_one_keeps_the_key_and_the_other_succeeds_it() {
    let (network, ttl) = (Network::seeded(1), Duration::from_secs(6));
    let a = network.node("a").start().await.unwrap().keyspace("kv");
    let b = network.node("b").start().await.unwrap().keyspace("kv");
    pass(1.0).await;
    network.partition(["a"]);
    let mut leases = vec![a.lease("k", [0], ttl).await.unwrap()];
    pass(1.0).await;
    leases.push(b.lease("k", [1], ttl).await.unwrap());
    network.heal();
    pass(10.0).await;
    let winner = a.get("k").await.unwrap().unwrap()[0];
    for _ in 0..20 {
        pass(0.7).await;
        assert_eq!(b.get("k").await.unwrap().unwrap(), [winner]);
    }
    leases.remove(winner.into()).release().await.unwrap();
    pass(3.0).await;
    assert_eq!(b.get("k").await.unwrap().unwrap(), [1 - winner]);
}

#[tokio::test(start_paused = true)]
async fn a_write_happens_although_its_caller_gave_up() {
    let a = Network::seeded(1).node("a").start().await.unwrap();
    a.joined().await.unwrap();
    let kv = a.keyspace("kv");
    assert!(timeout(Duration::ZERO, kv.set("k", "v").into_future()).await.is_err());
    assert_eq!(kv.get("k").await.unwrap().as_deref(), Some(&b"v"[..]));
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_query_reaches_its_caller_and_not_the_node() {
    let a = Network::seeded(1).node("a").start().await.unwrap();
    let asking = a.clone();
    let asked = tokio::spawn(async move { asking.query(|_, _| panic!("a mistake")).await });
    assert!(asked.await.unwrap_err().is_panic());
    assert_eq!(a.members().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_network_also_runs_on_threads_and_a_running_clock() {
    let network = Network::seeded(1);
    let mut nodes = Vec::new();
    for name in ["a", "b", "c", "d"] {
        nodes.push(network.node(name).start().await.unwrap());
    }
    for (node, key) in nodes.iter().zip(["a", "b", "c", "d"]) {
        node.joined().await.unwrap();
        let token = node.keyspace("kv").set(key, "v").await.unwrap();
        token.receipt(Receipt::All).timeout(Duration::from_secs(10)).await.unwrap();
    }
    network.crash("a");
}

async fn changes(watch: &mut Watch, wanted: MemberChange, members: usize) {
    for _ in 0..members {
        loop {
            let change = watch.next().await.expect("the node runs");
            if matches!(change.what, What::Event(Event::Member { change, .. }) if change == wanted)
            {
                break;
            }
        }
    }
}

/// With `--nocapture` it prints how long that takes: 35 ms on an idle machine.
#[tokio::test(start_paused = true)]
async fn five_nodes_notice_a_partition_and_a_crash() {
    let began = std::time::Instant::now();
    let network = Network::seeded(1);
    let mut nodes = Vec::new();
    for name in ["a", "b", "c", "d", "e"] {
        nodes.push(network.node(name).start().await.unwrap());
    }
    let mut watch = nodes[0].watch_members();
    changes(&mut watch, MemberChange::Join, 4).await;
    network.partition(["a", "b"]);
    changes(&mut watch, MemberChange::Failed, 3).await;
    network.heal();
    changes(&mut watch, MemberChange::Join, 3).await;
    network.crash("e");
    changes(&mut watch, MemberChange::Failed, 1).await;
    println!("five nodes, a partition and a crash: {:?}", began.elapsed());
}

/// Hash maps and tokio's own random numbers differ between the runtimes, as between processes.
/// `cargo run -p tidings --example replay -- 1000` runs the same in processes.
#[test]
fn a_seed_replays_a_run_and_another_seed_gives_another_run() {
    let first = replay::run(1).unwrap();
    assert!(first.lines().count() > 100, "{first}");
    for _ in 0..3 {
        assert!(replay::run(1).unwrap() == first);
    }
    assert!(replay::run(2).unwrap() != first);
}

/// Encrypted nodes behave as in production, and their runs can be replayed too.
#[cfg(all(unix, feature = "encryption"))]
#[test]
fn encrypted_nodes_meet_and_others_stay_out() {
    use std::io::Write;
    use std::os::unix::fs::OpenOptionsExt;
    let dir = tempfile::tempdir().unwrap();
    let keyring = dir.path().join("tidings.key");
    let mut file = std::fs::File::options();
    let mut file = file.create(true).write(true).mode(0o600).open(&keyring).unwrap();
    writeln!(file, "{}", "5e".repeat(31) + "01").unwrap();
    let run = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let network = Network::seeded(1);
            let a = network.node("a").keyring(&keyring).start().await.unwrap();
            let b = network.node("b").keyring(&keyring).start().await.unwrap();
            let stranger = network.node("stranger").start().await.unwrap();
            pass(5.0).await;
            assert!(sees(&a, "b", Status::Alive) && sees(&b, "a", Status::Alive));
            assert_eq!((a.members().len(), b.members().len()), (2, 2));
            assert_eq!(stranger.members().len(), 1);
            format!("{:?}", a.stats().await.unwrap())
        })
    };
    assert_eq!(run(), run());
}

/// The nodes whose healthy instances of `web` this node lists, in order.
fn healthy(node: &Node) -> Vec<String> {
    let instances = node.discover("web").healthy().instances();
    let mut hosts: Vec<_> = instances.iter().map(|i| i.host.name.to_string()).collect();
    hosts.sort();
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_partition_removes_no_service_that_can_be_reached() {
    let network = Network::seeded(1);
    let names = ["a", "b", "c", "d", "e", "f"];
    let mut nodes = Vec::new();
    for name in names {
        let node = network.node(name).start().await.unwrap();
        node.services().register(Service::new("web", 80)).await.unwrap();
        nodes.push(node);
    }
    pass(2.0).await;
    for seconds in [1, 3, 10, 30] {
        network.partition(names[..2].iter().copied());
        for _ in 0..seconds * 10 {
            pass(0.1).await;
            for (index, node) in nodes.iter().enumerate() {
                let side = if index < 2 { &names[..2] } else { &names[2..] };
                let listed = healthy(node);
                assert!(side.iter().all(|&name| listed.iter().any(|l| l == name)), "{listed:?}");
            }
        }
        network.heal();
        pass(5.0).await;
        assert!(nodes.iter().all(|node| healthy(node) == names), "after {seconds} s");
    }
}
