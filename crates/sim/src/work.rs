//! Runs independent computations on several threads. Each item has its own seed and results keep
//! the order of the items, so the number of threads only changes the time.

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// How to run a long computation: the number of threads, where to report progress, and how to stop
/// it.
pub struct Work<'a> {
    pub jobs: usize,
    pub seed: u64,
    /// Fewer runs and looser bounds, for CI.
    pub quick: bool,
    /// The costliest papers run only one in so many of their cases. Only tests raise it above 1.
    pub thinning: usize,
    /// Called from any thread when an item finishes, with the number of finished items, the total,
    /// and a label.
    pub progress: &'a (dyn Fn(usize, usize, &str) + Sync),
    /// Set by Ctrl-C. No new item is started after that.
    pub stop: &'a AtomicBool,
}

static NEVER: AtomicBool = AtomicBool::new(false);

impl Work<'static> {
    /// For tests: reports nothing and cannot be stopped.
    pub fn quiet(seed: u64) -> Work<'static> {
        let jobs = std::thread::available_parallelism().map_or(1, usize::from);
        Work { jobs, seed, quick: true, thinning: 1, progress: &|_, _, _| {}, stop: &NEVER }
    }
}

impl Work<'_> {
    pub fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    /// Applies `run` to each item. Items that were not started before a stop have no result.
    pub fn map<T: Sync, R: Send>(
        &self,
        what: &str,
        items: &[T],
        run: impl Fn(&T) -> R + Sync,
    ) -> Vec<Option<R>> {
        let results: Vec<Mutex<Option<R>>> = items.iter().map(|_| Mutex::new(None)).collect();
        let (next, done) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let worker = || {
            while !self.stopped() {
                let at = next.fetch_add(1, Ordering::Relaxed);
                let Some(item) = items.get(at) else { break };
                let result = run(item);
                *results[at].lock().expect("one thread writes each result") = Some(result);
                (self.progress)(1 + done.fetch_add(1, Ordering::Relaxed), items.len(), what);
            }
        };
        // A recording names the test by its thread, whichever worker has run a world.
        let name = std::thread::current().name().unwrap_or("worker").to_owned();
        std::thread::scope(|scope| {
            for _ in 1..self.jobs.min(items.len()) {
                let thread = std::thread::Builder::new().name(name.clone());
                thread
                    .spawn_scoped(scope, worker)
                    .expect("the system allows a thread for each job");
            }
            worker();
        });
        let inner = |m: Mutex<Option<R>>| m.into_inner().expect("no worker panicked");
        results.into_iter().map(inner).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_do_not_depend_on_the_threads_and_a_stop_keeps_what_is_done() {
        let items: Vec<u64> = (0..100).collect();
        let squares = |jobs| Work { jobs, ..Work::quiet(1) }.map("squares", &items, |i| i * i);
        assert_eq!(squares(1), squares(7));
        let stop = AtomicBool::new(false);
        let work = Work { jobs: 1, stop: &stop, ..Work::quiet(1) };
        let some = work.map("some", &items, |&i| stop.store(i == 41, Ordering::Relaxed));
        assert_eq!(some.iter().flatten().count(), 42);
    }
}
