//! The sender and the receiver of a lasting stream. An error in one closes both.

use std::future::poll_fn;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tidings_proto::flow::transfer::{REPORT_INTERVAL, TransferDeadline};
use tokio::io::ReadBuf;
use tokio::time::{Instant, timeout_at};

use super::framing::{Codec, Decoder, Encoder};
use super::peer::StreamPeer;
use super::socket::Socket;

pub(crate) struct Sender {
    socket: Arc<Socket>,
    encoder: Encoder,
    /// A call has begun to write and has not finished, so a message may be cut off.
    writing: bool,
}

pub(crate) struct Receiver {
    socket: Arc<Socket>,
    addr: SocketAddr,
    peer: StreamPeer,
    lane: u8,
    decoder: Decoder,
    unfinished: Option<UnfinishedMessage>,
}

struct UnfinishedMessage {
    began: Instant,
    reported: Instant,
    deadline: TransferDeadline,
}

pub(super) fn split(
    socket: Arc<Socket>,
    addr: SocketAddr,
    peer: StreamPeer,
    lane: u8,
    Codec { encoder, decoder }: Codec,
) -> (Sender, Receiver) {
    let sender = Sender { socket: socket.clone(), encoder, writing: false };
    (sender, Receiver { socket, addr, peer, lane, decoder, unfinished: None })
}

impl Sender {
    /// Sends all messages with one write, if the system takes that much. After a cancelled call,
    /// the next one fails.
    pub(crate) async fn send(&mut self, messages: &[Vec<u8>]) -> io::Result<()> {
        if std::mem::replace(&mut self.writing, true) {
            self.socket.close();
        }
        self.write(messages).await.inspect_err(|_| self.socket.close())?;
        self.writing = false;
        Ok(())
    }

    async fn write(&mut self, messages: &[Vec<u8>]) -> io::Result<()> {
        let bytes = self.encoder.encode(messages)?;
        let mut rest = &bytes[..];
        while !rest.is_empty() {
            match poll_fn(|cx| self.socket.poll_write(cx, rest)).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => rest = &rest[written..],
            }
        }
        poll_fn(|cx| self.socket.poll_flush(cx)).await
    }
}

impl Receiver {
    pub(crate) fn addr(&self) -> SocketAddr {
        self.addr
    }

    #[cfg_attr(not(feature = "store"), allow(dead_code))]
    pub(crate) fn lane(&self) -> u8 {
        self.lane
    }

    pub(crate) fn peer(&self) -> StreamPeer {
        self.peer.clone()
    }

    /// Lets the runtime of the caller wait for the stream. Call it before either half is used.
    #[cfg(feature = "store")]
    pub(crate) fn move_here(&self) -> io::Result<()> {
        self.socket.move_here()
    }

    /// The next message. The end of the stream is an error, because nothing proves who ended it. A
    /// cancelled call loses nothing.
    pub(crate) async fn receive(&mut self) -> io::Result<Vec<u8>> {
        loop {
            if let Some(message) = self.advance().await? {
                return Ok(message);
            }
        }
    }

    /// As [`Receiver::receive`], but returns `None` a few times a second while a slow message is
    /// arriving. So a timeout around this call measures silence, and not the length of a message.
    pub(crate) async fn advance(&mut self) -> io::Result<Option<Vec<u8>>> {
        self.read().await.inspect_err(|_| self.socket.close())
    }

    async fn read(&mut self) -> io::Result<Option<Vec<u8>>> {
        // What was buffered under a key that is removed by now must not be delivered.
        self.socket.check_open()?;
        let mut has_grown = false;
        loop {
            if let Some(message) = self.decoder.next()? {
                self.unfinished = None;
                return Ok(Some(message));
            }
            if self.decoder.is_empty() {
                poll_fn(|cx| self.poll_fill(cx)).await?;
                continue;
            }

            let now = Instant::now();
            let message = self.unfinished.get_or_insert(UnfinishedMessage {
                began: now,
                reported: now,
                deadline: TransferDeadline::new(STALL_LIMIT),
            });
            if has_grown && now >= message.reported + REPORT_INTERVAL {
                message.reported = now;
                return Ok(None);
            }

            let deadline = message.began + message.deadline.at();
            timeout_at(deadline, poll_fn(|cx| self.poll_fill(cx))).await??;
            has_grown = true;
        }
    }

    /// Reads all that has arrived with one system call. The buffer is on the stack, so that waiting
    /// costs no memory.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut space = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut space);
        ready!(self.socket.poll_read(cx, &mut buffer))?;
        if buffer.filled().is_empty() {
            return Poll::Ready(Err(io::ErrorKind::UnexpectedEof.into()));
        }
        self.decoder.extend(buffer.filled());
        if let Some(message) = &mut self.unfinished {
            message.deadline.on_bytes(buffer.filled().len(), message.began.elapsed());
        }
        Poll::Ready(Ok(()))
    }
}

const READ_BYTES: usize = 64 * 1024;
/// A peer that stops for this long in the middle of a message, or is too slow, loses its stream.
pub(super) const STALL_LIMIT: Duration = Duration::from_secs(30);
