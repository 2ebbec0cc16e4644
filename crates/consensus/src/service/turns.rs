//! Lets the watches, listings and backups of all streams take turns, so that other work goes on.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use tokio::sync::{Mutex, MutexGuard, Semaphore};

use super::messages::{Request, Task};

/// Only for tasks of the node. A program that stopped polling its future would hold up all others.
pub(super) struct Turns {
    steps: Semaphore,
    backup: Mutex<()>,
}

impl Turns {
    pub(super) fn new() -> Turns {
        Turns { steps: Semaphore::new(STEPS_PER_ROUND), backup: Mutex::new(()) }
    }

    /// Waits if the request copies the whole state, because a voter has memory for one backup.
    pub(super) async fn for_backup(&self, request: &Request) -> Option<MutexGuard<'_, ()>> {
        match request {
            Request::Leader { task: Task::Backup, .. }
            | Request::Relayed { task: Task::Backup, .. }
            | Request::Salvage { .. } => Some(Box::pin(self.backup.lock()).await),
            // A relay takes no turn: it may be the leader too, and would then wait for itself.
            _ => None,
        }
    }

    /// Allows one step, after the runtime has looked at its sockets and run its other tasks.
    pub(super) async fn take(&self) {
        let _turn = self.steps.acquire().await.expect("the semaphore is never closed");
        tokio::task::yield_now().await;
    }

    /// Takes a turn each time that `work` is woken.
    pub(super) async fn run<T>(&self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut turn = pin!(self.take());
        poll_fn(|context| {
            if turn.as_mut().poll(context).is_pending() {
                return Poll::Pending;
            }
            turn.set(self.take());
            work.as_mut().poll(context)
        })
        .await
    }
}

/// A renewal needs about ten rounds of the runtime, and waits for so many steps in each.
const STEPS_PER_ROUND: usize = 4;
