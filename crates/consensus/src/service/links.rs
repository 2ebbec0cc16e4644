//! Calls to other members. All calls to one member on one lane share a stream, which opens with the
//! first call, and closes when it is idle or its peer is silent.

mod kept;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{Fuse, FusedFuture};
use tidings_proto::flow::transfer::STALL_MAX;
use tokio::sync::{Notify, oneshot};
use tokio::time::error::Elapsed;
use tokio::time::{Instant, sleep, timeout};

use self::kept::{KeptList, KeptLists};
use super::messages::{ARRIVING, Envelope, Kind, Reply, Request};
use super::rights::screen;
use crate::cluster::{Lane, Later, Party, Receiver, Sender, Stream};
use crate::limits::STATE_BYTES_MAX;
use crate::machine::locked;
use crate::raft::Tasks;
use tidings_proto::wire::record::{DecodeError, Decoded, Wire};

#[derive(Clone)]
pub(super) struct Links {
    connect: Connect,
    tasks: Tasks,
    heartbeat: Duration,
    open: Arc<Mutex<BTreeMap<(String, Lane), Arc<Link>>>>,
}

/// Opens a stream to the member with this name.
pub(super) type Connect =
    Arc<dyn Fn(String, Lane) -> Later<'static, io::Result<Stream>> + Send + Sync>;

/// A call that waits for its reply. Dropping it cancels it.
pub(super) struct Call {
    link: Arc<Link>,
    number: u64,
    is_for_voters: bool,
    reply: oneshot::Receiver<Result<Arrived, Lost>>,
}

/// Why a call has no reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Lost {
    /// The request has not left this node, and never will.
    NotSent,
    /// The member was built without consensus.
    Unsupported,
    /// The request may have arrived.
    Sent,
}

struct Link {
    lane: Lane,
    calls: Mutex<Calls>,
    has_work: Notify,
    /// The other end, once the stream is open.
    party: OnceLock<Arc<dyn Party>>,
}

#[derive(Default)]
struct Calls {
    waiting: BTreeMap<u64, Waiting>,
    /// The number of the next call, and of the first one that is not sent yet.
    next: u64,
    unsent: u64,
    /// Frames that are no calls.
    signals: Vec<Vec<u8>>,
    /// When this node began to wait for a sign of life, and the bytes that it has sent since.
    unanswered: Option<(Instant, usize)>,
    /// When a slow message last made progress, in either direction.
    moved_at: Option<Instant>,
}

struct Waiting {
    /// The request until it is sent, and then the parts of the reply.
    bytes: Vec<u8>,
    reply: oneshot::Sender<Result<Arrived, Lost>>,
}

/// A reply that its caller has yet to decode.
enum Arrived {
    Whole(Vec<u8>),
    Shared(Envelope, KeptList),
}

impl Links {
    pub(super) fn new(connect: Connect, tasks: Tasks, heartbeat: Duration) -> Links {
        Links { connect, tasks, heartbeat, open: Arc::default() }
    }

    pub(super) fn call(&self, name: &str, lane: Lane, request: &Request) -> Call {
        // A link takes no call after it has left this map, so none can wait for a closed link.
        let mut open = locked(&self.open);
        let link = open.entry((name.to_owned(), lane)).or_insert_with(|| {
            let (calls, has_work, party) = Default::default();
            let link = Arc::new(Link { lane, calls, has_work, party });
            self.tasks.spawn(self.clone().run(name.to_owned(), link.clone()));
            link
        });
        let (mut calls, (reply, replied)) = (locked(&link.calls), oneshot::channel());
        let number = calls.next;
        calls.next += 1;
        let mut bytes = Kind::Call.head(number);
        request.put(&mut bytes);
        calls.waiting.insert(number, Waiting { bytes, reply });
        link.has_work.notify_one();
        Call { link: link.clone(), number, is_for_voters: request.is_for_voters(), reply: replied }
    }

    /// Closes the stream to a member unless a call waits. An operation that asks thousands of
    /// members must not keep as many sockets.
    pub(super) fn close_if_idle(&self, name: &str, lane: Lane) {
        let mut open = locked(&self.open);
        let key = (name.to_owned(), lane);
        if open.get(&key).is_some_and(|link| locked(&link.calls).waiting.is_empty())
            && let Some(link) = open.remove(&key)
        {
            link.has_work.notify_one();
        }
    }

