//! The stream of server-sent events. Each `data:` line is a JSON object that starts with its type.
//!
//! A reader either gets every change after its last `id:`, or `lagged` and all that it needs to
//! start again.

mod opening;
mod reader;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tidings::watch::{Change, What};
use tidings::{Event, Watch};
use tidings_server::acl::Resource;
use tidings_server::api::watch::HEARTBEAT_PERIOD;
use tidings_server::journal::{EventFilter, Journal};
use tokio::time::{Instant, Sleep};

use self::opening::{Occasion, Opening, open};
use self::reader::Reader;
use crate::server::message::query::Query;
use crate::server::request::claims;
use crate::server::waiting::feed::{Cursor, Read};
use crate::server::waiting::lines::render;
use crate::server::{ApiError, App, Caller};

/// Watchers at once. One more gets 503.
const WATCHERS_MAX: usize = 512;
/// After this many lines, other clients get a turn.
const LINES_PER_TURN: usize = 16;
/// A reader that loses its connection within the opening lines has to start again.
const NOT_RESUMABLE: Bytes = Bytes::from_static(b"id: 0\n\n");

/// Passes the changes from the node to the watchers and the journal until the node stops.
pub(crate) async fn follow(app: Arc<App>, mut changes: Watch) {
    let mut is_first = true;
    while let Some(change) = changes.next().await {
        // The first change is a snapshot, and the watch has no alarm from before it.
        if std::mem::take(&mut is_first) {
            let earlier = app.node.first_alarms().into_iter().filter(|it| it.seq <= change.seq);
            earlier.for_each(|alarm| drop(app.journal.note(alarm)));
        }
        if let Some(change) = note(&app.journal, change).await {
            app.feed.add(&change, &mut app.writers(&Caller::trusted()));
        }
        tokio::task::consume_budget().await;
    }
    app.feed.end();
}

/// The patterns of an event are tried on all services of this agent, which can take seconds.
async fn note(journal: &Arc<Journal>, change: Change) -> Option<Change> {
    match &change.what {
        What::Event(Event::User(event)) if EventFilter::fired_name(&event.name) != event.name => {
            let journal = Arc::clone(journal);
            tidings::threads::run(move || journal.note(change)).await
        }
        _ => journal.note(change),
    }
}

pub(super) async fn watch(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    let reader = Arc::new(Reader::new(app, caller, &query, &headers)?);
    let Some(number) = reader.app.feed.enter(WATCHERS_MAX) else {
        let text = format!("{WATCHERS_MAX} watchers are connected, which is the limit");
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    };
    let idle = Box::pin(tokio::time::sleep(HEARTBEAT_PERIOD));
    let lines = Lines { number, at: At::first(&reader), reader, id: None, given: 0, idle };
    let headers =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

/// The body of the answer to one watcher.
struct Lines {
    /// By this the feed knows the watcher.
    number: u64,
    reader: Arc<Reader>,
    at: At,
    /// Ends the line that was sent last.
    id: Option<Bytes>,
    /// Lines sent since other clients had a turn.
    given: usize,
    idle: Pin<Box<Sleep>>,
}

enum At {
    Waiting(Pin<Box<dyn Future<Output = Option<Opening>> + Send>>),
    Opening(Opening),
    Reading(Cursor),
    Ended,
}

impl At {
    fn first(reader: &Arc<Reader>) -> At {
        let occasion = match (reader.resumed(), &reader.last_id) {
            (Some(cursor), _) => return At::Reading(cursor),
            (None, Some(_)) => Occasion::UnknownId,
            (None, None) => Occasion::FirstRequest,
        };
        if !claims::is_joining(&reader.app) {
            return At::Waiting(Box::pin(open(reader, occasion)));
        }
        // A snapshot would show this agent alone, and the old events of the cluster would follow it
        // as new ones. An error is no alternative, because an `EventSource` gives up after one.
        let reader = Arc::clone(reader);
        At::Waiting(Box::pin(async move {
            claims::joined(&reader.app).await;
            open(&reader, occasion).await
        }))
    }
}

impl Lines {
    /// The next line and its end.
    fn poll_line(&mut self, cx: &mut Context<'_>) -> Poll<Option<(Bytes, Bytes)>> {
        let reader = &self.reader;
        loop {
            match &mut self.at {
                At::Reading(cursor) => {
                    match reader.app.feed.read(self.number, cursor, &reader.selection, cx.waker()) {
                        Read::Line(line, change) => {
                            if let Some(line) = as_seen(reader, line, change.as_deref()) {
                                return Poll::Ready(Some((line, reader.id(*cursor))));
                            }
                        }
                        Read::Nothing => return Poll::Pending,
                        Read::Behind => {
                            let opening = open(reader, Occasion::FellBehind(*cursor));
                            self.at = At::Waiting(Box::pin(opening));
                        }
                        Read::Ended => self.at = At::Ended,
                    }
                }
                At::Waiting(opening) => {
                    self.at = ready!(opening.as_mut().poll(cx)).map_or(At::Ended, At::Opening);
                }
                At::Opening(Opening { lines, cursor }) => match (lines.next(), lines.peek()) {
                    (Some(line), Some(_)) => return Poll::Ready(Some((line, NOT_RESUMABLE))),
                    (Some(line), None) => return Poll::Ready(Some((line, reader.id(*cursor)))),
                    (None, _) => self.at = At::Reading(*cursor),
                },
                At::Ended => return Poll::Ready(None),
            }
        }
    }

    /// It has the position, so that a reader of rare lines does not resume from long ago.
    fn heartbeat(&self) -> Bytes {
        match self.at {
            At::Reading(cursor) => [b":\n", &*self.reader.id(cursor)].concat().into(),
            _ => Bytes::from_static(b":\n\n"),
        }
    }
}

/// What a reader may see of a line that all share. Only under ACLs does the feed keep its change.
fn as_seen(reader: &Reader, line: Bytes, change: Option<&Change>) -> Option<Bytes> {
    let Some(change @ Change { what: What::Event(event), .. }) = change else { return Some(line) };
    reader.sees(event).then(|| match reader.caller.sees_all(Resource::Node) {
        true => line,
        false => render(event, change, &mut reader.app.writers(&reader.caller)),
    })
}

impl Stream for Lines {
    type Item = Result<Bytes, !>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if let Some(id) = self.id.take() {
            return Poll::Ready(Some(Ok(id)));
        }
        if self.given == LINES_PER_TURN {
            self.given = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Poll::Ready(next) = self.poll_line(cx) {
            let (line, id) = next.unzip();
            (self.id, self.given) = (id, self.given + 1);
            self.idle.as_mut().reset(Instant::now() + HEARTBEAT_PERIOD);
            return Poll::Ready(line.map(Ok));
        }
        self.given = 0;
        ready!(self.idle.as_mut().poll(cx));
        self.idle.as_mut().reset(Instant::now() + HEARTBEAT_PERIOD);
        Poll::Ready(Some(Ok(self.heartbeat())))
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.reader.app.feed.leave(self.number);
    }
}
