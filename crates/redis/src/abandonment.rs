//! Decides whether a client has given up on its commands.
//!
//! A client that times out closes its connection, opens another, and goes on writing. Its old commands
//! must not overwrite those writes. But `nc` closes its side at once, and still wants its replies.
//! So a closed connection is *abandoned* only if it has waited half a second for the store, if the
//! agent has just been paused, or if it refuses replies after half a second in all.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep_until};

use super::errors::{ABANDONED, Outcome};
use super::turns;

/// Half the shortest default timeout of common clients, which is that of Rails.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);

/// The connection and its pipeline each have a clone.
#[derive(Clone)]
pub(super) struct Abandonment(Arc<Mutex<ClientWait>>);

#[derive(Clone, Copy)]
enum ClientWait {
    Since(Instant),
    /// The agent itself is at work for it, as during a script.
    Working,
    Abandoned,
}

pub(super) struct Working(Abandonment);

impl Drop for Working {
    fn drop(&mut self) {
        self.0.replace_unless_abandoned(ClientWait::Since(Instant::now()));
    }
}

impl Abandonment {
    pub(super) fn new() -> Abandonment {
        Abandonment(Arc::new(Mutex::new(ClientWait::Since(Instant::now()))))
    }

    /// A wait begins, or a command has ended.
    pub(super) fn note_progress(&self) {
        if let ClientWait::Since(since) = &mut *self.lock() {
            *since = turns::step_began();
        }
    }

    /// Until the result is dropped, waiting is no stall.
    pub(super) fn working(&self) -> Working {
        self.replace_unless_abandoned(ClientWait::Working);
        Working(self.clone())
    }

    /// Returns once no command has ended for so long that the client may give up.
    pub(super) async fn stalled(&self) {
        while let Some(due) = self.due().filter(|&due| Instant::now() < due) {
            sleep_until(due).await;
        }
    }

    pub(super) fn abandon(&self) {
        *self.lock() = ClientWait::Abandoned;
    }

    /// Fails if no further command may begin.
    pub(super) fn check(&self) -> Outcome {
        self.due().map(drop).ok_or(ABANDONED)
    }

    fn due(&self) -> Option<Instant> {
        match *self.lock() {
            ClientWait::Since(since) => Some(since + PATIENCE),
            ClientWait::Working => Some(turns::step_began() + PATIENCE),
            ClientWait::Abandoned => None,
        }
    }

    fn replace_unless_abandoned(&self, next: ClientWait) {
        let mut wait = self.lock();
        if !matches!(*wait, ClientWait::Abandoned) {
            *wait = next;
        }
    }

    fn lock(&self) -> MutexGuard<'_, ClientWait> {
        self.0.lock()
    }
}
