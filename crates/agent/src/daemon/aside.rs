//! Keeps the reading of files from the thread that answers probes.

use tokio::runtime::Handle;

/// Runs `work` on another thread. The tasks that it spawns still run on this one.
pub(super) async fn aside<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> T {
    let runtime = Handle::current();
    let running = tokio::task::spawn_blocking(move || runtime.block_on(work()));
    running.await.expect("reading the files does not panic")
}