    async fn run(self, name: String, link: Arc<Link>) {
        let error = match self.open_stream(&name, &link).await {
            Err(error) => error,
            Ok(stream) => {
                link.party.get_or_init(|| stream.party);
                tokio::select! {
                    biased;
                    Err(error) = link.receive(stream.receiver) => error,
                    Err(error) = link.send(stream.sender) => error,
                    error = self.watch(&name, &link) => error,
                }
            }
        };
        tracing::debug!("the {:?} stream to {name:?} has ended: {error}", link.lane);
        if self.is_listed(&name, &link) {
            locked(&self.open).remove(&(name, link.lane));
        }
        locked(&link.calls).fail_all(error.kind());
    }

    /// Calls wait only briefly for a stream, so that their callers can turn to another voter. One
    /// attempt goes on without them, or a distant member could never be reached. Later calls still
    /// make their own, because after a partition that one would be slow to try again.
    async fn open_stream(&self, name: &str, link: &Arc<Link>) -> io::Result<Stream> {
        let mut slow: Fuse<Later<'_, Result<io::Result<Stream>, Elapsed>>> = Fuse::terminated();
        loop {
            let connecting = (self.connect)(name.to_owned(), link.lane);
            let mut fresh = timeout(self.heartbeat * SLOW_CONNECT_BEATS, connecting).boxed();
            tokio::select! {
                biased;
                Ok(Ok(stream)) = &mut slow => return Ok(stream),
                opened = &mut fresh => return opened?,
                () = sleep(self.heartbeat * CONNECT_BEATS) => {}
            }

            match slow.is_terminated() {
                true => slow = fresh.fuse(),
                false => drop(fresh),
            }
            locked(&link.calls).fail_all(io::ErrorKind::TimedOut);

            while locked(&link.calls).waiting.is_empty() {
                if !self.is_listed(name, link) {
                    return Err(io::ErrorKind::TimedOut.into());
                }
                tokio::select! {
                    biased;
                    () = link.has_work.notified() => {}
                    opened = &mut slow => return opened?,
                }
            }
        }
    }

    /// Returns when the stream should be closed. TCP alone would wait for minutes, and after a
    /// partition it would be slow to try again.
    async fn watch(&self, name: &str, link: &Arc<Link>) -> io::Error {
        let (mut used, mut last_call) = (Instant::now(), 0);
        while self.is_listed(name, link) {
            sleep(self.heartbeat * WATCH_BEATS).await;
            let mut calls = locked(&link.calls);
            let is_busy = !calls.waiting.is_empty();
            if is_busy || calls.next != last_call {
                (used, last_call) = (Instant::now(), calls.next);
            }
            if let Some((since, bytes)) = calls.unanswered {
                let transfer = self.heartbeat * (bytes / BYTES_PER_BEAT_MIN) as u32;
                if since.elapsed() > self.heartbeat * SILENCE_BEATS + transfer
                    && !calls.has_moved_within(STALL_MAX)
                {
                    return io::ErrorKind::TimedOut.into();
                }
            }
            if is_busy || calls.unanswered.is_some() {
                calls.signals.push(Kind::Ping.head(0));
                link.has_work.notify_one();
            }
            drop(calls);
            if used.elapsed() > self.heartbeat * IDLE_BEATS {
                self.close_if_idle(name, link.lane);
            }
        }
        io::Error::other("it is idle")
    }

    fn is_listed(&self, name: &str, link: &Arc<Link>) -> bool {
        let open = locked(&self.open);
        open.get(&(name.to_owned(), link.lane)).is_some_and(|listed| Arc::ptr_eq(listed, link))
    }
}

impl Link {
    async fn send(&self, mut sender: Box<dyn Sender>) -> io::Result<()> {
        loop {
            let frames = locked(&self.calls).take_frames();
            if frames.is_empty() {
                self.has_work.notified().await;
            } else {
                sender.send(&frames).await?;
            }
        }
    }

    async fn receive(&self, mut receiver: Box<dyn Receiver>) -> io::Result<()> {
        let mut lists = KeptLists::default();
        loop {
            let Some(frame) = receiver.receive().await? else {
                locked(&self.calls).moved_at = Some(Instant::now());
                continue;
            };

            let taken = locked(&self.calls).take(&frame, &mut lists);
            taken.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error.to_string()))?;
        }
    }
}

