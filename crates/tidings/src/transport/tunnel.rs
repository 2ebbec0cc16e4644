//! Carries datagrams over lasting streams, for a transport that has none of its own.
//!
//! A node opens one stream to each address that it sends to. The first message is its own address
//! as text, and each further one is a datagram. An empty message asks for a receipt, which is
//! empty too. Without receipts, a stream that has stalled in a partition would swallow datagrams
//! long after its end.
//!
//! Answers take a stream of their own. Otherwise a member could claim the address of another one,
//! and get its datagrams.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::Instrument;

use super::lasting::{Handler, Protocol, Receiver, Sender, Streams};
use crate::host::network::Datagrams;
use crate::host::udp::DATAGRAM_BYTES_MAX;

pub(super) const PROTOCOL: Protocol = Protocol {
    number: 6,
    budgets: &[2 * PEERS_MAX],
    roles: &[],
    message_bytes_max: DATAGRAM_BYTES_MAX,
};

pub(crate) struct Tunnels {
    origin: Origin,
    peers: BTreeMap<SocketAddr, Peer>,
    tasks: JoinSet<()>,
    arrivals: mpsc::Receiver<(Vec<u8>, SocketAddr)>,
    refusals: mpsc::Receiver<SocketAddr>,
}

struct Peer {
    queue: mpsc::Sender<Vec<u8>>,
    used: Instant,
}

/// What the task for each peer needs from its node.
#[derive(Clone)]
struct Origin {
    streams: Arc<Streams>,
    addr: watch::Receiver<SocketAddr>,
    refused: mpsc::Sender<SocketAddr>,
}

impl Tunnels {
    /// `addr` is the address that this node advertises.
    pub(crate) fn new(streams: Arc<Streams>, addr: watch::Receiver<SocketAddr>) -> Tunnels {
        let (arrived, arrivals) = mpsc::channel(WAITING_MAX);
        let handler: Handler = Arc::new(move |sender, receiver| {
            let arrived = arrived.clone();
            Box::pin(async move {
                if let Err(error) = serve(sender, receiver, arrived).await {
                    tracing::trace!("a stream of datagrams has ended: {error}");
                }
            })
        });
        streams.accept_at_once(PROTOCOL, handler);

        let (refused, refusals) = mpsc::channel(WAITING_MAX);
        let origin = Origin { streams, addr, refused };
        Tunnels { origin, peers: BTreeMap::new(), tasks: JoinSet::new(), arrivals, refusals }
    }

    fn add_peer(&mut self, to: SocketAddr) {
        while self.tasks.try_join_next().is_some() {}
        self.peers.retain(|_, peer| !peer.queue.is_closed());
        if self.peers.len() >= PEERS_MAX
            && let Some((&oldest, _)) = self.peers.iter().min_by_key(|(_, peer)| peer.used)
        {
            self.peers.remove(&oldest);
        }

        let (queue, queued) = mpsc::channel(WAITING_MAX);
        self.tasks.spawn(self.origin.clone().deliver(to, queued).in_current_span());
        self.peers.insert(to, Peer { queue, used: Instant::now() });
    }
}

impl Datagrams for Tunnels {
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        if self.peers.get(&to).is_none_or(|peer| peer.queue.is_closed()) {
            self.add_peer(to);
        }

        let peer = self.peers.get_mut(&to).expect("added above");
        peer.used = Instant::now();
        peer.queue.try_send(bytes.to_vec()).map_err(|_| io::ErrorKind::WouldBlock.into())
    }

    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let Some((bytes, from)) = ready!(self.arrivals.poll_recv(cx)) else { return Poll::Pending };
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Poll::Ready(Ok((bytes.len(), from)))
    }

    fn poll_refused(&mut self, cx: &mut Context<'_>) -> Poll<SocketAddr> {
        ready!(self.refusals.poll_recv(cx)).map_or(Poll::Pending, Poll::Ready)
    }
}

impl Origin {
    /// Sends the datagrams for one peer, and opens a new stream whenever one is needed.
    async fn deliver(mut self, to: SocketAddr, mut queued: mpsc::Receiver<Vec<u8>>) {
        while let Ok(Some(first)) = timeout(IDLE_LIMIT, queued.recv()).await {
            let Err(error) = self.carry(to, first, &mut queued).await else { continue };
            tracing::debug!(%to, "the stream for datagrams has failed: {error}");
            if error.kind() == io::ErrorKind::ConnectionRefused {
                let _ = self.refused.try_send(to); // only a hint
            }

            // What has waited for this stream is out of date.
            while queued.try_recv().is_ok() {}
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Uses one stream until it is idle or fails, or until this node has a new address.
    async fn carry(
        &mut self,
        to: SocketAddr,
        first: Vec<u8>,
        queued: &mut mpsc::Receiver<Vec<u8>>,
    ) -> io::Result<()> {
        let opening = Box::pin(self.streams.connect_to_any(to, PROTOCOL));
        let (mut sender, mut receipts) = opening.await?;
        let own_addr = self.addr.borrow_and_update().to_string();
        timeout(STALL_LIMIT, sender.send(&[own_addr.into_bytes(), first])).await??;

        let mut confirmed = Instant::now();
        let mut receipt_due = None;
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                biased;
                receipt = receipts.receive() => {
                    receipt?;
                    confirmed = Instant::now();
                    receipt_due = None;
                }
                () = sleep_until(receipt_due.unwrap_or(confirmed + IDLE_LIMIT)) => {
                    return receipt_due.map_or(Ok(()), |_| Err(io::ErrorKind::TimedOut.into()));
                }
                Ok(()) = self.addr.changed() => return Ok(()),
                count = queued.recv_many(&mut batch, WAITING_MAX) => {
                    if count == 0 {
                        return Ok(());
                    }
                    if receipt_due.is_none() && confirmed.elapsed() >= RECEIPT_INTERVAL {
                        batch.push(Vec::new());
                        receipt_due = Some(Instant::now() + STALL_LIMIT);
                    }
                    timeout(STALL_LIMIT, sender.send(&batch)).await??;
                }
            }
        }
    }
}

/// Passes on the datagrams of one peer.
async fn serve(
    mut receipts: Sender,
    mut receiver: Receiver,
    arrived: mpsc::Sender<(Vec<u8>, SocketAddr)>,
) -> io::Result<()> {
    let first = timeout(STALL_LIMIT, receiver.receive()).await??;
    let from = String::from_utf8_lossy(&first).parse().map_err(io::Error::other)?;

    loop {
        // The peer closes an idle stream long before this, unless it has vanished.
        let message = timeout(2 * IDLE_LIMIT, receiver.receive()).await??;
        if message.is_empty() {
            timeout(STALL_LIMIT, receipts.send(&[message])).await??;
        } else if arrived.send((message, from)).await.is_err() {
            return Ok(()); // the node has stopped
        }
    }
}

/// The peers with a stream. A further one replaces the one that was used least recently.
const PEERS_MAX: usize = 2048;
/// Datagrams that wait for one peer; more are lost. As many wait for the loop; more are not read.
const WAITING_MAX: usize = 256;
/// A stream is given up if a write or a receipt takes longer.
const STALL_LIMIT: Duration = Duration::from_secs(4);
const RECEIPT_INTERVAL: Duration = Duration::from_secs(1);
const IDLE_LIMIT: Duration = Duration::from_secs(300);
/// Keeps a burst for a dead peer from causing a connection for each datagram.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
