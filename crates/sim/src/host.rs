//! A simulated host: an address, a clock, a disk, an inbox and at most one process.

use std::net::SocketAddr;
use std::ops::{AddAssign, Sub};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::io::{RequestError, Stats};
use tidings_proto::node::backlog::{Backlog, Lane};
use tidings_proto::node::renewal::Renewal;
use tidings_proto::trust::Trust;
use tidings_proto::{Config, Node, NodeId, Time, Tuner};

use crate::clock::Clock;
use crate::disk::{Disk, Outcome};
use crate::signing::Seal;

/// Datagrams and payload bytes that a host sent and received.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    pub datagrams_sent: u64,
    pub datagrams_received: u64,
    pub bytes_sent: u64,
    pub bytes_received: u64,
    pub stream_bytes_sent: u64,
    pub stream_bytes_received: u64,
    pub requests_sent: u64,
    /// The requests that it has answered, and the bytes of those responses.
    pub requests_served: u64,
    pub bytes_served: u64,
    /// The bytes sent to hosts in other places.
    pub bytes_far: u64,
    pub datagrams_far: u64,
}

impl Sub for Traffic {
    type Output = Traffic;
    fn sub(self, earlier: Traffic) -> Traffic {
        Traffic {
            datagrams_sent: self.datagrams_sent - earlier.datagrams_sent,
            datagrams_received: self.datagrams_received - earlier.datagrams_received,
            bytes_sent: self.bytes_sent - earlier.bytes_sent,
            bytes_received: self.bytes_received - earlier.bytes_received,
            stream_bytes_sent: self.stream_bytes_sent - earlier.stream_bytes_sent,
            stream_bytes_received: self.stream_bytes_received - earlier.stream_bytes_received,
            requests_sent: self.requests_sent - earlier.requests_sent,
            requests_served: self.requests_served - earlier.requests_served,
            bytes_served: self.bytes_served - earlier.bytes_served,
            bytes_far: self.bytes_far - earlier.bytes_far,
            datagrams_far: self.datagrams_far - earlier.datagrams_far,
        }
    }
}

/// Sent bytes by purpose, and duplicate updates, summed over all processes of a host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BytesSent {
    pub bytes: [u64; BytesSent::CAUSES.len()],
    pub updates_sent: u64,
    pub duplicates: u64,
    pub bytes_duplicate: u64,
}

impl BytesSent {
    /// The purposes, in the order of `bytes`.
    pub const CAUSES: [&str; 11] = [
        "probe",
        "repeat",
        "heartbeats",
        "gossip",
        "join",
        "receipts",
        "aggregates",
        "digest",
        "sketch",
        "delta",
        "pull",
    ];

    pub(crate) fn of(stats: &Stats) -> BytesSent {
        let s = stats;
        BytesSent {
            bytes: [
                s.bytes_probe,
                s.bytes_repeat,
                s.bytes_heartbeats,
                s.bytes_gossip,
                s.bytes_join,
                s.bytes_receipts,
                s.bytes_aggregates,
                s.bytes_digest,
                s.bytes_sketch,
                s.bytes_delta,
                s.bytes_pull,
            ],
            updates_sent: s.accusations_sent
                + s.member_updates_sent
                + s.entry_updates_sent
                + s.event_updates_sent,
            duplicates: s.updates_duplicate + s.entries_stale + s.events_duplicate,
            bytes_duplicate: s.bytes_duplicate,
        }
    }

    pub fn total(&self) -> u64 {
        self.bytes.iter().sum()
    }
}

impl AddAssign for BytesSent {
    fn add_assign(&mut self, other: BytesSent) {
        self.bytes.iter_mut().zip(other.bytes).for_each(|(a, b)| *a += b);
        self.updates_sent += other.updates_sent;
        self.duplicates += other.duplicates;
        self.bytes_duplicate += other.bytes_duplicate;
    }
}

