//! What a node gives to its consensus, and that both begin and end together.

use std::time::Duration;

use tidings::services::{Check, Health};
use tidings::testing::Network;
use tidings::{Config, Node, Service, StartError};
use tidings_consensus::Error;
use tidings_consensus::model::SessionSpec;
use tidings_consensus::service::Place;
use tokio::runtime::Handle;
use tokio::time::{Instant, timeout};

use crate::consensus::cluster::{Cluster, VOTERS, bytes, names, pass, session, until};

fn tasks() -> usize {
    Handle::current().metrics().num_alive_tasks()
}

#[tokio::test(start_paused = true)]
async fn a_voter_needs_a_data_directory_and_a_prefix_no_leading_slash() {
    let network = Network::seeded(1);
    let refused = network.node("a").voter().start().await.unwrap_err();
    assert!(matches!(refused, StartError::VoterWithoutDataDir) && refused.misuse());
    let refused = network.node("a").strong("/locks").start().await.unwrap_err().to_string();
    assert!(refused.starts_with("strong prefix \"/locks\": expected no leading"), "{refused}");
    let all = network.node("a").strong("/").start().await.unwrap();
    assert_eq!(all.consensus().place(b"any", false), Place::Strong);
}

#[tokio::test(start_paused = true)]
async fn the_heartbeat_follows_the_profile() {
    for (config, milliseconds) in [(Config::lan(), 100), (Config::wan(), 500)] {
        let (sender, heartbeat) = std::sync::mpsc::channel();
        let builder = Network::seeded(1).node("a").config(config);
        let _node =
            builder.tune_consensus(move |it| sender.send(it.heartbeat).unwrap()).start().await;
        assert_eq!(heartbeat.try_recv(), Ok(Duration::from_millis(milliseconds)));
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_no_voter_runs_no_task_for_consensus() {
    let network = Network::seeded(2);
    let a = network.node("a").data_dir("data").start().await.unwrap();
    let b = network.node("b").strong("s/").start().await.unwrap();
    pass(5).await;
    assert!(!a.consensus().is_used());
    assert_eq!(a.consensus().status().await, Err(Error::NoLog));
    let running = tasks();
    // This ends every task of consensus, so there was none.
    a.consensus().stop().await;
    b.consensus().stop().await;
    tokio::task::yield_now().await;
    assert_eq!(tasks(), running);
    let tags =
        |view: &tidings_proto::View<'_>, _: &_| view.me().tags.len() + view.keyspaces().len();
    assert_eq!((a.query(tags).await, b.query(tags).await), (Ok(0), Ok(0)));
}

#[tokio::test(start_paused = true)]
async fn dropping_the_last_handles_ends_all_tasks() {
    let cluster = Cluster::founded(3).await;
    let kept = cluster.on("a").clone();
    drop(cluster);
    pass(1).await;
    assert_eq!(tasks(), 0);
    assert_eq!(kept.status().await, Err(Error::Stopped));
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_does_nothing_and_a_crashed_one_fails_its_requests() {
    let cluster = Cluster::founded(4).await;
    let (leader, _) = cluster.roles().await;
    cluster.network.pause(leader);
    assert!(timeout(Duration::from_secs(5), cluster.get(leader, "s/kept")).await.is_err());
    cluster.set("x", "s/kept", "2").await;
    cluster.network.resume(leader);
    assert_eq!(cluster.get(leader, "s/kept").await.unwrap().as_deref(), Some("2"));

    cluster.network.pause(leader);
    let crash = async {
        pass(1).await;
        cluster.network.crash(leader);
    };
    let (read, ()) = tokio::join!(biased; cluster.get(leader, "s/kept"), crash);
    assert_eq!(read, Err(Error::Stopped));
    cluster.node(leader).stop().await;
}

#[tokio::test(start_paused = true)]
async fn one_seed_gives_one_run() {
    let run = async || {
        let mut cluster = Cluster::founded(5).await;
        let (began, mut trace) = (Instant::now(), Vec::new());
        for _ in 0..2 {
            let (leader, [follower, _]) = cluster.roles().await;
            cluster.network.pause(follower);
            cluster.network.crash(leader);
            cluster.start(leader).await;
            cluster.check_works("x").await;
            cluster.network.resume(follower);
            trace.push((cluster.status().await, began.elapsed()));
        }
        trace
    };
    assert_eq!(run().await, run().await);
}

#[tokio::test(start_paused = true)]
async fn a_node_knows_the_prefixes_of_the_log_when_its_start_returns() {
    let mut cluster = Cluster::founded(6).await;
    let builder = cluster.network.node("y").data_dir("data");
    cluster.start_with("y", builder.clone()).await;
    pass(2).await;
    cluster.on("x").add_prefix(bytes("p/"), false).await.unwrap();
    cluster.network.crash("y");
    cluster.network.partition(["y"]);
    cluster.start_with("y", builder).await;
    assert_eq!(cluster.on("y").prefixes(), [bytes("p/"), bytes("s/")]);
}

#[tokio::test(start_paused = true)]
async fn sessions_see_the_checks_of_nodes_and_of_their_services() {
    let cluster = Cluster::founded(7).await;
    let services = cluster.node("x").services();
    services.register(Service::new("web", 80).check("up")).await.unwrap();
    services.set_health("web", "up", Health::Warning).await.unwrap();
    services.set_node_checks(vec![Check::new("disk")]).await.unwrap();
    pass(2).await;
    let create = |check: &str| {
        cluster.on("a").create_session(SessionSpec { node_checks: names(&[check]), ..session("x") })
    };
    for (check, expected) in [("disk", "critical"), ("none", "Missing check")] {
        assert!(create(check).await.unwrap_err().to_string().contains(expected));
    }
    let id = create("up").await.unwrap().id;
    services.set_health("web", "up", Health::Critical).await.unwrap();
    let ended = Err(Error::UnknownSession { id });
    until("the session ends", async || cluster.on("a").renew_session(id).await == ended).await;
}

#[tokio::test(start_paused = true)]
async fn a_voter_stops_while_its_disk_hangs() {
    let cluster = Cluster::founded(8).await;
    let (leader, _) = cluster.roles().await;
    cluster.network.stall_disk(leader);
    cluster.set("x", "s/k", "v").await;
    for name in VOTERS {
        timeout(Duration::from_secs(10), cluster.node(name).stop()).await.unwrap();
    }
}

#[tokio::test]
async fn the_files_are_free_after_a_stop_and_a_damaged_record_is_learned_again() {
    let dir = tempfile::tempdir().unwrap();
    let builder = Node::builder("a").data_dir(dir.path()).voter();
    let mut log = None;
    for _ in 0..3 {
        let node = builder.clone().strong("s/").start().await.unwrap();
        let known = node.consensus().directory().map(|directory| directory.founding.log);
        assert_eq!(known, log);
        node.joined().await.unwrap();
        until("the log works", async || {
            // An overloaded machine can interrupt it, and a later call resumes.
            let founded = node.consensus().init(names(&["a"]), false).await;
            matches!(founded, Ok(_) | Err(Error::Conflict { .. }))
        })
        .await;
        let status = node.consensus().status().await.unwrap();
        let mut troubles = status.voters.iter().filter_map(|row| row.trouble.as_ref());
        assert!(troubles.all(|trouble| is_slow(&trouble.to_string())));
        log = Some(status.log);
        until("it is stored", async || dir.path().join("consensus.known").exists()).await;
        node.stop().await;
    }
    let path = dir.path().join("consensus.known");
    let whole = std::fs::read(&path).unwrap();
    for damaged in [&b"\x01damaged"[..], b"", b"\x03"] {
        std::fs::write(&path, damaged).unwrap();
        let node = builder.clone().start().await.unwrap();
        until("it is stored again", async || std::fs::read(&path).unwrap() == whole).await;
        node.stop().await;
    }
}

fn is_slow(trouble: &str) -> bool {
    trouble == "does not answer"
}
