//! Reads and writes one connection, within limits: one read and one write for each batch.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::time::Duration;

use tidings_server::connections::Activity;
use tidings_store::limits::VALUE_BYTES_MAX;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::budget::{FREE_BYTES, Share};
use super::errors::NO_TOKEN;
use super::pipeline::Pipeline;
use super::requests::{Limits, Request, Requests};
use super::session::Session;

const LIMITS: Limits =
    Limits { arguments: 65_536, argument_bytes: VALUE_BYTES_MAX, request_bytes: 8 << 20 };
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

struct Connection {
    stream: TcpStream,
    requests: Requests,
    pipeline: Pipeline,
    share: Share,
    activity: Arc<Activity>,
}

pub(super) async fn serve(stream: TcpStream, session: Session, activity: Arc<Activity>) {
    let (share, pipeline) = (session.server.budget.share(), Pipeline::new(session));
    let requests = Requests::default();
    let mut connection = Connection { stream, requests, pipeline, share, activity };
    if let Err(error) = connection.run().await {
        tracing::debug!("redis: a connection has ended: {error}");
    }
}

impl Connection {
    async fn run(&mut self) -> io::Result<()> {
        loop {
            let needs_input = self.run_batch().await?;
            self.write()?;
            let (has_ended, unread) = (self.pipeline.session.has_ended, self.unread_bytes());
            self.share.hold(self.requests.held_bytes() + unread);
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
        let mut needs_input = false;
        while !needs_input && !self.pipeline.session.has_ended && self.unread_bytes() < enough {
            let has_access = self.pipeline.session.access().is_some();
            // At the limit of connections, those without a token are closed first.
            self.activity.answering.store(has_access, Ordering::Relaxed);
            let is_tight = self.pipeline.session.server.budget.is_spent();
            let limits = match (has_access, is_tight) {
                (false, _) => LIMITS_WITHOUT_TOKEN,
                (true, true) => TIGHT_LIMITS,
                (true, false) => LIMITS,
            };
            match self.requests.next(limits) {
                None => needs_input = true,
                Some(Request::Command(words)) => self.pipeline.run(&words).await,
                Some(Request::TooLarge(_)) if !has_access => self.pipeline.refuse(NO_TOKEN).await,
                Some(Request::TooLarge(text)) => {
                    let why = if is_tight { ", while other clients hold much memory" } else { "" };
                    self.pipeline.refuse(&format!("ERR {text}{why}")).await;
                }
                Some(Request::Malformed(why)) => {
                    self.pipeline.refuse(&format!("ERR Protocol error: {why}")).await;
                    self.pipeline.session.has_ended = true;
                }
                Some(Request::Http) => return Err(refuse_http()),
            }
            // The store runs on this thread too.
            tokio::task::coop::consume_budget().await;
        }
        self.pipeline.finish().await;
        Ok(needs_input)
    }

    /// Writes what the socket takes at once.
    fn write(&mut self) -> io::Result<()> {
        if self.unread_bytes() > 0 {
            match self.stream.try_write(self.pipeline.replies.unsent()) {
                Ok(bytes) => {
                    self.pipeline.replies.note_sent(bytes);
                    self.pipeline.session.server.counts.sent_bytes.add(bytes);
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Waits until the client has sent something, or has read something.
    async fn wait(&mut self, needs_input: bool) -> io::Result<()> {
        let (has_unread, is_counted) = (self.unread_bytes() > 0, self.share.is_counted());
        let stall =
            if self.pipeline.session.server.budget.is_spent() { TIGHT_STALL } else { STALL };
        let (mut reader, writer) = self.stream.split();
        tokio::select! {
            biased;
            read = reader.read_buf(self.requests.space()), if needs_input => {
                let bytes = read?;
                self.pipeline.session.server.counts.received_bytes.add(bytes);
                self.pipeline.session.has_ended = bytes == 0;
            }
            ready = writer.writable(), if has_unread => ready?,
            () = async { sleep(stall).await }, if is_counted => {
                tracing::info!("redis: closed a connection that stalled in a large request or reply");
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
        self.activity.moved();
        Ok(())
    }

    async fn close(&mut self) -> io::Result<()> {
        self.stream.shutdown().await?;
        timeout(LINGER, tokio::io::copy(&mut self.stream, &mut tokio::io::sink())).await??;
        Ok(())
    }

    /// Whether the client has to read before another command runs.
    fn is_full(&mut self) -> bool {
        let unread = self.unread_bytes();
        let session = &mut self.pipeline.session;
        unread >= UNREAD_BYTES_MAX
            || unread > FREE_BYTES && session.server.budget.is_spent()
            || unread > 0 && session.access().is_none()
    }

    fn unread_bytes(&self) -> usize {
        self.pipeline.replies.unsent().len()
    }
}

fn refuse_http() -> io::Error {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!("redis: closed a connection that sent HTTP or TLS, perhaps for a web page");
    });
    io::Error::other("it sent HTTP or TLS")
}
