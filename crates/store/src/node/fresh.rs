//! Notes of the writes that this node takes before it has heard from all other owners.
//!
//! Most owners of a partition may have been rolled back, while the one that has the latest fence is
//! silent. They then acknowledge writes that a wrong clock can stamp below that fence. When the owner
//! returns, it lacks these records, and only the notes tell them from those that were deleted.

use tidings_proto::wire::record::record;

use super::Node;
use crate::config::Fault;
use crate::io::Refusal;
use crate::record::Encoded;

#[derive(Clone, Copy)]
struct Fresh {
    /// The earliest timestamp of these writes of the key.
    time: u64,
    /// When this node took the last of them, by its own clock.
    taken_ms: u64,
}

record!(Fresh { time, taken_ms });

impl Node {
    pub(super) fn note_fresh(&mut self, key: &[u8], record: &Encoded) -> Result<(), Refusal> {
        if self.has_heard_all || !record.has_value() || self.config.has(Fault::ForgetsFresh) {
            return Ok(());
        }
        let earlier = self.with_shelf(|shelf| shelf.fresh::<Fresh>(key))?;
        let time = record.newest().time.min(earlier.map_or(u64::MAX, |it| it.time));
        self.shelf.set_fresh(key, &Fresh { time, taken_ms: self.now.wall_ms });
        Ok(())
    }

    /// The time up to which a removal of tombstones up to `time` can have covered this key. Its
    /// witnesses have vouched at the moments `vouched_ms`.
    pub(crate) fn covered(
        &mut self,
        key: &[u8],
        time: u64,
        vouched_ms: &[u64],
    ) -> Result<u64, Refusal> {
        let Some(fresh) = self.with_shelf(|shelf| shelf.fresh::<Fresh>(key))? else {
            return Ok(time);
        };
        // A snapshot can have a note from before the removal. The fence shows that unless a wrong
        // clock has put it ahead, and the clocks of the witnesses show it unless they were wrong.
        let since_note = fresh.taken_ms..self.started_ms.min(self.now.wall_ms);
        let is_earlier = vouched_ms.iter().chain([&(time >> 16)]).any(|ms| since_note.contains(ms));
        Ok(if is_earlier { time } else { time.min(fresh.time.saturating_sub(1)) })
    }
}
