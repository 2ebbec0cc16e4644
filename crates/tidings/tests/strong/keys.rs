//! Reads, writes, transactions and watches.

use tidings::strong::{Entry, Error};

use super::*;

fn values(entries: Vec<Entry>) -> Vec<String> {
    entries.into_iter().map(|entry| String::from_utf8(entry.value).unwrap()).collect()
}

#[tokio::test(start_paused = true)]
async fn every_node_reads_a_write_at_once() {
    let cluster = Cluster::start(1).await;
    for writer in &cluster.nodes {
        writer.strong().set("s/k", writer.name()).await.unwrap();
        for reader in &cluster.nodes {
            let entry = reader.strong().get("s/k").await.unwrap().unwrap();
            assert_eq!((&*entry.value, entry.token), (writer.name().as_bytes(), None));
        }
    }
    let x = cluster.on("x");
    x.set("s/a", "first").await.unwrap();
    assert_eq!(values(x.list("s/").await.unwrap()), ["first", "y"]);
    x.delete("s/k").await.unwrap();
    assert_eq!(values(x.list("").await.unwrap()), ["first"]);
}

#[tokio::test(start_paused = true)]
async fn compare_and_set_loses_no_increment() {
    let cluster = Cluster::start(2).await;
    async fn count(strong: Strong) {
        let mut left = 5;
        while left > 0 {
            let seen = strong.get("s/count").await.unwrap();
            let (index, count) = seen.map_or((None, 0), |it| (Some(it.index), it.value[0]));
            left -= u8::from(strong.compare_and_set("s/count", index, [count + 1]).await.unwrap());
        }
    }
    let tasks: Vec<_> = cluster.nodes.iter().map(|it| tokio::spawn(count(it.strong()))).collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(cluster.on("x").get("s/count").await.unwrap().unwrap().value, [25]);
}

#[tokio::test(start_paused = true)]
async fn a_transaction_happens_whole_or_not_at_all() {
    let cluster = Cluster::start(3).await;
    let x = cluster.on("x");
    let first = x.transaction().set("s/a", "1").set("s/old/b", "2").commit().await.unwrap();
    let refused =
        x.transaction().delete("s/a").expect("s/a", None).expect("s/c", Some(first.index));
    let keys = vec!["s/a".to_owned(), "s/c".to_owned()];
    assert_eq!(refused.commit().await, Err(Error::Unmet { keys }));

    let mixed = x.transaction().get("s/a").delete_prefix("s/old/").get("s/old/b").set("s/a", "3");
    let mixed = mixed.delete("s/c").get("s/a").expect("s/a", Some(first.index)).expect("s/c", None);
    let done = mixed.commit().await.unwrap();
    let read = done.entries.into_iter().map(|entry| entry.map(|it| (it.value[0], it.index)));
    assert!(read.eq([Some((b'1', first.index)), None, Some((b'3', done.index))]));
    assert_eq!(x.transaction().get("s/a").commit().await.unwrap().index, done.index);
}

#[tokio::test(start_paused = true)]
async fn bad_requests_are_refused_and_leave_nothing() {
    let cluster = Cluster::start(4).await;
    let x = cluster.on("x");
    let outside = Error::NotStrong { key: "other".to_owned() };
    assert_eq!(x.set("other", "v").await.unwrap_err(), outside);
    assert_eq!(x.get("other").await.unwrap_err(), outside);
    assert_eq!(x.list("other").await.unwrap_err(), outside);
    assert_eq!(x.watch("other").next().await.unwrap_err(), outside);
    assert_eq!(within(1, x.lock("other")).await.unwrap_err(), outside);
    let large = vec![0; 512 * 1024 + 1];
    for refused in [
        x.set("", "v").await,
        x.set("s/k", &large).await,
        within(1, x.lock("s/k").value(&large)).await.map(drop),
        (0..129).fold(x.transaction(), |it, _| it.set("s/k", "")).commit().await.map(drop),
        x.add_prefix("/s").await,
    ] {
        assert!(matches!(refused, Err(Error::Invalid { .. })), "{refused:?}");
    }
    sleep(Duration::from_millis(100)).await; // a refused lock ends its session after it has answered
    let status = x.status().await.unwrap();
    assert_eq!((status.keys, status.sessions), (0, 0));
    x.set("s/k", &large[1..]).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_watch_waits_for_its_own_keys_also_through_an_election() {
    let cluster = Cluster::start(5).await;
    let (x, y) = (cluster.on("x"), cluster.on("y"));
    let (mut key, mut tree) = (x.watch("s/w/k"), x.watch_prefix("s/w/"));
    assert_eq!((key.next().await, tree.next().await), (Ok(None), Ok(Vec::new())));
    y.set("s/w/other", "1").await.unwrap();
    assert_eq!(values(within(1, tree.next()).await.unwrap()), ["1"]);
    y.set("s/elsewhere", "1").await.unwrap();
    assert!(waits(1, key.next()).await && waits(1, tree.next()).await);

    let (leader, _) = cluster.roles().await;
    let write = async {
        sleep(seconds(1)).await;
        cluster.network.crash(leader);
        sleep(seconds(3)).await;
        y.set("s/w/k", "2").await.unwrap();
    };
    let (seen, ()) = within(5, async { tokio::join!(biased; key.next(), write) }).await;
    assert_eq!(seen.unwrap().unwrap().value, b"2");
    y.transaction().delete_prefix("s/w/").commit().await.unwrap();
    assert_eq!((key.next().await, tree.next().await), (Ok(None), Ok(Vec::new())));
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_requests_fail_in_time_and_say_whether_anything_may_have_happened() {
    let cluster = Cluster::start(6).await;
    let (x, (leader, _)) = (cluster.on("x"), cluster.roles().await);
    x.set("s/k", "before").await.unwrap();
    let mut watch = x.watch("s/k");
    watch.next().await.unwrap();

    cluster.network.partition([leader, "x"]);
    let in_flight = within(3, x.set("s/unknown", "v")).await;
    assert!(matches!(in_flight, Err(Error::OutcomeUnknown { .. })), "{in_flight:?}");
    let silent = VOTERS.into_iter().filter(|name| *name != leader).map(String::from).collect();
    let refused = Error::NoQuorum { silent };
    assert_eq!(within(3, x.set("s/k", "after")).await.unwrap_err(), refused);
    assert_eq!(within(3, x.get("s/k")).await.unwrap_err(), refused);
    assert_eq!(within(3, x.try_lock("s/lock")).await.unwrap_err(), refused);
    assert_eq!(within(3, watch.next()).await.unwrap_err(), refused);
    cluster.node("x").keyspace("plain").set("k", "gossip still works").await.unwrap();

    cluster.network.heal();
    sleep(seconds(5)).await;
    assert_eq!(within(3, watch.next()).await.unwrap().unwrap().value, b"before");
}
