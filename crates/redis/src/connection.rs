//! Reads and writes one connection, within limits: one read and one write for each batch.

use std::future::{pending, poll_fn};
use std::io;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use tidings_server::connections::Activity;
use tidings_server::tls::Stream;
use tidings_store::limits::STRING_BYTES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf};
use tokio::task::coop::unconstrained;
use tokio::time::{sleep, timeout};

use super::abandonment::Abandonment;
use super::budget::{FREE_BYTES, Share};
use super::errors::{Code, NO_TOKEN, over_limit};
use super::pipeline::{Flight, Pipeline};
use super::requests::{Limits, Request, Requests};
use super::session::{Server, Session};
use super::turns;

const LIMITS: Limits =
    Limits { arguments: 65_536, argument_bytes: STRING_BYTES_MAX, request_bytes: 8 << 20 };
/// While the budget is spent.
const TIGHT_LIMITS: Limits = Limits { request_bytes: FREE_BYTES, ..LIMITS };
/// Enough for `AUTH` and `HELLO`.
const LIMITS_WITHOUT_TOKEN: Limits =
    Limits { arguments: 10, argument_bytes: 4096, request_bytes: 8192 };
/// Many clients send a whole pipeline before they read. With more unread replies than this, no
/// further command runs.
const UNREAD_BYTES_MAX: usize = 16 << 20;
/// A connection that uses the budget is closed if no byte moves for so long.
const STALL: Duration = Duration::from_secs(30);
/// The same while the budget is spent.
const TIGHT_STALL: Duration = Duration::from_secs(2);
/// To close a socket with unread input would discard the last reply. So input is read for so long.
const LINGER: Duration = Duration::from_secs(1);

/// While the store is slow, so much input is read ahead, to see whether the client has closed.
const READ_AHEAD_BYTES_MAX: usize = 8 << 20;

/// Reads ahead while the pipeline waits.
struct Lookout<'a> {
    stream: &'a mut ReadHalf<Stream>,
    requests: &'a mut Requests,
    server: &'a Server,
    abandonment: &'a Abandonment,
}

struct Connection {
    stream: ReadHalf<Stream>,
    requests: Requests,
    pipeline: Pipeline,
    /// That of the requests.
    share: Share,
    activity: Arc<Activity>,
    /// The session has these too, but is borrowed while a command runs.
    shared: (Arc<Server>, Abandonment),
}

pub(super) async fn serve(stream: ReadHalf<Stream>, pipeline: Pipeline, activity: Arc<Activity>) {
    let share = pipeline.session.server.budget.share();
    let requests = Requests::default();
    let shared = (pipeline.session.server.clone(), pipeline.session.abandonment.clone());
    let mut connection = Connection { stream, requests, pipeline, share, activity, shared };
    if let Err(error) = turns::timed(pin!(connection.run())).await {
        tracing::debug!("redis: a connection has ended: {error}");
    }
}

impl Connection {
    async fn run(&mut self) -> io::Result<()> {
        loop {
            let needs_input = self.run_batch().await?;
            self.take_messages()?;
            poll_fn(|cx| Poll::Ready(self.write(cx))).await?;
            let (has_ended, unread) = (self.pipeline.session.has_ended, self.unread_bytes());
            self.share.hold(self.requests.held_bytes());
            if has_ended && unread == 0 {
                return self.close().await;
            }
            if needs_input || has_ended || self.is_full() {
                self.wait(needs_input).await?;
            }
        }
    }

    /// Runs requests until their replies are worth a write. Returns whether all have run.
    async fn run_batch(&mut self) -> io::Result<bool> {
        let enough = if self.is_full() { 0 } else { self.unread_bytes() + FREE_BYTES };
        self.pipeline.output.began = turns::step_began();

        let mut needs_input = false;
        while !needs_input && !self.pipeline.session.has_ended && self.unread_bytes() < enough {
            let has_access = self.pipeline.session.identity.is_logged_in();
            // At the limit of connections, those without a token are closed first.
            self.activity.answering.store(has_access, Ordering::Relaxed);
            let budget = &self.pipeline.session.server.budget;
            let is_tight = budget.is_spent();
            let limits = match (has_access, is_tight) {
                (false, _) => LIMITS_WITHOUT_TOKEN,
                (true, true) => TIGHT_LIMITS,
                (true, false) => {
                    Limits { request_bytes: budget.cap(LIMITS.request_bytes), ..LIMITS }
                }
            };
            let request = self.requests.next(limits);
            self.pipeline.flight.has_more = self.requests.buffered_bytes() > 0;
            if !matches!(request, None | Some(Request::Command(_))) {
                self.finish().await;
            }
            match request {
                None => needs_input = true,
                Some(Request::Command(words)) => {
                    let (pipeline, mut lookout) = self.divide();
                    if has_access && lookout.server.pauses.has_just_ended(turns::step_began()) {
                        // It never waits, so the budget of a task must not make it give up early.
                        unconstrained(lookout.look_for_end()).now_or_never();
                    }
                    lookout.beside(pipeline.run(&words)).await;
                }
                Some(Request::TooLarge(_)) if !has_access => self.pipeline.refuse(&NO_TOKEN).await,
                Some(Request::TooLarge(text)) if is_tight => {
                    let text = format!("{text}, while other clients hold much memory");
                    self.pipeline.refuse(&Code::Oom.because(text)).await;
                }
                Some(Request::TooLarge(text)) => self.pipeline.refuse(&over_limit(text)).await,
                Some(Request::Malformed(why)) => {
                    self.pipeline
                        .refuse(&Code::Err.because(format!("Protocol error: {why}")))
                        .await;
                    self.pipeline.session.has_ended = true;
                }
                Some(Request::Http) => return Err(refuse_http()),
            }
            // The store runs on this thread too.
            tokio::task::coop::consume_budget().await;
            turns::yield_if_due().await;
        }

        // What `finish` reads ahead would otherwise wait until the client sends something more.
        let buffered = self.requests.buffered_bytes();
        self.finish().await;
        if self.requests.buffered_bytes() == 0 {
            self.pipeline.flight = Flight::default();
        }
        Ok(needs_input && self.requests.buffered_bytes() == buffered)
    }

