//! The creation index of an instance. Whoever registers it chooses the number once and appends it to
//! the record, so that all nodes show the same one.

use tidings_proto::NodeId;
use tidings_proto::base::hash::content_address;
use tidings_proto::node::EntryView;

use super::packed::{PackedService, created_in};

/// The highest creation index that a node has seen or chosen.
#[derive(Debug, Default)]
pub(super) struct Creations {
    highest: u64,
}

impl Creations {
    /// `now` is the present index of the catalog.
    pub(super) fn note(&mut self, created: u64, now: u64) {
        // Otherwise one faulty member could use up the indexes of all later instances.
        if created < now.saturating_add(LEAD_MAX) {
            self.highest = self.highest.max(created);
        }
    }

    /// The index for a new instance.
    pub(super) fn choose(&mut self, now_ms: u64, me: NodeId) -> u64 {
        // Within this millisecond, the index of the change itself could have lower last digits.
        let by_clock = index_at(now_ms.saturating_sub(1), Some(me));
        self.highest = by_clock.max(self.highest + 1).min(INDEX_MAX);
        self.highest
    }
}

/// The creation index of the instance in an entry, which replaces `known`.
///
/// Releases before 0.8 write none. Then the time of the write counts, which is the same on all
/// nodes. Later writes do not change it, because most of them are only changes of health.
pub(super) fn of_entry(entry: &EntryView, known: Option<&PackedService>) -> u64 {
    let stated = entry.value.as_deref().and_then(created_in);
    let written = || entry.timestamp.wall_ms().saturating_mul(1000).clamp(1, INDEX_MAX);
    stated.or_else(|| known?.created()).unwrap_or_else(written)
}

/// The time in microseconds. Its last three digits depend on the node, so that two nodes rarely give
/// the same index to different things.
pub(super) fn index_at(now_ms: u64, me: Option<NodeId>) -> u64 {
    let seed = me.map_or(0, |id| id.as_u128()) ^ u128::from(now_ms);
    let digits = content_address(&seed.to_be_bytes()) % 1000;
    now_ms.saturating_mul(1000).saturating_add(digits as u64)
}

/// Clients that read JSON numbers as floats would round a higher one, so it counts as missing.
pub(super) const INDEX_MAX: u64 = (1 << 53) - 1;
/// About 140 years. New instances need not exceed an index that is further ahead of the clock.
const LEAD_MAX: u64 = 1 << 52;

#[cfg(test)]
mod tests {
    use super::*;

    const NOW_MS: u64 = 1_800_000_000_000;
    const ME: NodeId = NodeId([7; 16]);

    #[test]
    fn a_new_index_exceeds_all_known_ones_but_follows_no_absurd_one() {
        let mut creations = Creations::default();
        let now = index_at(NOW_MS, Some(ME));
        let first = creations.choose(NOW_MS, ME);
        assert!((now - 2000..now).contains(&first));

        creations.note(INDEX_MAX, now);
        assert_eq!(creations.choose(NOW_MS, ME), first + 1);

        creations.note(2 * now, now);
        assert_eq!(creations.choose(NOW_MS, ME), 2 * now + 1);
    }
}
