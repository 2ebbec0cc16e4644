//! Notices when the owners of a partition keep taking the lead from each other.

use std::time::Duration;

use tidings_proto::Time;

#[derive(Default)]
pub(crate) struct Contest {
    take_overs: u32,
    last: Time,
}

/// Fewer are ordinary: the lead leaves a member in trouble, and returns to it.
const TAKE_OVERS_MIN: u32 = 3;
const TRUCE: Duration = Duration::from_secs(10);
/// It outlasts a truce, so that the next take-over begins another one at once.
const MEMORY: Duration = Duration::from_secs(20);

impl Contest {
    pub(super) fn note_take_over(&mut self, now: Time) {
        if now.since(self.last) >= MEMORY {
            self.take_overs = 0;
        }
        self.take_overs = self.take_overs.saturating_add(1);
        self.last = now;
    }

    /// Whether senders should put up with any leader that works.
    pub(crate) fn is_in_truce(&self, now: Time) -> bool {
        self.take_overs >= TAKE_OVERS_MIN && now.since(self.last) < TRUCE
    }
}
