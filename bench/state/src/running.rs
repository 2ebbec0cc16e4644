//! Runs nodes of both libraries on real sockets, each with keys of its own.

use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use async_trait::async_trait;
use chitchat::ProtocolVersion::V1;
use chitchat::transport::{RecvOutcome, SendOutcome, Socket, Transport, UdpTransport};
use chitchat::{ChitchatEnvelope, ChitchatHandle, spawn_chitchat};
use tidings::Node;

use crate::ours::Pairs;
use crate::scuttlebutt;

/// The number of the node whose program gets busy.
pub const BUSY: usize = 1;

pub trait RunningNode: Sized {
    async fn start(number: usize, seed: Option<&Self>, keys: Pairs) -> Self;
    async fn set(&self, key: &str, value: &str);
    async fn has(&self, member: &Self, key: &str, value: &str) -> bool;
    async fn is_live(&self, member: &Self) -> bool;
    async fn bytes_sent(&self) -> usize;
}

impl RunningNode for Node {
    async fn start(number: usize, seed: Option<&Node>, keys: Pairs) -> Node {
        let builder = Node::builder(format!("node-{number:05}")).join(seed.map(Node::addr));
        let builder = if number == BUSY { builder.own_thread() } else { builder };
        let node = builder.start().await.expect("a node starts");

        let writes = keys.into_iter().map(|(key, value)| (key, Some(value)));
        node.member_keys().write(writes).await.expect("the keys fit");
        node
    }

    async fn set(&self, key: &str, value: &str) {
        self.member_keys().set(key, value).await.expect("the key fits");
    }

    async fn has(&self, member: &Node, key: &str, value: &str) -> bool {
        self.member_keys().snapshot().get(member.name(), key) == Some(value.as_bytes())
    }

    async fn is_live(&self, member: &Node) -> bool {
        self.members().healthy().any(|healthy| healthy.name == member.name())
    }

    async fn bytes_sent(&self) -> usize {
        self.stats().await.expect("the node runs").bytes_sent() as usize
    }
}

/// A node, a transport or a socket of chitchat, with the bytes that it has sent.
pub struct Counted<T> {
    inner: T,
    sent: Arc<AtomicUsize>,
}

impl RunningNode for Counted<ChitchatHandle> {
    async fn start(number: usize, seed: Option<&Self>, keys: Pairs) -> Self {
        let mut config = scuttlebutt::config(number, free_addr(), V1);
        let seed = seed.map(|seed| seed.inner.chitchat_id().gossip_advertise_addr.to_string());
        config.seed_nodes.extend(seed);

        let transport = Counted { inner: UdpTransport, sent: Arc::default() };
        let inner = spawn_chitchat(config, keys, &transport).await.expect("a node starts");
        Counted { inner, sent: transport.sent }
    }

    async fn set(&self, key: &str, value: &str) {
        self.inner.chitchat().lock().await.self_node_state().set(key, value);
    }

    async fn has(&self, member: &Self, key: &str, value: &str) -> bool {
        let node = self.inner.chitchat().lock_owned().await;
        node.node_state(member.inner.chitchat_id()).and_then(|keys| keys.get(key)) == Some(value)
    }

    async fn is_live(&self, member: &Self) -> bool {
        self.inner.chitchat().lock().await.live_nodes().any(|id| id == member.inner.chitchat_id())
    }

    async fn bytes_sent(&self) -> usize {
        self.sent.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl Transport for Counted<UdpTransport> {
    async fn open(&self, addr: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        Ok(Box::new(Counted { inner: self.inner.open(addr).await?, sent: Arc::clone(&self.sent) }))
    }
}

#[async_trait]
impl Socket for Counted<Box<dyn Socket>> {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        self.inner.local_addr()
    }

    async fn send(
        &mut self,
        to: SocketAddr,
        message: ChitchatEnvelope,
    ) -> anyhow::Result<SendOutcome> {
        let outcome = self.inner.send(to, message).await?;
        self.sent.fetch_add(outcome.num_bytes_sent, Ordering::Relaxed);
        Ok(outcome)
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        self.inner.recv().await
    }
}

/// chitchat must know its port before it binds it.
fn free_addr() -> SocketAddr {
    UdpSocket::bind("127.0.0.1:0").and_then(|socket| socket.local_addr()).expect("a free port")
}
