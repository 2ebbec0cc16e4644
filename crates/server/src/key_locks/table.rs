//! Decides which writes have the locks on their keys.
//!
//! A write enters the queues of all its keys at once, and runs when it is the first in each. So the
//! oldest write always runs, and none waits in a circle.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// A write loses its locks if it has not asked for so long, but only once another one needs them.
pub(super) const LEASE: Duration = Duration::from_secs(3);
/// While the queues have so many places, further writes wait outside.
const PLACES_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct LockTable {
    /// The id of the write, by the hash of a key and the number of its arrival.
    queues: BTreeMap<(u32, u64), u64>,
    writes: BTreeMap<u64, Write>,
    arrivals: u64,
}

struct Write {
    arrival: u64,
    keys: Vec<u32>,
    until: Instant,
}

impl LockTable {
    /// Returns whether the write has its locks. Otherwise it keeps its place while it repeats this.
    pub(super) fn ask(&mut self, id: u64, keys: &[u32], now: Instant) -> bool {
        // 1. A new write enters the queues.
        if !self.writes.contains_key(&id) && !self.enter(id, keys, now) {
            return false;
        }
        self.writes.get_mut(&id).expect("it has entered").until = now + LEASE;

        // 2. It passes the writes of agents that have died or frozen, and waits for any other.
        for &key in keys {
            while let Some(first) = self.first(key).filter(|first| *first != id) {
                if now < self.writes[&first].until {
                    return false;
                }
                self.release(first);
            }
        }
        true
    }

    /// Returns false if another write has passed this one.
    pub(super) fn release(&mut self, id: u64) -> bool {
        let Some(Write { arrival, keys, .. }) = self.writes.remove(&id) else { return false };
        for key in keys {
            self.queues.remove(&(key, arrival));
        }
        true
    }

    fn enter(&mut self, id: u64, keys: &[u32], now: Instant) -> bool {
        if self.queues.len() >= PLACES_MAX {
            let expired = self.writes.iter().filter(|(_, write)| write.until <= now);
            for id in Vec::from_iter(expired.map(|(id, _)| *id)) {
                self.release(id);
            }
        }
        if self.queues.len() >= PLACES_MAX {
            return false;
        }

        self.arrivals += 1;
        self.queues.extend(keys.iter().map(|key| ((*key, self.arrivals), id)));
        self.writes.insert(id, Write { arrival: self.arrivals, keys: keys.to_vec(), until: now });
        true
    }

    fn first(&self, key: u32) -> Option<u64> {
        self.queues.range((key, 0)..=(key, u64::MAX)).next().map(|(_, id)| *id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_with_a_common_key_run_in_the_order_of_their_arrival() {
        let (mut table, now) = (LockTable::default(), Instant::now());
        let writes: [&[u32]; 4] = [&[1, 2], &[3, 2], &[3, 4], &[5, 6]];
        let ask_all = |table: &mut LockTable, from: usize| {
            Vec::from_iter((from..4).map(|id| table.ask(id as u64, writes[id], now)))
        };

        assert_eq!(ask_all(&mut table, 0), [true, false, false, true]);
        assert!(table.release(0));
        assert_eq!(ask_all(&mut table, 1), [true, false, true]);
        assert!(table.release(1));
        assert_eq!(ask_all(&mut table, 2), [true, true]);
    }

    #[test]
    fn a_slow_write_loses_its_locks_only_to_one_that_needs_them_and_learns_of_that() {
        let (mut table, start) = (LockTable::default(), Instant::now());
        assert!(table.ask(1, &[1], start) && table.ask(2, &[2], start));
        assert!(!table.ask(3, &[1], start + LEASE / 2));
        assert!(table.ask(3, &[1], start + LEASE));
        assert_eq!([table.release(1), table.release(2)], [false, true]);
    }

    #[test]
    fn a_full_table_takes_writes_again_once_its_own_have_expired() {
        let (mut table, start) = (LockTable::default(), Instant::now());
        assert!(table.ask(1, &Vec::from_iter(1..=PLACES_MAX as u32), start));
        assert!(!table.ask(2, &[0], start));
        assert!(table.ask(2, &[0], start + LEASE));
    }
}
