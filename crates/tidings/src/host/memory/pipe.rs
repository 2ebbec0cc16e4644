//! Connections between machines of the network in memory.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Instant, Sleep};

use super::machine::poll_at;
use super::{Network, RETRANSMITTED_AFTER};
use crate::mutex::locked;

/// One end of a connection.
#[derive(Debug)]
pub(crate) struct Pipe {
    network: Network,
    here: usize,
    there: usize,
    incoming: Arc<Mutex<Flow>>,
    outgoing: Arc<Mutex<Flow>>,
    /// Wakes the reader when the next bytes arrive.
    arrival: Option<Pin<Box<Sleep>>>,
    /// How many of the next bytes have had their turn at a narrow link.
    admitted: Option<usize>,
}

/// The bytes on their way in one direction.
#[derive(Debug, Default)]
struct Flow {
    /// Each part with the time of its arrival. An empty part is the end.
    parts: VecDeque<(Instant, Vec<u8>)>,
    reader: Option<Waker>,
    ended: bool,
}

/// A connection between two machines.
pub(super) fn connect(network: &Network, from: usize, to: usize) -> (Pipe, Pipe) {
    let (there, back) = (Arc::default(), Arc::default());
    let pipe = |here, there, incoming: &Arc<_>, outgoing: &Arc<_>| Pipe {
        network: network.clone(),
        here,
        there,
        incoming: Arc::clone(incoming),
        outgoing: Arc::clone(outgoing),
        arrival: None,
        admitted: None,
    };
    (pipe(from, to, &back, &there), pipe(to, from, &there, &back))
}

impl Flow {
    /// Parts arrive in the order in which they were sent.
    fn push(&mut self, arrives: Instant, bytes: Vec<u8>) {
        let last = self.parts.back().map_or(arrives, |(last, _)| *last);
        self.parts.push_back((arrives.max(last), bytes));
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    fn end(&mut self) {
        if !std::mem::replace(&mut self.ended, true) {
            self.push(Instant::now(), Vec::new());
        }
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        loop {
            let now = Instant::now();
            let mut network = this.network.lock();
            let connected = network.connects(this.there, this.here);
            let mut flow = locked(&this.incoming);
            let Some((arrives, bytes)) = flow.parts.front_mut() else {
                flow.reader = Some(cx.waker().clone());
                return Poll::Pending;
            };
            if *arrives <= now && !connected {
                *arrives = now + RETRANSMITTED_AFTER;
            }
            let segment = bytes.len().min(buffer.remaining()).min(SEGMENT_BYTES);
            if *arrives <= now
                && this.admitted.is_none()
                && let Some(passed) = network.pass_narrow_link(this.here, segment)
            {
                *arrives = passed;
                this.admitted = Some(segment);
            }
            drop(network);

            if *arrives <= now {
                let read = this.admitted.take().unwrap_or(bytes.len()).min(buffer.remaining());
                buffer.put_slice(&bytes[..read]);
                bytes.drain(..read);
                if bytes.is_empty() && read > 0 {
                    flow.parts.pop_front();
                }
                return Poll::Ready(Ok(()));
            }
            let arrives = *arrives;
            drop(flow);
            ready!(poll_at(&mut this.arrival, arrives, cx));
        }
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if !bytes.is_empty() {
            let arrives = Instant::now() + self.network.lock().draw_stream_delay();
            locked(&self.outgoing).push(arrives, bytes.to_vec());
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        locked(&self.outgoing).end();
        Poll::Ready(Ok(()))
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        locked(&self.outgoing).end();
    }
}

/// Streams take turns at a narrow link with so many bytes.
const SEGMENT_BYTES: usize = 2048;
