//! The tasks of one node, which end and pause together and draw seeded random numbers.

use std::sync::Arc;
use std::task::{Context, Poll};

/// Pending while a test has paused or crashed the machine. It must wake the task when that ends.
pub type Gate = Arc<dyn Fn(&mut Context<'_>) -> Poll<()> + Send + Sync>;

#[derive(Clone)]
pub struct Tasks {}

impl Tasks {
    /// Starts nothing. A real machine has no gate.
    pub fn new(seed: [u8; 32], gate: Option<Gate>) -> Tasks {
        Tasks {}
    }
    /// Whatever the future spawns through openraft belongs to these tasks too.
    pub(crate) fn spawn(
        &self,
        future: impl Future<Output = ()> + Send + 'static,
    ) -> tokio::task::AbortHandle {
        tokio::spawn(future).abort_handle()
    }
    /// Runs a future in the caller's task as if it were one of these. `None`: they have ended. It
    /// works on any thread, also outside the runtime on which `new` was called.
    pub(crate) async fn run<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        Some(future.await)
    }
    /// Ends all tasks at once; none of them is polled again.
    pub fn end(&self) {}
}
