//! Keeps the reading of files from the thread that answers probes.

use tokio::runtime::Handle;

/// Runs `work` on another thread. The tasks that it spawns still run on this one.
pub(super) async fn aside<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
    let runtime = Handle::current();
    tidings::threads::run(move || runtime.block_on(work())).await
}
