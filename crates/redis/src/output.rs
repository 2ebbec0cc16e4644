//! Writes the replies of a connection, also while its later commands wait for the store.
//!
//! A client that gets no reply to a long pipeline times out, and sends all of it again.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt;
use tidings_server::tls::Stream;
use tokio::io::{AsyncWrite, AsyncWriteExt, WriteHalf};
use tokio::time::{Instant, sleep, sleep_until};

use super::abandonment::{Abandonment, PATIENCE};
use super::replies::Replies;
use super::session::{Server, Session};
use super::turns;

/// A reply waits so long for the next ones, so that a short pipeline costs one write.
const GATHERING: Duration = Duration::from_millis(10);

/// A round trip to most clients takes less.
const REJECTION_WAIT: Duration = Duration::from_millis(100);

pub(super) struct Output {
    pub(super) stream: WriteHalf<Stream>,
    server: Arc<Server>,
    abandonment: Abandonment,
    /// When the connection began to run the requests that it has read.
    pub(super) began: Instant,
    /// When the unsent replies have waited long enough.
    due: Option<Instant>,
}

impl Output {
    pub(super) fn new(stream: WriteHalf<Stream>, session: &Session) -> Output {
        let (server, abandonment) = (Arc::clone(&session.server), session.abandonment.clone());
        Output { stream, server, abandonment, began: Instant::now(), due: None }
    }

    /// Writes what the stream takes at once, and returns whether it took anything.
    pub(super) fn write(
        &mut self,
        cx: &mut Context<'_>,
        replies: &mut Replies,
    ) -> io::Result<bool> {
        let mut has_moved = false;
        self.due = None;
        while !replies.unsent().is_empty()
            && let Poll::Ready(bytes) =
                Pin::new(&mut self.stream).poll_write(cx, replies.unsent())?
        {
            if bytes == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            replies.note_sent(bytes);
            self.server.counts.sent_bytes.add(bytes);
            has_moved = true;
        }
        // TLS keeps what the socket has not taken. If some is left, the connection calls this again.
        _ = Pin::new(&mut self.stream).poll_flush(cx)?;
        Ok(has_moved)
    }

    /// Writes the replies if the work takes long.
    pub(super) async fn beside<T>(
        &mut self,
        replies: &mut Replies,
        work: impl Future<Output = T>,
    ) -> T {
        let mut work = pin!(work);
        if !replies.unsent().is_empty() {
            let due = *self.due.get_or_insert_with(|| turns::step_began() + GATHERING);
            tokio::select! {
                biased;
                done = &mut work => return done,
                () = async { sleep_until(due).await } => {}
            }
        }

        let writing = |cx: &mut Context<'_>| {
            self.write_early(cx, replies);
            work.as_mut().poll(cx)
        };
        poll_fn(writing).await
    }

    /// For the replies before a command that runs alone, and may take long.
    pub(super) async fn flush(&mut self, replies: &mut Replies) {
        poll_fn(|cx| {
            self.write_early(cx, replies);
            Poll::Ready(())
        })
        .await;
    }

    /// After a long command, the client may have timed out, or may only have closed its sending side.
    /// In the first case its host rejects the start of the reply, so that the rest cannot be written.
    pub(super) async fn test_reader(&mut self, replies: &mut Replies) {
        let Some(first) = replies.unsent().get(..1) else { return };
        if let Some(Ok(bytes)) = self.stream.write(first).now_or_never() {
            replies.note_sent(bytes);
            self.server.counts.sent_bytes.add(bytes);
        }

        let _working = self.abandonment.working();
        sleep(REJECTION_WAIT).await;
        self.flush(replies).await;
    }

    /// After an error, the replies stay, so the next write of the connection ends it. Until then
    /// its commands go on, because some clients close without waiting for any reply.
    fn write_early(&mut self, cx: &mut Context<'_>, replies: &mut Replies) {
        let has_failed = !replies.unsent().is_empty() && self.write(cx, replies).is_err();
        if has_failed && self.began.elapsed() >= PATIENCE {
            self.abandonment.abandon();
        }
    }
}
