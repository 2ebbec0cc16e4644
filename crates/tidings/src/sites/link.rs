//! One stream to or from a gateway, which carries many channels and a heartbeat.
//!
//! The pool is slow to find a silent gateway, so each link decides that for itself.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_proto::flow::transfer::{STALL_MAX, longest_time};
use tidings_proto::wire::compression::{compress, decompress};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{coop, yield_now};
use tokio::time::{Instant, sleep_until, timeout};

use super::listing::Counts;
use super::message::{Frame, PIECE_BYTES_MAX};
use crate::mutex::locked;
use crate::transport::lasting::{Protocol, Receiver, Sender};

pub(super) struct Link {
    outgoing: mpsc::UnboundedSender<Outgoing>,
    /// Pieces that may wait for the writer. The channels take their turns at it.
    window: Arc<Semaphore>,
    /// Bytes that have arrived and are not read yet count against each of these.
    rooms: Vec<Arc<Semaphore>>,
    /// `None` once the link has ended.
    channels: Mutex<Option<Channels>>,
    heard: Mutex<(Instant, Counts)>,
    peer_decompresses: AtomicBool,
    /// When a piece was last seen to arrive slowly.
    slow_at: Mutex<Option<Instant>>,
}

/// Moves the messages of a link. The link ends when this is dropped.
pub(super) struct Pump {
    link: Arc<Link>,
    outgoing: mpsc::UnboundedReceiver<Outgoing>,
}

/// One request and its replies. Dropping it tells the other end.
pub(super) struct Channel {
    link: Arc<Link>,
    id: u64,
    /// Whether the other end knows it.
    is_open: bool,
    /// Keys and answers are not compressed, because their length would help a client to guess them.
    pub(super) may_compress: bool,
    incoming: mpsc::UnboundedReceiver<Message>,
}

/// The channel or its link has ended.
#[derive(Debug)]
pub(super) struct Closed;

/// The part that one end plays.
pub(super) struct End<'a> {
    pub(super) beat_period: Duration,
    /// The link ends if nothing arrives for this long.
    pub(super) silence_max: Duration,
    /// A link is compressed only if both of its ends say so.
    pub(super) compresses: bool,
    pub(super) counts: &'a (dyn Fn() -> Counts + Sync),
    /// Gets the channels that the other end opens, and returns those that it refuses.
    pub(super) accept: &'a mut Accept<'a>,
}

pub(super) type Accept<'a> = dyn FnMut(Channel) -> Result<(), Channel> + Send + 'a;

#[derive(Default)]
struct Channels {
    open: BTreeMap<u64, (Message, mpsc::UnboundedSender<Message>)>,
    opened: u64,
}

#[derive(Default)]
struct Message {
    bytes: Vec<u8>,
    room: Vec<OwnedSemaphorePermit>,
}

/// A frame, whether it may be compressed, and its place in the window.
type Outgoing = (Vec<u8>, bool, Option<OwnedSemaphorePermit>);

impl Link {
    pub(super) fn new(rooms: Vec<Arc<Semaphore>>, counts: Counts) -> (Arc<Link>, Pump) {
        let (sender, outgoing) = mpsc::unbounded_channel();
        let link = Arc::new(Link {
            outgoing: sender,
            window: Arc::new(Semaphore::new(WINDOW)),
            rooms,
            channels: Mutex::new(Some(Channels::default())),
            heard: Mutex::new((Instant::now(), counts)),
            peer_decompresses: AtomicBool::new(false),
            slow_at: Mutex::new(None),
        });
        (Arc::clone(&link), Pump { link, outgoing })
    }

    /// Fails if the link has ended or has too many channels.
    pub(super) fn open(self: &Arc<Link>) -> Result<Channel, Closed> {
        let mut channels = locked(&self.channels);
        let channels = channels.as_mut().ok_or(Closed)?;
        channels.opened += 1;
        let id = channels.opened;
        let incoming = channels.add(id).ok_or(Closed)?;
        Ok(Channel { link: Arc::clone(self), id, is_open: false, may_compress: false, incoming })
    }

