//! The loop's work for datagrams: it receives and sends them.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use tidings_proto::Now;
use tidings_proto::io::Input;

use super::Driver;

impl Driver {
    pub(super) fn poll_datagrams(&mut self, cx: &mut Context<'_>) -> bool {
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut errors = 0;
        let mut busy = false;
        for _ in 0..DATAGRAMS_PER_TURN {
            match self.datagrams.poll_receive(cx, &mut buffer) {
                Poll::Pending => break,
                Poll::Ready(Ok((_, from))) if !self.admits_address(from) => {}
                Poll::Ready(Ok((len, from))) => self.on_datagram(from, &mut buffer[..len]),
                Poll::Ready(Err(error)) => {
                    // Single errors are normal: they are how UDP reports a closed port.
                    tracing::trace!("a datagram came back: {error}");
                    errors += 1;
                    if errors == DATAGRAMS_PER_TURN {
                        self.network_log.warn(format_args!("cannot receive datagrams: {error}"));
                    }
                }
            }
            busy = true;
        }
        self.buffer = buffer;
        busy
    }

    pub(super) fn poll_refused(&mut self, cx: &mut Context<'_>) -> bool {
        let mut busy = false;
        for _ in 0..DATAGRAMS_PER_TURN {
            let Poll::Ready(to) = self.datagrams.poll_refused(cx) else { break };
            busy = true;
            self.feed(Input::Unreachable { to });
        }
        busy
    }

    pub(super) fn send(&mut self, to: SocketAddr, bytes: &[u8], range: Range<usize>, now: Now) {
        if self.callers.left.is_some() || !self.admits_address(to) {
            return;
        }
        let mut send = |packet: &[u8]| {
            let Err(e) = self.datagrams.send(packet, to) else { return };
            let full = e.kind() == std::io::ErrorKind::WouldBlock;
            let counter = if full { &self.losses.sends_full } else { &self.losses.sends_failed };
            counter.fetch_add(1, Ordering::Relaxed);
            tracing::debug!(%to, "datagram not sent: {e}");
        };
        match &mut self.senders {
            None => send(self.security.protect(bytes, range)),
            Some(it) => {
                it.datagrams.protect(&self.security, (&bytes[range], to), now.wall_ms, send);
            }
        }
    }
}

const DATAGRAMS_PER_TURN: usize = 64;
