//! Accepts HTTP connections, within limits. A new connection replaces the one that is idle for
//! longest, and incomplete requests time out.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use hyper::Request;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tidings::watch::Alarm;
use tidings_server::connections::{Activity, Connections, HTTP_CONNECTIONS};
use tidings_server::memory;
use tidings_server::tls::{Accepted, Listeners};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;

use crate::server::ApiError;
use crate::server::request::budget::{self, Charge, FREE_REQUEST_BYTES};
use crate::server::request::pipeline::{HEAD_BYTES_MAX, Pipeline};
use crate::server::request::routes::is_read;
use crate::server::request::unfinished::Unfinished;
use crate::server::work::Workers;

/// Connections at once, if open files and memory allow it. One more closes the connection that
/// is idle for longest.
const CONNECTIONS_MAX: usize = 16_384;
/// Longest time from the first to the last byte of a request's head. Between requests, a connection
/// may be idle.
const HEAD_WAIT: Duration = Duration::from_secs(20);
/// A head that is longer needs one of [`LONG_HEADS_MAX`] permits, so that incomplete requests of
/// unauthenticated clients cannot fill the memory.
const SHORT_HEAD_BYTES: usize = 8 * 1024;
const LONG_HEADS_MAX: usize = 256;
/// How much of an unread answer the system buffers. By default that would be 4 MiB per connection,
/// and the time to copy them.
const SEND_BUFFER_BYTES: u32 = 128 * 1024;
/// Connections that wait to be accepted.
const BACKLOG: u32 = 1024;

/// Opens the port.
pub fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(SEND_BUFFER_BYTES)?; // connections inherit it
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

pub(crate) async fn serve(
    listeners: Listeners,
    pipeline: Pipeline,
    workers: Arc<Workers>,
    files_max: usize,
) {
    let (node, pipeline) = (pipeline.node().clone(), Arc::new(pipeline));
    let max = CONNECTIONS_MAX.min(files_max);
    let mut connections = Connections::new("http", max);
    let long_heads = Arc::new(Semaphore::new(LONG_HEADS_MAX));
    let long_buffers =
        Arc::new(Semaphore::new(max.min(memory::LONG_BUFFERS.bytes() / HEAD_BYTES_MAX)));
    loop {
        let accepted = listeners.accept(&mut connections).await;
        let (pipeline, long_heads) = (Arc::clone(&pipeline), Arc::clone(&long_heads));
        let buffer = LongBuffer { all: Arc::clone(&long_buffers), permit: OnceLock::new() };
        let client = accepted.from.ip();
        let serve = |activity| {
            workers.serve(client, answer(accepted, pipeline, activity, long_heads, buffer))
        };
        if connections.add(serve).await {
            node.raise_alarm(Alarm::Full { what: HTTP_CONNECTIONS, max }).await;
        }
    }
}