    async fn finish(&mut self) {
        let (pipeline, lookout) = self.divide();
        lookout.beside(pipeline.finish()).await;
    }

    fn divide(&mut self) -> (&mut Pipeline, Lookout<'_>) {
        let Connection { stream, requests, pipeline, shared: (server, abandonment), .. } = self;
        (pipeline, Lookout { stream, requests, server, abandonment })
    }

    /// Adds the next messages of a subscriber to its replies.
    fn take_messages(&mut self) -> io::Result<()> {
        let Pipeline { session, replies, .. } = &mut self.pipeline;
        session.subscriber.take_if(|_| session.has_ended);
        let Some(subscriber) = &mut session.subscriber else { return Ok(()) };
        subscriber.deliver(&mut session.identity, replies, FREE_BYTES);
        subscriber.check(&session.identity)
    }

    fn write(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        self.pipeline.output.write(cx, &mut self.pipeline.replies)
    }

    /// Reads what has arrived, and returns whether that was anything, or the end.
    fn read(&mut self, cx: &mut Context<'_>) -> io::Result<bool> {
        let bytes = match pin!(self.stream.read_buf(self.requests.space())).poll(cx) {
            Poll::Pending => return Ok(false),
            // Many clients close without ending TLS. A request that is cut short never runs.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            Poll::Ready(read) => read?,
        };
        self.pipeline.session.server.counts.received_bytes.add(bytes);
        self.pipeline.session.has_ended = bytes == 0;
        Ok(true)
    }

    /// Waits until the client has sent or read something, or has a message.
    async fn wait(&mut self, needs_input: bool) -> io::Result<()> {
        let is_counted = self.share.is_counted() || self.pipeline.replies.is_counted();
        let stall =
            if self.pipeline.session.server.budget.is_spent() { TIGHT_STALL } else { STALL };
        let has_room = self.unread_bytes() < FREE_BYTES;
        let changed = self.pipeline.session.subscriber.as_ref().map(|it| it.changed(has_room));
        let message = async {
            match changed {
                Some(changed) => changed.await,
                None => pending().await,
            }
        };
        let traffic = poll_fn(|cx| {
            let has_moved = needs_input && self.read(cx)? || self.write(cx)?;
            if has_moved { Poll::Ready(io::Result::Ok(())) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            moved = traffic => moved?,
            () = message => {}
            () = async { sleep(stall).await }, if is_counted => {
                if let Session { subscriber: Some(it), identity, .. } = &self.pipeline.session {
                    return Err(it.too_slow(identity));
                }
                tracing::info!("redis: closed a connection that stalled in a large request or reply");
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        self.activity.moved();
        Ok(())
    }

    async fn close(&mut self) -> io::Result<()> {
        timeout(STALL, self.pipeline.output.stream.shutdown()).await??;
        timeout(LINGER, tokio::io::copy(&mut self.stream, &mut tokio::io::sink())).await??;
        Ok(())
    }

    /// Whether the client has to read before another command runs.
    fn is_full(&mut self) -> bool {
        let unread = self.unread_bytes();
        let session = &mut self.pipeline.session;
        unread >= UNREAD_BYTES_MAX
            || unread > FREE_BYTES && session.server.budget.is_spent()
            || unread > 0 && !session.identity.is_logged_in()
    }

    fn unread_bytes(&self) -> usize {
        self.pipeline.replies.unsent().len()
    }
}

impl Lookout<'_> {
    async fn beside(self, work: impl Future<Output = ()>) {
        let mut work = pin!(work);
        // Most commands only enter the window, and need no timer.
        if poll_fn(|cx| Poll::Ready(work.as_mut().poll(cx))).await.is_pending() {
            tokio::select! {
                biased; // if the store and the end of the input are both late, the end counts first
                never = self.watch() => match never {},
                () = work => {}
            }
        }
    }

    async fn watch(mut self) -> ! {
        self.abandonment.note_progress();
        self.abandonment.stalled().await;
        let _share = self.look_for_end().await;
        pending().await
    }

    /// Reads ahead, and abandons the connection if the client has closed it.
    async fn look_for_end(&mut self) -> Share {
        let Lookout { stream, requests, server, abandonment } = self;
        let mut share = server.budget.share();
        while requests.held_bytes() < READ_AHEAD_BYTES_MAX && !server.budget.is_spent() {
            let Ok(bytes @ 1..) = stream.read_buf(requests.space()).await else {
                abandonment.abandon();
                break;
            };
            server.counts.received_bytes.add(bytes);
            share.hold(requests.held_bytes());
        }
        share
    }
}

fn refuse_http() -> io::Error {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!("redis: closed a connection that sent HTTP, or TLS to the plain port");
    });
    io::Error::other("it sent HTTP or TLS")
}
