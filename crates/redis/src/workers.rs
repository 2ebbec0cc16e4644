//! Keeps scripts and other work on drafts from the thread of the store.
//!
//! Waking a thread costs more than a short script. So one thread takes all work that waits, and the
//! results come back together, which also lets their commits share packets and flushes.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::errors::{self, Outcome};

/// Threads that run scripts at once. Further scripts wait.
const THREADS_MAX: usize = 4;
/// Whenever a thread has been busy for so long, its results go back, and waiting work gets another.
const PATIENCE: Duration = Duration::from_millis(2);

#[derive(Clone, Default)]
pub(super) struct Workers(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    waiting: VecDeque<Box<dyn FnOnce() -> Option<Delivery> + Send>>,
    finished: Vec<Delivery>,
    /// Each of them looks at `waiting` again before it ends.
    threads: usize,
}

type Delivery = Box<dyn FnOnce() + Send>;

impl Workers {
    /// The work is left out if this future is dropped before its turn.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Outcome<T> {
        let (sender, result) = oneshot::channel();
        self.state().waiting.push_back(Box::new(move || {
            let done = (!sender.is_closed()).then(work)?;
            Some(Box::new(move || drop(sender.send(done)))) // the client may have left
        }));

        self.add_thread_below(1);
        result.await.map_err(|_| errors::STOPPED)
    }

    fn add_thread_below(&self, most: usize) {
        let mut state = self.state();
        if state.threads < most && !state.waiting.is_empty() {
            state.threads += 1;
            tokio::spawn(self.clone().oversee_thread());
        }
    }

    async fn oversee_thread(self) {
        let workers = self.clone();
        let mut thread = pin!(tidings::threads::run(move || workers.work()));

        // Without this, a long script would hold up those before and after it.
        while timeout(PATIENCE, &mut thread).await.is_err() {
            self.deliver();
            self.add_thread_below(THREADS_MAX);
        }
        self.deliver();
    }

    fn work(&self) {
        let mut state = self.state();
        while let Some(work) = state.waiting.pop_front() {
            drop(state);
            let delivery = work();
            state = self.state();
            state.finished.extend(delivery);
        }
        state.threads -= 1;
    }

    fn deliver(&self) {
        let finished = std::mem::take(&mut self.state().finished);
        finished.into_iter().for_each(|delivery| delivery());
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn long_work_holds_up_neither_earlier_nor_later_work() {
        let workers = Workers::default();
        let (ended, ends) = std::sync::mpsc::channel();
        let short = || async { ended.send(workers.run(|| 7).await.unwrap()).unwrap() };
        let long =
            workers.run(move || [(); 2].map(|()| ends.recv_timeout(Duration::from_secs(60))));

        let ((), seen, ()) = tokio::join!(short(), long, short());
        assert_eq!(seen.unwrap(), [Ok(7), Ok(7)]);
    }
}
