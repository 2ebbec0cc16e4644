//! Runs a node over your own connections: QUIC, a service mesh, or a port that you already serve.
//!
//! Implement the two methods of [`Transport`], and give it to
//! [`Builder::transport`](crate::Builder::transport). A transport only moves bytes. Timeouts,
//! retries, encryption, signatures, locks and the store work on top of it as they do on [`Sockets`].
//!
//! # Example
//!
//! This transport connects the nodes of one process through pipes:
//!
//! ```
//! use std::collections::HashMap;
//! use std::io::{self, ErrorKind::ConnectionRefused};
//! use std::net::SocketAddr;
//! use std::sync::{Arc, Mutex};
//!
//! use tidings::Node;
//! use tidings::transport::{Listening, Stream, Transport};
//! use tokio::sync::mpsc;
//!
//! struct Pipes {
//!     addr: SocketAddr,
//!     nodes: Arc<Mutex<HashMap<SocketAddr, mpsc::Sender<(Stream, SocketAddr)>>>>,
//! }
//!
//! impl Transport for Pipes {
//!     async fn listen(&self) -> io::Result<Listening> {
//!         let (sender, receiver) = mpsc::channel(64);
//!         self.nodes.lock().unwrap().insert(self.addr, sender);
//!         Ok(Listening::new(self.addr, receiver))
//!     }
//!
//!     async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
//!         let peer = self.nodes.lock().unwrap().get(&to).cloned().ok_or(ConnectionRefused)?;
//!         let (near, far) = tokio::io::duplex(64 * 1024);
//!         // A node that has stopped has dropped its receiver.
//!         peer.send((Stream::new(far), self.addr)).await.map_err(|_| ConnectionRefused)?;
//!         Ok(Stream::new(near))
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let nodes = Arc::default();
//! let pipes = |host| Pipes { addr: ([10, 0, 0, host], 1).into(), nodes: Arc::clone(&nodes) };
//!
//! let a = Node::builder("a").transport(pipes(1)).plaintext().start().await?;
//! let b = Node::builder("b").transport(pipes(2)).plaintext().join([a.addr()]).start().await?;
//! b.joined().await?;
//! assert_eq!(b.members().healthy().count(), 2);
//!
//! // Put this into a test. It needs the feature `testing`.
//! tidings::testing::check_transport(pipes(3), pipes(4)).await?;
//! # Ok(()) }
//! ```
//!
//! # Addresses
//!
//! Members know each other by a [`SocketAddr`](std::net::SocketAddr), which only the transport
//! interprets. If your peers have paths or public keys instead, give each node a made-up address,
//! and map it in [`Transport::connect`]. Give each its own IP address, because some limits count by
//! it. Host names in [`Builder::join`](crate::Builder::join) are resolved by the system.
//!
//! A [`Listener`] has to name the peer of each stream. If your connections do not tell you, let
//! `connect` write its own address first, and read it before you hand the stream to the node.
//!
//! # With or without datagrams
//!
//! A node opens a [`Stream`] for each join or sync, and keeps some open for locks and the store.
//! Probes and gossip are datagrams. If your network has those, implement [`Datagrams`] too.
//!
//! Otherwise there is nothing to do. The node then keeps a stream open to each member that it has
//! sent to in the last five minutes, and replaces one that stalls. So expect two streams for each
//! other member, one in each direction. Every member must be able to connect to every other one.
//!
//! Check your limit of open files for those streams. A node opens at most 2,048 of them and accepts
//! at most 4,096, so beyond about 2,000 members you need datagrams. A stream counts as stalled
//! after four seconds. The first datagram for a member waits for a handshake, and a lost packet
//! delays those behind it, so use [`Config::wan`](crate::Config::wan) between regions.
//!
//! # Threads
//!
//! [`Transport::listen`] runs in the task that awaits the start, but the sockets, timers and tasks
//! that it creates belong to the node's runtime. [`Transport::connect`], the listener, the streams
//! and the datagrams run on that runtime, with two exceptions. The store's thread reads and writes
//! the store's streams. If a question gets a connection of its own, the task that asks opens and
//! uses that connection.
//!
//! # Limits
//!
//! - All members of a cluster need the same kind of transport, and the agent has only UDP and TCP.
//! - Each member needs an address of its own. That of a load balancer will not do.
//! - Gateways reach other sites over UDP and TCP, and their keyring for that traffic must be a
//!   file. Certificates for signatures must be files too.
//! - Some alarms speak of UDP, TCP and the flags of the agent, whatever the transport is. Read UDP
//!   as datagrams, and TCP as streams.
//!
//! # Security
//!
//! With [`Builder::keys`](crate::Builder::keys), the node encrypts what it gives to the transport,
//! and refuses strangers. If the transport does both already, as mutual TLS does, say so with
//! [`Builder::plaintext`](crate::Builder::plaintext). [Signatures](crate::signatures) need keys.

