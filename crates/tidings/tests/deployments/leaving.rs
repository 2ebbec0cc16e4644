//! A leave delivers the member's last keys, and lets its program finish the open questions.

use std::time::Duration;

use futures_util::future::join_all;
use tidings::questions::AskError;
use tidings::testing::Network;
use tidings::{Error, Node, Service, Status};
use tidings_sweep::{seeds, sized};
use tokio::time::{Instant, sleep};

use crate::support::{self, LIMIT, noise, until};

const SECOND: Duration = Duration::from_secs(1);

async fn cluster(network: &Network, size: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..size {
        let node = network.node(format!("n{number}")).start().await.unwrap();
        node.joined().await.unwrap();
        nodes.push(node);
    }
    sleep(2 * SECOND).await;
    nodes
}

fn last_position(reader: &Node, member: &str) -> Option<Vec<u8>> {
    reader.member_keys().departed().get(member, "position").map(<[u8]>::to_vec)
}

#[tokio::test(start_paused = true)]
async fn every_peer_gets_the_last_write_before_a_leave() {
    for seed in seeds(sized(4, 12, 300)) {
        let network = Network::seeded(seed);
        let mut nodes = cluster(&network, 10).await;
        network.set_loss([0.0, 0.1][seed as usize % 2]);
        let last = noise(seed, [8, 8, 100_000][seed as usize % 3]);

        let mut watch = nodes[0].member_keys().watch("position");
        let watched = tokio::spawn(async move {
            let mut latest = None;
            while let Some(changes) = watch.next().await {
                latest =
                    changes.into_iter().filter_map(|change| change.value).next_back().or(latest);
            }
            latest
        });

        let leaving = nodes.pop().unwrap();
        leaving.member_keys().set("position", "first").await.unwrap();
        leaving.member_keys().set("position", &last).await.unwrap();
        leaving.leave().await.unwrap();
        leaving.stop().await;

        sleep(5 * SECOND).await;
        for reader in &nodes {
            assert!(last_position(reader, "n9") == Some(last.clone()), "seed {seed}: {reader:?}");
            assert_eq!(reader.member_keys().snapshot().members().count(), 0);
        }
        nodes[0].stop().await;
        assert!(watched.await.unwrap() == Some(last), "seed {seed}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_write_arrives_over_sockets() {
    let (a, b) = support::pair().await;
    b.member_keys().set("position", "42").await.unwrap();
    b.leave().await.unwrap();
    b.stop().await;
    until("the keys are departed", || async { last_position(&a, "b") == Some(b"42".to_vec()) })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_leave_says_if_nobody_has_confirmed_the_keys() {
    for seconds_cut_off in [0, 5, 30] {
        let network = Network::seeded(1);
        let nodes = cluster(&network, 6).await;
        // After some deployments, more members have left than are running.
        for former in &nodes[3..] {
            former.leave().await.unwrap();
        }
        network.partition(["n2"]);
        sleep(seconds_cut_off * SECOND).await;

        nodes[2].member_keys().set("position", "42").await.unwrap();
        assert_eq!(nodes[2].leave().await, Err(Error::KeysNotDelivered));
    }
}

#[tokio::test(start_paused = true)]
async fn members_with_keys_leave_together_and_beside_a_frozen_one() {
    let network = Network::seeded(1);
    let nodes = cluster(&network, 5).await;
    network.pause("n0");

    let leaves = nodes[1..].iter().map(async |node| {
        node.member_keys().set("position", "42").await?;
        node.leave().await
    });
    assert_eq!(join_all(leaves).await, [const { Ok(()) }; 4]);
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_failed_member_are_departed_until_it_returns_or_ten_minutes_pass() {
    let network = Network::seeded(1);
    let nodes = cluster(&network, 3).await;
    nodes[2].member_keys().set("position", "42").await.unwrap();
    sleep(SECOND).await;
    assert_eq!(last_position(&nodes[0], "n2"), None);

    network.partition(["n2"]);
    sleep(30 * SECOND).await;
    assert_eq!(last_position(&nodes[0], "n2"), Some(b"42".to_vec()));

    network.heal();
    sleep(30 * SECOND).await;
    assert_eq!(last_position(&nodes[0], "n2"), None);

    network.crash("n2");
    let restarted = network.node("n2").start().await.unwrap();
    restarted.member_keys().set("position", "0").await.unwrap();
    sleep(590 * SECOND).await;
    assert_eq!(last_position(&nodes[0], "n2"), Some(b"42".to_vec()));
    sleep(30 * SECOND).await;
    assert_eq!(last_position(&nodes[0], "n2"), None);
}

fn answer_after(node: &Node, work: Duration, bytes: usize) {
    let mut questions = node.questions().unwrap();
    tokio::spawn(async move {
        while let Some(question) = questions.recv().await {
            tokio::spawn(async move {
                sleep(work).await;
                question.answer(vec![7; bytes]);
            });
        }
    });
}

/// Asks 300 times, of a program that needs `work` for each long answer and leaves halfway.
async fn assert_no_question_breaks(a: &Node, b: &Node, work: Duration) {
    answer_after(b, work, 300_000);
    a.ask_member(b.id(), "", LIMIT).await.unwrap();

    let asking = join_all((0..300).map(async |number| {
        sleep(work * number / 150).await;
        a.ask_member(b.id(), "", LIMIT).await.map(|answer| answer.len())
    }));
    let leaving = async {
        sleep(work).await;
        b.leave().await.unwrap();
        b.stop().await;
    };
    let (answers, ()) = tokio::join!(biased; asking, leaving);

    let refusal = Err(AskError::NotListening { name: b.name().to_owned() });
    let is_refused = |answer: &&Result<usize, AskError>| **answer == refusal;
    let answered = answers.iter().filter(|answer| **answer == Ok(300_000)).count();
    assert_eq!(answered + answers.iter().filter(is_refused).count(), 300, "{answers:?}");
    assert!((149..=151).contains(&answered), "{answered}");
}

#[tokio::test(start_paused = true)]
async fn a_leave_completes_the_accepted_questions_and_refuses_new_ones() {
    let nodes = cluster(&Network::seeded(1), 2).await;
    assert_no_question_breaks(&nodes[0], &nodes[1], 2 * SECOND).await;
}

/// The member leaves as the rustdoc of `leave` shows it.
#[tokio::test(start_paused = true)]
async fn a_member_that_withdraws_before_it_leaves_refuses_no_question_whatever_its_disk_does() {
    withdraw_and_leave(|_| {}).await;
    withdraw_and_leave(|network| network.fill_disk("member")).await;
    withdraw_and_leave(|network| network.stall_disk("member")).await;
}

async fn withdraw_and_leave(disk_fault: fn(&Network)) {
    let network = Network::seeded(1);
    let peer = &network.node("peer").start().await.unwrap();
    let member = &network.node("member").data_dir("data").start().await.unwrap();
    member.joined().await.unwrap();

    answer_after(member, 2 * SECOND, 1);
    member.member_keys().set("ready", "yes").await.unwrap();
    member.services().register(Service::new("web", 80)).await.unwrap();
    sleep(SECOND).await;

    let asking = join_all((0..400).map(async |number| {
        sleep(SECOND * number / 100).await;
        let is_ready = peer.member_keys().snapshot().get(member.name(), "ready").is_some();
        let is_offered = !peer.discover("web").healthy().instances().is_empty();
        if !is_ready && !is_offered {
            return None;
        }
        Some(peer.ask_member(member.id(), "", LIMIT).await)
    }));
    let leaving = async {
        sleep(SECOND).await;
        disk_fault(&network);
        member.member_keys().delete("ready").await.unwrap();
        member.services().withdraw("web");
        sleep(2 * SECOND).await;

        member.leave().await.unwrap();
    };
    let (answers, ()) = tokio::join!(biased; asking, leaving);

    let answers = Vec::from_iter(answers.into_iter().flatten());
    let refused = answers.iter().filter(|answer| answer.is_err()).count();
    assert!(answers.len() > 100 && refused == 0, "{refused} of {}", answers.len());
}

#[tokio::test(start_paused = true)]
async fn a_leave_does_not_wait_for_a_program_that_takes_no_questions() {
    let nodes = cluster(&Network::seeded(1), 2).await;
    let leaving = async {
        sleep(SECOND).await;
        let began = Instant::now();
        nodes[1].leave().await.unwrap();
        began.elapsed()
    };

    let (answer, took) =
        tokio::join!(biased; nodes[0].ask_member(nodes[1].id(), "", LIMIT), leaving);
    assert_eq!(answer, Err(AskError::NotListening { name: "n1".to_owned() }));
    assert!(took < SECOND, "{took:?}");
}

/// The handover needs three of the five seconds, and an open question would take all five.
#[tokio::test(start_paused = true)]
async fn a_leave_with_a_limit_hands_over_although_an_earlier_step_hangs() {
    let network = Network::seeded(1);
    let nodes = cluster(&network, 3).await;
    let (peer, leaving) = (nodes[0].clone(), &nodes[2]);

    let mut questions = leaving.questions().unwrap();
    let id = leaving.id();
    tokio::spawn(async move { peer.ask_member(id, "", 60 * SECOND).await });
    let _unanswered = questions.recv().await.unwrap();

    network.partition(["n2"]);
    leaving.keyspace("kv").set("last", "write").await.unwrap();
    let healing = async {
        sleep(3 * SECOND).await;
        network.heal();
    };
    let began = Instant::now();
    let (left, ()) = tokio::join!(biased; leaving.leave_within(5 * SECOND), healing);
    assert!(left.is_ok() && began.elapsed() < 5 * SECOND, "{left:?} after {:?}", began.elapsed());

    network.crash("n2");
    sleep(10 * SECOND).await;
    for peer in &nodes[..2] {
        assert_eq!(peer.members().get("n2").unwrap().status, Status::Left);
        assert_eq!(peer.keyspace("kv").get("last").await.unwrap(), Some(b"write".to_vec()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_without_a_limit_lets_a_slow_handler_write() {
    let nodes = cluster(&Network::seeded(1), 2).await;
    let mut questions = nodes[1].questions().unwrap();
    let (peer, id) = (nodes[0].clone(), nodes[1].id());
    let asked = tokio::spawn(async move { peer.ask_member(id, "", 60 * SECOND).await });
    let question = questions.recv().await.unwrap();

    let handling = async {
        sleep(4 * SECOND).await;
        nodes[1].keyspace("kv").set("last", "write").await.unwrap();
        question.answer(b"done".to_vec());
    };
    let (left, ()) = tokio::join!(biased; nodes[1].leave(), handling);

    assert_eq!((left, asked.await.unwrap()), (Ok(()), Ok(b"done".to_vec())));
    assert_eq!(nodes[0].keyspace("kv").get("last").await.unwrap(), Some(b"write".to_vec()));
}
