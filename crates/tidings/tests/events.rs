//! `emit` waits for members and for the disk, and `leave` hands its events over.

use std::time::Duration;

use tidings::Node;
use tidings::testing::Network;
use tidings::watch::{EventGap, EventWatch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::support::{noise, until};

async fn start(builder: tidings::Builder) -> Node {
    let node = builder.start().await.unwrap();
    node.joined().await.unwrap();
    node
}

async fn await_events(node: &Node, expected: u64) {
    let delivered = || node.query(|_, stats| stats.events_delivered);
    until("all events arrive", || async { delivered().await.unwrap() == expected }).await;
}

/// Emits small and large events in a loop, and leaves at once.
pub(crate) async fn emit_and_leave(sender: &Node, others: &[Node], events: u64) {
    for number in 0..events {
        let bytes = if number % 100 == 99 { 8192 } else { 100 };
        sender.emit("change", noise(number, bytes)).await.unwrap();
    }
    sender.leave().await.unwrap();
    sender.stop().await;

    for node in others {
        await_events(node, events).await;
        let kept = node.query(|view, _| view.events()).await.unwrap();
        assert_eq!(kept.last().unwrap().payload, noise(events - 1, 8192));
    }
}

#[tokio::test(start_paused = true)]
async fn events_behind_many_keys_outlive_their_sender() {
    let network = Network::seeded(1);
    let a = start(network.node("a")).await;
    let others = [start(network.node("b")).await, start(network.node("c")).await];
    network.set_loss(0.01);

    for number in 0..2000 {
        a.keyspace("kv").set(format!("key-{number}"), noise(number, 100)).await.unwrap();
    }
    emit_and_leave(&a, &others, 2000).await;
}

#[tokio::test(start_paused = true)]
async fn many_tasks_wait_for_a_slow_disk_and_leave_room_for_other_commands() {
    let network = Network::seeded(1);
    let a = start(network.node("a").data_dir("data")).await;
    network.stall_disk("a");

    let mut emits = JoinSet::new();
    for _ in 0..10_000 {
        let a = a.clone();
        emits.spawn(async move { a.emit("change", "").await.unwrap() });
    }
    sleep(Duration::from_secs(1)).await;
    a.set_tag("state", "busy").await.unwrap();

    network.repair_disk("a");
    emits.join_all().await;
    await_events(&a, 10_000).await;
}

#[tokio::test(start_paused = true)]
async fn cancelled_emits_leave_room_for_other_commands() {
    let network = Network::seeded(1);
    let a = start(network.node("a").data_dir("data")).await;
    network.stall_disk("a");

    for _ in 0..14 {
        let mut emits = JoinSet::new();
        for _ in 0..1000 {
            let a = a.clone();
            emits.spawn(async move { a.emit("change", "").await });
        }
        sleep(Duration::from_millis(50)).await;
        emits.shutdown().await;
    }
    assert!(timeout(Duration::from_millis(50), a.emit("change", "")).await.is_err());
    a.set_tag("state", "busy").await.unwrap();

    network.repair_disk("a");
    a.emit("change", "").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_member_reports_the_events_that_a_restart_of_their_sender_has_overtaken() {
    let second = Duration::from_secs(1);
    for bytes in [10, 8192] {
        let network = Network::seeded(1);
        let sender = network.node("sender").data_dir("data").start().await.unwrap();
        let ahead = network.node("ahead").start().await.unwrap();
        let behind = network.node("behind").start().await.unwrap();
        sleep(5 * second).await;
        let watches = [&ahead, &behind].map(|node| node.watch_events("change"));

        network.partition(["behind"]);
        sender.emit("change", vec![0; bytes]).await.unwrap();
        sleep(second / 2).await;
        network.crash("sender");

        network.heal();
        network.partition(["ahead"]);
        let again = network.node("sender").data_dir("data").join(["behind:7946"]);
        let again = again.start().await.unwrap();
        again.joined().await.unwrap();
        again.emit("change", "").await.unwrap();
        // The tree gives up what it still holds for the member that is behind.
        sleep(15 * second).await;

        network.heal();
        sleep(60 * second).await;
        tokio::join!(ahead.stop(), behind.stop());

        let [at_ahead, at_behind] = watches;
        assert_eq!(events_and_gaps(at_ahead).await, [Ok(bytes), Ok(0)]);
        let gap = EventGap::Missed { from: "sender".into() };
        assert_eq!(events_and_gaps(at_behind).await, [Ok(0), Err(gap)]);
    }
}

async fn events_and_gaps(mut watch: EventWatch) -> Vec<Result<usize, EventGap>> {
    let mut seen = Vec::new();
    while let Some(event) = watch.next().await {
        seen.push(event.map(|event| event.payload.len()));
    }
    seen
}
