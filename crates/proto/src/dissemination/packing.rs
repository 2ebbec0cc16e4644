//! Chooses the shortest form for the packets of a link, and learns how many updates fit into one.

use crate::limits::{BATCH_BYTES_MAX, BATCH_UPDATES_MAX};
use crate::wire::batch::PackedFrames;
use crate::wire::frame::Frames;

/// What the settings allow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Packing {
    #[default]
    Plain,
    /// Entries share what they have in common.
    Shared,
    /// Long packets are compressed as well.
    Compressed,
}

#[derive(Debug, Default)]
pub(super) struct Packer {
    packing: Packing,
    /// The plain bytes that would have filled a recent packet.
    capacity: usize,
    /// So many long packets are not compressed, because the last attempt did not pay.
    pause: u8,
}

impl Packer {
    pub(super) fn set_packing(&mut self, packing: Packing) {
        if packing != self.packing {
            *self = Packer { packing, ..Packer::default() };
        }
    }

    /// The plain bytes that probably fit into `room`.
    pub(super) fn capacity(&self, room: usize) -> usize {
        self.capacity.max(room)
    }

    pub(super) fn updates_max(&self) -> usize {
        if self.packing == Packing::Plain { usize::MAX } else { BATCH_UPDATES_MAX }
    }

    /// Replaces all frames after the first by a batch, if that is shorter.
    pub(super) fn shorten(&mut self, packet: &mut Vec<u8>, updates: usize) {
        let is_in_limits = (PACKED_FROM_BYTES..=BATCH_BYTES_MAX).contains(&packet.len())
            && updates <= BATCH_UPDATES_MAX;
        if self.packing == Packing::Plain || !is_in_limits {
            return;
        }

        let mut frames = Frames::new(packet);
        frames.next();
        let plain_bytes = frames.rest().len();
        let mut batch = PackedFrames::new(frames.rest()).expect("parcels hold whole frames");

        // Compression would delay a lone update, and save no packet.
        if self.packing == Packing::Compressed && updates > 1 && batch.is_long() {
            if self.pause > 0 {
                self.pause -= 1;
            } else if !batch.compress() {
                self.pause = PAUSE_PACKETS;
            }
        }

        let mut packed = Vec::new();
        batch.put(&mut packed);
        if packed.len() < plain_bytes {
            packet.truncate(packet.len() - plain_bytes);
            packet.extend(packed);
        }
    }

    /// Notes that updates of `plain` bytes have taken `packed` bytes.
    pub(super) fn learn(&mut self, plain: usize, packed: usize, room: usize) {
        // The margin makes it rare that a packet has to be packed twice.
        let capacity = (plain * (room - room / 16) / packed).min(BATCH_BYTES_MAX);

        // A short packet packs worse than a full one, so it is no reason to expect less.
        if self.packing != Packing::Plain && (packed > room || capacity > self.capacity) {
            self.capacity = capacity;
        }
    }
}

/// A shorter packet has hardly anything that repeats.
const PACKED_FROM_BYTES: usize = 192;
const PAUSE_PACKETS: u8 = 32;
