//! A stream of bytes between two nodes, from any transport.

use std::any::Any;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::{fmt, io};

use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;

use super::meter::Meter;
use super::sockets;

/// Carries bytes in both directions, in order and without loss, as a TCP connection does.
///
/// - **Writes** may be buffered, because the node flushes after each message. Send them at once
///   then; with TCP, set `TCP_NODELAY` at both ends.
/// - **After a shutdown**, the peer reads all bytes and then the end of the stream, even if the
///   stream is dropped at once. The node never reads after its own shutdown.
/// - **After a drop**, the peer's read ends, with or without an error.
/// - **Streams are independent.** One whose reader has stopped must not hold up the others.
/// - **Some stay open for days**, and are often idle. If the peer's host vanishes, let them fail
///   within about 30 seconds, for example with keepalives, or they keep their resources.
pub struct Stream {
    inner: Box<dyn Duplex>,
    meter: Option<Meter>,
}

trait Duplex: AsyncRead + AsyncWrite + Any + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Any + Send + Unpin> Duplex for T {}

impl Stream {
    /// Wraps a stream. [`tokio::io::join`] makes one from a reader and a writer.
    ///
    /// If it is a plain [`TcpStream`] that stays open, the node sets its keepalives.
    pub fn new(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Stream {
        Stream { inner: Box::new(stream), meter: None }
    }

    /// Counts the bytes from now on, or stops that.
    pub(crate) fn set_meter(&mut self, meter: Option<Meter>) {
        self.meter = meter;
    }

    /// Writes a whole message, and leaves none of it in a buffer.
    pub(crate) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        if message.len() > sockets::UNSENT_BYTES_MAX
            && let Some(socket) = self.as_tcp()
        {
            sockets::limit_unsent(socket);
        }

        self.write_all(message).await?;
        self.flush().await
    }

    /// Prepares the stream to stay open.
    pub(crate) fn make_lasting(&self) -> io::Result<()> {
        self.as_tcp().map_or(Ok(()), sockets::make_lasting)
    }

    /// Lets the runtime of the caller wait for a socket from now on. Other streams work from any
    /// runtime too, at the cost of waking another thread.
    #[cfg(feature = "store")]
    pub(crate) fn move_here(self) -> io::Result<Stream> {
        if self.as_tcp().is_none() {
            return Ok(self);
        }

        let stream: Box<dyn Any> = self.inner;
        let socket = stream.downcast::<TcpStream>().expect("checked above");
        TcpStream::from_std(socket.into_std()?).map(Stream::new)
    }

    pub(crate) fn as_tcp(&self) -> Option<&TcpStream> {
        let stream: &dyn Any = &*self.inner;
        stream.downcast_ref()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.inner).poll_read(cx, buffer))?;
        if let Some(meter) = &self.meter {
            meter.on_received(buffer.filled().len() - before);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.inner).poll_write(cx, bytes))?;
        if let Some(meter) = &self.meter {
            meter.on_sent(written);
        }
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}

impl fmt::Debug for Stream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stream").finish_non_exhaustive()
    }
}