async fn answer(
    accepted: Accepted,
    pipeline: Arc<Pipeline>,
    activity: Arc<Activity>,
    long_heads: Arc<Semaphore>,
    buffer: LongBuffer,
) {
    let from = accepted.from;
    let Some(stream) = accepted.open().await else { return };
    let secured = stream.secured();
    let stream = HeadLimited::new(stream, Arc::clone(&activity), long_heads);
    let (charges, latest_charge) = tokio::sync::watch::channel(Weak::<Charge>::new());
    let (pipeline, activity, charges) = (&*pipeline, &*activity, &charges);
    let unfinished = &Unfinished::new();
    let service = service_fn(move |mut request: Request<Incoming>| {
        if let Some(secured) = &secured {
            request.extensions_mut().insert(secured.clone());
        }
        activity.begun.fetch_add(1, Ordering::Relaxed);
        activity.answering.store(true, Ordering::Relaxed);
        let may_stay = buffer.allows(request.body());
        let read = if ends_with_its_client(&request) {
            Some(request)
        } else {
            unfinished.begin(pipeline.answer(request, from));
            None
        };

        async move {
            let mut response = match read {
                Some(request) => {
                    let refusal = displacement(activity, request.uri().path());
                    tokio::select! {
                        biased;
                        response = pipeline.answer(request, from) => response,
                        response = refusal => response,
                    }
                }
                None => unfinished.finish().await.expect("it has just begun"),
            };
            activity.answering.store(false, Ordering::Relaxed);
            activity.can_refuse.store(false, Ordering::Relaxed);
            if !may_stay {
                response
                    .headers_mut()
                    .insert(header::CONNECTION, HeaderValue::from_static("close"));
            }
            if let Some(charge) = response.extensions().get() {
                charges.send_replace(Weak::clone(charge));
            }
            Ok::<_, !>(response)
        }
    });
    let mut http = http1::Builder::new();
    http.max_buf_size(HEAD_BYTES_MAX);
    http.title_case_headers(true); // some clients of Consul compare the names exactly
    tokio::select! {
        biased;
        // A broken connection concerns only its client.
        served = http.serve_connection(TokioIo::new(stream), service) => {
            if served.is_err_and(|error| error.is_parse()) {
                pipeline.count_unreadable();
            }
        }
        () = budget::stalled(latest_charge, activity) => {
            tracing::info!("http: closed a connection whose client stopped reading a large answer");
        }
    }
    unfinished.finish().await;
}

/// A connection keeps its buffer, which a long body has enlarged. Only so many may stay open with one.
struct LongBuffer {
    all: Arc<Semaphore>,
    permit: OnceLock<Option<OwnedSemaphorePermit>>,
}

impl LongBuffer {
    /// Whether the connection may stay open after this body.
    fn allows(&self, body: &Incoming) -> bool {
        body.size_hint().upper().is_some_and(|bytes| bytes <= FREE_REQUEST_BYTES)
            || self.permit.get_or_init(|| Arc::clone(&self.all).try_acquire_owned().ok()).is_some()
    }
}

/// The answer to a read whose connection has to make room for a new one.
fn displacement<'a>(
    activity: &'a Activity,
    path: &str,
) -> impl Future<Output = Response> + use<'a> {
    // Clients abandon their locks after 503, and try again after 500.
    let status = match path.starts_with("/v1/kv/") {
        true => StatusCode::INTERNAL_SERVER_ERROR,
        false => StatusCode::SERVICE_UNAVAILABLE,
    };
    activity.can_refuse.store(true, Ordering::Relaxed);

    async move {
        activity.displaced.notified().await;
        let why = "all HTTP connections have an open request, and this one has waited longest: \
            use fewer, or give the agent more memory or open files";
        ([(header::CONNECTION, "close")], ApiError::new(status, why)).into_response()
    }
}

/// A query to the members can wait for minutes, and only so many may be open.
fn ends_with_its_client(request: &Request<Incoming>) -> bool {
    is_read(request.method(), request.uri())
        || request.uri().path().starts_with("/v1/tidings/query/")
}

/// A stream that fails if a request's head does not arrive in time, or if it is long and many
/// others are long too.
struct HeadLimited<S> {
    stream: S,
    activity: Arc<Activity>,
    begun_seen: u64,
    /// Starts when the rest of a head that has begun is not there yet, which is rare.
    head_timer: Option<Pin<Box<Sleep>>>,
    head_wait: Duration,
    /// Bytes of the head that has arrived so far.
    head_bytes: usize,
    long_heads: Arc<Semaphore>,
    permit: Option<OwnedSemaphorePermit>,
}

impl<S> HeadLimited<S> {
    fn new(stream: S, activity: Arc<Activity>, long_heads: Arc<Semaphore>) -> HeadLimited<S> {
        HeadLimited {
            stream,
            activity,
            begun_seen: 0,
            head_timer: None,
            head_wait: HEAD_WAIT,
            head_bytes: 0,
            long_heads,
            permit: None,
        }
    }

