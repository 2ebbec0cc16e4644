//! The format of everything that a node keeps on disk: reserved numbers, entries with their version
//! vector, and members to contact after a restart. The driver only stores bytes.
//!
//! Entries have their own checksum. All other values end with a checksum of four bytes, so a
//! damaged value is never used: neither a version vector that covers writes which were not applied,
//! nor a counter that goes back.

use std::borrow::Borrow;

use crate::base::clocks::VersionVector;
use crate::base::hash::{HashKey, content_address};
use crate::base::id::NodeId;
use crate::base::time::Now;
use crate::limits::{KEYSPACE_BYTES_MAX, MERGED_BYTES_MAX};
use crate::membership::facts::Facts;
use crate::membership::roll::Register;
use crate::membership::seed_history::SeedHistory;
use crate::state::entry::{Entry, READABLE};
use crate::state::epochs::Epochs;
use crate::state::store::Store;
use crate::wire::codec::{Decoded, Reader, below_max, put_id, put_u32, put_u64, put_varint};

pub(super) const RESERVED: u8 = b'I';
const ENTRY: u8 = b'E';
const ORIGIN: u8 = b'V';
const MEMBER: u8 = b'M';
const EPOCHS: u8 = b'F';
/// A marker that releases up to 0.8 have stored. It has no effect.
const FORMAT: u8 = b'P';
/// Signed state. A node with signatures off leaves it as it is.
const SIGNED: u8 = b'S';

/// The roll and this node's votes. This key has the class of the reserved numbers, and its
/// value begins with two zeros, which reserve nothing.
pub const ROLL_KEY: &[u8] = &[RESERVED, b'R'];
const NO_NUMBERS: [u8; 16] = [0; 16];
const ROLL_FORMAT: u8 = 1;

/// The former seeds. This key has the class of the marker, which earlier releases skip.
const SEEDS_KEY: &[u8] = &[FORMAT, b'S'];
const SEEDS_FORMAT: u8 = 1;

/// Numbers below these may have been used by an earlier process of this node. A new process starts
/// above them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reserved {
    pub incarnation: u64,
    pub event: u64,
}

/// One change of a [`Persist`](crate::io::Persist) transaction.
pub type DiskChange = (Vec<u8>, Option<Vec<u8>>);

/// A disk key and its value.
pub type DiskPair = (Vec<u8>, Vec<u8>);

pub fn reserved_change(reserved: Reserved) -> DiskChange {
    let mut value = Vec::new();
    put_u64(&mut value, reserved.incarnation);
    put_u64(&mut value, reserved.event);
    (vec![RESERVED], Some(checked(value)))
}

/// The disk key of an entry.
pub fn entry_key(entry: &Entry) -> Vec<u8> {
    let mut at = vec![ENTRY];
    put_varint(&mut at, entry.keyspace.len() as u64);
    at.extend_from_slice(entry.keyspace.as_bytes());
    at.extend_from_slice(&entry.key);
    at
}

/// Whether this is the disk key of an entry.
pub fn is_entry(place: &[u8]) -> bool {
    place.first() == Some(&ENTRY)
}

/// Whether this disk key shows that the node has stored a write or met a member.
pub fn shows_use(place: &[u8]) -> bool {
    matches!(place.first(), Some(&(ENTRY | ORIGIN | MEMBER)))
}

/// Whether there are entries, and none of them has the checksum that this cluster gives it.
pub fn is_of_another_cluster(pairs: impl Iterator<Item = DiskPair>, cluster: &str) -> bool {
    let key = HashKey::for_cluster(cluster);
    let mut entries = pairs.filter(|(at, _)| is_entry(at)).peekable();
    let is_ours = |value: &[u8]| matches!(Entry::decode(value, &key, Now::default()), Ok(Some(_)));
    entries.peek().is_some() && !entries.any(|(_, value)| is_ours(&value))
}

/// The entry in memory that belongs to this disk key.
pub fn entry_at<'a>(store: &'a Store, place: &[u8]) -> Option<&'a Entry> {
    let mut r = Reader::new(place.strip_prefix(&[ENTRY])?);
    let keyspace = r.text(KEYSPACE_BYTES_MAX, "keyspace").ok()?;
    store.find(keyspace, r.rest()).map(|kept| &kept.entry)
}

pub fn entry_change(entry: &Entry, key: &HashKey, now: Now) -> DiskChange {
    let mut value = Vec::new();
    entry.put_body(&mut value, key, now.mono, Some(now.wall_ms));
    if entry.value_bytes() > MERGED_BYTES_MAX {
        value[0] |= READABLE;
    }
    (entry_key(entry), Some(value))
}

pub fn origin_change(vector: &VersionVector, origin: NodeId) -> DiskChange {
    own_origin_change(vector, origin, None)
}

