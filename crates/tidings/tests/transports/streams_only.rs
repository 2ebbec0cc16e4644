//! Nodes on a transport that has no datagrams, and that sends nothing until it is flushed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tidings::testing::Network;
use tidings::transport::{Listener, Listening, Stream, Transport};
use tidings::{Builder, Node, Status};
use tokio::io::BufWriter;
use tokio::time::sleep;

use super::cuttable::Cuttable;
use super::five::Cut;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];
const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn gossip_is_prompt_and_reuses_its_streams() {
    let cluster = Cluster::new();
    let nodes = cluster.start(|_, node| node.plaintext()).await;
    let before = cluster.connections.load(Ordering::Relaxed);

    for round in 0..100 {
        nodes[round % 5].keyspace("test").set("round", round.to_string()).await.unwrap();
        sleep(SECOND / 10).await;
        for node in &nodes {
            let value = node.keyspace("test").get("round").await.unwrap();
            assert_eq!(value, Some(round.to_string().into()));
        }
    }

    let opened = cluster.connections.load(Ordering::Relaxed) - before;
    assert!(opened <= 10, "{opened} streams, of which only syncs need any");
    for node in &nodes {
        let stats = node.stats().await.unwrap();
        assert!(stats.probes_acked > 0);
        assert_eq!((stats.stream_probes_acked, stats.datagrams_blocked), (0, 0));
        assert_eq!(node.first_alarms(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_a_return_and_a_leave_are_noticed_in_time() {
    let cluster = Cluster::new();
    let nodes = cluster.start(|_, node| node.plaintext().data_dir("data")).await;

    cluster.network.crash("e");
    sleep(3 * SECOND).await;
    assert_status(&nodes[..4], "e", Status::Failed);

    let returned = cluster.node("e").plaintext().data_dir("data").start().await.unwrap();
    sleep(SECOND).await;
    assert_status(&nodes[..4], "e", Status::Alive);

    returned.leave().await.unwrap();
    returned.stop().await;
    sleep(SECOND / 2).await;
    assert_status(&nodes[..4], "e", Status::Left);
}

#[tokio::test(start_paused = true)]
async fn a_partition_and_a_new_address_raise_no_alarm_about_udp() {
    let cluster = Cluster::new();
    let nodes = cluster.start(|_, node| node.plaintext()).await;
    let mut watch = nodes[0].watch();

    cluster.network.partition(["e"]);
    sleep(10 * SECOND).await;
    assert_status(&nodes[..4], "e", Status::Failed);

    cluster.network.heal();
    sleep(10 * SECOND).await;
    NAMES.iter().for_each(|name| assert_status(&nodes, name, Status::Alive));

    cluster.network.change_address("b");
    sleep(20 * SECOND).await;
    let before = nodes[1].stats().await.unwrap();
    sleep(10 * SECOND).await;
    let after = nodes[1].stats().await.unwrap();
    assert_eq!(after.stream_probes_acked, before.stream_probes_acked, "acks reach the new address");
    NAMES.iter().for_each(|name| assert_status(&nodes, name, Status::Alive));

    nodes[0].stop().await;
    while let Some(change) = watch.next().await {
        assert!(!format!("{change:?}").contains("Blocked"), "{change:?}");
    }
}

#[cfg(feature = "encryption")]
#[tokio::test(start_paused = true)]
async fn encryption_signatures_locks_and_the_store_work_on_top() {
    use tidings::signatures::{Role, Signatures};
    use tidings::store::Change;

    let fixture = crate::signatures::fixture::Fixture::new(1);
    let cluster = Cluster { network: fixture.network.clone(), ..Cluster::new() };
    let keyring = fixture.path("keyring");
    let member = |name: &str, node: Builder| {
        fixture.issue(name, |terms| {
            terms.role(Role::Voter).role(Role::Store).role(Role::Administrator)
        });
        let node = node.keyring(&keyring).signatures(fixture.signing(name, Signatures::Require));
        node.voter().store().data_dir("data").strong("locks/")
    };
    let nodes = cluster.start(member).await;
    let [a, b, c, ..] = &nodes[..] else { unreachable!() };

    a.strong().init(["a", "b", "c"]).await.unwrap();
    a.ring().commit(&a.ring().plan(Change::new()).await.unwrap()).await.unwrap();
    sleep(2 * SECOND).await;
    a.store().set("cart", "tea").await.unwrap();
    let first = a.strong().lock("locks/report").await.unwrap();
    assert!(b.strong().try_lock("locks/report").await.unwrap().is_none());

    cluster.network.crash("a");
    let second = b.strong().lock("locks/report").await.unwrap();
    assert!(second.token() > first.token());
    assert_eq!(c.store().get("cart").await.unwrap(), Some(b"tea".to_vec()));

    for stranger in [cluster.node("plain").plaintext(), cluster.node("unsigned").keyring(&keyring)]
    {
        let stranger = stranger.start().await.unwrap();
        assert!(stranger.joined_within(5 * SECOND).await.is_err());
        assert!(b.members().get(stranger.name()).is_none());
    }
    assert_eq!(b.stats().await.unwrap().datagrams_blocked, 0);
}

#[cfg(feature = "encryption")]
#[tokio::test(start_paused = true)]
async fn keys_from_memory_rotate_under_open_streams() {
    use tidings::keyring::Keys;

    let [old, new] = [[0x12; 32], [0x34; 32]];
    let cluster = Cluster::new();
    let nodes = cluster.start(|_, node| node.keys(Keys::from_secrets(&[old]))).await;

    for secrets in [&[old, new][..], &[new]] {
        for node in &nodes {
            node.set_keys(Keys::from_secrets(secrets), false).await.unwrap();
            sleep(2 * SECOND).await;
            NAMES.iter().for_each(|name| assert_status(&nodes, name, Status::Alive));
        }
    }

    for (name, secret) in [("new", new), ("old", old)] {
        let node = cluster.node(name).keys(Keys::from_secrets(&[secret])).start().await.unwrap();
        assert_eq!(node.joined_within(5 * SECOND).await.is_ok(), secret == new);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_has_gone_silent_is_replaced() {
    let network = Network::seeded(1);
    let cut = Cut::default();
    let start = async |name, host| {
        let inner = StreamsOnly { inner: network.transport(name), connections: Arc::default() };
        let addr = SocketAddr::from(([10, 0, 0, host], 7946));
        let node = network.node(name).transport(Cuttable { inner, addr, cut: cut.clone() });
        node.plaintext().start().await.unwrap()
    };
    let [a, _b] = [start("a", 1).await, start("b", 2).await];
    let acks_within = async |time| {
        let before = a.stats().await.unwrap().probes_acked;
        sleep(time).await;
        a.stats().await.unwrap().probes_acked - before
    };
    assert!(acks_within(10 * SECOND).await > 0);

    cut.0.send_replace(Some(a.addr()));
    sleep(SECOND / 10).await;
    cut.0.send_replace(None);
    assert_eq!(acks_within(3 * SECOND).await, 0);
    assert!(acks_within(7 * SECOND).await > 0);
    assert_eq!(a.first_alarms(), []);
}

/// With only two members, no third one can make up for lost gossip.
#[tokio::test(start_paused = true)]
async fn the_farewell_arrives_before_leave_returns() {
    let cluster = Cluster::new();
    let a = cluster.node("a").plaintext().start().await.unwrap();
    let b = cluster.node("b").plaintext().start().await.unwrap();
    sleep(3 * SECOND).await;

    a.leave().await.unwrap();
    assert_status(&[b], "a", Status::Left);
}

#[track_caller]
fn assert_status(observers: &[Node], name: &str, status: Status) {
    for node in observers {
        assert_eq!(node.members().get(name).unwrap().status, status, "{name} at {}", node.name());
    }
}

struct Cluster {
    network: Network,
    connections: Arc<AtomicUsize>,
}

impl Cluster {
    fn new() -> Cluster {
        Cluster { network: Network::seeded(1), connections: Arc::default() }
    }

    fn node(&self, name: &str) -> Builder {
        let inner = self.network.transport(name);
        let connections = self.connections.clone();
        self.network.node(name).transport(StreamsOnly { inner, connections })
    }

    async fn start(&self, configure: impl Fn(&str, Builder) -> Builder) -> Vec<Node> {
        let mut nodes = Vec::new();
        for name in NAMES {
            nodes.push(configure(name, self.node(name)).start().await.unwrap());
        }
        sleep(10 * SECOND).await;
        nodes
    }
}

struct StreamsOnly<T> {
    inner: T,
    connections: Arc<AtomicUsize>,
}

impl<T: Transport> Transport for StreamsOnly<T> {
    async fn listen(&self) -> io::Result<Listening> {
        let inner = self.inner.listen().await?;
        Ok(Listening::new(inner.addr, Buffering(inner.listener)))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        self.connections.fetch_add(1, Ordering::Relaxed);
        Ok(Stream::new(BufWriter::new(self.inner.connect(to).await?)))
    }
}

struct Buffering(Box<dyn Listener>);

impl Listener for Buffering {
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.0.poll_accept(cx).map_ok(|(stream, from)| (Stream::new(BufWriter::new(stream)), from))
    }
}
