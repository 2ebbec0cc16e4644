//! The threads that run fetches. They start when all others are busy, and end when they are idle.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, Once};
use std::time::Duration;

use crate::io::Fetch;

/// The store limits how many fetches wait here.
pub struct Pool(Arc<Shared>);

struct Shared {
    state: Mutex<State>,
    has_work: Condvar,
    run: Box<dyn Fn(Fetch) + Send + Sync>,
    spawn: Spawn,
    warning: Once,
}

type Spawn = fn(Arc<Shared>) -> io::Result<()>;

#[derive(Default)]
struct State {
    queue: VecDeque<Fetch>,
    threads: usize,
    idle: usize,
    /// A thread is on its way to the queue, and calls the next if work is left. So a burst of fast
    /// reads wakes only a few.
    is_calling: bool,
}

/// Further fetches wait for one of these.
const THREADS_MAX: usize = 32;
const IDLE_MAX: Duration = Duration::from_secs(2);

impl Pool {
    pub(super) fn new(run: impl Fn(Fetch) + Send + Sync + 'static) -> Pool {
        Pool::with(run, |shared| {
            let builder = std::thread::Builder::new().name("tidings-reads".into());
            builder.spawn(move || shared.work()).map(drop)
        })
    }

    /// It blocks only if the system grants no thread at all.
    pub fn begin(&self, fetches: Vec<Fetch>) {
        let mut state = self.0.state();
        state.queue.extend(fetches);
        self.0.call_thread(state);
    }

    fn with(run: impl Fn(Fetch) + Send + Sync + 'static, spawn: Spawn) -> Pool {
        Pool(Arc::new(Shared {
            state: Mutex::default(),
            has_work: Condvar::new(),
            run: Box::new(run),
            spawn,
            warning: Once::new(),
        }))
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    fn call_thread(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        let are_all_busy = state.idle == 0 && state.threads == THREADS_MAX;
        if state.queue.is_empty() || state.is_calling || are_all_busy {
            return;
        }

        state.is_calling = true;
        if state.idle > 0 {
            drop(state);
            return self.has_work.notify_one();
        }

        state.threads += 1;
        drop(state);
        if let Err(error) = (self.spawn)(Arc::clone(self)) {
            self.do_without_thread(&error);
        }
    }

    fn do_without_thread(&self, error: &io::Error) {
        self.warning.call_once(|| {
            tracing::warn!("the store gets no thread for its reads: {error}; raise the task limit");
        });

        let mut state = self.state();
        state.threads -= 1;
        state.is_calling = false;
        if state.threads == 0 {
            let queue = std::mem::take(&mut state.queue);
            drop(state);
            queue.into_iter().for_each(&self.run);
        }
    }

    fn work(self: &Arc<Self>) {
        let mut state = self.state();
        state.is_calling = false;
        loop {
            while let Some(fetch) = state.queue.pop_front() {
                self.call_thread(state);
                (self.run)(fetch);
                state = self.state();
            }

            state.idle += 1;
            let woken = self.has_work.wait_timeout(state, IDLE_MAX);
            let (guard, wait) = woken.expect("nothing panics under this lock");
            state = guard;
            state.idle -= 1;
            state.is_calling = false;
            if wait.timed_out() && state.queue.is_empty() {
                state.threads -= 1;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    fn keys(count: usize) -> Vec<Fetch> {
        (0..count).map(|number| Fetch::Key(number.to_be_bytes().into())).collect()
    }

    #[test]
    fn fetches_run_side_by_side_on_a_limited_number_of_threads() {
        let all_at_once = Barrier::new(THREADS_MAX);
        let (end, ended) = mpsc::channel();
        let pool = Pool::new(move |_| end.send(all_at_once.wait()).unwrap());
        assert_eq!(pool.0.state().threads, 0);

        for _ in 0..3 {
            pool.begin(keys(2 * THREADS_MAX));
            for _ in 0..2 * THREADS_MAX {
                ended.recv_timeout(Duration::from_secs(120)).unwrap();
                assert!(pool.0.state().threads <= THREADS_MAX);
            }
        }
    }

    #[test]
    fn fetches_end_although_the_system_refuses_threads() {
        let (end, ended) = mpsc::channel();
        let refuse: Spawn = |_| Err(io::ErrorKind::WouldBlock.into());
        let pool = Pool::with(move |fetch| end.send(fetch).unwrap(), refuse);
        for _ in 0..2 {
            pool.begin(keys(3));
            assert_eq!(Vec::from_iter(ended.try_iter()), keys(3));
        }
    }
}
