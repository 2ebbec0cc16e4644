//! What the asker gets: one response for each chosen member, and their summary.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_core::Stream;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;

/// A running query: one [`Response`] for each chosen member, in the order of their arrival.
/// Dropping it abandons the query. It is also a `Stream`.
#[derive(Debug)]
#[must_use = "dropping this abandons the query"]
pub struct Responses {
    tasks: JoinSet<Response>,
    asked: usize,
    waiting: BTreeSet<String>,
    /// Its place among the open queries, until the last response is taken.
    place: Option<OwnedSemaphorePermit>,
}

/// What became of a query at one member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Response {
    /// The name of the member.
    pub member: String,
    /// Its answer, or why there is none.
    pub result: Result<Vec<u8>, Reason>,
    /// The time since the start of the query.
    pub elapsed: Duration,
}

/// Why a member has not answered.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Reason {
    /// Its program has no handler for this query.
    NoHandler,
    /// Its handler failed with this message, which may contain any character.
    HandlerFailed(String),
    /// It had too much to do, and has not run the query.
    Busy,
    /// It has received the query, but has not answered in time.
    TooSlow,
    /// It has not received the query, for the reason in the text.
    Unreachable(String),
    /// The contact was lost after the query was sent, or this node stopped. It may have run.
    Interrupted,
    /// Gossip has found it failed. If that happened during the query, it may have run.
    MemberFailed,
    /// Other members occupied all streams of this node until the time was up.
    NotAsked,
}

/// All responses to a query. It can also be collected from an iterator of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Summary {
    /// The different answers, the most frequent one first.
    pub answers: Vec<Group>,
    /// The chosen members that have not answered, by name.
    pub missing: Vec<(String, Reason)>,
}

/// The members that gave the same answer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Group {
    /// What they answered.
    pub answer: Vec<u8>,
    /// Their names, sorted.
    pub members: Vec<String>,
}

impl Responses {
    pub(super) fn new(
        tasks: JoinSet<Response>,
        waiting: BTreeSet<String>,
        place: OwnedSemaphorePermit,
    ) -> Responses {
        Responses { tasks, asked: waiting.len(), waiting, place: Some(place) }
    }

    /// The number of chosen members.
    pub fn asked(&self) -> usize {
        self.asked
    }

    /// The chosen members whose response has not been returned yet, by name.
    pub fn waiting(&self) -> impl ExactSizeIterator<Item = &str> {
        self.waiting.iter().map(String::as_str)
    }

    /// The next response, or `None` after the last one. A cancelled call loses nothing.
    pub async fn next(&mut self) -> Option<Response> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Waits for all responses that have not been returned yet.
    pub async fn collect(mut self) -> Summary {
        let mut responses = Vec::with_capacity(self.waiting.len());
        while let Some(response) = self.next().await {
            responses.push(response);
        }
        responses.into_iter().collect()
    }
}

impl Stream for Responses {
    type Item = Response;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Response>> {
        let Some(ended) = ready!(self.tasks.poll_join_next(cx)) else { return Poll::Ready(None) };
        let response = match ended.map_err(|error| error.try_into_panic()) {
            Ok(response) => response,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            Err(Err(_)) => return Poll::Ready(None), // the runtime is shutting down
        };
        self.waiting.remove(&response.member);
        if self.tasks.is_empty() {
            self.place.take();
        }
        Poll::Ready(Some(response))
    }
}

impl FromIterator<Response> for Summary {
    fn from_iter<I: IntoIterator<Item = Response>>(responses: I) -> Summary {
        let mut responses: Vec<Response> = responses.into_iter().collect();
        responses.sort_by(|a, b| a.member.cmp(&b.member));
        let (mut groups, mut missing) = (BTreeMap::<_, Vec<String>>::new(), Vec::new());
        for Response { member, result, .. } in responses {
            match result {
                Ok(answer) => groups.entry(answer).or_default().push(member),
                Err(reason) => missing.push((member, reason)),
            }
        }
        let groups = groups.into_iter().map(|(answer, members)| Group { answer, members });
        let mut answers: Vec<Group> = groups.collect();
        answers.sort_by_cached_key(|it| (Reverse(it.members.len()), it.members[0].clone()));
        Summary { answers, missing }
    }
}

impl Reason {
    /// A name for programs, such as `no_handler`.
    pub fn as_str(&self) -> &'static str {
        match self {
            Reason::NoHandler => "no_handler",
            Reason::HandlerFailed(_) => "handler_failed",
            Reason::Busy => "busy",
            Reason::TooSlow => "too_slow",
            Reason::Unreachable(_) => "unreachable",
            Reason::Interrupted => "interrupted",
            Reason::MemberFailed => "member_failed",
            Reason::NotAsked => "not_asked",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NoHandler => f.write_str("no handler for this query"),
            Reason::HandlerFailed(message) => write!(f, "the handler failed: {message}"),
            Reason::Busy => f.write_str("too busy to run the query"),
            Reason::TooSlow => f.write_str("received the query, but did not answer in time"),
            Reason::Unreachable(why) => write!(f, "unreachable: {why}"),
            Reason::Interrupted => f.write_str("the contact was lost; the query may have run"),
            Reason::MemberFailed => f.write_str("the member has failed"),
            Reason::NotAsked => f.write_str("not asked: the asker had no free connection in time"),
        }
    }
}
