//! Runs blocking work on other threads, and waits if the system refuses one.
//!
//! Tokio panics in that case, which ends the agent. So nothing here may use its `spawn_blocking`, or
//! give it a host name. This is public for the agent, so any release may change it.

mod lookups;

use std::any::Any;
use std::cell::RefCell;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, Mutex, mpsc};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::sync::{Semaphore, oneshot};

pub use self::lookups::resolve;
use crate::mutex::locked;

/// What becomes of work for which the system refuses a thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IfRefused {
    /// It waits until a thread is free or can start.
    Wait,
    /// It runs on the caller's thread. This is for short work that never blocks.
    RunInPlace,
}

/// Runs `work` in the context of the caller's runtime. Once it has a thread, it runs to its end even
/// if the future is dropped.
pub async fn run<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_or(IfRefused::Wait, work).await
}

/// As [`run`], which always waits.
pub async fn run_or<T: Send + 'static>(
    if_refused: IfRefused,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let result = run_any(if_refused, Box::new(|| Box::new(work()))).await;
    *result.downcast().expect("the work has returned it")
}

/// It is not generic, or each caller would compile it and its channel again.
async fn run_any(
    if_refused: IfRefused,
    work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send>,
) -> Box<dyn Any + Send> {
    let place = PLACES.with(Arc::clone).acquire_owned().await;
    let runtime = Handle::current();
    let span = tracing::Span::current();
    let (done, result) = oneshot::channel();
    let job = Box::new(move || {
        let _held = (place, runtime.enter(), span.enter());
        drop(done.send(catch_unwind(AssertUnwindSafe(work)))); // the caller may have given up
    });

    Box::pin(begin(job, free_thread, if_refused)).await;
    result.await.expect("a job reports its end").unwrap_or_else(|panic| resume_unwind(panic))
}

/// Leaves a value that cannot change threads to later work on this one. It is dropped within 20 s,
/// or when the thread has too many later ones.
pub fn keep<T: Any>(value: T) {
    drop_unused(Instant::now()); // under load, one job can last for minutes
    KEPT.with_borrow_mut(|kept| {
        kept.truncate(KEPT_MAX - 1);
        kept.insert(0, (Instant::now(), Box::new(value)));
    });
}

/// Takes a value that earlier work on this thread has passed to [`keep`].
pub fn take_kept<T: Any>(is_wanted: impl Fn(&T) -> bool) -> Option<Box<T>> {
    KEPT.with_borrow_mut(|kept| {
        let place = kept.iter().position(|(_, value)| value.downcast_ref().is_some_and(&is_wanted));
        kept.remove(place?).1.downcast().ok()
    })
}

/// Whether the system has lately refused a thread.
pub fn are_refused() -> bool {
    locked(&LAST_REFUSAL).is_some_and(|refused| refused.elapsed() < REFUSAL_MEMORY)
}

/// Leaves the work of this thread to tokio, because a paused clock waits for no other threads.
#[cfg(feature = "testing")]
pub(crate) fn follow_virtual_time() {
    HAS_VIRTUAL_TIME.set(true);
}

type Job = Box<dyn FnOnce() + Send>;

async fn begin(
    job: Job,
    find_thread: fn() -> io::Result<mpsc::Sender<Job>>,
    if_refused: IfRefused,
) {
    #[cfg(feature = "testing")]
    if HAS_VIRTUAL_TIME.get() {
        return drop(tokio::task::spawn_blocking(job));
    }

    loop {
        match find_thread() {
            Ok(thread) => return thread.send(job).expect("a thread that was taken awaits its job"),
            Err(error) if !are_refused() => {
                tracing::warn!("the system refuses another thread: {error}");
            }
            Err(_) => {}
        }
        *locked(&LAST_REFUSAL) = Some(Instant::now());

        match if_refused {
            IfRefused::Wait => tokio::time::sleep(RETRY_PAUSE).await,
            IfRefused::RunInPlace => return job(),
        }
    }
}

fn free_thread() -> io::Result<mpsc::Sender<Job>> {
    if let Some((_, idle)) = locked(&IDLE).pop() {
        return Ok(idle);
    }

    let (sender, jobs) = mpsc::channel();
    let own = sender.clone();
    thread::Builder::new().name("tidings-work".to_owned()).spawn(move || serve(&own, &jobs))?;
    Ok(sender)
}

fn serve(own: &mpsc::Sender<Job>, jobs: &mpsc::Receiver<Job>) {
    let id = thread::current().id();
    loop {
        if let Ok(job) = jobs.recv_timeout(IDLE_TIME) {
            job();
            // Other work may keep this thread alive indefinitely.
            drop_unused(Instant::now());
            locked(&IDLE).push((id, own.clone()));
            continue;
        }

        // A thread that is not listed has just been taken, and its job is on the way.
        let mut idle = locked(&IDLE);
        if let Some(place) = idle.iter().position(|(listed, _)| *listed == id) {
            idle.remove(place);
            return;
        }
    }
}

fn drop_unused(now: Instant) {
    KEPT.with_borrow_mut(|kept| kept.retain(|(since, _)| now < *since + IDLE_TIME));
}

/// The last one gets the next job, so that the others end after a burst.
static IDLE: Mutex<Vec<(ThreadId, mpsc::Sender<Job>)>> = Mutex::new(Vec::new());
static LAST_REFUSAL: Mutex<Option<Instant>> = Mutex::new(None);

thread_local! {
    /// The latest is first.
    static KEPT: RefCell<Vec<(Instant, Box<dyn Any>)>> = const { RefCell::new(Vec::new()) };
    /// Each caller has its own, so that health checks that hang hold up no port.
    static PLACES: Arc<Semaphore> = Arc::new(Semaphore::new(JOBS_MAX));
    #[cfg(feature = "testing")]
    static HAS_VIRTUAL_TIME: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Further jobs of one calling thread wait.
const JOBS_MAX: usize = 512;
/// A thread that is to keep one more value drops its oldest.
const KEPT_MAX: usize = 4;
const IDLE_TIME: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
const REFUSAL_MEMORY: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_only_a_few_values_and_only_for_a_while() {
        let has = |wanted| take_kept(|number: &usize| *number == wanted).is_some();
        let began = Instant::now();
        (0..=KEPT_MAX).for_each(keep);

        drop_unused(began);
        assert_eq!([0, 1, 1].map(has), [false, true, false]);

        drop_unused(Instant::now() + IDLE_TIME);
        assert!(!has(2));
    }
}
