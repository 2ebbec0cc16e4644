//! Limits the external probes that run at once, so that targets which hang cannot take the files and
//! the memory that the agent's own checks need.

use tidings::services::Health;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(super) struct Slots {
    count: usize,
    all: Semaphore,
    /// Targets that were not healthy get only half of the slots, so they delay no healthy one.
    doubtful: Semaphore,
}

impl Slots {
    pub(super) fn new(count: usize) -> Slots {
        let count = count.clamp(2, Semaphore::MAX_PERMITS);
        Slots { count, all: Semaphore::new(count), doubtful: Semaphore::new(count / 2) }
    }

    /// Waits for a slot, which is free again when the result is dropped.
    pub(super) async fn take(&self, last: Option<Health>) -> [Option<SemaphorePermit<'_>>; 2] {
        let doubtful = match last {
            Some(Health::Passing | Health::Warning) => None,
            Some(Health::Critical) | None => self.doubtful.acquire().await.ok(),
        };
        [doubtful, self.all.acquire().await.ok()]
    }

    pub(super) fn shortage(&self) -> String {
        format!("its open files and memory allow only {} probes at once", self.count)
    }
}
