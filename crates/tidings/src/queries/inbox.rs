//! What a program that answers queries works with.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::message::{Asked, Reply};
use super::{ANSWER_BYTES_MAX, MESSAGE_BYTES_MAX};
use crate::driver::Ended;
use crate::watch::steps::{Step, Steps};

/// The queries for this node; see [`Queries::listen`](super::Queries::listen).
#[derive(Debug)]
pub struct Inbox(Steps<ArrivingQueries>);

#[derive(Debug)]
struct ArrivingQueries {
    requests: mpsc::Receiver<Request>,
    ended: watch::Receiver<Option<Ended>>,
}

impl Inbox {
    pub(super) fn new(
        requests: mpsc::Receiver<Request>,
        ended: watch::Receiver<Option<Ended>>,
    ) -> Inbox {
        Inbox(Steps::new(ArrivingQueries { requests, ended }))
    }

    /// The next query whose asker still waits, or `None` once the node has stopped. A cancelled
    /// call loses nothing.
    pub async fn next(&mut self) -> Option<Request> {
        self.0.next().await
    }
}

impl Stream for Inbox {
    type Item = Request;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_next(cx)
    }
}

impl Step for ArrivingQueries {
    type Item = Option<Request>;

    async fn step(&mut self) -> Self::Item {
        loop {
            let request = tokio::select! {
                biased;
                _ = self.ended.wait_for(Option::is_some) => return None,
                request = self.requests.recv() => request?,
            };
            if !request.reply.is_closed() {
                return Some(request);
            }
        }
    }
}

/// A query that this program should answer. Move it into a task if that takes time. If it is
/// dropped, the asker gets a failure.
#[derive(Debug)]
pub struct Request {
    asked: Asked,
    deadline: Instant,
    reply: oneshot::Sender<Reply>,
}

impl Request {
    pub(super) fn new(mut asked: Asked, reply: oneshot::Sender<Reply>) -> Request {
        asked.from = asked.from.replace(char::is_control, "\u{fffd}");
        Request { deadline: Instant::now() + asked.time_left, asked, reply }
    }

    /// The name of the query. It passes [`check_name`](super::check_name).
    pub fn name(&self) -> &str {
        &self.asked.name
    }

    /// The input that the asker has sent.
    pub fn payload(&self) -> &[u8] {
        &self.asked.payload
    }

    /// The name of the asker, with U+FFFD for control characters. Any holder of the cluster's key
    /// can claim any name.
    pub fn from(&self) -> &str {
        &self.asked.from
    }

    /// How much longer the asker waits.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Completes when an answer is of no use any more: the time is up, or the asker has gone.
    pub async fn abandoned(&mut self) {
        self.reply.closed().await;
    }

    /// Sends the answer. For one above [`ANSWER_BYTES_MAX`], the asker gets a failure that says so.
    pub fn answer(self, answer: impl Into<Vec<u8>>) {
        let answer = answer.into();
        match answer.len() {
            0..=ANSWER_BYTES_MAX => self.send(Reply::Answer(answer)),
            bytes => {
                self.fail(format!("answer of {bytes} bytes: expected at most {ANSWER_BYTES_MAX}"));
            }
        }
    }

    /// Says that the handler has failed, with a message of up to [`MESSAGE_BYTES_MAX`].
    pub fn fail(self, message: impl Into<String>) {
        let mut message = message.into();
        let end = (0..=MESSAGE_BYTES_MAX).rfind(|&end| message.is_char_boundary(end));
        message.truncate(end.unwrap_or_default());
        self.send(Reply::Failed(message));
    }

    /// Says that this program has no handler for the query.
    pub fn decline(self) {
        self.send(Reply::NoHandler);
    }

    /// Says that this program has too much to do, and has not run the query.
    pub fn busy(self) {
        self.send(Reply::Busy);
    }

    fn send(self, reply: Reply) {
        let _ = self.reply.send(reply); // the asker no longer waits
    }
}
