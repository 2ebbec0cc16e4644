//! The writes of the test, and what a disk must hold after any number of them.
//!
//! Every batch is a function of its number, so each process can work out the same model.

use std::io;
use std::ops::RangeInclusive;

use tidings_store::{Bytes, Disk};

pub const KEYS: u64 = 4_000_000;
pub const BATCH_WRITES: u64 = 250;

pub type Changes = Vec<(Bytes, Option<Bytes>)>;

pub struct Model {
    /// The batches from 1 to this one are written.
    pub batches: u64,
    /// For each key, the batch that gave it its value, or 0 if it has none.
    versions: Vec<u32>,
}

impl Model {
    pub fn after(batches: u64) -> Model {
        let mut model = Model { batches: 0, versions: vec![0; KEYS as usize] };
        (0..batches).for_each(|_| model.advance());
        model
    }

    /// Reads each key of the next batch, as the store does, and returns the batch. So no overwrite
    /// can hide a loss.
    pub fn next_batch(
        &mut self,
        mut get: impl FnMut(&[u8]) -> io::Result<Option<Bytes>>,
    ) -> io::Result<Changes> {
        let mut changes = Changes::new();
        for (key, version) in writes(self.batches + 1) {
            let name = name(key);
            self.expect(key, get(&name)?.as_deref())?;
            changes.push((name, value(key, version)));
        }
        self.advance();
        Ok(changes)
    }

    /// Checks a disk after a kill. The batch that was under way must be there wholly or not at all.
    /// Returns whether it is.
    pub fn recover(&mut self, disk: &mut impl Disk) -> io::Result<bool> {
        let next = self.batches + 1;
        let has_arrived = self.check_batches(disk, next..=next).is_err();
        if has_arrived {
            self.advance();
        }
        self.check_batches(disk, next.saturating_sub(40).max(1)..=next)?;
        self.check(disk, (0..5000).map(|at| mix(next << 32 | at) % KEYS))?;
        Ok(has_arrived)
    }

    /// Reads every key, and scans for any that should not be there. Returns the number of records.
    pub fn check_all(&self, disk: &mut impl Disk) -> io::Result<usize> {
        let mut order: Vec<_> = (0..KEYS).map(|key| (position(key), key)).collect();
        order.sort_unstable();
        self.check(disk, order.iter().map(|&(_, key)| key))?;
        let version = |key: u64| self.versions[key as usize];
        let mut live = order.iter().map(|&(_, key)| key).filter(|&key| version(key) != 0);
        let (mut records, mut agrees) = (0, true);
        disk.scan(&[], &[0xFF], &mut |found, stored| {
            records += 1;
            agrees = live.next().is_some_and(|key| {
                *name(key) == *found && value(key, version(key)).as_deref() == Some(stored)
            });
            agrees
        })?;
        if !agrees || live.next().is_some() {
            return Err(io::Error::other(format!("the scan is wrong at record {records}")));
        }
        Ok(records)
    }

    pub fn check_batches(&self, disk: &mut impl Disk, all: RangeInclusive<u64>) -> io::Result<()> {
        self.check(disk, all.flat_map(writes).map(|(key, _)| key))
    }

    pub fn advance(&mut self) {
        self.batches += 1;
        for (key, version) in writes(self.batches) {
            self.versions[key as usize] = version;
        }
    }

    fn check(&self, disk: &mut impl Disk, mut keys: impl Iterator<Item = u64>) -> io::Result<()> {
        keys.try_for_each(|key| self.expect(key, disk.get(&name(key))?.as_deref()))
    }

    fn expect(&self, key: u64, found: Option<&[u8]>) -> io::Result<()> {
        let fault = match (value(key, self.versions[key as usize]).as_deref(), found) {
            (expected, found) if expected == found => return Ok(()),
            (None, _) => "should have no record",
            (_, None) => "is missing",
            _ => "has another value",
        };
        Err(io::Error::other(format!("after batch {}, key {key} {fault}", self.batches)))
    }
}

/// 20 bytes: a position as the store has it, and then the client's key.
pub fn name(key: u64) -> Bytes {
    [&position(key).to_be_bytes()[2..], format!("key:{key:010}").as_bytes()].concat().into()
}

/// 105 random bytes, or none for version 0.
pub fn value(key: u64, version: u32) -> Option<Bytes> {
    let seed = mix(key << 32 | u64::from(version));
    let words: [_; 14] = std::array::from_fn(|at| mix(seed ^ at as u64).to_le_bytes());
    (version != 0).then(|| words.as_flattened()[..105].into())
}

/// The output function of SplitMix64.
pub fn mix(number: u64) -> u64 {
    let number = number.wrapping_add(1).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let number = (number ^ number >> 30).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let number = (number ^ number >> 27).wrapping_mul(0x94D0_49BB_1331_11EB);
    number ^ number >> 31
}

fn position(key: u64) -> u64 {
    mix(!key) >> 18
}

/// The keys of a batch with their new versions. One write in five is a delete.
fn writes(batch: u64) -> impl Iterator<Item = (u64, u32)> {
    (0..BATCH_WRITES).map(move |at| {
        let draw = mix(batch * BATCH_WRITES + at);
        (draw % KEYS, if (draw >> 40).is_multiple_of(5) { 0 } else { batch as u32 })
    })
}
