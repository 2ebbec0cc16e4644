//! Where a key belongs: its slot as in Redis Cluster, its partition, and its position in the slot.

use std::ops::Range;
use std::sync::LazyLock;

use tidings_proto::base::hash::HashKey;
use tidings_proto::wire::record::{DecodeError, Decoded, Reader, Wire};

pub const SLOTS: u16 = 16_384;
pub const PARTITIONS: usize = 1024;
pub const PARTITION_SLOTS: usize = SLOTS as usize / PARTITIONS;

/// The slot of a key. If a part of the key is in braces, only that part counts.
pub fn slot_of(key: &[u8]) -> u16 {
    let tag = key.iter().position(|&byte| byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        Some(&rest[..rest.iter().position(|&byte| byte == b'}')?])
    });
    crc16(tag.filter(|tag| !tag.is_empty()).unwrap_or(key)) % SLOTS
}

/// Sixteen consecutive slots, which have the same owners.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition(u16);

impl Partition {
    pub fn of(key: &[u8]) -> Partition {
        Partition::of_slot(slot_of(key))
    }

    pub fn of_slot(slot: u16) -> Partition {
        Partition(slot % SLOTS / PARTITION_SLOTS as u16)
    }

    pub fn all() -> impl Iterator<Item = Partition> + Clone {
        (0..PARTITIONS as u16).map(Partition)
    }

    pub fn index(self) -> usize {
        usize::from(self.0)
    }

    pub fn slots(self) -> Range<u16> {
        let first = self.0 * PARTITION_SLOTS as u16;
        first..first + PARTITION_SLOTS as u16
    }

    pub fn positions(self) -> Range<Position> {
        Position::first_of(self.slots().start)..Position::first_of(self.slots().end)
    }
}

/// The place of a key in the order of all keys: its slot, and 32 bits of its hash. So a number can
/// be the cursor of a scan, and cut a slot of any size into pages. Keys can share a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub u64);

impl Position {
    /// After all keys.
    pub const END: Position = Position::first_of(SLOTS);

    pub fn of(key: &[u8]) -> Position {
        Position(Position::first_of(slot_of(key)).0 | u64::from(hash(&[key]) as u32))
    }

    pub const fn first_of(slot: u16) -> Position {
        Position((slot as u64) << 32)
    }

    pub fn slot(self) -> u16 {
        (self.0 >> 32) as u16
    }

    pub fn partition(self) -> Partition {
        Partition::of_slot(self.slot())
    }

    pub(crate) fn key_hash(self) -> u32 {
        self.0 as u32
    }
}

/// The hash of keys and records. It decides the order on disk, so it is the same in every cluster.
pub(crate) fn hash(parts: &[&[u8]]) -> u128 {
    static KEY: LazyLock<HashKey> =
        LazyLock::new(|| HashKey::for_cluster("tidings store, format 1"));
    KEY.wide(0, parts)
}

impl Wire for Partition {
    fn put(&self, out: &mut Vec<u8>) {
        u64::from(self.0).put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Partition> {
        let index = Some(u64::read(from)?).filter(|&index| index < PARTITIONS as u64);
        index.map(|index| Partition(index as u16)).ok_or(DecodeError::Invalid("a partition"))
    }
}

impl Wire for Position {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Position> {
        let position = Position(u64::read(from)?);
        (position <= Position::END).then_some(position).ok_or(DecodeError::Invalid("a position"))
    }
}

fn crc16(bytes: &[u8]) -> u16 {
    type Sliced = crc::Crc<u16, crc::Table<16>>;
    static XMODEM: Sliced = Sliced::new(&crc::CRC_16_XMODEM);
    XMODEM.checksum(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis_cluster() {
        assert_eq!(slot_of(b"123456789"), 0x31c3);
        assert_eq!(slot_of(b"foo"), 12182);
        assert_eq!(slot_of(b"{foo}.bar{x}"), 12182);
        assert_eq!(slot_of(b"a{{foo}}"), slot_of(b"{foo"));
        assert_eq!(slot_of(b"{}{foo}"), crc16(b"{}{foo}") % SLOTS);
    }

    #[test]
    fn a_position_lies_in_the_partition_of_its_key() {
        for key in (0..5000).map(|number| format!("key:{number}").into_bytes()) {
            let (position, partition) = (Position::of(&key), Partition::of(&key));
            assert!(partition.positions().contains(&position) && position.partition() == partition);
        }
    }
}
