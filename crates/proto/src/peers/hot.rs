//! Tracks which members read a key often, so that they receive its updates first.
//!
//! Members report that they read a key often. Read counts decay with time, and both the counts and
//! the known readers are bounded.

use std::time::Duration;

use crate::base::time::Time;
use crate::limits::{HOT_KEYS_MAX, HOT_READERS_MAX, READS_COUNTED_MAX};
use crate::membership::table::Slot;

/// How often this node itself has recently read each key.
#[derive(Debug, Default)]
pub struct Reads {
    counts: Vec<Count>,
}

#[derive(Clone, Copy, Debug)]
struct Count {
    key: u32,
    /// The count at the time `at`. It halves in each window.
    reads: f64,
    at: Time,
    reported: Time,
    busy: bool,
}

impl Reads {
    /// Counts one read. Returns true if this node should report itself as a frequent reader: the
    /// key is hot and was not reported for half a window, or it was reported while this node was
    /// less busy or more busy than now.
    pub fn read(
        &mut self,
        key: u32,
        busy: bool,
        threshold: f64,
        window: Duration,
        now: Time,
    ) -> bool {
        let decayed = |c: &Count| {
            c.reads * libm::exp2(-(now.since(c.at).as_secs_f64() / window.as_secs_f64()))
        };
        let place = match self.counts.iter().position(|c| c.key == key) {
            Some(place) => place,
            None => {
                let fresh = Count { key, reads: 0.0, at: now, reported: Time::ZERO, busy: false };
                if self.counts.len() < READS_COUNTED_MAX {
                    self.counts.push(fresh);
                    self.counts.len() - 1
                } else {
                    // It replaces the key with the fewest reads.
                    let all = self.counts.iter().enumerate();
                    let least = all.min_by(|a, b| decayed(a.1).total_cmp(&decayed(b.1)));
                    let place = least.map_or(0, |(place, _)| place);
                    self.counts[place] = fresh;
                    place
                }
            }
        };
        let reads = decayed(&self.counts[place]) + 1.0;
        let count = &mut self.counts[place];
        (count.reads, count.at) = (reads, now);
        let reported = count.reported != Time::ZERO;
        let due = !reported || now.since(count.reported) >= window / 2 || count.busy != busy;
        if reads < threshold || !due {
            return false;
        }
        (count.reported, count.busy) = (now, busy);
        true
    }
}

/// The frequent readers of each hot key, as they reported themselves.
#[derive(Debug, Default)]
pub struct HotKeys {
    keys: Vec<HotKey>,
}

#[derive(Debug)]
struct HotKey {
    key: u32,
    heard: Time,
    readers: Vec<KeyReader>,
}

#[derive(Clone, Copy, Debug)]
struct KeyReader {
    slot: Slot,
    heard: Time,
    /// The reader is overloaded, so it does not receive updates first.
    busy: bool,
    /// Whether it was sent the newest write, or does not need it.
    served: bool,
}

impl HotKeys {
    /// Records that a member reads this key often. If there are too many readers or keys, it
    /// replaces the one that was reported longest ago.
    pub fn note(&mut self, key: u32, slot: Slot, busy: bool, now: Time) {
        let place = match self.keys.iter().position(|k| k.key == key) {
            Some(place) => place,
            None if self.keys.len() < HOT_KEYS_MAX => {
                self.keys.push(HotKey { key, heard: now, readers: Vec::new() });
                self.keys.len() - 1
            }
            None => {
                let oldest = self.keys.iter().enumerate().min_by_key(|(_, k)| k.heard);
                let place = oldest.map_or(0, |(place, _)| place);
                self.keys[place].key = key;
                self.keys[place].readers.clear();
                place
            }
        };
        let hot = &mut self.keys[place];
        hot.heard = now;
        let reader = KeyReader { slot, heard: now, busy, served: true };
        if let Some(known) = hot.readers.iter_mut().find(|r| r.slot == slot) {
            *known = KeyReader { served: known.served, ..reader };
        } else if hot.readers.len() < HOT_READERS_MAX {
            hot.readers.push(reader);
        } else if let Some(oldest) = hot.readers.iter_mut().min_by_key(|r| r.heard) {
            *oldest = reader;
        }
    }