    pub(super) fn has_ended(&self) -> bool {
        locked(&self.channels).is_none()
    }

    pub(super) fn is_unused(&self) -> bool {
        locked(&self.channels).as_ref().is_none_or(|channels| channels.open.is_empty())
    }

    /// When the last message arrived.
    pub(super) fn heard_at(&self) -> Instant {
        locked(&self.heard).0
    }

    /// What the last heartbeat said.
    pub(super) fn counts(&self) -> Counts {
        locked(&self.heard).1
    }

    fn is_slow(&self) -> bool {
        locked(&self.slow_at).is_some_and(|at| at.elapsed() < STALL_MAX)
    }

    /// What has arrived of the next message of a channel.
    fn unfinished_bytes(&self, id: u64) -> usize {
        let channels = locked(&self.channels);
        let channel = channels.as_ref().and_then(|channels| channels.open.get(&id));
        channel.map_or(0, |(partial, _)| partial.bytes.len())
    }

    async fn read(
        self: &Arc<Link>,
        receiver: &mut Receiver,
        silence_max: Duration,
        accept: &mut Accept<'_>,
    ) -> io::Result<()> {
        loop {
            // On a full link, TCP can take longer to repair a loss than a heartbeat may.
            let patience = if self.is_slow() { silence_max.max(STALL_MAX) } else { silence_max };
            let silent = |_| io::Error::new(io::ErrorKind::TimedOut, "it has become unresponsive");
            let Some(message) = timeout(patience, receiver.advance()).await.map_err(silent)??
            else {
                *locked(&self.slow_at) = Some(Instant::now());
                continue;
            };

            let message = decompressed(message)?;
            locked(&self.heard).0 = Instant::now();
            match Frame::decode(&message).map_err(unreadable)? {
                Some(Frame::Beat(counts)) => locked(&self.heard).1 = counts,
                Some(Frame::Close { channel }) => drop(self.forget(channel)),
                Some(Frame::Piece { channel, opens, is_last, bytes }) => {
                    let is_accepted = !opens || self.offer(channel, accept);
                    if !is_accepted || !self.take(channel, bytes, is_last) {
                        // This waits its turn, so a peer that reads nothing cannot grow the queue.
                        self.forget(channel);
                        self.queue(Frame::Close { channel }, false).await.map_err(|_| ended())?;
                    }
                }
                Some(Frame::Decompresses) => self.peer_decompresses.store(true, Ordering::Relaxed),
                Some(Frame::Compressed(_)) => return Err(unreadable("it is compressed twice")),
                None => {}
            }
            // A peer that floods must leave the thread to the node's loop.
            match message.len() > PIECE_BYTES_MAX / 8 {
                true => yield_now().await,
                false => coop::consume_budget().await,
            }
        }
    }

    /// Returns whether a new channel of the other end is accepted.
    fn offer(self: &Arc<Link>, id: u64, accept: &mut Accept<'_>) -> bool {
        let incoming = locked(&self.channels).as_mut().and_then(|channels| channels.add(id));
        let Some(incoming) = incoming else { return false };
        let accepted = accept(Channel {
            link: Arc::clone(self),
            id,
            is_open: true,
            may_compress: false,
            incoming,
        });
        accepted.map_err(|mut refused| refused.is_open = false).is_ok()
    }

    /// Returns false if there is no room for the piece. One for a closed channel is dropped.
    fn take(&self, id: u64, bytes: &[u8], is_last: bool) -> bool {
        let mut channels = locked(&self.channels);
        let Some((partial, reader)) = channels.as_mut().and_then(|it| it.open.get_mut(&id)) else {
            return true;
        };
        for room in &self.rooms {
            let cost = (bytes.len() + PIECE_OVERHEAD_BYTES) as u32;
            let Ok(part) = Arc::clone(room).try_acquire_many_owned(cost) else { return false };
            partial.room.push(part);
        }
        partial.bytes.extend_from_slice(bytes);
        !is_last || reader.send(std::mem::take(partial)).is_ok()
    }