/// The same for a writer of this node, with the first and the last of its numbers that the disk
/// records before the version vector does.
pub fn own_origin_change(
    vector: &VersionVector,
    origin: NodeId,
    ahead: Option<(u64, u64)>,
) -> DiskChange {
    let mut value = Vec::new();
    put_varint(&mut value, vector.upto(origin));
    for &(from, to) in vector.beyond(origin).iter().chain(&ahead) {
        put_varint(&mut value, from);
        put_varint(&mut value, to);
    }
    (origin_key(origin), (ahead.is_some() || vector.knows(origin)).then(|| checked(value)))
}

/// The disk key of a writer's part of the version vector.
pub fn origin_key(origin: NodeId) -> Vec<u8> {
    [&[ORIGIN], &origin.0[..]].concat()
}

/// The writer that belongs to this disk key.
pub fn origin_at(place: &[u8]) -> Option<NodeId> {
    place.strip_prefix(&[ORIGIN])?.try_into().ok().map(NodeId)
}

pub fn member_change(facts: &Facts, known: bool) -> DiskChange {
    let mut at = vec![MEMBER];
    put_id(&mut at, facts.id);
    (at, known.then(|| checked(facts.bytes.to_vec())))
}

/// Deletes a member, so that later processes of this node do not contact it.
pub fn member_removed(id: NodeId) -> DiskChange {
    let mut at = vec![MEMBER];
    put_id(&mut at, id);
    (at, None)
}

pub fn roll_change(register: &Register) -> DiskChange {
    let mut value = [&NO_NUMBERS[..], &[ROLL_FORMAT]].concat();
    register.put(&mut value);
    (ROLL_KEY.to_vec(), Some(checked(value)))
}

pub(crate) fn seeds_change(history: &SeedHistory) -> DiskChange {
    let mut value = vec![SEEDS_FORMAT];
    history.put(&mut value);
    (SEEDS_KEY.to_vec(), Some(checked(value)))
}

/// A part of signed state.
pub fn signed_change(at: &[u8], value: Option<&[u8]>) -> DiskChange {
    ([&[SIGNED], at].concat(), value.map(|value| checked(value.to_vec())))
}

/// Whether this is a disk key of signed state.
pub fn is_signed(place: &[u8]) -> bool {
    place.first() == Some(&SIGNED)
}

/// The garbage collection epochs that this node knows.
pub fn epochs_change(epochs: &Epochs) -> DiskChange {
    let mut value = Vec::new();
    epochs.store(&mut value);
    (vec![EPOCHS], Some(checked(value)))
}

/// Appends a checksum to a value.
fn checked(mut value: Vec<u8>) -> Vec<u8> {
    let sum = content_address(&value) as u32;
    put_u32(&mut value, sum);
    value
}

/// Removes the checksum from a value; `None` if it is wrong.
fn unchecked(value: &[u8]) -> Option<&[u8]> {
    let (value, sum) = value.split_last_chunk::<4>()?;
    (content_address(value) as u32 == u32::from_le_bytes(*sum)).then_some(value)
}

/// The data read from disk at a start.
#[derive(Debug, Default)]
pub struct Recovered {
    pub reserved: Option<Reserved>,
    pub members: Vec<Facts>,
    pub roll: Register,
    pub seeds: Option<SeedHistory>,
    pub epochs: Epochs,
    /// The pairs that were given to [`signed_change`].
    pub signed: Vec<(Vec<u8>, Vec<u8>)>,
    /// Pairs that could not be read. They stay on disk and are reported.
    pub unreadable: usize,
}

/// Restores entries and version vector into `store`, and returns the rest. A full sync with a peer
/// brings an unreadable entry again.
pub fn recover(
    pairs: impl IntoIterator<Item = impl Borrow<DiskPair>>,
    store: &mut Store,
    key: &HashKey,
    now: Now,
) -> Recovered {
    recover_beside(None, pairs, store, key, now)
}

/// The same while an `earlier` store is still in memory. Both then share the values that are equal.
pub(crate) fn recover_beside(
    earlier: Option<&Store>,
    pairs: impl IntoIterator<Item = impl Borrow<DiskPair>>,
    store: &mut Store,
    key: &HashKey,
    now: Now,
) -> Recovered {
    let mut recovered = Recovered::default();
    let mut numbers_lost = false;
    let mut skipped = Vec::new();
    for pair in pairs {
        let (at, value) = pair.borrow();
        if value.len() > MERGED_BYTES_MAX && value[0] & READABLE == 0 {
            skipped.push(at.clone());
        }

        let read = if is_entry(at) {
            read_entry(value, earlier, key, now).map(|entry| store.restore_entry(entry))
        } else {
            read_pair(at, value, store, now, &mut recovered)
        };
        if read.is_none() {
            recovered.unreadable += 1;
            numbers_lost |= at.first() == Some(&RESERVED) && at != ROLL_KEY;
        }
    }
    if numbers_lost {
        recovered.reserved = None; // the unreadable one may have been the highest
    }

    rescue_skipped(&skipped, store);
    recovered
}

/// Rescues the values that the release which stored them could not read.
fn rescue_skipped(places: &[Vec<u8>], store: &mut Store) {
    for place in places {
        if let Some(entry) = entry_at(store, place)
            && entry.value_bytes() > MERGED_BYTES_MAX
            && let Some(slot) = store.slot(&entry.keyspace, &entry.key)
        {
            store.rescue(slot);
        }
    }
}

