//! Serves the calls that arrive on one stream, all at the same time.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::abortable;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::links::IDLE_BEATS;
use super::messages::{ARRIVING, Kind, Reply, Request};
use crate::Error;
use crate::cluster::{Receiver, Sender, Stream};
use tidings_proto::wire::record::Wire;

/// Returns when the stream has ended. Calls that are not answered by then are cancelled.
pub(super) async fn serve<F: Future<Output = Reply>>(
    stream: Stream,
    heartbeat: Duration,
    answer: impl Fn(Request) -> F,
) {
    let (frames, outgoing) = mpsc::channel(FRAMES_WAITING_MAX);
    let ended = tokio::select! {
        biased;
        ended = receive(stream.receiver, heartbeat * 2 * IDLE_BEATS, &frames, answer) => ended,
        ended = send(stream.sender, outgoing) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!("a stream from a member has ended: {error}");
    }
}

async fn receive<F: Future<Output = Reply>>(
    receiver: Box<dyn Receiver>,
    patience: Duration,
    frames: &mpsc::Sender<Vec<u8>>,
    answer: impl Fn(Request) -> F,
) -> io::Result<()> {
    // As a stream, a frame that has half arrived survives the end of a `select!`.
    let mut incoming = pin!(stream::unfold(receiver, |mut receiver| async move {
        let frame = timeout(patience, receiver.receive()).await;
        Some((frame.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())), receiver))
    }));
    let (mut running, mut cancels, mut load) = (FuturesUnordered::new(), BTreeMap::new(), 0);
    loop {
        let frame = tokio::select! {
            biased;
            Some((number, cost)) = running.next() => {
                cancels.remove(&number);
                load -= cost;
                continue;
            }
            Some(frame) = incoming.next(), if load < LOAD_BYTES_MAX => frame?,
        };
        let Some(frame) = frame else {
            // The caller cannot see through the buffers of the network how far its call has come.
            drop(frames.try_send(Kind::Ping.head(ARRIVING)));
            continue;
        };

        let (kind, number, content) = Kind::split(&frame)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        match kind {
            Kind::Call => {
                let reply = Request::decode(content).map(&answer);
                let (call, cancel) = abortable(async move {
                    let reply = match reply {
                        Ok(reply) => reply.await,
                        Err(error) => Err(unreadable(&error.to_string()).into()),
                    };
                    send_reply(frames, number, reply).await;
                });
                let cost = content.len() + CALL_BYTES;
                load += cost;
                cancels.insert(number, cancel);
                running.push(call.map(move |_| (number, cost)));
            }
            Kind::Cancel => cancels.remove(&number).iter().for_each(|cancel| cancel.abort()),
            // If frames are waiting, they are the sign of life.
            Kind::Ping => drop(frames.try_send(Kind::Ping.head(0))),
            Kind::Part | Kind::LastPart => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

fn unreadable(why: &str) -> Error {
    Error::Invalid { reason: format!("a voter cannot read the request ({why}): upgrade it") }
}

/// Sends a long reply in parts, so that other replies get their turn.
async fn send_reply(frames: &mpsc::Sender<Vec<u8>>, number: u64, reply: Reply) {
    let bytes = reply.encode();
    drop(reply);
    let mut parts = bytes.chunks(PART_BYTES).peekable();
    while let Some(part) = parts.next() {
        let kind = if parts.peek().is_some() { Kind::Part } else { Kind::LastPart };
        let mut frame = kind.head(number);
        frame.extend_from_slice(part);
        if frames.send(frame).await.is_err() {
            return;
        }
    }
}

async fn send(mut sender: Box<dyn Sender>, mut frames: mpsc::Receiver<Vec<u8>>) -> io::Result<()> {
    let mut batch = Vec::new();
    while frames.recv_many(&mut batch, FRAMES_WAITING_MAX).await > 0 {
        sender.send(&batch).await?;
        batch.clear();
    }
    Ok(())
}

const PART_BYTES: usize = 32 * 1024;
const FRAMES_WAITING_MAX: usize = 64;
/// What a call costs besides its request.
const CALL_BYTES: usize = 1024;
/// If the open calls of a stream cost this much, it is not read until some are answered.
const LOAD_BYTES_MAX: usize = 128 * 1024 * 1024;
