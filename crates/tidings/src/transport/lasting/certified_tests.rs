//! Streams between nodes with certificates: who is at the other end, and who can pass for another.

use std::io::ErrorKind;
use std::time::SystemTime;

use tempfile::TempDir;
use tidings_proto::NodeId;
use tidings_proto::trust::certificate::Role::{Store, Voter};
use tidings_proto::wire::packet;
use tokio::time::sleep;

use super::tests::{ECHO, echoes, open, refusal, start};
use super::*;
use crate::Node;
use crate::signatures::Signatures::{Require, Warn};
use crate::signatures::{self, Authority, Signatures, Signing, Terms};
use crate::testing::Network;
use crate::transport::secure::curve::ExchangeKey;
use crate::transport::secure::gate::Gate;

struct Cluster {
    network: Network,
    authority: Authority,
    dir: TempDir,
}

impl Cluster {
    fn new() -> Cluster {
        let dir = tempfile::tempdir().unwrap();
        let path = |name| dir.path().join(name);
        crate::keyring::add_key(&path("keyring"), "").unwrap();
        let authority = Authority::create(&path("authority"), &path("authorities")).unwrap();
        Cluster { network: Network::seeded(1), authority, dir }
    }

    fn issue(&self, name: &str, role: signatures::Role, mode: Signatures) -> Signing {
        let terms = Terms::new(name).role(role).issued_at(SystemTime::UNIX_EPOCH);
        let (file, years) = (self.dir.path().join(name), Duration::from_secs(99 * 365 * 86_400));
        self.authority.issue(&terms.lifetime(years), &file).unwrap();
        Signing::new(mode, file, self.dir.path().join("authorities"))
    }

    async fn node(&self, name: &str, mode: Signatures) -> Node {
        let builder = self.network.node(name).keyring(self.dir.path().join("keyring"));
        let node = start(builder.signatures(self.issue(name, Voter, mode))).await;
        node.joined().await.unwrap();
        node
    }
}

fn keys(node: &Node) -> StreamKeys {
    locked(&node.shared().streams.state).keys.clone()
}

/// Whether `to` answers an empty request that states this sender.
async fn is_served(from: &Node, keys: StreamKeys, sender: NodeId, to: &Node) -> bool {
    let (streams, mut request) = (&from.shared().streams, Vec::new());
    packet::begin(&mut request, &streams.cluster, sender);
    packet::seal(&mut request, 0, &streams.cluster);
    stream::transfer(streams, to.addr(), request, keys, OPENING_LIMIT, drop).await.is_ok()
}

#[tokio::test(start_paused = true)]
async fn the_peer_is_restricted_to_its_certificate_once_signatures_are_required() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("a", Warn).await, cluster.node("b", Warn).await);
    let mut ends = open(&a, &b, 0).await.unwrap();
    let peer = ends.1.peer();
    assert!(peer.name() == Some("b") && peer.has(Store) && peer.is("c"));
    a.reload_signatures(&cluster.issue("a", Voter, Require), false).await.unwrap();
    assert!(peer.has(Voter) && peer.is("b") && !peer.has(Store) && !peer.is("c"));
    sleep(Duration::from_secs(2)).await;
    assert!(echoes(&mut ends).await, "neither the mode nor a renewal closes a valid stream");
    let (kind, text) = refusal(a.shared().streams.connect(("c", b.addr()), ECHO, 0).await);
    assert_eq!((kind, &*text), (ErrorKind::NotFound, "another node has its address"));
}

#[tokio::test(start_paused = true)]
async fn either_end_closes_a_stream_when_one_of_them_gets_other_roles() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("a", Require).await, cluster.node("b", Require).await);
    let (_to_b, _to_a) = (open(&a, &b, 0).await.unwrap(), open(&b, &a, 0).await.unwrap());
    let streams = |node: &Node| locked(&node.shared().streams.state).open.len();
    assert_eq!([&a, &b].map(streams), [2, 2]);
    b.reload_signatures(&cluster.issue("b", Store, Require), true).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    assert_eq!([&a, &b].map(streams), [0, 0]);
    let peer = open(&a, &b, 0).await.unwrap().1.peer();
    assert!(peer.has(Store) && !peer.has(Voter));
}

#[tokio::test(start_paused = true)]
async fn a_member_cannot_make_a_request_as_another() {
    let cluster = Cluster::new();
    let (a, b) = (cluster.node("a", Require).await, cluster.node("b", Require).await);
    let liar = cluster.node("liar", Require).await;
    assert!(is_served(&liar, keys(&liar), liar.id(), &a).await);
    assert!(!is_served(&liar, keys(&liar), b.id(), &a).await, "in the packet");
    let mut renamed = keys(&liar);
    renamed.me = b.id();
    assert!(!is_served(&liar, renamed.clone(), liar.id(), &a).await, "in the head");
    // It repeats the credentials of `b`, but lacks the private key for them.
    let seen = b.query(|view, _| (view.trust().cloned(), view.verifier().cloned())).await.unwrap();
    let exchange = ExchangeKey::new(&[9; 32]).unwrap();
    renamed.gate = Some(Gate::new(exchange, &seen.0.unwrap(), &seen.1.unwrap()).0);
    assert!(!is_served(&liar, renamed, b.id(), &a).await, "with repeated credentials");
}

#[tokio::test(start_paused = true)]
async fn a_member_cannot_ask_a_query_as_another() {
    let cluster = Cluster::new();
    let mut nodes = Vec::new();
    for name in ["a", "b"] {
        let builder = cluster.network.node(name).keyring(cluster.dir.path().join("keyring"));
        nodes.push(builder.signatures(cluster.issue(name, Voter, Require)).start().await.unwrap());
    }
    let reply = async |asker| crate::queries::tests::ping_as(asker, &nodes[0], &nodes[1]).await;
    assert!(reply("a").await.ends_with(b"pong"));
    assert!(reply("c").await.ends_with(b"another name than that of its certificate"));
}
