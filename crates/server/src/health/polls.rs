//! Keeps what the voters and the members of the store have last said about themselves.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

/// A reader asks for a new poll if the last one is older.
const REUSE: Duration = Duration::from_secs(1);
/// How long it waits for that. A silent member must not delay a status or a scrape any further.
const WAIT: Duration = Duration::from_millis(200);

pub(super) struct Polls {
    /// Only agents that vote or store take polls, because all agents together would be too many.
    pub(super) are_taken: bool,
    last: watch::Sender<Arc<Poll>>,
    wanted: Notify,
}

#[derive(Default)]
pub(super) struct Poll {
    pub(super) began: Option<Instant>,
    pub(super) log: Option<tidings_consensus::model::Status>,
    pub(super) ring: Option<tidings_store::io::Survey>,
}

impl Polls {
    pub(super) fn new(are_taken: bool) -> Polls {
        Polls { are_taken, last: watch::Sender::default(), wanted: Notify::new() }
    }

    pub(super) async fn latest(&self) -> Arc<Poll> {
        let mut last = self.last.subscribe();
        if self.began().is_some_and(|at| at.elapsed() >= REUSE) {
            self.wanted.notify_waiters();
            let _ = timeout(WAIT, last.changed()).await; // otherwise the last one serves
        }
        last.borrow().clone()
    }

    pub(super) fn last(&self) -> Arc<Poll> {
        self.last.borrow().clone()
    }

    pub(super) fn began(&self) -> Option<Instant> {
        self.last.borrow().began
    }

    pub(super) fn publish(&self, poll: Poll) {
        self.last.send_replace(Arc::new(poll));
    }

    /// Waits for this time, or until a reader wants a new poll.
    pub(super) async fn rest(&self, time: Duration) {
        let _ = timeout(time, self.wanted.notified()).await;
    }
}
