//! A connection that one task reads, another writes, and the node can close at any time.

use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::OwnedSemaphorePermit;

use crate::host::stream::Stream;
use crate::mutex::locked;

/// `None` once it is closed. Closing does not depend on its users, which may be waiting elsewhere.
pub(super) struct Socket(Mutex<Option<Open>>);

/// The bytes of all lasting streams of a node.
#[derive(Default)]
pub(super) struct Traffic {
    pub(super) sent: AtomicU64,
    pub(super) received: AtomicU64,
}

struct Open {
    traffic: Arc<Traffic>,
    connection: Stream,
    reader: Option<Waker>,
    writer: Option<Waker>,
    /// Its place in the budget of its lane, if this node has accepted it.
    _place: Option<OwnedSemaphorePermit>,
}

impl Socket {
    pub(super) fn new(
        connection: Stream,
        place: Option<OwnedSemaphorePermit>,
        traffic: Arc<Traffic>,
    ) -> Arc<Socket> {
        let open = Open { traffic, connection, reader: None, writer: None, _place: place };
        Arc::new(Socket(Mutex::new(Some(open))))
    }

    pub(super) fn check_open(&self) -> io::Result<()> {
        locked(&self.0).as_ref().map(drop).ok_or_else(closed)
    }

    pub(super) fn poll_read(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut open = locked(&self.0);
        let open = open.as_mut().ok_or_else(closed)?;
        let before = buffer.filled().len();
        let read = Pin::new(&mut open.connection).poll_read(cx, buffer);
        let count = buffer.filled().len() - before;
        open.traffic.received.fetch_add(count as u64, Ordering::Relaxed);
        open.reader = read.is_pending().then(|| cx.waker().clone());
        read
    }

    pub(super) fn poll_write(&self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut open = locked(&self.0);
        let open = open.as_mut().ok_or_else(closed)?;
        let written = Pin::new(&mut open.connection).poll_write(cx, bytes);
        if let Poll::Ready(Ok(count)) = written {
            open.traffic.sent.fetch_add(count as u64, Ordering::Relaxed);
        }
        open.writer = written.is_pending().then(|| cx.waker().clone());
        written
    }

    pub(super) fn poll_flush(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut open = locked(&self.0);
        let open = open.as_mut().ok_or_else(closed)?;
        let flushed = Pin::new(&mut open.connection).poll_flush(cx);
        open.writer = flushed.is_pending().then(|| cx.waker().clone());
        flushed
    }

    /// An error closes the connection.
    #[cfg(feature = "store")]
    pub(super) fn move_here(&self) -> io::Result<()> {
        let mut place = locked(&self.0);
        let open = place.take().ok_or_else(closed)?;
        *place = Some(Open { connection: open.connection.move_here()?, ..open });
        Ok(())
    }

    pub(super) fn close(&self) {
        let Some(Open { reader, writer, .. }) = locked(&self.0).take() else { return };
        reader.into_iter().chain(writer).for_each(Waker::wake);
    }
}

pub(super) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionAborted, "this node has closed the stream")
}
