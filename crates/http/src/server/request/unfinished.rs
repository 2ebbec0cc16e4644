//! Lets a write finish after its client has left. hyper would drop it between any two of its steps.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, ready};

use parking_lot::{Mutex, MutexGuard};

/// The write of one connection, which has one request at a time.
pub(crate) struct Unfinished<F>(Mutex<Option<Pin<Box<F>>>>);

impl<F: Future> Unfinished<F> {
    pub(crate) fn new() -> Unfinished<F> {
        Unfinished(Mutex::new(None))
    }

    pub(crate) fn begin(&self, write: F) {
        let earlier = self.write().replace(Box::pin(write));
        assert!(earlier.is_none(), "a request follows only one that is answered");
    }

    /// Runs the write to its end, if there is one. If this is dropped, the next call goes on.
    pub(crate) async fn finish(&self) -> Option<F::Output> {
        let finishing = poll_fn(|cx| {
            let mut write = self.write();
            let Some(running) = &mut *write else { return Poll::Ready(None) };
            let output = ready!(running.as_mut().poll(cx));
            *write = None;
            Poll::Ready(Some(output))
        });
        finishing.await
    }

    fn write(&self) -> MutexGuard<'_, Option<Pin<Box<F>>>> {
        self.0.lock()
    }
}
