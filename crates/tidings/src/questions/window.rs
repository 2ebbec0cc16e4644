//! How many questions may be in the program's channel: as many as the program takes at once.
//!
//! Nothing in a channel can be withdrawn or overtaken. So a program that takes one question at a
//! time must find only one there, or under overload it would work on those that have expired. One
//! that works in batches must find a whole batch, above all under overload.

pub(super) struct Window {
    size: usize,
    /// How often the program has taken the only question in its channel.
    single_takes: u64,
}

impl Window {
    pub(super) const SIZE_MAX: usize = 16;

    pub(super) fn new() -> Window {
        Window { size: Window::SIZE_MAX, single_takes: 0 }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Learns from the numbers of questions in the channel before and after a wait.
    pub(super) fn observe(&mut self, before: usize, after: usize) {
        self.size = match (before.saturating_sub(after), after) {
            (0, _) => self.size,
            (1, 0) => self.size.max(self.probe()),
            (taken, 0) => self.size.max(2 * taken).min(Window::SIZE_MAX),
            // It only halves, because a program on another thread may be in the middle of a batch.
            (taken, _) => taken.max(self.size / 2),
        };
        assert!(
            (1..=Window::SIZE_MAX).contains(&self.size),
            "a window is never closed or too wide"
        );
    }

    /// Without an occasional second question, a window of one could never show a batch.
    fn probe(&mut self) -> usize {
        self.single_takes += 1;
        if self.single_takes.is_multiple_of(PROBE_EVERY) { 2 } else { 1 }
    }
}

/// Under overload, the second question of a probe may expire in the channel, so probes are rare.
const PROBE_EVERY: u64 = 16;
