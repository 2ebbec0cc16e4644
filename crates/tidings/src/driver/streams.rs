//! The loop's work for connections: it accepts them, and passes on requests and responses.

use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tidings_proto::io::{Input, RequestError, RequestId};
use tidings_proto::trust::Flaw;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::Driver;
use crate::questions::{self, Question};
use crate::transport::certified::Distrust;
use crate::transport::lasting::Streams;
use crate::transport::secure::gate::Notice;
use crate::transport::secure::packet::Dropped;
use crate::transport::stream::{self, Incoming, Received, Unanswered, Unserved};

/// Closes the lasting streams when the loop ends, even if its task is cancelled.
pub(super) struct Lasting(pub(super) Arc<Streams>);

impl Drop for Lasting {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Driver {
    pub(crate) fn streams(&self) -> Arc<Streams> {
        self.lasting.0.clone()
    }

    pub(super) fn poll_responses(&mut self, cx: &mut Context<'_>) -> bool {
        let mut busy = !self.withheld.is_empty();
        for (id, to) in std::mem::take(&mut self.withheld) {
            if self.security.streams.allowed.allows(to) {
                self.find_address_for(to);
            }
            self.feed(Input::Response { id, result: Err(RequestError::Broken) });
        }
        for _ in 0..STREAMS_PER_TURN {
            let Poll::Ready(Some(done)) = self.requests.poll_join_next(cx) else { break };
            busy = true;
            let Ok((id, result)) = done else { continue };
            match result {
                Ok(response) => self.on_response(id, &response),
                Err(unanswered) => self.on_unanswered(id, unanswered),
            }
        }
        busy
    }

    fn on_response(&mut self, id: RequestId, response: &Received) {
        if let Err(flaw) = self.prove(response) {
            self.losses.count(Dropped::Unsigned);
            return self.on_unanswered(id, Distrust::Theirs(flaw).into());
        }
        response.encrypts.iter().for_each(|key| self.security.follow(*key));
        self.feed(Input::Response { id, result: Ok(&response.bytes) });
    }

    fn on_unanswered(&mut self, id: RequestId, Unanswered { why, refused, distrust }: Unanswered) {
        refused.iter().for_each(|(why, peer)| self.on_refused(*why, *peer));
        match distrust {
            None => return self.feed(Input::Response { id, result: Err(why) }),
            Some(Distrust::Ours { by, flaw }) => {
                self.core.on_refused_by(by, flaw);
                self.on_notice(Notice::Refused { by, flaw });
            }
            // An expired member counts as failed, so it must not keep renewed ones from starting.
            Some(Distrust::Theirs(Flaw::Expired)) if !self.core.view().synced() => {
                return self.feed(Input::Response { id, result: Err(RequestError::Timeout) });
            }
            Some(_) => {}
        }
        let now = self.clock.now();
        self.core.on_certificate_refused(now, id, &mut self.outbox);
        self.dispatch_outbox(now);
    }

    pub(super) fn poll_incoming(&mut self, cx: &mut Context<'_>) -> bool {
        let mut busy = false;
        for _ in 0..STREAMS_PER_TURN {
            let Poll::Ready(Some(incoming)) = self.incoming.poll_recv(cx) else { break };
            busy = true;
            let Some(Incoming { message, answer }) = self.route_question(incoming) else {
                continue;
            };
            let Ok(sender) = self.prove(&message) else {
                self.losses.count(Dropped::Unsigned);
                continue;
            };
            let id = RequestId(self.number());
            if self.answers.len() >= ANSWERS_MAX {
                self.answers.retain(|_, answer| !answer.is_closed());
            }
            self.answers.insert(id, answer);
            self.find_address_for(message.from);
            self.feed(Input::Request { from: message.from, sender, id, bytes: &message.bytes });
        }
        busy
    }

    /// Gives a question to the program; returns requests to the core.
    fn route_question(&self, incoming: Incoming) -> Option<Incoming> {
        let cluster = &self.core.view().settings().cluster;
        let Some(text) = questions::open(&incoming.message.bytes, cluster) else {
            return Some(incoming);
        };
        if self.screen(&incoming.message).is_err() {
            self.losses.count(Dropped::Unsigned);
            return None;
        }
        let (from, answer) = (incoming.message.from, incoming.answer);
        // If the program does not take questions, the connection closes without an answer.
        let _ = self.questions.try_send(Question { from, text, answer });
        None
    }

    pub(super) fn ask(
        &mut self,
        (name, to): (String, SocketAddr),
        text: &[u8],
        limit: Duration,
        reply: oneshot::Sender<Vec<u8>>,
    ) {
        while self.asking.try_join_next().is_some() {}
        let cluster = &self.core.view().settings().cluster;
        let message = questions::seal(text, cluster, self.identity.id);
        let (host, keys) = (self.host.clone(), self.security.streams.clone());
        self.asking.spawn(async move {
            let to = (Some(&*name), to);
            if let Ok(answer) = stream::exchange(&host, to, message, keys, limit).await {
                let _ = reply.send(answer.bytes); // the caller gave up
            }
        });
    }

    /// Accepts at most one connection. Its peer has proven nothing yet and costs as much as many
    /// datagrams, so a flood of connections must not delay them.
    pub(super) fn poll_accept(&mut self, cx: &mut Context<'_>) -> bool {
        let mut busy = false;
        for _ in 0..STREAMS_PER_TURN {
            let Poll::Ready(dropped) = self.connections.poll_ended(cx) else { break };
            busy = true;
            match dropped {
                Some((Unserved::Dropped(why), from)) => self.on_dropped(why, from),
                Some((Unserved::Refused(flaw), by)) => self.on_notice(Notice::Refused { by, flaw }),
                None => {}
            }
        }
        if self.accept_after.is_some_and(|at| at > Instant::now()) {
            return busy;
        }
        self.accept_after = None;
        if !self.connections.has_capacity() {
            return busy;
        }
        match self.listener.poll_accept(cx) {
            Poll::Pending => return busy,
            Poll::Ready(Ok((_, from))) if !self.admits_address(from) => {}
            Poll::Ready(Ok((stream, from))) => {
                let (incoming_tx, losses) = (self.incoming_tx.clone(), self.losses.clone());
                let (lasting, keys) = (self.lasting.0.clone(), self.security.streams.clone());
                let replaced = self.connections.add(from, |progress| {
                    stream::serve(stream, from, lasting, keys, incoming_tx, losses, progress)
                });
                if let Some(from) = replaced {
                    self.on_dropped(Dropped::Unproven, from);
                }
            }
            Poll::Ready(Err(e)) => {
                tracing::warn!("cannot accept a connection: {e}");
                self.accept_after = Some(Instant::now() + ACCEPT_PAUSE);
            }
        }
        true
    }
}

/// Responses that connections still wait for. If there are more, those whose connection is closed
/// are dropped.
const ANSWERS_MAX: usize = 2 * stream::CONNECTIONS_MAX;
const STREAMS_PER_TURN: usize = 16;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