/// An input that waits because the process is stopped or slow.
#[derive(Debug)]
pub(crate) enum Waiting {
    Datagram { from: SocketAddr, seal: Option<Box<Seal>>, bytes: Arc<[u8]> },
    Unreachable { to: SocketAddr },
    Request { call: u64, from: SocketAddr, sender: Option<NodeId>, bytes: Arc<[u8]> },
    Response { id: u64, from: SocketAddr, result: Result<Arc<[u8]>, RequestError> },
    CertificateRefused { id: u64 },
    Disk(Outcome),
    Tick,
}

/// What a small datagram costs in a Linux socket buffer besides its payload.
const SOCKET_OVERHEAD_BYTES: usize = 704;

#[derive(Debug, Default)]
pub(crate) struct Inbox {
    waiting: Backlog<Waiting>,
    datagram_bytes: usize,
}

impl Inbox {
    /// Queues an input, in the order of the library. If the socket buffer is full, a new datagram is dropped.
    pub(crate) fn push(&mut self, input: Waiting, bytes_max: usize) {
        let mut lane = Lane::Ordinary;
        if let Waiting::Datagram { bytes, .. } = &input {
            let cost = bytes.len() + SOCKET_OVERHEAD_BYTES;
            if self.datagram_bytes + cost > bytes_max {
                return;
            }
            self.datagram_bytes += cost;
            lane = Lane::of(bytes);
        }
        self.waiting.push(input, lane);
    }

    pub(crate) fn pop(&mut self, now: Time) -> Option<Waiting> {
        let input = self.waiting.pop(now)?;
        if let Waiting::Datagram { bytes, .. } = &input {
            self.datagram_bytes -= bytes.len() + SOCKET_OVERHEAD_BYTES;
        }
        Some(input)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.waiting = Backlog::default();
        self.datagram_bytes = 0;
    }
}

pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) addr: SocketAddr,
    pub(crate) config: Config,
    pub(crate) tags: Vec<(String, String)>,
    /// `None` if signatures are off.
    pub(crate) trust: Option<Trust>,
    /// Whether the signed documents of others are taken out of what it sends.
    pub(crate) withholds: bool,
    pub(crate) id: NodeId,
    /// The boot number of the next process.
    pub(crate) boot: u64,
    pub(crate) replaces: Option<NodeId>,
    /// Whether no process has used this identity yet.
    pub(crate) fresh: bool,
    /// Where processes of this host join after a restart.
    pub(crate) join: Vec<SocketAddr>,
    pub(crate) node: Option<Node>,
    pub(crate) tuner: Tuner,
    pub(crate) renewal: Renewal,
    /// The number of processes so far. Events that were scheduled for an earlier process are
    /// ignored.
    pub(crate) life: u64,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    pub(crate) inbox: Inbox,
    /// Set while the process is stopped or its machine suspended.
    pub(crate) paused: Option<Paused>,
    /// How long the process takes for each input. Zero means no time.
    pub(crate) service: Duration,
    /// When the process last started, continued after a stop, or changed its service time.
    pub(crate) steady_since: Time,
    /// When the start of the process was complete. It answers nobody before its first commit.
    pub(crate) started: Time,
    pub(crate) serving: bool,
    /// Whether a tick is in the inbox.
    pub(crate) tick_waiting: bool,
    /// The time of the earliest scheduled wake-up.
    pub(crate) wake_at: Time,
    /// How often the process was woken at the current instant. A large number means that its
    /// deadline does not advance.
    pub(crate) wakes_at_instant: (Time, u32),
    pub(crate) traffic: Traffic,
    /// Counters of earlier processes.
    pub(crate) spent: BytesSent,
    pub(crate) largest_datagram: usize,
    /// When any host first sent a datagram to this one since [`World::await_send_to`].
    ///
    /// [`World::await_send_to`]: crate::World::await_send_to
    pub(crate) first_sent_to: Option<Time>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Paused {
    pub(crate) since: Time,
    pub(crate) suspended: bool,
}

impl Host {
    pub(crate) fn queues_input(&self) -> bool {
        self.paused.is_some() || !self.service.is_zero() || !self.inbox.is_empty()
    }

    pub(crate) fn running(&self) -> bool {
        self.node.is_some() && self.paused.is_none()
    }
}
