//! Notices that the agent itself has stood still, as after SIGSTOP or in a suspended virtual machine.
//!
//! Requests wait in their sockets meanwhile, so their connections cannot see how old they are.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::abandonment::PATIENCE;

const TICK: Duration = Duration::from_millis(400);

pub(super) struct Pauses(Mutex<State>);

struct State {
    seen: Instant,
    /// When the last pause ended.
    resumed: Option<Instant>,
}

impl Pauses {
    pub(super) fn new() -> Pauses {
        Pauses(Mutex::new(State { seen: Instant::now(), resumed: None }))
    }

    /// Looks at the time so often that only a pause leaves a gap.
    pub(super) async fn watch(&self) {
        loop {
            self.has_just_ended(Instant::now());
            sleep(TICK).await;
        }
    }

    /// Whether a request that is read now may have waited through a pause.
    pub(super) fn has_just_ended(&self, now: Instant) -> bool {
        let mut state = self.0.lock();
        if now >= state.seen + TICK + PATIENCE {
            state.resumed = Some(now);
        }
        state.seen = state.seen.max(now);
        state.resumed.is_some_and(|resumed| now < resumed + PATIENCE)
    }
}