    /// Records a write of the key. Returns whether it has readers that should receive the update
    /// first.
    pub fn written(&mut self, key: u32, window: Duration, now: Time) -> bool {
        let Some(hot) = self.keys.iter_mut().find(|k| k.key == key) else { return false };
        hot.readers.retain(|r| now.since(r.heard) <= window * 2);
        hot.readers.iter_mut().for_each(|r| r.served = r.busy);
        hot.readers.iter().any(|r| !r.served)
    }

    /// Fills `out` with the next readers that should receive an update, at most `share`, and
    /// returns their key.
    pub fn next(&mut self, share: usize, out: &mut Vec<Slot>) -> Option<u32> {
        out.clear();
        let hot = self.keys.iter_mut().find(|k| k.readers.iter().any(|r| !r.served))?;
        for reader in hot.readers.iter_mut().filter(|r| !r.served).take(share) {
            reader.served = true;
            out.push(reader.slot);
        }
        Some(hot.key)
    }

    /// Appends the first `share` readers that wait for this key, and counts all as served.
    pub fn take_first(&mut self, key: u32, share: usize, out: &mut Vec<Slot>) {
        let Some(hot) = self.keys.iter_mut().find(|k| k.key == key) else { return };
        out.extend(hot.readers.iter().filter(|r| !r.served).take(share).map(|r| r.slot));
        hot.readers.iter_mut().for_each(|reader| reader.served = true);
    }

    pub fn is_waiting(&self) -> bool {
        self.keys.iter().any(|k| k.readers.iter().any(|r| !r.served))
    }

    /// The number of keys, and the number of readers of all keys.
    pub fn counts(&self) -> (usize, usize) {
        (self.keys.len(), self.keys.iter().map(|k| k.readers.len()).sum())
    }
}

/// The number of readers that a round sends to in addition to `uniform` random peers, so that
/// readers are the share `bias` of all peers. The other peers receive the update no later than
/// without readers.
pub fn share(bias: f64, uniform: usize) -> usize {
    libm::ceil(uniform as f64 * bias / (1.0 - bias)) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    const WINDOW: Duration = Duration::from_secs(10);

    #[test]
    fn a_key_is_hot_after_its_threshold_and_cold_when_reads_stop() {
        let mut reads = Reads::default();
        let at = Time::from_millis;
        let mut reported = Vec::new();
        for i in 0..1000 {
            if reads.read(7, false, 100.0, WINDOW, at(1000 + i * 20)) {
                reported.push(i * 20);
            }
        }
        assert_eq!(reported.len(), 4, "after 100 reads and every 5 s: {reported:?}");
        assert!((1980..3000).contains(&reported[0]));
        assert!(!reads.read(7, false, 100.0, WINDOW, at(200_000)), "18 windows later it is cold");
    }

    #[test]
    fn memory_is_bounded_and_the_most_read_keys_stay() {
        let mut reads = Reads::default();
        for key in 0..10_000 {
            reads.read(key, false, 100.0, WINDOW, Time::from_secs(1));
            assert!(!reads.read(1 << 20, false, 1e9, WINDOW, Time::from_secs(1)));
        }
        assert_eq!(reads.counts.len(), READS_COUNTED_MAX);
        assert!(reads.counts.iter().any(|c| c.key == 1 << 20 && c.reads == 10_000.0));
        let mut hot = HotKeys::default();
        for key in 0..500 {
            for slot in 0..500 {
                hot.note(key, slot, false, Time::from_secs(u64::from(key)));
            }
        }
        assert_eq!(hot.counts(), (HOT_KEYS_MAX, HOT_KEYS_MAX * HOT_READERS_MAX));
    }

    #[test]
    fn readers_are_served_once_in_shares_without_busy_and_expired_ones() {
        let mut hot = HotKeys::default();
        let at = Time::from_secs;
        hot.note(1, 99, false, at(1));
        for slot in 0..20 {
            hot.note(1, slot, slot == 3, at(25));
        }
        assert!(!hot.is_waiting() && !hot.written(2, WINDOW, at(30)));
        assert!(hot.written(1, WINDOW, at(30)));
        let mut out = Vec::new();
        assert_eq!((hot.next(share(0.7, 6), &mut out), out.len()), (Some(1), 14));
        assert_eq!((hot.next(share(0.7, 6), &mut out), out.len()), (Some(1), 5));
        assert!(!hot.is_waiting() && hot.next(9, &mut out).is_none());
    }
}
