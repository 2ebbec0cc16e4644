//! Notes of the writes that this node takes before it has heard from all other owners.
//!
//! Most owners of a partition may have been rolled back, while the one that has the latest fence is
//! silent. They then acknowledge writes that a wrong clock can stamp below that fence. When the owner
//! returns, it lacks these records, and only the notes tell them from those that were deleted.

use tidings_proto::wire::record::{Appended, record};

use super::Node;
use crate::config::Fault;
use crate::io::Refusal;
use crate::record::Encoded;
use crate::slot::Partition;

#[derive(Clone, Copy)]
struct Fresh {
    /// The earliest timestamp of these writes of the key.
    time: u64,
    /// When this node took the last of them, by its own clock.
    taken_ms: u64,
    /// When the process that took it had started.
    started_ms: Appended<u64>,
}

record!(Fresh { time, taken_ms, started_ms });

impl Node {
    pub(super) fn note_fresh(&mut self, key: &[u8], record: &Encoded) -> Result<(), Refusal> {
        if self.has_heard_all || !record.has_value() || self.config.has(Fault::ForgetsFresh) {
            return Ok(());
        }
        // Its copying has shown it the latest fence.
        if self.is_restored && !self.standing(Partition::of(key)).stored.is_lacking {
            return Ok(());
        }
        let earlier = self.with_shelf(|shelf| shelf.fresh::<Fresh>(key))?;
        let time = record.newest().time.min(earlier.map_or(u64::MAX, |it| it.time));
        let (taken_ms, started_ms) = (self.now.wall_ms, self.started.wall_ms.into());
        self.shelf.set_fresh(key, &Fresh { time, taken_ms, started_ms });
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
        let since_note = fresh.taken_ms..self.started_ms(fresh);
        let is_earlier = vouched_ms.iter().chain([&(time >> 16)]).any(|ms| since_note.contains(ms));
        Ok(if is_earlier { time } else { time.min(fresh.time.saturating_sub(1)) })
    }

    /// When this process has started. If that seems to be before a note of an earlier process, the
    /// clock was behind then, and the time on which most clocks now agree is the better guide.
    fn started_ms(&mut self, note: Fresh) -> u64 {
        let (started, now) = (self.started, self.now);
        let is_inherited = note.started_ms.0 != Some(started.wall_ms);
        if is_inherited && started.wall_ms < note.taken_ms {
            self.compare_clocks();
            let uptime_ms = now.mono.since(started.mono).as_millis() as u64;
            return self.clocks.wall_ms(now).saturating_sub(uptime_ms);
        }
        started.wall_ms.min(now.wall_ms)
    }
}