    /// Returns whether the channel was open.
    fn forget(&self, id: u64) -> bool {
        locked(&self.channels).as_mut().is_some_and(|it| it.open.remove(&id).is_some())
    }

    async fn queue(&self, frame: Frame<'_>, may_compress: bool) -> Result<(), Closed> {
        let turn = Arc::clone(&self.window).acquire_owned().await.map_err(|_| Closed)?;
        self.outgoing.send((frame.encode(), may_compress, Some(turn))).map_err(|_| Closed)
    }
}

impl Pump {
    /// Runs until the stream fails, and says why.
    pub(super) async fn run(
        mut self,
        (mut sender, mut receiver): (Sender, Receiver),
        end: End<'_>,
    ) -> io::Error {
        let link = Arc::clone(&self.link);
        let result = tokio::select! {
            biased;
            result = link.read(&mut receiver, end.silence_max, end.accept) => result,
            result = self.write(&mut sender, end.beat_period, end.compresses, end.counts) => result,
        };
        result.err().unwrap_or_else(ended)
    }

    async fn write(
        &mut self,
        sender: &mut Sender,
        beat_period: Duration,
        compresses: bool,
        counts: &(dyn Fn() -> Counts + Sync),
    ) -> io::Result<()> {
        if compresses {
            timeout(WRITE_STALL_MAX, sender.send(&[Frame::Decompresses.encode()])).await??;
        }

        let mut beat_at = Instant::now() + beat_period;
        loop {
            let mut batch = Vec::new();
            tokio::select! {
                biased;
                () = sleep_until(beat_at) => {
                    batch.push((Frame::Beat(counts()).encode(), false, None));
                    beat_at = Instant::now() + beat_period;
                }
                _ = self.outgoing.recv_many(&mut batch, WINDOW) => {}
            }
            let is_on = compresses && self.link.peer_decompresses.load(Ordering::Relaxed);
            let pack = |(frame, may_compress, turn)| {
                (if is_on && may_compress { compressed(frame) } else { frame }, turn)
            };
            let (frames, _turns): (Vec<_>, Vec<_>) = batch.into_iter().map(pack).unzip();
            let limit = WRITE_STALL_MAX + longest_time(frames.iter().map(Vec::len).sum());
            timeout(limit, sender.send(&frames)).await??;
        }
    }
}

impl Drop for Pump {
    fn drop(&mut self) {
        *locked(&self.link.channels) = None;
        self.link.window.close();
    }
}

impl Channel {
    pub(super) async fn send(&mut self, message: &[u8]) -> Result<(), Closed> {
        let mut pieces = message.chunks(PIECE_BYTES_MAX).peekable();
        while let Some(bytes) = pieces.next() {
            if self.incoming.is_closed() {
                return Err(Closed);
            }
            let (channel, opens, is_last) = (self.id, !self.is_open, pieces.peek().is_none());
            self.link
                .queue(Frame::Piece { channel, opens, is_last, bytes }, self.may_compress)
                .await?;
            self.is_open = true;
        }
        Ok(())
    }

    /// A cancelled call loses nothing.
    pub(super) async fn receive(&mut self) -> Result<Vec<u8>, Closed> {
        self.incoming.recv().await.map(|message| message.bytes).ok_or(Closed)
    }

    /// Gives up after `patience`, unless the message is arriving, or waits its turn on a slow link.
    pub(super) async fn receive_within(&mut self, patience: Duration) -> Result<Vec<u8>, Closed> {
        loop {
            let before = self.link.unfinished_bytes(self.id);
            if let Ok(received) = timeout(patience, self.receive()).await {
                return received;
            }

            let arrived = self.link.unfinished_bytes(self.id).saturating_sub(before);
            if longest_time(arrived) < patience && !self.link.is_slow() {
                return Err(Closed);
            }
        }
    }

    /// Waits for the end. Further messages are ignored, so none runs a request again.
    pub(super) async fn closed(&mut self) {
        while self.receive().await.is_ok() {}
    }
}

