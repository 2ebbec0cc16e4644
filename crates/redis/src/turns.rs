//! Limits how long a connection keeps the thread, which also serves the store and all other clients.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::time::Duration;

use tidings_store::transaction::Yield;
use tokio::sync::Semaphore;
use tokio::time::Instant;

const TURN: Duration = Duration::from_millis(1);
/// Work on more elements, fields or keys than this is too long for a turn.
const PARTS_MAX: usize = 4096;
/// Such work runs on so many threads at once. Those of scripts can be taken for seconds.
static THREADS: Semaphore = Semaphore::const_new(4);

thread_local! {
    /// Set while a connection has the thread.
    static TURN_ENDS: Cell<Option<Instant>> = const { Cell::new(None) };
    /// The last reading of the clock in that turn.
    static STEP_BEGAN: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Runs a connection, and notes the time whenever it gets the thread.
pub(super) async fn timed<F: Future>(mut connection: Pin<&mut F>) -> F::Output {
    let turn = poll_fn(|cx| {
        TURN_ENDS.set(Some(begin_step() + TURN));
        let progress = connection.as_mut().poll(cx);
        TURN_ENDS.set(None);
        STEP_BEGAN.set(None);
        progress
    });
    turn.await
}

/// Call this between any two steps of which a client can ask for many.
pub(super) async fn yield_if_due() {
    if TURN_ENDS.get().is_some_and(|end| begin_step() >= end) {
        tokio::task::yield_now().await;
    }
}

/// When the connection last got the thread or offered it. This costs no reading of the clock.
pub(super) fn step_began() -> Instant {
    STEP_BEGAN.get().unwrap_or_else(Instant::now)
}

/// Does work on so many parts, on another thread if they are many.
pub(super) async fn work_on<T: Send + 'static>(
    parts: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    if !are_many(parts) {
        return work();
    }

    let _thread = Box::pin(THREADS.acquire()).await;
    tidings::threads::run(work).await
}

pub(super) fn are_many(parts: usize) -> bool {
    parts > PARTS_MAX
}

pub(super) fn parts_of(done: &Yield) -> usize {
    done.entry.as_ref().map_or(0, |entry| entry.value.parts()) + done.items.len()
}

fn begin_step() -> Instant {
    let now = Instant::now();
    STEP_BEGAN.set(Some(now));
    now
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use super::*;

    #[tokio::test]
    async fn others_run_between_two_long_steps() {
        let other = tokio::spawn(async {});
        let connection = pin!(async {
            std::thread::sleep(TURN);
            assert!(!other.is_finished());
            yield_if_due().await;
            other.is_finished()
        });
        assert!(timed(connection).await);
    }
}
