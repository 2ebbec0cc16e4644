//! Watches of a prefix of shared keys, and of the events with one name.

use std::time::Duration;

use tidings::kv::KeyspaceWatch;
use tidings::testing::Network;
use tidings::watch::EventGap;
use tidings::{Builder, Error, Node};
use tokio::time::{sleep, timeout};

const SECOND: Duration = Duration::from_secs(1);

async fn pair(network: &Network, configure: impl Fn(Builder) -> Builder) -> [Node; 2] {
    let a = configure(network.node("a")).start().await.unwrap();
    let b = configure(network.node("b")).start().await.unwrap();
    b.joined().await.unwrap();
    [a, b]
}

/// The next changes, as in `x=1 -y`. `None` if there are none within a minute.
async fn changes(watch: &mut KeyspaceWatch) -> Option<String> {
    let changes = timeout(60 * SECOND, watch.next()).await.ok()?.unwrap().unwrap();
    let texts = changes.iter().map(|change| match &change.value {
        Some(value) => format!("{}={}", change.key.escape_ascii(), value.escape_ascii()),
        None => format!("-{}", change.key.escape_ascii()),
    });
    Some(Vec::from_iter(texts).join(" "))
}

#[tokio::test(start_paused = true)]
async fn a_watch_starts_with_what_is_there_and_a_slow_reader_gets_the_latest_values() {
    let network = Network::seeded(1);
    let [a, b] = pair(&network, |node| node.watch_buffer(8)).await;
    let config = a.keyspace("config");
    for key in ["x/kept", "x/deleted", "y"] {
        config.set(key, "0").await.unwrap();
    }
    sleep(SECOND).await;
    let mut watch = b.keyspace("config").watch("x/").await.unwrap();
    assert_eq!(changes(&mut watch).await.unwrap(), "x/deleted=0 x/kept=0");

    config.delete("x/deleted").await.unwrap();
    config.set("x/brief", "0").ttl(SECOND).await.unwrap();
    for round in 1..=50 {
        config.set("x/kept", round.to_string()).await.unwrap();
        config.set(format!("y/{round}"), "").await.unwrap();
        a.keyspace("other").set("x/kept", "other").await.unwrap();
        sleep(SECOND / 10).await;
    }
    assert_eq!(changes(&mut watch).await.unwrap(), "-x/deleted x/kept=50");
    assert_eq!(changes(&mut watch).await, None);
}

#[tokio::test(start_paused = true)]
async fn a_watch_gets_groups_whole_and_the_end_of_a_lease_but_not_its_renewals() {
    let network = Network::seeded(2);
    let [a, b] = pair(&network, |node| node).await;
    let mut watch = b.keyspace("config").watch("").await.unwrap();
    assert_eq!(changes(&mut watch).await.unwrap(), "");

    let group = ["x", "y"].map(|key| (key.into(), Some("1".into())));
    a.keyspace("config").write(group.to_vec()).await.unwrap();
    assert_eq!(changes(&mut watch).await.unwrap(), "x=1 y=1");

    let _lease = a.keyspace("config").lease("held", "a", 15 * SECOND).await.unwrap();
    assert_eq!(changes(&mut watch).await.unwrap(), "held=a");
    assert_eq!(changes(&mut watch).await, None);

    network.crash("a");
    assert_eq!(changes(&mut watch).await.unwrap(), "-held");
}

#[tokio::test(start_paused = true)]
async fn a_view_follows_without_its_watch_until_the_node_stops() {
    let node = Network::seeded(3).node("a").start().await.unwrap();
    let config = node.keyspace("config");
    let view = config.watch("x").await.unwrap().view();
    let mut watch = config.watch("x").await.unwrap();
    drop(config.watch("x").await.unwrap());

    config.set("x", "1").await.unwrap();
    assert_eq!(view.get("x"), Ok(Some("1".into())));
    assert_eq!(view.list(), Ok(vec![("x".into(), "1".into())]));

    node.stop().await;
    assert_eq!(view.get("x"), Err(Error::Stopped));
    assert_eq!(changes(&mut watch).await.unwrap(), "x=1");
    assert_eq!(watch.next().await, None);
}

#[tokio::test(start_paused = true)]
async fn a_watch_gives_the_result_of_a_merge_function_and_goes_on_after_its_failure() {
    let higher = |a: &[u8], b: &[u8]| {
        assert!(a != b"bad" && b != b"bad", "no number");
        a.max(b).to_vec()
    };
    let network = Network::seeded(4);
    let [a, b] = pair(&network, |node| node.merge("scores", higher, &["1", "2", "3"])).await;
    let mut watch = a.keyspace("scores").watch("").await.unwrap();

    network.partition(["a"]);
    for (node, key, value) in [(&a, "x", "1"), (&b, "x", "2"), (&a, "y", "1"), (&b, "y", "bad")] {
        node.keyspace("scores").set(key, value).await.unwrap();
    }
    assert_eq!(changes(&mut watch).await.unwrap(), "x=1 y=1");

    network.heal();
    sleep(10 * SECOND).await;
    let failure = a.keyspace("scores").get("y").await.unwrap_err();
    assert_eq!(changes(&mut watch).await.unwrap(), "x=2");
    assert_eq!(watch.next().await, Some(Err(failure.clone())));
    assert_eq!(watch.view().get("y"), Err(failure));

    a.keyspace("scores").delete("y").await.unwrap();
    assert_eq!(changes(&mut watch).await.unwrap(), "-y");
}

#[tokio::test(start_paused = true)]
async fn only_the_events_of_its_name_fill_a_watch_from_its_first_moment() {
    let node = Network::seeded(5).node("a").watch_buffer(2).start().await.unwrap();
    let mut deploys = node.watch_events("deploy");
    for version in ["1", "2", "3", "4", "5"] {
        node.emit("deploy", version).await.unwrap();
        node.emit("deployed", "").await.unwrap();
        node.keyspace("config").set(version, "").await.unwrap();
    }

    let mut next = async || {
        let event = deploys.next().await.unwrap();
        event.map(|event| event.payload.to_vec())
    };
    assert_eq!([next().await, next().await], [Ok("1".into()), Ok("2".into())]);
    assert_eq!(next().await, Err(EventGap::Lagged { missed: 3 }));

    node.emit("deploy", "6").await.unwrap();
    assert_eq!(next().await, Ok("6".into()));
}