// The private modules run on top of any transport, and drop the messages of strangers before the
// core sees them.
//
// | module | contains |
// |---|---|
// | `allowed` | the allow list of networks |
// | `secure` | keys, encryption, and the proof of a sender |
// | `certified` | the exchange of certificates on a connection |
// | `stream` | a connection with one request and its response |
// | `lasting` | connections that stay open, for the protocols of subsystems |
// | `tunnel` | datagrams over those connections |

pub(crate) mod allowed;
pub(crate) mod certified;
pub(crate) mod lasting;
pub(crate) mod secure;
pub(crate) mod stream;
pub(crate) mod tunnel;

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use tidings_proto::io::Stats;

pub use crate::host::network::{Datagrams, Listener, Listening, Transport};
pub use crate::host::sockets::Sockets;
pub use crate::host::stream::Stream;
use crate::transport::secure::packet::Dropped;

/// Counters of packets that the sockets lost.
#[derive(Debug, Default)]
pub(crate) struct Losses {
    pub(crate) sends_full: AtomicU64,
    pub(crate) sends_failed: AtomicU64,
    pub(crate) streams_oversized: AtomicU64,
    /// Packets and requests that were dropped before the core.
    pub(crate) plain: AtomicU64,
    pub(crate) unknown_key: AtomicU64,
    pub(crate) broken: AtomicU64,
    pub(crate) replayed: AtomicU64,
    pub(crate) unproven: AtomicU64,
    pub(crate) unsigned: AtomicU64,
    pub(crate) network: AtomicU64,
    pub(crate) overloaded: AtomicU64,
    /// Messages on lasting streams whose senders lack a role.
    pub(crate) rejected: AtomicU64,
}

impl Losses {
    pub(crate) fn count(&self, why: Dropped) {
        let counter = match why {
            Dropped::Plain => &self.plain,
            Dropped::UnknownKey(_) => &self.unknown_key,
            Dropped::Broken => &self.broken,
            Dropped::Replayed => &self.replayed,
            Dropped::Unproven => &self.unproven,
            Dropped::Unsigned => &self.unsigned,
            Dropped::Network => &self.network,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn add_to(&self, stats: &mut Stats) {
        for (stat, counter) in [
            (&mut stats.drop_oversized, &self.streams_oversized),
            (&mut stats.drop_plain, &self.plain),
            (&mut stats.drop_unknown_key, &self.unknown_key),
            (&mut stats.drop_broken, &self.broken),
            (&mut stats.drop_replayed, &self.replayed),
            (&mut stats.connections_unproven, &self.unproven),
            (&mut stats.drop_unsigned, &self.unsigned),
            (&mut stats.drop_network, &self.network),
            (&mut stats.drop_overloaded, &self.overloaded),
            (&mut stats.signatures_rejected, &self.rejected),
        ] {
            *stat += counter.load(Ordering::Relaxed);
        }
    }
}

/// What limits for each source count under. A host with IPv6 usually has a whole /64 of addresses.
pub(crate) fn source_network(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(ip) => IpAddr::from((ip.to_bits() >> 64 << 64).to_be_bytes()),
        ip => ip,
    }
}
