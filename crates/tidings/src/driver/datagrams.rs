//! The loop's work for datagrams: it receives and sends them.

use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};

use tidings_proto::io::Input;
use tidings_proto::limits::BACKLOG_BYTES_MAX;
use tidings_proto::node::backlog::{Backlog, Lane};
use tidings_proto::{NodeId, Now, Time};

use super::Driver;

/// The datagrams that were read and checked, but for which the core has had no time yet.
#[derive(Default)]
pub(super) struct WaitingDatagrams {
    backlog: Backlog<WaitingDatagram>,
    bytes: usize,
}

struct WaitingDatagram {
    from: SocketAddr,
    sender: Option<NodeId>,
    packet: Box<[u8]>,
}

impl WaitingDatagrams {
    pub(super) fn is_empty(&self) -> bool {
        self.backlog.is_empty()
    }

    /// Returns false if there is no room.
    fn push(&mut self, datagram: WaitingDatagram) -> bool {
        let lane = Lane::of(&datagram.packet);
        let room = match lane {
            Lane::Urgent => BACKLOG_BYTES_MAX + BACKLOG_BYTES_MAX / 8,
            Lane::Ordinary => BACKLOG_BYTES_MAX,
        };
        if self.bytes + datagram.bytes() > room {
            return false;
        }

        self.bytes += datagram.bytes();
        self.backlog.push(datagram, lane);
        true
    }

    fn pop(&mut self, now: Time) -> Option<WaitingDatagram> {
        let datagram = self.backlog.pop(now)?;
        self.bytes -= datagram.bytes();
        Some(datagram)
    }
}

impl WaitingDatagram {
    fn bytes(&self) -> usize {
        size_of::<WaitingDatagram>() + self.packet.len()
    }
}

impl Driver {
    /// An overloaded node reads datagrams faster than it handles them, because the probes among them
    /// could not overtake in the socket.
    pub(super) fn poll_datagrams(&mut self, cx: &mut Context<'_>) -> bool {
        let had_backlog = !self.waiting.is_empty();
        let mut buffer = std::mem::take(&mut self.buffer);
        let mut errors = 0;
        let mut busy = had_backlog;
        for number in 0..READS_PER_TURN {
            match self.datagrams.poll_receive(cx, &mut buffer) {
                Poll::Pending => break,
                Poll::Ready(Ok((_, from))) if !self.admits_address(from) => {}
                Poll::Ready(Ok((len, from))) if had_backlog || number >= DATAGRAMS_PER_TURN => {
                    self.defer_datagram(from, &mut buffer[..len]);
                }
                Poll::Ready(Ok((len, from))) => {
                    if let Some((sender, packet)) = self.check_datagram(from, &mut buffer[..len]) {
                        self.feed_datagram(from, sender, packet);
                    }
                }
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

        if had_backlog {
            self.feed_waiting_datagrams();
        }
        busy
    }

    fn defer_datagram(&mut self, from: SocketAddr, datagram: &mut [u8]) {
        let Some((sender, packet)) = self.check_datagram(from, datagram) else { return };
        if !self.waiting.push(WaitingDatagram { from, sender, packet: packet.into() }) {
            self.losses.overloaded.fetch_add(1, Ordering::Relaxed);
            self.network_log.warn(format_args!(
                "dropping datagrams, because this node cannot keep up; give it more CPU time"
            ));
        }
    }

    fn feed_waiting_datagrams(&mut self) {
        for _ in 0..WAITING_PER_TURN {
            let Some(datagram) = self.waiting.pop(self.clock.mono()) else { return };
            self.feed_datagram(datagram.from, datagram.sender, &datagram.packet);
        }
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
/// tokio lets a task use its sockets and channels 128 times before it has to yield. The rest is for
/// the other sources.
const READS_PER_TURN: usize = 96;
const WAITING_PER_TURN: usize = READS_PER_TURN / 3;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tidings_proto::wire::frame::{kind, put_frame};
    use tidings_proto::wire::packet::HEADER_BYTES;

    use super::*;

    fn datagram(frame: u8) -> WaitingDatagram {
        let mut packet = vec![0; HEADER_BYTES];
        put_frame(&mut packet, frame, |body| body.extend([0; 1000]));
        let from = SocketAddr::from(([127, 0, 0, 1], 7946));
        WaitingDatagram { from, sender: None, packet: packet.into() }
    }

    #[test]
    fn a_full_backlog_still_takes_probes_and_serves_them_first() {
        let mut waiting = WaitingDatagrams::default();
        let taken = (0..10_000).take_while(|_| waiting.push(datagram(kind::HANDOVER))).count();
        assert_eq!(taken, BACKLOG_BYTES_MAX / datagram(kind::HANDOVER).bytes());
        assert!(waiting.push(datagram(kind::PING)));

        let mut next_frame = |now| waiting.pop(now).map(|datagram| datagram.packet[HEADER_BYTES]);
        assert_eq!(next_frame(Time::ZERO), Some(kind::HANDOVER));
        let later = Time::ZERO + Duration::from_secs(1);
        assert_eq!(next_frame(later), Some(kind::PING));

        assert_eq!(std::iter::from_fn(|| next_frame(later)).count(), taken - 1);
        assert_eq!(waiting.bytes, 0);
    }
}
