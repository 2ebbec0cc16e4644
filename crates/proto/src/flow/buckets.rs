//! Rate limits for many senders: token buckets that exist only while they are not full.
//!
//! A sender that uses little of its allowance therefore takes no memory.

use crate::base::time::Time;
use crate::limits::BUCKETS_MAX;

/// The capacity of a bucket and its refill rate.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    pub capacity: f32,
    pub per_second: f32,
}

#[derive(Clone, Copy, Debug)]
struct Bucket {
    key: u32,
    /// Milliseconds modulo 2^32. After 49 days without use a bucket may count as used once.
    at: u32,
    level: f32,
}

/// Marks a free place.
const FREE: u32 = u32::MAX;
/// Places in which a key can be.
const WAYS: usize = 4;
const FIRST: usize = 8 * WAYS;

/// Buckets by key, found in O(1): each key has four possible places in a table that grows up to
/// [`BUCKETS_MAX`].
#[derive(Debug)]
pub struct Buckets {
    places: Vec<Bucket>,
    /// Shared by all keys that found no place.
    shared: Bucket,
}

impl Default for Buckets {
    fn default() -> Buckets {
        Buckets { places: Vec::new(), shared: Bucket { key: FREE, at: 0, level: f32::MAX } }
    }
}

impl Buckets {
    /// What this key has left. It is negative if the key owes.
    pub fn left(&self, key: u32, terms: Allowance, now: Time) -> f32 {
        let set = self.set_of(key);
        let mut candidates = self.places.get(set..set + WAYS).unwrap_or(&[]).iter();
        let known = candidates.clone().find(|bucket| bucket.key == key);
        if let Some(bucket) = known {
            return level(bucket, terms, now);
        }
        let is_shared =
            self.places.len() >= BUCKETS_MAX && candidates.all(|other| !is_idle(other, terms, now));
        if is_shared { level(&self.shared, terms, now) } else { terms.capacity }
    }

    /// Takes this amount, even if less is left.
    pub fn take(&mut self, key: u32, amount: f32, terms: Allowance, now: Time) {
        let bucket = self.place(key, terms, now);
        let left = level(bucket, terms, now) - amount;
        *bucket = Bucket { key: bucket.key, at: millis(now), level: left };
    }

    /// Takes this amount if anything is left or the key owes less than `overdraft`, and returns
    /// whether it did.
    #[inline]
    pub fn overdraw(
        &mut self,
        key: u32,
        amount: f32,
        overdraft: f32,
        terms: Allowance,
        now: Time,
    ) -> bool {
        let bucket = self.place(key, terms, now);
        let left = level(bucket, terms, now);
        let allowed = left + overdraft > 0.0;
        if allowed {
            *bucket = Bucket { key: bucket.key, at: millis(now), level: left - amount };
        }
        allowed
    }

    /// Takes this amount if it is left, and returns whether it did.
    pub fn try_take(&mut self, key: u32, amount: f32, terms: Allowance, now: Time) -> bool {
        let bucket = self.place(key, terms, now);
        let left = level(bucket, terms, now);
        if left >= amount {
            *bucket = Bucket { key: bucket.key, at: millis(now), level: left - amount };
        }
        left >= amount
    }

    /// The key's own bucket, a new one that replaces a full one, or the shared one.
    fn place(&mut self, key: u32, terms: Allowance, now: Time) -> &mut Bucket {
        loop {
            let set = self.set_of(key);
            let ways = self.places.get(set..set + WAYS).unwrap_or(&[]);
            let own = ways.iter().position(|bucket| bucket.key == key);
            let found = own.or_else(|| ways.iter().position(|other| is_idle(other, terms, now)));
            if let Some(way) = found {
                let bucket = &mut self.places[set + way];
                if own.is_none() {
                    *bucket = Bucket { key, at: millis(now), level: terms.capacity };
                }
                return bucket;
            }
            if self.places.len() >= BUCKETS_MAX {
                return &mut self.shared;
            }
            self.grow(terms, now);
        }
    }

    fn grow(&mut self, terms: Allowance, now: Time) {
        let free = Bucket { key: FREE, at: 0, level: 0.0 };
        let size = (self.places.len() * 4).clamp(FIRST, BUCKETS_MAX);
        let before = std::mem::replace(&mut self.places, vec![free; size]);
        for bucket in before.into_iter().filter(|bucket| !is_idle(bucket, terms, now)) {
            // All keys in this set of the larger table were in one set of the smaller table.
            let set = self.set_of(bucket.key);
            let empty = self.places[set..set + WAYS].iter_mut().find(|place| place.key == FREE);
            *empty.expect("four places for at most four buckets") = bucket;
        }
    }

    /// Index of the first place of a key.
    fn set_of(&self, key: u32) -> usize {
        let sets = self.places.len() / WAYS;
        let hash = u64::from(key.wrapping_mul(0x9E37_79B1));
        ((hash * sets as u64) >> 32) as usize * WAYS
    }
}

fn level(bucket: &Bucket, terms: Allowance, now: Time) -> f32 {
    let gained = millis(now).wrapping_sub(bucket.at) as f32 / 1000.0 * terms.per_second;
    (bucket.level + gained).min(terms.capacity)
}

fn is_idle(bucket: &Bucket, terms: Allowance, now: Time) -> bool {
    bucket.key == FREE || level(bucket, terms, now) >= terms.capacity
}

fn millis(now: Time) -> u32 {
    now.as_millis() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: Allowance = Allowance { capacity: 10.0, per_second: 2.0 };

    #[test]
    fn a_bucket_gives_its_capacity_and_then_its_rate() {
        let mut buckets = Buckets::default();
        let mut given = 0;
        for ms in 0..60_000 {
            let now = Time::from_millis(ms);
            if buckets.left(7, TERMS, now) >= 1.0 {
                buckets.take(7, 1.0, TERMS, now);
                given += 1;
            }
            assert_eq!(buckets.left(8, TERMS, now), 10.0, "other keys are not affected");
        }
        assert!((129..=131).contains(&given), "{given}: ten, and two a second for a minute");
    }

    #[test]
    fn idle_keys_take_no_memory() {
        let mut buckets = Buckets::default();
        for key in 0..100_000 {
            buckets.take(key, 1.0, TERMS, Time::from_secs(u64::from(key)));
        }
        assert_eq!(buckets.places.len(), FIRST);
    }

    #[test]
    fn memory_is_bounded_and_further_keys_share_one_bucket() {
        let mut buckets = Buckets::default();
        let now = Time::from_secs(1);
        for key in 0..2_000_000 {
            buckets.take(key, 1.0, TERMS, now);
        }
        assert_eq!(buckets.places.len(), BUCKETS_MAX);
        let broke = (0..2_000_000).filter(|&key| buckets.left(key, TERMS, now) < 0.0).count();
        assert_eq!(broke, 2_000_000 - BUCKETS_MAX, "keys without a place share one bucket");
        let first = buckets.left(0, TERMS, now);
        assert_eq!(first, 9.0, "earlier keys are not affected");
        assert_eq!(
            buckets.left(1_999_999, TERMS, now + std::time::Duration::from_secs(60_000)),
            10.0
        );
    }

    #[test]
    fn levels_are_kept_when_the_table_grows() {
        let mut buckets = Buckets::default();
        let now = Time::from_secs(1);
        for key in 0..1000 {
            buckets.take(key, 1.0 + (key % 7) as f32, TERMS, now);
        }
        let kept = (0..1000).all(|key| buckets.left(key, TERMS, now) == 9.0 - (key % 7) as f32);
        assert!(kept);
    }
}