fn read_entry(stored: &[u8], earlier: Option<&Store>, key: &HashKey, now: Now) -> Option<Entry> {
    let mut entry = Entry::decode(stored, key, now).ok()??;
    if let Some(kept) = earlier.and_then(|store| store.find(&entry.keyspace, &entry.key))
        && kept.entry.value == entry.value
    {
        entry.key.clone_from(&kept.entry.key);
        entry.value.clone_from(&kept.entry.value);
        if kept.entry.dot == entry.dot {
            // The process has kept running, so its TTL needs no estimate.
            entry.fields.set_lifetime(kept.entry.fields.lifetime());
        }
    }
    Some(entry)
}

fn read_pair(
    at: &[u8],
    value: &[u8],
    store: &mut Store,
    now: Now,
    into: &mut Recovered,
) -> Option<()> {
    let (&class, rest) = at.split_first()?;
    let value = unchecked(value)?;
    let mut r = Reader::new(value);
    match class {
        RESERVED if at == ROLL_KEY => {
            let register = value.strip_prefix(&NO_NUMBERS)?.strip_prefix(&[ROLL_FORMAT])?;
            into.roll = Register::read(&mut Reader::new(register)).ok()?;
        }
        RESERVED => {
            let incarnation = below_max(r.u64("incarnation").ok()?, "incarnation").ok()?;
            let event = below_max(r.u64("event").ok()?, "event").ok()?;
            // There can be two reservations if a process started while the disk was full.
            let other = into.reserved.unwrap_or_default();
            into.reserved = Some(Reserved {
                incarnation: incarnation.max(other.incarnation),
                event: event.max(other.event),
            });
        }
        ORIGIN => {
            let origin = Reader::new(rest).id("origin").ok()?;
            let upto = r.seq("upto").ok()?;
            let mut beyond = Vec::new();
            while !r.is_empty() {
                beyond.push(read_range(&mut r).ok()?);
            }
            store.restore_origin(origin, upto, &beyond);
        }
        EPOCHS => into.epochs = Epochs::restore(value).ok()?.with_plausible_floor(now.wall_ms),
        SIGNED => into.signed.push((rest.to_vec(), value.to_vec())),
        FORMAT if at == SEEDS_KEY => {
            let history = value.strip_prefix(&[SEEDS_FORMAT])?;
            into.seeds = Some(SeedHistory::read(&mut Reader::new(history)).ok()?);
        }
        FORMAT => {}
        MEMBER => into.members.push(Facts::decode(value).ok()?),
        _ => return None,
    }
    Some(())
}

fn read_range(r: &mut Reader<'_>) -> Decoded<(u64, u64)> {
    Ok((r.seq("from")?, r.seq("to")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::clocks::Dot;

    #[test]
    fn the_higher_of_two_reservations_is_used_if_both_are_readable() {
        let key = HashKey::for_cluster("d");
        let pair = |incarnation, event| {
            let (at, value) = reserved_change(Reserved { incarnation, event });
            (at, value.expect("a value is set"))
        };
        let reserved = |pairs: &[(Vec<u8>, Vec<u8>)]| {
            recover(pairs, &mut Store::new(key, true), &key, Now::default()).reserved
        };
        let (low, high) = (pair(1024, 1024), pair(2048, 2048));
        let highest = Some(Reserved { incarnation: 2048, event: 2048 });
        assert_eq!(reserved(&[low.clone(), high.clone()]), highest);
        assert_eq!(reserved(&[high.clone(), low.clone()]), highest);
        let broken = (high.0, high.1[..9].to_vec());
        assert_eq!(reserved(&[low, broken]), None);
    }

    /// A flipped bit makes a value unreadable, never wrong.
    #[test]
    fn every_flipped_bit_of_a_value_is_found() {
        let key = HashKey::for_cluster("d");
        let origin = NodeId::from_u128(5);
        let mut vector = VersionVector::default();
        vector.add_range(origin, 1, 9);
        vector.add(Dot { origin, seq: 12 });
        let reserved = Reserved { incarnation: 1024, event: 2048 };
        for (at, value) in [reserved_change(reserved), origin_change(&vector, origin)] {
            let value = value.expect("a value is set");
            for bit in 0..value.len() * 8 {
                let mut broken = value.clone();
                broken[bit / 8] ^= 1 << (bit % 8);
                let mut store = Store::new(key, true);
                let recovered = recover([(at.clone(), broken)], &mut store, &key, Now::default());
                assert_eq!((recovered.unreadable, recovered.reserved), (1, None), "bit {bit}");
                assert!(store.vector().is_empty());
            }
            let mut store = Store::new(key, true);
            let recovered = recover([(at, value)], &mut store, &key, Now::default());
            assert_eq!(recovered.unreadable, 0);
            assert!(recovered.reserved == Some(reserved) || *store.vector() == vector);
        }
    }
}
