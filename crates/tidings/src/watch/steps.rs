//! Makes a stream of a watch whose next item comes from an `async` method.

use std::fmt;
use std::pin::Pin;
use std::sync::{Mutex, PoisonError};
use std::task::{Context, Poll, ready};

/// The state of a watch. Dropping the future of a step loses no item.
pub(crate) trait Step: Send + Sized + 'static {
    type Item;

    fn step(&mut self) -> impl Future<Output = Self::Item> + Send;
}

type Running<S> = Pin<Box<dyn Future<Output = (S, <S as Step>::Item)> + Send>>;

/// The state is either here, or in the step that a poll has begun.
pub(crate) struct Steps<S: Step> {
    idle: Option<S>,
    /// It is never locked. It only keeps the watch `Sync`.
    running: Mutex<Option<Running<S>>>,
}

impl<S: Step> Steps<S> {
    pub(crate) fn new(state: S) -> Steps<S> {
        Steps { idle: Some(state), running: Mutex::new(None) }
    }

    pub(crate) async fn next(&mut self) -> S::Item {
        // Without the box, a dropped call also ends its request to another node.
        if let Some(state) = &mut self.idle {
            return state.step().await;
        }
        std::future::poll_fn(|cx| self.poll_next(cx)).await
    }

    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<S::Item> {
        let running = self.running.get_mut().unwrap_or_else(PoisonError::into_inner);
        let step = running.get_or_insert_with(|| {
            let mut state = self.idle.take().expect("no step is running");
            Box::pin(async move {
                let item = state.step().await;
                (state, item)
            })
        });

        let (state, item) = ready!(step.as_mut().poll(cx));
        *running = None;
        self.idle = Some(state);
        Poll::Ready(item)
    }
}

impl<S: Step + fmt::Debug> fmt::Debug for Steps<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.idle {
            Some(state) => state.fmt(f),
            None => f.write_str("waiting"),
        }
    }
}
