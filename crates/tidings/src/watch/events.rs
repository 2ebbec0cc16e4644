//! Follows the user events of one name.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use super::{Alarm, Event, UserEvent, Watch, What};

/// Reads the events of one name, from [`Node::watch_events`](crate::Node::watch_events). Only those
/// take room in its queue. It does not keep the node running.
#[derive(Debug)]
pub struct EventWatch(pub(crate) Watch);

/// Why an [`EventWatch`] lacks some events. The watch goes on after the gap.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum EventGap {
    /// The reader has fallen behind by more than [`watch_buffer`](crate::Builder::watch_buffer).
    #[error("a slow reader has missed {missed} events: read faster, or raise `watch_buffer`")]
    Lagged {
        /// The number of lost events.
        missed: u64,
    },
    /// The node has missed events, which may have had this name; see [`Alarm::EventsMissed`].
    #[error("some events of {from:?} have not reached this node")]
    Missed {
        /// The name of their sender.
        from: String,
    },
}

impl EventWatch {
    /// The next event, or `None` once the node has stopped and everything was read.
    pub async fn next(&mut self) -> Option<Result<Arc<UserEvent>, EventGap>> {
        std::future::poll_fn(|cx| self.poll_event(cx)).await
    }

    fn poll_event(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Arc<UserEvent>, EventGap>>> {
        while let Some(change) = ready!(self.0.poll_change(cx)) {
            match change.what {
                What::Event(Event::User(event)) => return Poll::Ready(Some(Ok(event))),
                What::Lagged { missed: missed @ 1.. } => {
                    return Poll::Ready(Some(Err(EventGap::Lagged { missed })));
                }
                What::Event(Event::Alarm(Alarm::EventsMissed { from })) => {
                    return Poll::Ready(Some(Err(EventGap::Missed { from })));
                }
                _ => {}
            }
        }
        Poll::Ready(None)
    }
}

impl futures_core::Stream for EventWatch {
    type Item = Result<Arc<UserEvent>, EventGap>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_event(cx)
    }
}
