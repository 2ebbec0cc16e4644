//! Decides whether a relay forwards an update.
//!
//! A relay has to forward updates that it knows already: its own, and those that a sync or a direct
//! copy brought first. But one packet reaches all members, so it must not forward whatever a member
//! replays. It therefore forwards an update once per range, and about as many old updates as it has
//! lately received new ones.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::tree::MemberRange;
use crate::base::time::Time;
use crate::limits::FORWARDED_MAX;

/// An update is remembered for this long, and credit halves in this time.
const MEMORY: Duration = Duration::from_secs(5);
const CREDIT_MIN: u32 = 16;
/// A relay gets a second range for an update only if member lists differ or members fail.
const RANGES_MAX: usize = 4;

/// What a relay does with an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwarding {
    Due,
    /// It came before with the same range, or has none.
    Done,
    Declined,
}

#[derive(Debug, Default)]
pub struct Forwarded {
    /// The recent updates by the hash of their frame, each with a hash of each range.
    ranges: BTreeMap<u64, [u32; RANGES_MAX]>,
    order: VecDeque<(Time, u64)>,
    credit: u32,
    halved: Option<Time>,
}

impl Forwarded {
    /// Records that this node has learned something new, which the tree may still bring.
    pub fn earn(&mut self, now: Time) {
        self.decay(now);
        self.credit = self.credit.saturating_add(1);
    }

    /// `is_new` says whether the update has changed anything on this node.
    pub fn decide(
        &mut self,
        hash: u64,
        range: Option<MemberRange>,
        is_new: bool,
        now: Time,
    ) -> Forwarding {
        self.expire(now);
        let is_known = self.ranges.contains_key(&hash);
        if !is_known && !is_new {
            self.decay(now);
            let Some(credit) = self.credit.checked_sub(1) else { return Forwarding::Declined };
            self.credit = credit;
        }
        if !is_known {
            self.order.push_back((now, hash));
        }
        let ranges = self.ranges.entry(hash).or_default();
        let Some(MemberRange { first, last }) = range else {
            return if is_known { Forwarding::Done } else { Forwarding::Due };
        };
        let mixed = (first ^ last.rotate_left(29)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let range = (mixed >> 32) as u32 | 1;
        match ranges.iter_mut().find(|it| **it == range || **it == 0) {
            Some(&mut it) if it == range => Forwarding::Done,
            Some(free) => {
                *free = range;
                Forwarding::Due
            }
            None => Forwarding::Declined,
        }
    }

    pub fn expire(&mut self, now: Time) {
        while let Some(&(at, hash)) = self.order.front()
            && (now.since(at) > MEMORY || self.order.len() >= FORWARDED_MAX)
        {
            self.order.pop_front();
            self.ranges.remove(&hash);
        }
        if self.order.is_empty() {
            self.order.shrink_to(CREDIT_MIN as usize);
        }
    }

    pub fn remembered(&self) -> usize {
        self.order.len()
    }

    fn decay(&mut self, now: Time) {
        let halvings = self.halved.map_or(1, |at| now.since(at).as_secs() / MEMORY.as_secs());
        if halvings > 0 {
            self.credit = (self.credit >> halvings.min(31)).max(CREDIT_MIN);
            self.halved = Some(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Forwarding::{Declined, Done, Due};
    use super::*;

    fn range(last: u64) -> Option<MemberRange> {
        Some(MemberRange { first: 0, last })
    }

    #[test]
    fn an_update_is_forwarded_once_to_each_of_a_few_ranges() {
        let mut forwarded = Forwarded::default();
        assert_eq!(forwarded.decide(7, None, true, Time::ZERO), Due);
        let answers =
            [1, 1, 2, 3, 4, 5].map(|it| forwarded.decide(7, range(it), false, Time::ZERO));
        assert_eq!(answers, [Due, Done, Due, Due, Due, Declined]);
    }

    #[test]
    fn old_updates_are_only_forwarded_in_proportion_to_recent_new_ones() {
        for (later, expected) in [(0, 1016), (10, 254), (60, 16)] {
            let (mut forwarded, now) =
                (Forwarded::default(), Time::ZERO + Duration::from_secs(later));
            (0..1000).for_each(|_| forwarded.earn(Time::ZERO));
            let due = (0..2000).filter(|&hash| forwarded.decide(hash, range(1), false, now) == Due);
            assert_eq!(due.count(), expected);
        }
    }
}
