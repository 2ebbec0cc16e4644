//! Receives queries, passes them to the program, and sends its replies.

use std::io;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::message::{Asked, Reply};
use super::{HELD_MAX, PING, Request};
use crate::mutex::locked;
use crate::transport::lasting::{Receiver, Sender};

#[derive(Default)]
pub(super) struct Answering {
    inbox: Mutex<Option<mpsc::Sender<Request>>>,
}

/// What has become of a query at its arrival.
pub(super) enum Delivery {
    Settled(Reply),
    Pending(Pending),
}

/// The reply that the program still owes. Dropping it abandons the request.
pub(super) struct Pending(oneshot::Receiver<Reply>);

impl Answering {
    pub(super) fn listen(&self) -> Option<mpsc::Receiver<Request>> {
        let mut inbox = locked(&self.inbox);
        if inbox.as_ref().is_some_and(|inbox| !inbox.is_closed()) {
            return None;
        }
        let (sender, receiver) = mpsc::channel(HELD_MAX);
        *inbox = Some(sender);
        Some(receiver)
    }

    pub(super) fn deliver(&self, asked: Asked) -> Delivery {
        if asked.name == PING {
            return Delivery::Settled(Reply::Answer(b"pong".to_vec()));
        }
        let (inbox, (reply, replied)) = (locked(&self.inbox), oneshot::channel());
        match inbox.as_ref().map(|inbox| inbox.try_send(Request::new(asked, reply))) {
            Some(Ok(())) => Delivery::Pending(Pending(replied)),
            Some(Err(TrySendError::Full(_))) => Delivery::Settled(Reply::Busy),
            Some(Err(TrySendError::Closed(_))) | None => Delivery::Settled(Reply::NoHandler),
        }
    }

    /// Serves the one query of a stream.
    pub(super) async fn serve(&self, mut sender: Sender, mut receiver: Receiver) -> io::Result<()> {
        let message = timeout(QUERY_WAIT, receiver.receive()).await??;
        let asked = Asked::decode(&message).map_err(|error| io::Error::other(error.to_string()))?;
        if !receiver.peer().is(&asked.from) {
            let refusal = "the asker has stated another name than that of its certificate";
            return sender.send(&[Reply::Failed(refusal.to_owned()).encode()]).await;
        }
        let time_left = asked.time_left;
        let answer = async {
            let reply = match self.deliver(asked) {
                Delivery::Settled(reply) => reply,
                Delivery::Pending(pending) => {
                    sender.send(&[Reply::Received.encode()]).await?;
                    tokio::select! {
                        biased;
                        reply = pending.reply() => reply,
                        error = closed(&mut receiver) => return Err(error),
                    }
                }
            };
            sender.send(&[reply.encode()]).await
        };
        timeout(time_left, answer).await?
    }
}

impl Pending {
    pub(super) async fn reply(self) -> Reply {
        let dropped = "the program dropped the query without an answer";
        self.0.await.unwrap_or_else(|_| Reply::Failed(dropped.to_owned()))
    }
}

/// Waits for the end of the stream. Further messages are ignored, so none runs a query again.
async fn closed(receiver: &mut Receiver) -> io::Error {
    loop {
        if let Err(error) = receiver.receive().await {
            return error;
        }
    }
}

/// Time from the opening of a stream to its query.
const QUERY_WAIT: Duration = Duration::from_secs(10);