impl Drop for Channel {
    fn drop(&mut self) {
        if self.link.forget(self.id) && self.is_open {
            // An error means that the whole link has ended.
            let _ =
                self.link.outgoing.send((Frame::Close { channel: self.id }.encode(), false, None));
        }
    }
}

impl Channels {
    fn add(&mut self, id: u64) -> Option<mpsc::UnboundedReceiver<Message>> {
        if self.open.len() >= CHANNELS_MAX || self.open.contains_key(&id) {
            return None;
        }
        let (sender, incoming) = mpsc::unbounded_channel();
        self.open.insert(id, (Message::default(), sender));
        Some(incoming)
    }
}

pub(super) fn unreadable(error: impl std::fmt::Display) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("it has sent an unreadable message: {error}"),
    )
}

fn compressed(frame: Vec<u8>) -> Vec<u8> {
    compress(&frame).map_or(frame, |block| Frame::Compressed(&block).encode())
}

fn decompressed(frame: Vec<u8>) -> io::Result<Vec<u8>> {
    match Frame::decode(&frame).map_err(unreadable)? {
        Some(Frame::Compressed(block)) => {
            decompress(block, PROTOCOL.message_bytes_max).map_err(unreadable)
        }
        _ => Ok(frame),
    }
}

fn ended() -> io::Error {
    io::ErrorKind::ConnectionAborted.into()
}

/// Within a site, each member may have a link to a gateway. In the pool, each other gateway may.
pub(super) const PROTOCOL: Protocol =
    Protocol { number: 4, budgets: &[16_384], roles: &[], message_bytes_max: 2 * PIECE_BYTES_MAX };
/// Further channels of a link are refused.
const CHANNELS_MAX: usize = 16_384;
const WINDOW: usize = 8;
/// What a piece costs besides its bytes, so that empty ones cannot fill the memory.
const PIECE_OVERHEAD_BYTES: usize = 128;
/// A peer that reads nothing for this long, besides the time for the bytes, loses its link.
const WRITE_STALL_MAX: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    fn flooded(room: &Arc<Semaphore>) -> (Arc<Link>, Pump, Vec<Channel>) {
        let ((link, pump), mut accepted) =
            (Link::new(vec![room.clone()], Counts::default()), vec![]);
        let mut accept = |channel| {
            accepted.push(channel);
            Ok(())
        };
        let offered = (0..2 * CHANNELS_MAX as u64).filter(|id| link.offer(*id, &mut accept));
        assert_eq!(offered.count(), CHANNELS_MAX);
        (link, pump, accepted)
    }

    #[test]
    fn a_flood_of_channels_and_unfinished_messages_takes_bounded_memory_until_its_link_ends() {
        let room = Arc::new(Semaphore::new(1 << 20));
        let (link, pump, channels) = flooded(&room);
        let piece = [0; PIECE_BYTES_MAX];
        assert_eq!((0..100).filter(|id| link.take(*id, &piece, false)).count(), 31);
        let empty = (0..10_000).filter(|_| link.take(200, &[], true)).count();
        assert!(empty < PIECE_BYTES_MAX / PIECE_OVERHEAD_BYTES, "{empty} empty messages");
        drop((pump, channels));
        assert_eq!(room.available_permits(), 1 << 20);
        assert!(link.has_ended() && link.open().is_err());
    }

    #[tokio::test]
    async fn a_short_message_overtakes_a_long_one() {
        let (link, mut pump) = Link::new(Vec::new(), Counts::default());
        for bytes in [100 * PIECE_BYTES_MAX, 1] {
            let mut channel = link.open().unwrap();
            tokio::spawn(async move { channel.send(&vec![0; bytes]).await });
        }
        for _ in 0..2 * WINDOW {
            let (frame, _, _) = pump.outgoing.recv().await.unwrap();
            if let Ok(Some(Frame::Piece { channel: 2, .. })) = Frame::decode(&frame) {
                return;
            }
        }
        panic!("the short message waits for the long one");
    }
}
