//! Runs the handshakes of rustls within limits of time and memory.
//!
//! Anybody can make the agent compute a signature. That happens on a thread of its own, so it holds
//! up neither gossip, nor the store, nor the clients that are connected.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, Join, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio_rustls::server::TlsStream;
use tokio_rustls::{FallibleAccept, TlsAcceptor};

use super::credentials::Credentials;
use super::{Secured, Stream};
use crate::outbound;
use crate::outbound::x509::Certificate;

pub(super) struct Handshakes {
    thread: Handle,
    long_ones: Arc<Semaphore>,
    /// The thread ends when this is dropped.
    _running: oneshot::Sender<()>,
}

impl Handshakes {
    pub(super) fn start() -> io::Result<Handshakes> {
        let runtime = Builder::new_current_thread().build()?;
        let (thread, (_running, ended)) = (runtime.handle().clone(), oneshot::channel());
        std::thread::Builder::new()
            .name("tls".to_owned())
            .spawn(move || runtime.block_on(ended))?;
        Ok(Handshakes { thread, long_ones: Arc::new(Semaphore::new(LONG_ONES_MAX)), _running })
    }

    /// Returns `None` if the client leaves without a byte, as the check of a load balancer does.
    pub(super) async fn accept(
        &self,
        socket: TcpStream,
        credentials: Arc<Credentials>,
    ) -> io::Result<Option<Stream>> {
        let whole = async {
            let mut first = [0];
            match socket.peek(&mut first).await {
                Ok(0) | Err(_) => Ok(None),
                Ok(_) if first == [HANDSHAKE_RECORD] => {
                    self.run(socket, &credentials).await.map(Some)
                }
                Ok(_) => refuse_plain(socket, first[0]).await,
            }
        };
        let late = |_| io::Error::other(format!("it took longer than {WAIT:?}"));
        tokio::time::timeout(WAIT, whole).await.map_err(late)?
    }

    async fn run(&self, socket: TcpStream, credentials: &Credentials) -> io::Result<Stream> {
        let (socket, writer) = socket.into_split();
        let meter = Meter { bytes: 0, long_ones: Arc::clone(&self.long_ones), permit: None };
        let socket = tokio::io::join(Metered { socket, meter: Some(meter) }, writer);
        let acceptor = TlsAcceptor::from(Arc::clone(&credentials.config));
        let accept = Box::new(acceptor.accept(socket).into_fallible());
        let running = Running(Arc::new(Mutex::new(Some(accept))));
        let (shared, mut task) = (running.clone(), JoinSet::new());
        task.spawn_on(poll_fn(move |cx| shared.poll(cx)), &self.thread);
        let outcome = task.join_next().await.expect("one task was spawned")?;
        match outcome {
            Ok(stream) => finish(*stream),
            Err((error, socket)) => {
                close(socket, "").await;
                Err(outbound::causes::explain(error))
            }
        }
    }
}

type Socket = Join<Metered, OwnedWriteHalf>;
type Outcome = Result<Box<TlsStream<Socket>>, (io::Error, Socket)>;

/// A handshake that the thread shares with its connection. Dropping it closes the socket at once,
/// so that the limit of open files holds however far behind the thread is.
#[derive(Clone)]
struct Running(Arc<Mutex<Option<Box<FallibleAccept<Socket>>>>>);

impl Running {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<Outcome> {
        match &mut *self.0.lock() {
            Some(accept) => Pin::new(accept).poll(cx).map_ok(Box::new),
            None => Poll::Pending, // the task is being aborted
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // A port must not wait for a signature. If the thread is making one, it drops its copy next.
        if let Some(mut accept) = self.0.try_lock() {
            *accept = None;
        }
    }
}

/// rustls has verified the client's certificate by now, so no stranger reaches its second parser.
fn finish(mut stream: TlsStream<Socket>) -> io::Result<Stream> {
    let (socket, connection) = stream.get_mut();
    socket.reader_mut().meter = None;
    let certificate = connection.peer_certificates().and_then(<[_]>::first);
    let certificate = certificate.map(|der| Certificate::parse(der)).transpose();
    let subject = certificate.map_err(io::Error::other)?.map(|it| it.subject().into());
    Ok(Stream::new(stream, Some(Secured { subject })))
}

/// Tells a client in its own protocol that it has left out TLS.
async fn refuse_plain<T>(socket: TcpStream, first: u8) -> io::Result<T> {
    let answer = match first {
        b'*' => "-ERR this port expects TLS\r\n",
        _ => "HTTP/1.0 400 Bad Request\r\n\r\nthis port uses TLS: expected https://\n",
    };
    close(socket, answer).await;
    Err(io::Error::other("the client does not use TLS"))
}

/// Reads on for a moment, because a close with unread input could discard the reason for it.
async fn close(mut socket: impl outbound::Stream, last_words: &str) {
    let closing = async {
        socket.write_all(last_words.as_bytes()).await?;
        socket.shutdown().await?;
        tokio::io::copy(&mut socket.take(BYTES_MAX as u64), &mut tokio::io::sink()).await
    };
    let _ = tokio::time::timeout(LINGER, closing).await; // the client may have gone
}

/// The input of a connection, which is limited until its handshake is done.
struct Metered {
    socket: OwnedReadHalf,
    meter: Option<Meter>,
}

impl AsyncRead for Metered {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.socket).poll_read(cx, buf))?;
        Poll::Ready(self.meter.as_mut().map_or(Ok(()), |it| it.count(buf.filled().len() - before)))
    }
}

struct Meter {
    bytes: usize,
    long_ones: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
}

impl Meter {
    fn count(&mut self, bytes: usize) -> io::Result<()> {
        self.bytes += bytes;
        if self.bytes > BYTES_MAX {
            return Err(io::Error::other(format!("it has more than {BYTES_MAX} bytes")));
        }
        if self.bytes > SHORT_BYTES && self.permit.is_none() {
            let permit = Arc::clone(&self.long_ones).try_acquire_owned();
            self.permit = Some(permit.map_err(|_| io::Error::other("too many long handshakes"))?);
        }
        Ok(())
    }
}

/// The first byte of every handshake.
const HANDSHAKE_RECORD: u8 = 22;
/// The same as for the head of a request. A slower handshake is closed.
const WAIT: Duration = Duration::from_secs(20);
const LINGER: Duration = Duration::from_secs(1);
/// A client that sends more in its handshake is closed.
const BYTES_MAX: usize = 64 * 1024;
/// A longer handshake needs one of [`LONG_ONES_MAX`] permits, and is closed if none is free.
const SHORT_BYTES: usize = 12 * 1024;
const LONG_ONES_MAX: usize = 256;
