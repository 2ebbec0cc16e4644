//! The traits through which a node reaches a network. The module `transport` exports them.

use std::net::SocketAddr;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use tokio::sync::mpsc;

use super::stream::Stream;

/// Carries streams between nodes, and datagrams if it has them.
///
/// Give it to [`Builder::transport`](crate::Builder::transport). [The module](crate::transport) has
/// a complete example. You can write both methods as `async fn`. They run on the node's tokio runtime,
/// so they may spawn tasks, and must not block.
///
/// With [`Builder::own_thread`](crate::Builder::own_thread), those tasks end with the node. Open
/// your sockets in these methods, because one that the program has opened waits for its runtime.
pub trait Transport: Send + Sync + 'static {
    /// Begins to accept streams and datagrams.
    ///
    /// A node calls this once at its start, before any [`connect`](Transport::connect), and an
    /// error fails the start. The node drops the result when it stops. A clone of its builder can
    /// then start another node, which calls this again.
    fn listen(&self) -> impl Future<Output = io::Result<Listening>> + Send;

    /// Opens a new stream to the node at this address.
    ///
    /// Many calls run at once, also for the same address. You need no timeout and no retries: the
    /// node drops the future when it has waited long enough, and tries again later. It waits three
    /// seconds for a seed at first, and then ten, as for a sync. The store waits three seconds,
    /// and consensus ten heartbeats.
    ///
    /// # Errors
    ///
    /// Return the kind [`ConnectionRefused`](io::ErrorKind::ConnectionRefused) if, and only if, you
    /// know that no node listens at the address. It counts as evidence of a crash, so the member
    /// is declared failed within about two seconds instead of seven. Use any other kind for a
    /// peer that is unreachable, overloaded or not trusted. The node logs such errors.
    fn connect(&self, to: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send;
}

/// What a node holds while it runs; the result of [`Transport::listen`].
///
/// The fields are public, so that a transport can wrap those of another one.
#[non_exhaustive]
pub struct Listening {
    /// The address that other nodes pass to [`Transport::connect`] to reach this one, unless
    /// [`Builder::advertise`](crate::Builder::advertise) names another. Its port must not be 0. The
    /// node replaces a wildcard, such as `0.0.0.0`, by the host's address towards its seeds.
    pub addr: SocketAddr,
    /// The streams that other nodes open.
    pub listener: Box<dyn Listener>,
    /// With `None`, the node sends its datagrams over streams that it keeps open.
    pub datagrams: Option<Box<dyn Datagrams>>,
}

impl Listening {
    /// For a transport that has only streams.
    pub fn new(addr: SocketAddr, listener: impl Listener) -> Listening {
        Listening { addr, listener: Box::new(listener), datagrams: None }
    }

    /// Adds datagrams. Either all members of a cluster have them, or none: in a mixed cluster,
    /// updates are slow, and the nodes raise the alarm about blocked UDP.
    #[must_use]
    pub fn with_datagrams(self, datagrams: impl Datagrams) -> Listening {
        Listening { datagrams: Some(Box::new(datagrams)), ..self }
    }
}

impl fmt::Debug for Listening {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Listening").field("addr", &self.addr).finish_non_exhaustive()
    }
}

/// Accepts the streams that other nodes open.
///
/// You seldom have to implement it, because the receiver of a tokio channel is one. Accept in tasks
/// of your own, and send each stream into the channel. Give each handshake its own task, so that a
/// silent peer delays no other. [`mpsc::Sender::closed`] tells your tasks that the node has stopped.
pub trait Listener: Send + 'static {
    /// Returns the next stream and the address of its peer, or wakes the task when there is one.
    ///
    /// The node uses the peer's IP address for its allow list, its limits for each source, and its
    /// log. The port can be any. The side that opens a stream always writes first, so a stream need
    /// not appear here before its first byte.
    ///
    /// After an error, the node logs a warning and accepts nothing for 100 ms. So drop a stream
    /// whose handshake has failed, and return no error for it.
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>>;
}

/// Keep a sender while the node runs. Without one, each call is an error.
impl Listener for mpsc::Receiver<(Stream, SocketAddr)> {
    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        let accepted = ready!(self.poll_recv(cx));
        Poll::Ready(accepted.ok_or_else(|| io::Error::other("the transport has stopped listening")))
    }
}

/// Sends and receives small messages that may be lost, repeated or reordered, as with UDP.
///
/// A datagram arrives whole or not at all. With the default of
/// [`Config::datagram_bytes`](crate::Config::datagram_bytes), it has at most 1,450 bytes. The node
/// calls these methods in its main loop, so they must return at once.
pub trait Datagrams: Send + 'static {
    /// Sends a datagram, or queues it. If you have to connect first, keep the datagram until then:
    /// losing the first one for each peer would delay probes and updates. You may discard the
    /// queue when the node stops, because [`Node::leave`](crate::Node::leave) gives its last
    /// datagrams one [`Config::probe_timeout`](crate::Config::probe_timeout) to get out.
    ///
    /// # Errors
    ///
    /// An error only means that this datagram is lost, which
    /// [`Node::io_faults`](crate::Node::io_faults) counts. Use the kind
    /// [`WouldBlock`](io::ErrorKind::WouldBlock) for a full queue.
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()>;

    /// Copies the next datagram to the start of `buffer`, which has 65,536 bytes, and returns its
    /// length and its sender. If there is none, it wakes the task when one arrives.
    ///
    /// The sender is the address at which the other node listens, because answers go there.
    ///
    /// After an error, the node calls this again at once. So if nothing can arrive any more, return
    /// [`Poll::Pending`].
    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>>;

    /// Returns an address that has refused a datagram because no node listens there. The node then
    /// checks it with a stream at once, instead of waiting for a timeout. By default, there is none.
    fn poll_refused(&mut self, _cx: &mut Context<'_>) -> Poll<SocketAddr> {
        Poll::Pending
    }
}
