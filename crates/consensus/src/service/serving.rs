//! Serves the calls that arrive on one stream, all at the same time.

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::time::Duration;

use futures_util::future::abortable;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use tokio::time::timeout;

use super::links::IDLE_BEATS;
use super::messages::{ARRIVING, Kind, Reply, Request, Urgency};
use super::outbox::{NoRoom, Outbox};
use super::turns::Turns;
use crate::Error;
use crate::cluster::{Receiver, Stream};
use tidings_proto::wire::record::{Decoded, Wire};

/// Returns when the stream has ended. Calls that are not answered by then are cancelled.
pub(super) async fn serve<F: Future<Output = Reply>>(
    stream: Stream,
    heartbeat: Duration,
    turns: &Turns,
    answer: impl Fn(Request) -> F,
) {
    let (outbox, mut outgoing) = Outbox::new(turns, heartbeat);
    let call = |number, request| serve_call(number, request, &outbox, turns, &answer);
    let ended = tokio::select! {
        biased;
        ended = receive(stream.receiver, heartbeat * 2 * IDLE_BEATS, &outbox, call) => ended,
        ended = outgoing.send_to(stream.sender) => ended,
        ended = outbox.expire_lists() => ended,
    };
    if let Err(error) = ended {
        tracing::debug!("a stream from a member has ended: {error}");
    }
}

async fn receive<F: Future<Output = ()>>(
    receiver: Box<dyn Receiver>,
    patience: Duration,
    outbox: &Outbox<'_>,
    serve_call: impl Fn(u64, Decoded<Request>) -> F,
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
            outbox.ping(ARRIVING);
            continue;
        };

        let (kind, number, content) = Kind::split(&frame)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        match kind {
            Kind::Call => {
                let (call, cancel) = abortable(serve_call(number, Request::decode(content)));
                let cost = content.len() + CALL_BYTES;
                load += cost;
                cancels.insert(number, cancel);
                running.push(call.map(move |_| (number, cost)));
            }
            Kind::Cancel => cancels.remove(&number).iter().for_each(|cancel| cancel.abort()),
            Kind::Ping => outbox.ping(0),
            Kind::Part | Kind::LastPart | Kind::ListPart | Kind::Envelope | Kind::Forget => {
                return Err(io::ErrorKind::InvalidData.into());
            }
        }
    }
}

async fn serve_call<F: Future<Output = Reply>>(
    number: u64,
    mut request: Decoded<Request>,
    outbox: &Outbox<'_>,
    turns: &Turns,
    answer: &impl Fn(Request) -> F,
) {
    let urgency = request.as_ref().map_or(Urgency::First, Request::urgency);
    let _turn = match &request {
        Ok(request) => turns.for_backup(request).await,
        Err(_) => None,
    };

    loop {
        let again = request.as_mut().ok().and_then(repetition);
        let reply = match (request, urgency) {
            (Ok(request), Urgency::First) => answer(request).await,
            (Ok(request), Urgency::InTurn) => turns.run(answer(request)).await,
            (Err(error), _) => Err(unreadable(&error.to_string()).into()),
        };

        // Only a read finds a list, unless the leader behind a relay has broken the protocol.
        let (Err(NoRoom), Some(again)) = (outbox.send(number, reply, urgency).await, again) else {
            return;
        };
        outbox.until_room().await;
        request = Ok(again);
    }
}

/// The same read after it has waited already. `None` for other requests.
fn repetition(request: &mut Request) -> Option<Request> {
    request.read_mut()?;
    let mut again = request.clone();
    if let Some(wait) = &mut again.read_mut()?.wait {
        wait.limit = Duration::ZERO;
    }
    Some(again)
}

fn unreadable(why: &str) -> Error {
    Error::Invalid { reason: format!("a voter cannot read the request ({why}): upgrade it") }
}

/// What a call costs besides its request.
const CALL_BYTES: usize = 1024;
/// If the open calls of a stream cost this much, it is not read until some are answered.
const LOAD_BYTES_MAX: usize = 128 * 1024 * 1024;
