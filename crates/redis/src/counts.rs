//! What the port has done since its start, for `INFO`.

use std::sync::atomic::{AtomicU64, Ordering};

#[derive(Default)]
pub(super) struct Counts {
    pub(super) opened: Counter,
    pub(super) closed: Counter,
    pub(super) commands: Counter,
    pub(super) errors: Counter,
    pub(super) hits: Counter,
    pub(super) misses: Counter,
    pub(super) received_bytes: Counter,
    pub(super) sent_bytes: Counter,
}

#[derive(Default)]
pub(super) struct Counter(AtomicU64);

impl Counter {
    /// Only the thread of the store counts, so this needs no locked instruction.
    pub(super) fn add(&self, amount: usize) {
        self.0.store(self.get().wrapping_add(amount as u64), Ordering::Relaxed);
    }

    pub(super) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}
