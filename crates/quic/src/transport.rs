//! A transport with one QUIC connection for each peer, which carries its streams and datagrams.

use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quinn::{Connection, ConnectionError, Endpoint, RecvStream, TransportErrorCode};
use tidings::transport::{Datagrams, Listening, Stream, Transport};
use tokio::sync::{OnceCell, mpsc};
use tokio::task::JoinSet;
use tokio::time::timeout;

#[derive(Clone)]
pub(crate) struct Quic {
    endpoint: Endpoint,
    /// All who need a connection to one peer wait for the same handshake.
    peers: Arc<Mutex<HashMap<SocketAddr, Arc<OnceCell<Connection>>>>>,
    inbox: Arc<Mutex<Option<Inbox>>>,
}

/// The way to the node. Its channels close when the node stops.
#[derive(Clone)]
struct Inbox {
    streams: mpsc::Sender<(Stream, SocketAddr)>,
    datagrams: mpsc::Sender<(Vec<u8>, SocketAddr)>,
}

impl Transport for Quic {
    async fn listen(&self) -> io::Result<Listening> {
        let (streams, accepted) = mpsc::channel(WAITING_MAX);
        let (datagrams, arrived) = mpsc::channel(WAITING_MAX);
        *self.inbox.lock().unwrap() = Some(Inbox { streams, datagrams });

        let datagrams = QuicDatagrams { quic: self.clone(), arrived, sending: JoinSet::new() };
        Ok(Listening::new(self.endpoint.local_addr()?, accepted).with_datagrams(datagrams))
    }

    async fn connect(&self, to: SocketAddr) -> io::Result<Stream> {
        let (writer, reader) = self.connection(to).await?.open_bi().await?;
        Ok(Stream::new(tokio::io::join(reader, writer)))
    }
}

impl Quic {
    /// Accepts the connections of this endpoint until you close it.
    pub(crate) fn new(endpoint: Endpoint) -> Quic {
        let quic = Quic { endpoint, peers: Arc::default(), inbox: Arc::default() };
        tokio::spawn(quic.clone().accept_all());
        quic
    }

    async fn accept_all(self) {
        while let Some(incoming) = self.endpoint.accept().await {
            match self.inbox() {
                Some(inbox) => drop(tokio::spawn(self.clone().accept(incoming, inbox))),
                None => incoming.refuse(),
            }
        }
    }

    async fn accept(self, incoming: quinn::Incoming, inbox: Inbox) {
        let from = incoming.remote_address();
        let connection = match incoming.await {
            Ok(connection) => connection,
            Err(error) => return tracing::debug!(%from, "the handshake has failed: {error}"),
        };

        // The newest connection wins, because the peer may have restarted.
        self.peers.lock().unwrap().insert(from, Arc::new(connection.clone().into()));
        inbox.serve(connection).await;
    }

    async fn connection(&self, to: SocketAddr) -> io::Result<Connection> {
        let cell = {
            let mut peers = self.peers.lock().unwrap();
            if !peers.get(&to).is_some_and(is_in_use) {
                peers.retain(|_, cell| is_in_use(cell));
            }
            peers.entry(to).or_default().clone()
        };
        cell.get_or_try_init(|| self.dial(to)).await.cloned()
    }

    /// The certificate of the peer must name its IP address.
    async fn dial(&self, to: SocketAddr) -> io::Result<Connection> {
        let inbox = self.inbox().ok_or(io::ErrorKind::NotConnected)?;
        let handshake =
            self.endpoint.connect(to, &to.ip().to_string()).map_err(io::Error::other)?;
        let connection = handshake.await.map_err(|error| match error {
            ConnectionError::ConnectionClosed(close)
                if close.error_code == TransportErrorCode::CONNECTION_REFUSED =>
            {
                io::ErrorKind::ConnectionRefused.into()
            }
            other => io::Error::from(other),
        })?;

        tokio::spawn(inbox.serve(connection.clone()));
        Ok(connection)
    }

    /// A datagram that does not fit into one packet of QUIC takes a short stream.
    async fn send(self, datagram: Vec<u8>, to: SocketAddr) -> io::Result<()> {
        let connection = self.connection(to).await?;
        if connection.max_datagram_size().is_some_and(|limit| datagram.len() <= limit) {
            return connection.send_datagram(datagram.into()).map_err(io::Error::other);
        }

        let mut stream = connection.open_uni().await?;
        stream.write_all(&datagram).await?;
        Ok(stream.finish()?)
    }

    fn inbox(&self) -> Option<Inbox> {
        self.inbox.lock().unwrap().clone().filter(|inbox| !inbox.streams.is_closed())
    }
}

/// Whether the connection is open, or somebody waits for its handshake.
fn is_in_use(cell: &Arc<OnceCell<Connection>>) -> bool {
    match cell.get() {
        Some(connection) => connection.close_reason().is_none(),
        None => Arc::strong_count(cell) > 1,
    }
}

impl Inbox {
    /// Passes on what arrives, until the connection ends or the node stops. If the node falls
    /// behind, the rest is dropped, as by a full socket.
    async fn serve(self, connection: Connection) {
        let from = connection.remote_address();
        loop {
            tokio::select! {
                Ok((writer, reader)) = connection.accept_bi() => {
                    let stream = Stream::new(tokio::io::join(reader, writer));
                    let _ = self.streams.try_send((stream, from));
                }
                Ok(datagram) = connection.read_datagram() => {
                    let _ = self.datagrams.try_send((datagram.into(), from));
                }
                Ok(reader) = connection.accept_uni() => {
                    tokio::spawn(self.clone().read_large_datagram(reader, from));
                }
                reason = connection.closed() => return tracing::debug!(%from, "closed: {reason}"),
                () = self.streams.closed() => return connection.close(0u8.into(), b"stopped"),
            }
        }
    }

    async fn read_large_datagram(self, mut reader: RecvStream, from: SocketAddr) {
        match reader.read_to_end(DATAGRAM_BYTES_MAX).await {
            Ok(datagram) => drop(self.datagrams.try_send((datagram, from))),
            Err(error) => tracing::debug!(%from, "a datagram is lost: {error}"),
        }
    }
}

struct QuicDatagrams {
    quic: Quic,
    arrived: mpsc::Receiver<(Vec<u8>, SocketAddr)>,
    sending: JoinSet<()>,
}

impl Datagrams for QuicDatagrams {
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> io::Result<()> {
        while self.sending.try_join_next().is_some() {}
        if self.sending.len() >= WAITING_MAX {
            return Err(io::ErrorKind::WouldBlock.into());
        }

        let sent = timeout(SEND_LIMIT, self.quic.clone().send(bytes.to_vec(), to));
        self.sending.spawn(async move {
            if let Err(error) = sent.await.unwrap_or_else(|elapsed| Err(elapsed.into())) {
                tracing::debug!(%to, "a datagram is lost: {error}");
            }
        });
        Ok(())
    }

    fn poll_receive(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let Some((bytes, from)) = ready!(self.arrived.poll_recv(cx)) else { return Poll::Pending };
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Poll::Ready(Ok((bytes.len(), from)))
    }
}

const WAITING_MAX: usize = 4096;
const DATAGRAM_BYTES_MAX: usize = 65_536;
/// A datagram that has waited longer for its connection is of no use.
const SEND_LIMIT: Duration = Duration::from_secs(2);