impl Calls {
    fn take(&mut self, frame: &[u8], lists: &mut KeptLists) -> Decoded<()> {
        let (kind, number, content) = Kind::split(frame)?;
        self.unanswered = None;

        let call = self.waiting.get_mut(&number).filter(|_| number < self.unsent);
        match (kind, call) {
            (Kind::Ping, _) if number == ARRIVING => self.moved_at = Some(Instant::now()),
            (Kind::ListPart, _) => lists.append(number, content)?,
            (Kind::Forget, _) => lists.forget(number),
            (Kind::Envelope, Some(_)) => {
                let (list, envelope) = Wire::decode(content)?;
                self.finish(number, Arrived::Shared(envelope, lists.get(list)?));
            }
            (Kind::Part | Kind::LastPart, Some(call)) => {
                if call.bytes.len() + content.len() > REPLY_BYTES_MAX {
                    return Err(DecodeError::TooLong("a reply"));
                }
                call.bytes.extend_from_slice(content);
                if kind == Kind::LastPart {
                    let mut bytes = std::mem::take(&mut call.bytes);
                    // It has grown by doubling, and decoding makes a copy, even of a backup.
                    bytes.shrink_to_fit();
                    self.finish(number, Arrived::Whole(bytes));
                }
            }
            // A sign of life, or the reply to a cancelled call.
            _ => {}
        }
        Ok(())
    }

    fn finish(&mut self, number: u64, arrived: Arrived) {
        let call = self.waiting.remove(&number).expect("the call waits");
        let _ = call.reply.send(Ok(arrived)); // the caller has just given up
    }

    fn fail_all(&mut self, cause: io::ErrorKind) {
        for (number, call) in std::mem::take(&mut self.waiting) {
            let lost = match cause {
                _ if number < self.unsent => Lost::Sent,
                io::ErrorKind::Unsupported => Lost::Unsupported,
                _ => Lost::NotSent,
            };
            let _ = call.reply.send(Err(lost)); // the caller has just given up
        }
    }

    fn has_moved_within(&self, time: Duration) -> bool {
        self.moved_at.is_some_and(|at| at.elapsed() < time)
    }

    /// From here on, these calls count as sent.
    fn take_frames(&mut self) -> Vec<Vec<u8>> {
        let (mut frames, mut bytes) = (std::mem::take(&mut self.signals), 0);
        for (number, call) in self.waiting.range_mut(self.unsent..) {
            bytes += call.bytes.len();
            frames.push(std::mem::take(&mut call.bytes));
            self.unsent = number + 1;
            if bytes >= BATCH_BYTES {
                break;
            }
        }
        if !frames.is_empty() {
            self.unanswered.get_or_insert_with(|| (Instant::now(), 0)).1 += bytes;
        }
        frames
    }
}

impl Call {
    /// Do not call this again after it has returned.
    pub(super) async fn reply(&mut self) -> Result<Reply, Lost> {
        let decoded = match (&mut self.reply).await.unwrap_or(Err(Lost::Sent))? {
            Arrived::Whole(bytes) => Reply::decode(&bytes),
            Arrived::Shared(envelope, list) => list.reply(envelope),
        };
        let reply = decoded.map_err(|error| {
            tracing::warn!("the reply of a member cannot be read: {error}");
            Lost::Sent
        })?;
        let party = self.link.party.get().expect("a reply has come on the stream");
        screen(reply, self.is_for_voters, &**party)
    }

    pub(super) async fn within(mut self, limit: Duration) -> Result<Reply, Lost> {
        match timeout(limit, self.reply()).await {
            Ok(reply) => reply,
            Err(_) => Err(self.cancel()),
        }
    }

    /// As [`Call::within`], but the time in which the stream carries a slow message does not count.
    pub(super) async fn unless_stalled(mut self, limit: Duration) -> Result<Reply, Lost> {
        loop {
            if let Ok(reply) = timeout(limit, self.reply()).await {
                return reply;
            }
            if !locked(&self.link.calls).has_moved_within(limit.max(STALL_MAX)) {
                return Err(self.cancel());
            }
        }
    }

    /// Gives up, and returns whether the request may have arrived.
    pub(super) fn cancel(&mut self) -> Lost {
        let mut calls = locked(&self.link.calls);
        let waited = calls.waiting.remove(&self.number).is_some();
        if self.number >= calls.unsent {
            return Lost::NotSent;
        }
        // Only forwarded reads wait for long, so only they are worth a frame.
        if waited && self.link.lane == Lane::Forwarding {
            calls.signals.push(Kind::Cancel.head(self.number));
            self.link.has_work.notify_one();
        }
        Lost::Sent
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.cancel();
    }
}

// Times are in heartbeats.
const CONNECT_BEATS: u32 = 10;
const SLOW_CONNECT_BEATS: u32 = 100;
const WATCH_BEATS: u32 = 10;
const SILENCE_BEATS: u32 = 25;
pub(super) const IDLE_BEATS: u32 = 600;
/// The slowest network on which a long message does not count as silence.
const BYTES_PER_BEAT_MIN: usize = 8 * 1024;
const BATCH_BYTES: usize = 256 * 1024;
/// A listing of all keys, or a backup.
const REPLY_BYTES_MAX: usize = 2 * STATE_BYTES_MAX as usize;

#[cfg(test)]
mod tests;
