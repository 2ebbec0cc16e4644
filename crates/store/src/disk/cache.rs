//! The records that were read or written lately.
//!
//! Keys are scattered, so a cache of blocks would spend 4 KiB on each. Here the records lie in a
//! ring of bytes, and new ones overwrite the oldest. So a record costs 8 bytes and a place in the
//! index, and no allocation. One that is used shortly before its end is written anew.

use std::hash::{BuildHasher, RandomState};

use crate::Bytes;

pub(super) struct Cache {
    /// Each record is the lengths of its key and its value, and then both.
    ring: Vec<u8>,
    /// Where the next record goes. Offsets rise from lap to lap, and those of the first are unused.
    head: u64,
    /// Buckets of [`WAYS`] entries. An entry is an offset above a tag from the hash of its key. No
    /// tag is twice in a bucket, so a new value always displaces the old one.
    index: Vec<u64>,
    hasher: RandomState,
}

impl Cache {
    /// The system provides the memory only when it is used.
    pub(super) fn new(bytes: usize) -> Cache {
        let index = vec![0; bytes.div_ceil(BYTES_PER_ENTRY * WAYS) * WAYS];
        Cache { ring: vec![0; bytes], head: 2 * bytes as u64, index, hasher: RandomState::new() }
    }

    pub(super) fn get(&mut self, key: &[u8]) -> Option<Bytes> {
        let offset = self.index[self.place_of(key).ok()?] >> TAG_BITS;
        let (age, lap) = (self.head - offset, self.ring.len() as u64);
        if age > lap {
            return None;
        }
        let (header, rest) = self.ring[(offset % lap) as usize..].split_first_chunk()?;
        let lengths = u64::from_le_bytes(*header);
        let (stored, rest) = rest.split_at(lengths as u32 as usize);
        let value = (stored == key).then(|| Bytes::from(&rest[..(lengths >> 32) as usize]))?;
        if age > lap - lap / 8 {
            self.set(key, Some(&value));
        }
        Some(value)
    }

    /// `None` forgets the key.
    pub(super) fn set(&mut self, key: &[u8], value: Option<&[u8]>) {
        if self.head >= OFFSET_MAX {
            self.clear();
        }
        // A record that is too large would displace too many others.
        let value = value.filter(|value| key.len() + value.len() <= self.ring.len() / 64);
        let offset = value.map(|value| self.append(key, value));
        match (self.place_of(key), offset) {
            (Ok(place), _) => {
                self.index[place] = offset.unwrap_or(0) << TAG_BITS | self.index[place] & TAG_MASK;
            }
            (Err((oldest, tag)), Some(offset)) => self.index[oldest] = offset << TAG_BITS | tag,
            (Err(_), None) => {}
        }
    }

    pub(super) fn clear(&mut self) {
        *self = Cache::new(self.ring.len());
    }

    /// The entry with the tag of this key. Without one, the oldest of its bucket, and the tag.
    fn place_of(&self, key: &[u8]) -> Result<usize, (usize, u64)> {
        let hash = self.hasher.hash_one(key);
        let first = ((hash >> TAG_BITS) % (self.index.len() / WAYS) as u64) as usize * WAYS;
        let (bucket, tag) = (first..first + WAYS, hash & TAG_MASK);
        let oldest = || bucket.clone().min_by_key(|&place| self.index[place]).unwrap_or(first);
        let found = bucket.clone().find(|&place| self.index[place] & TAG_MASK == tag);
        found.ok_or_else(|| (oldest(), tag))
    }

    /// Returns the offset. A record never wraps around the end of the ring.
    fn append(&mut self, key: &[u8], value: &[u8]) -> u64 {
        let header = ((value.len() as u64) << 32 | key.len() as u64).to_le_bytes();
        let (bytes, lap) =
            ((header.len() + key.len() + value.len()) as u64, self.ring.len() as u64);
        let fits = self.head % lap + bytes <= lap;
        let offset = if fits { self.head } else { self.head.next_multiple_of(lap) };
        let mut at = (offset % lap) as usize;
        for part in [&header, key, value] {
            self.ring[at..at + part.len()].copy_from_slice(part);
            at += part.len();
        }
        self.head = offset + bytes;
        offset
    }
}

const WAYS: usize = 8;
/// The index has an entry for every so many bytes of the ring.
const BYTES_PER_ENTRY: usize = 96;
const TAG_BITS: u32 = 16;
const TAG_MASK: u64 = (1 << TAG_BITS) - 1;
/// The cache starts again before an offset outgrows its entry.
const OFFSET_MAX: u64 = 1 << (63 - TAG_BITS);

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn a_key_has_its_last_value_or_none() {
        let (mut cache, mut model) = (Cache::new(16 << 10), BTreeMap::new());
        let (mut rng, mut hits) = (Rng::from_seed([7; 32]), 0);
        cache.head = OFFSET_MAX - (1 << 20);
        for _ in 0..200_000 {
            let key = (rng.u64() % 300).to_string().into_bytes();
            if rng.u64().is_multiple_of(2) {
                // Some are deleted, and some are too large.
                let value = rng.u64().to_le_bytes().repeat(rng.u64() as usize % 36);
                let value = Some(value).filter(|_| !rng.u64().is_multiple_of(8));
                cache.set(&key, value.as_deref());
                model.insert(key, value);
            } else if let Some(value) = cache.get(&key) {
                assert_eq!(Some(&*value), model[&key].as_deref());
                hits += 1;
            }
        }
        assert!(hits > 10_000 && cache.head < OFFSET_MAX / 2, "{hits} hits");
    }

    #[test]
    fn a_key_that_is_used_outlasts_many_that_are_not() {
        let mut cache = Cache::new(64 << 10);
        // With so large an index, hardly any key has the bucket and the tag of another.
        cache.index = vec![0; 1 << 20];
        cache.set(b"idle", Some(b"1"));
        let mut misses = 0;
        for number in 0..10_000_u32 {
            cache.set(&number.to_le_bytes(), Some(&[0; 100]));
            if cache.get(b"hot").is_none() {
                cache.set(b"hot", Some(b"2"));
                misses += 1;
            }
        }
        assert!(misses <= 3 && cache.get(b"idle").is_none(), "{misses} misses in 17 laps");
    }
}
