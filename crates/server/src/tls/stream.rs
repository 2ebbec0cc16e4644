//! The connection of a client, with or without TLS.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::outbound;

/// With TLS, what is written may wait in a buffer until it is flushed.
pub struct Stream {
    inner: Box<dyn outbound::Stream>,
    secured: Option<Secured>,
}

/// Says that a client uses TLS.
#[derive(Clone, Debug, Default)]
pub struct Secured {
    /// The subject of its verified certificate, such as `CN=web-1,O=Example`. It gives no rights.
    pub subject: Option<Arc<str>>,
}

impl Stream {
    /// A connection without TLS: a socket, or in tests a stream in memory.
    pub fn plain(inner: impl outbound::Stream + 'static) -> Stream {
        Stream::new(inner, None)
    }

    pub(super) fn new(inner: impl outbound::Stream + 'static, secured: Option<Secured>) -> Stream {
        Stream { inner: Box::new(inner), secured }
    }

    /// `None` on a plain port.
    pub fn secured(&self) -> Option<Secured> {
        self.secured.clone()
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_read(cx, buf)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }
}
