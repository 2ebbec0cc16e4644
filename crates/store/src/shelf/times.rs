//! The times at which one list of the index may have entries.
//!
//! The engine keeps a marker for each deleted entry, often for days, and a scan has to step over
//! them all. So a search leaves out what it has found empty, unless an entry was added there since.

use std::ops::Range;

/// Spans of milliseconds that do not overlap, in order.
pub(super) struct Times(Vec<Range<u64>>);

/// After all entries. A time takes six bytes.
pub(super) const END_MS: u64 = (1 << 48) - 1;

impl Times {
    pub(super) fn all() -> Times {
        Times(Vec::from_iter(Some(0..END_MS)))
    }

    /// The first span, without what is before this time.
    pub(super) fn first_from(&self, time_ms: u64) -> Option<Range<u64>> {
        let span = self.0.iter().find(|span| span.end > time_ms)?;
        Some(span.start.max(time_ms)..span.end)
    }

    pub(super) fn insert(&mut self, time_ms: u64) {
        let place = self.0.partition_point(|span| span.end <= time_ms);
        if self.0.get(place).is_some_and(|span| span.contains(&time_ms)) {
            return;
        }

        match place.checked_sub(1).map(|before| &mut self.0[before]) {
            Some(before) if time_ms < before.end + NEAR_MS => before.end = time_ms + 1,
            _ => self.0.insert(place, time_ms..time_ms + 1),
        }
        self.keep_limit();
    }

    pub(super) fn remove(&mut self, gone: Range<u64>) {
        if gone.is_empty() {
            return;
        }

        let rests = |span: &Range<u64>| {
            [span.start..span.end.min(gone.start), span.start.max(gone.end)..span.end]
        };
        self.0 = self.0.iter().flat_map(rests).filter(|span| !span.is_empty()).collect();
        self.keep_limit();
    }

    fn keep_limit(&mut self) {
        let gap = |place: &usize| self.0[*place].start - self.0[place - 1].end;
        if self.0.len() > SPANS_MAX
            && let Some(place) = (1..self.0.len()).min_by_key(gap)
        {
            self.0[place - 1].end = self.0.remove(place).end;
        }
    }
}

/// Beyond this, the nearest two become one.
const SPANS_MAX: usize = 7;
/// Each span costs a seek, so a smaller gap is not worth another.
const NEAR_MS: u64 = 30_000;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn few_spans_cover_every_time_that_was_not_removed() {
        let mut rng = Rng::from_u64(1);
        let mut times = Times::all();
        let mut model = BTreeSet::new();
        for _ in 0..5000 {
            let time = rng.u64() % 200 * NEAR_MS / 4 + rng.u64() % 2;
            if rng.chance(0.7) {
                times.insert(time);
                model.insert(time);
            } else {
                let gone = time..time + rng.u64() % 20 * NEAR_MS / 2;
                model.retain(|time| !gone.contains(time));
                times.remove(gone);
            }

            assert!(times.0.len() <= SPANS_MAX);
            assert!(times.0.is_sorted_by(|one, next| one.end <= next.start));
            assert!(model.iter().all(|&time| times.first_from(time).unwrap().start == time));
        }
    }
}