    /// Counts bytes of a head. Returns false if it is long and there are too many such heads.
    fn admits(&mut self, bytes: usize) -> bool {
        self.head_bytes += bytes;
        if self.head_bytes > SHORT_HEAD_BYTES && self.permit.is_none() {
            self.permit = Arc::clone(&self.long_heads).try_acquire_owned().ok();
            return self.permit.is_some();
        }
        true
    }

    fn note(&self, written: Poll<io::Result<usize>>) -> Poll<io::Result<usize>> {
        if written.is_ready() {
            self.activity.moved();
        }
        written
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HeadLimited<S> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        let begun = this.activity.begun.load(Ordering::Relaxed);
        if begun != this.begun_seen {
            this.begun_seen = begun;
            this.head_timer = None;
            (this.head_bytes, this.permit) = (0, None);
        }
        let before = buf.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buf);
        let answering = this.activity.answering.load(Ordering::Relaxed);
        let arrived = buf.filled().len() - before;
        let moved = arrived > 0;
        if moved {
            this.activity.moved();
        }
        if moved && !answering && !this.admits(arrived) {
            return Poll::Ready(Err(io::Error::other("too many requests with long headers")));
        }
        if read.is_pending() && this.head_bytes > 0 {
            let start = || Box::pin(tokio::time::sleep(this.head_wait));
            if this.head_timer.get_or_insert_with(start).as_mut().poll(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::TimedOut.into()));
            }
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for HeadLimited<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write(cx, bytes);
        this.note(written)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let this = self.get_mut();
        let written = Pin::new(&mut this.stream).poll_write_vectored(cx, slices);
        this.note(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.get_mut().stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[test]
    fn incomplete_headers_time_out_but_idle_connections_do_not() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let (mut client, stream) = duplex(64);
            let activity = Arc::new(Activity::default());
            let head_wait = Duration::from_millis(50);
            let long_heads = Arc::new(Semaphore::new(1));
            let mut limited = HeadLimited::new(stream, Arc::clone(&activity), long_heads);
            limited.head_wait = head_wait;
            let long = head_wait * 4;
            let mut buf = [0; 8];
            assert!(tokio::time::timeout(long, limited.read(&mut buf)).await.is_err(), "idle");
            client.write_all(b"GET").await.unwrap();
            assert_eq!(limited.read(&mut buf).await.unwrap(), 3);
            activity.begun.fetch_add(1, Ordering::Relaxed);
            assert!(tokio::time::timeout(long, limited.read(&mut buf)).await.is_err(), "begun");
            client.write_all(b"GET").await.unwrap();
            assert_eq!(limited.read(&mut buf).await.unwrap(), 3);
            let error = limited.read(&mut buf).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        });
    }

    #[tokio::test]
    async fn concurrent_requests_with_long_headers_are_limited() {
        let long_heads = Arc::new(Semaphore::new(1));
        let limited = || {
            let (client, stream) = duplex(2 * SHORT_HEAD_BYTES);
            let activity = Arc::new(Activity::default());
            (client, HeadLimited::new(stream, activity, Arc::clone(&long_heads)))
        };
        let ((mut first, mut one), (mut second, mut other)) = (limited(), limited());
        let head = [b'x'; SHORT_HEAD_BYTES + 1];
        let mut buf = [0; SHORT_HEAD_BYTES + 1];
        first.write_all(&head).await.unwrap();
        second.write_all(&head).await.unwrap();
        one.read_exact(&mut buf).await.unwrap();
        assert!(other.read_exact(&mut buf).await.is_err());
        one.activity.begun.fetch_add(1, Ordering::Relaxed); // the first request is complete
        first.write_all(b"x").await.unwrap();
        one.read_exact(&mut buf[..1]).await.unwrap();
        let (mut third, mut next) = limited();
        third.write_all(&head).await.unwrap();
        next.read_exact(&mut buf).await.unwrap();
    }
}
