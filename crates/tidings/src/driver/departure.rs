//! Tells the tasks of a node that it leaves, and waits until they have finished.

use std::sync::Arc;

use tokio::sync::{Notify, watch};

#[derive(Debug, Default)]
pub(crate) struct Departure {
    begun: watch::Sender<bool>,
    /// Wakes the tasks in the order in which they wait. A watch alone would wake them in a random
    /// order, so runs on a test network would differ.
    wakeup: Arc<Notify>,
}

impl Departure {
    pub(crate) fn subscribe(&self) -> DepartureWatch {
        DepartureWatch { begun: self.begun.subscribe(), wakeup: self.wakeup.clone() }
    }

    /// Completes when all subscribers are gone.
    pub(crate) async fn announce(&self) {
        self.begun.send_replace(true);
        self.wakeup.notify_waiters();
        self.begun.closed().await;
    }
}

#[derive(Debug)]
pub(crate) struct DepartureWatch {
    begun: watch::Receiver<bool>,
    wakeup: Arc<Notify>,
}

impl DepartureWatch {
    /// Completes when the node leaves.
    pub(crate) async fn begun(&self) {
        let mut rung = std::pin::pin!(self.wakeup.notified());
        rung.as_mut().enable();
        if !*self.begun.borrow() {
            rung.await;
        }
    }
}
