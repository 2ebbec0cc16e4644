//! Keeps packets for replay: those that arrive at chosen hosts, or the last ones of the whole
//! world.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::firewall::Hosts;
use crate::world::World;

/// The last packets that arrived at the chosen hosts.
#[derive(Debug, Default)]
pub(crate) struct Tap {
    at: Hosts,
    kept: VecDeque<Arc<[u8]>>,
}

/// A packet that was sent.
#[derive(Clone, Debug)]
pub struct Packet {
    pub host: usize,
    /// Whether this is a request over a stream rather than a datagram.
    pub stream: bool,
    pub bytes: Arc<[u8]>,
}

const KEPT_MAX: usize = 1000;

impl Tap {
    pub(crate) fn datagram(&mut self, to: usize, bytes: &Arc<[u8]>) {
        if self.at.contains(to) {
            if self.kept.len() == KEPT_MAX {
                self.kept.pop_front();
            }
            self.kept.push_back(Arc::clone(bytes));
        }
    }
}

impl World {
    pub(crate) fn keep_packet(&mut self, host: usize, stream: bool, bytes: &Arc<[u8]>) {
        let most = self.config.packets_kept;
        if most > 0 {
            self.sent.truncate(most - 1);
            self.sent.push_front(Packet { host, stream, bytes: Arc::clone(bytes) });
        }
    }

    /// The last packets that any host sent, newest first.
    /// [`WorldConfig::packets_kept`](crate::WorldConfig::packets_kept) limits their number.
    pub fn sent_last(&self) -> impl Iterator<Item = &Packet> {
        self.sent.iter()
    }

    /// Starts to record the datagrams that arrive at these hosts. An empty set stops the recording.
    pub fn record_packets_at(&mut self, hosts: Hosts) {
        let kept = self.tap.take().map_or(VecDeque::new(), |tap| tap.kept);
        self.tap = (!hosts.is_empty()).then_some(Tap { at: hosts, kept });
    }

    /// The recorded datagrams, oldest first.
    pub fn recorded_packets(&self) -> impl ExactSizeIterator<Item = &Arc<[u8]>> {
        static NOTHING: VecDeque<Arc<[u8]>> = VecDeque::new();
        self.tap.as_ref().map_or(&NOTHING, |tap| &tap.kept).iter()
    }

    /// Sends a forged datagram through the network from `host`.
    pub fn forge(&mut self, host: usize, to: usize, bytes: Arc<[u8]>) {
        self.transmit(host, self.hosts[to].addr, None, bytes);
    }
}
