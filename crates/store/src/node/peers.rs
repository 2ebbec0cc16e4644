//! The other nodes: how well they answer, and the packets for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::flow::transfer::STALL_MAX;
use tidings_proto::wire::record::Wire;

use crate::io::Output;
use crate::limits::PACKET_BYTES_MAX;
use crate::message::{self, Message};

pub(crate) struct Peers {
    name: Arc<str>,
    health: BTreeMap<Arc<str>, Health>,
    packets: BTreeMap<Arc<str>, Vec<u8>>,
    full: Vec<Output>,
    /// The nodes that have been sent the ring of this epoch since that time.
    informed: (u64, Time, BTreeSet<Arc<str>>),
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Health {
    /// According to gossip.
    pub(crate) has_failed: bool,
    pub(crate) rtt: Option<Duration>,
    /// How long its last answer took.
    answer_time: Option<Duration>,
    /// An answer is overdue.
    pub(crate) is_slow: bool,
    /// A call has failed shortly before this time.
    silent_until: Time,
    /// A slow transfer in either direction has made progress shortly before this time.
    pub(super) moves_until: Time,
}

/// A packet takes no further message once it has this size.
const PACKET_BYTES: usize = 256 << 10;
const SILENCE: Duration = Duration::from_secs(2);
const RING_PAUSE: Duration = Duration::from_millis(100);

impl Health {
    pub(crate) fn is_down(self, now: Time) -> bool {
        self.has_failed || now < self.silent_until
    }

    /// Gossip's estimate stays too high for a while after a host was frozen, and an answer may have
    /// waited for a disk. So the shorter time counts.
    pub(super) fn round_trip(self) -> Duration {
        self.rtt.unwrap_or_default().min(self.answer_time.unwrap_or(Duration::MAX))
    }
}

impl Peers {
    pub(super) fn new(name: &str) -> Peers {
        let (health, packets, full, informed) = Default::default();
        Peers { name: name.into(), health, packets, full, informed }
    }

    pub(crate) fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub(crate) fn health(&self, name: &str) -> Health {
        self.health.get(name).copied().unwrap_or_default()
    }

    /// Returns whether the node has come back.
    pub(crate) fn learn(&mut self, name: &str, is_alive: bool, rtt: Option<Duration>) -> bool {
        let Some(health) = self.health_mut(name) else { return false };
        let is_back = health.has_failed && is_alive;
        let before = if is_back { Health::default() } else { *health };
        *health = Health { has_failed: !is_alive, rtt, ..before };
        is_back
    }

    pub(crate) fn note_slow(&mut self, name: &str) {
        self.health_mut(name).into_iter().for_each(|health| health.is_slow = true);
    }

    pub(super) fn note_silent(&mut self, name: &str, now: Time) {
        if let Some(health) = self.health_mut(name) {
            (health.is_slow, health.silent_until) = (true, now + SILENCE);
        }
    }

    pub(super) fn note_heard(&mut self, name: &str) {
        if let Some(health) = self.health.get_mut(name) {
            (health.is_slow, health.silent_until) = (false, Time::ZERO);
        }
    }

    /// The sender of a slow packet cannot see its progress, so it gets an empty one as a receipt.
    pub(crate) fn note_arriving(&mut self, name: &str, now: Time) {
        self.note_progress(name, now);
        self.full.push(sending((name.into(), message::begin(&self.name))));
    }

    pub(super) fn note_progress(&mut self, name: &str, now: Time) {
        if let Some(health) = self.health.get_mut(name) {
            health.moves_until = now + STALL_MAX;
        }
    }

    pub(super) fn note_answer_time(&mut self, name: &str, time: Duration) {
        if let Some(health) = self.health.get_mut(name) {
            health.answer_time = Some(time);
        }
    }

    /// Many calls can name an old epoch at once, and one copy of the ring corrects them all.
    pub(super) fn needs_ring(&mut self, name: &Arc<str>, epoch: u64, now: Time) -> bool {
        if self.informed.0 != epoch || now >= self.informed.1 + RING_PAUSE {
            self.informed = (epoch, now, BTreeSet::new());
        }
        self.informed.2.insert(Arc::clone(name))
    }

    /// Returns false if the message is too long for a packet. It would break the link, and so fail
    /// the calls of all other keys.
    pub(super) fn send(&mut self, to: &Arc<str>, message: &Message) -> bool {
        let packet =
            self.packets.entry(Arc::clone(to)).or_insert_with(|| message::begin(&self.name));
        let before = packet.len();
        message.put(packet);
        if packet.len() > PACKET_BYTES_MAX {
            packet.truncate(before);
            return false;
        }

        if packet.len() >= PACKET_BYTES {
            self.full.extend(self.packets.remove_entry(to).map(sending));
        }
        true
    }

    pub(super) fn drain(&mut self, outputs: &mut Vec<Output>) {
        outputs.append(&mut self.full);
        outputs.extend(std::iter::from_fn(|| self.packets.pop_first()).map(sending));
    }

    /// `None` for this node, which always reaches itself.
    fn health_mut(&mut self, name: &str) -> Option<&mut Health> {
        (name != &*self.name).then(|| self.health.entry(name.into()).or_default())
    }
}

fn sending((to, packet): (Arc<str>, Vec<u8>)) -> Output {
    Output::Send { to, packet }
}
