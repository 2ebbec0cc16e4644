//! Times the commits of this node.
//!
//! A node that lacks CPU learns late that a commit has ended. So each commit has two times: all that
//! has passed, and the part in which this node was awake and saw it run. The disk's lies between.

use std::time::Duration;

use tidings_proto::Time;

#[derive(Default)]
pub(crate) struct Stopwatch {
    running: Option<Running>,
    /// Of the last commits, the latest first.
    passed: [Duration; COMMITS],
    seen: [Duration; COMMITS],
    /// The upper quartile of `passed`, which every answer needs.
    usually_passed: Duration,
    last_end: Option<Time>,
}

struct Running {
    began: Time,
    last_look: Time,
    seen: Duration,
    /// It may take as long as so many small commits.
    weight: u32,
}

const COMMITS: usize = 8;
/// Between two looks at a running commit. After twice this time, the node was not awake.
const LOOK: Duration = Duration::from_millis(10);
const SMALL_BYTES: usize = 1 << 20;
/// A commit that runs for so long counts before it has ended.
const HANGING: Duration = Duration::from_secs(1);

impl Stopwatch {
    pub(super) fn begin(&mut self, now: Time, bytes: usize) {
        let weight = 1 + (bytes / SMALL_BYTES) as u32;
        self.running = Some(Running { began: now, last_look: now, seen: Duration::ZERO, weight });
    }

    /// Call it at the end of each turn.
    pub(super) fn look(&mut self, now: Time) {
        let Some(running) = &mut self.running else { return };
        let gap = now.since(std::mem::replace(&mut running.last_look, now));
        if gap <= 2 * LOOK {
            running.seen += gap;
        }
    }

    pub(super) fn next_look(&self) -> Time {
        self.running.as_ref().map_or(Time::NEVER, |running| running.last_look + LOOK)
    }

    pub(super) fn end(&mut self, now: Time) {
        let Some(running) = self.running.take() else { return };
        self.seen.rotate_right(1);
        self.seen[0] = running.seen / running.weight;

        self.passed.rotate_right(1);
        self.passed[0] = now.since(running.began);
        self.usually_passed = sorted(self.passed)[COMMITS * 3 / 4];
        self.last_end = Some(now);
    }

    /// For how long the running commit was seen to run.
    pub(crate) fn stalled_for(&self) -> Duration {
        self.running.as_ref().map_or(Duration::ZERO, |running| running.seen)
    }

    pub(crate) fn idle_for(&self, now: Time) -> Duration {
        match self.running {
            Some(_) => Duration::ZERO,
            None => self.last_end.map_or(Duration::MAX, |end| now.since(end)),
        }
    }

    /// Most commits take at least this long.
    pub(crate) fn at_least(&self) -> Duration {
        let hanging = Some(self.stalled_for()).filter(|&stall| stall >= HANGING);
        sorted(self.seen)[COMMITS / 4].max(hanging.unwrap_or_default())
    }

    /// Most commits take at most this long.
    pub(super) fn at_most(&self, now: Time) -> Duration {
        let running = self.running.as_ref().map(|running| now.since(running.began));
        self.usually_passed.max(running.unwrap_or_default())
    }
}

fn sorted(mut times: [Duration; COMMITS]) -> [Duration; COMMITS] {
    times.sort_unstable();
    times
}
