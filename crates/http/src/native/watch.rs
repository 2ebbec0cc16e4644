//! The stream of server-sent events. Each `data:` line is a JSON object that starts with its type.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures_core::Stream;
use tidings::watch::{Change, What};
use tidings::{Event, Watch};
use tidings_proto::state::flag;
use tidings_server::acl::Resource;
use tidings_server::api::watch::{HEARTBEAT_PERIOD, Record, TYPES};
use tidings_server::journal::{EventFilter, Journal};
use tokio::time::{Instant, Sleep};

use super::redaction;
use crate::server::feed::{Cursor, Read};
use crate::server::lines::{line, render, render_snapshot};
use crate::server::query::Query;
use crate::server::{ApiError, App, Caller, claims};

/// Watchers at once. One more gets 503.
const WATCHERS_MAX: usize = 512;
/// After this many lines, other clients get a turn.
const LINES_PER_TURN: usize = 16;

/// Passes the changes from the node to the watchers and the journal until the node stops.
pub(crate) async fn follow(app: Arc<App>, mut changes: Watch) {
    let mut is_first = true;
    while let Some(change) = changes.next().await {
        // The first change is a snapshot, and the watch has no alarm from before it.
        if std::mem::take(&mut is_first) {
            let earlier = app.node.first_alarms().into_iter().filter(|it| it.seq <= change.seq);
            earlier.for_each(|alarm| app.journal.note(&alarm));
        }
        note(&app.journal, &change).await;
        app.feed.add(&change, &mut app.writers(&Caller::trusted()));
        tokio::task::consume_budget().await;
    }
    app.feed.end();
}

/// The patterns of an event are tried on all services of this agent, which can take seconds.
async fn note(journal: &Arc<Journal>, change: &Change) {
    match &change.what {
        What::Event(Event::User(event)) if EventFilter::fired_name(&event.name) != event.name => {
            let journal = Arc::clone(journal);
            let change = change.clone();
            tidings::threads::run(move || journal.note(&change)).await;
        }
        _ => journal.note(change),
    }
}

pub(super) async fn watch(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let types = match query.text("types").filter(|text| !text.is_empty()) {
        Some(text) => text.split(',').map(known_type).collect::<Result<Vec<_>, _>>()?,
        None => TYPES.to_vec(),
    };
    let Some(reader) = app.feed.enter(WATCHERS_MAX) else {
        let text = format!("{WATCHERS_MAX} watchers are connected, which is the limit");
        return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text));
    };
    let lines = Lines {
        reader,
        caller,
        types,
        at: At::first(&app),
        snapshot: None,
        given: 0,
        idle: Box::pin(tokio::time::sleep(HEARTBEAT_PERIOD)),
        app,
    };
    let headers =
        [(header::CONTENT_TYPE, "text/event-stream"), (header::CACHE_CONTROL, "no-cache")];
    Ok((headers, Body::from_stream(lines)).into_response())
}

fn known_type(text: &str) -> Result<&'static str, ApiError> {
    TYPES.into_iter().find(|known| *known == text).ok_or_else(|| {
        ApiError::bad(format!("types {text:?}: expected some of {}", TYPES.join(",")))
    })
}

/// The body of the answer to one watcher.
struct Lines {
    reader: u64,
    caller: Caller,
    types: Vec<&'static str>,
    at: At,
    /// Sent after the line that says how many events were lost.
    snapshot: Option<Bytes>,
    /// Lines sent since other clients had a turn.
    given: usize,
    idle: Pin<Box<Sleep>>,
    app: Arc<App>,
}

enum At {
    /// A snapshot would show this agent alone, and the old events of the cluster would follow it as
    /// new ones. An error is no alternative, because an `EventSource` gives up after one.
    Joining(Pin<Box<dyn Future<Output = ()> + Send>>),
    /// Waits for a snapshot of the members. `fell_behind` is the event that the watcher would have
    /// read next.
    Start {
        snapshot: Watch,
        restarts: u64,
        fell_behind: Option<u64>,
    },
    Reading(Cursor),
}

impl At {
    fn first(app: &Arc<App>) -> At {
        if !claims::is_joining(app) {
            return At::start(app, None);
        }
        let app = Arc::clone(app);
        At::Joining(Box::pin(async move { claims::joined(&app).await }))
    }

    fn start(app: &App, fell_behind: Option<u64>) -> At {
        let restarts = app.feed.restarts();
        At::Start { snapshot: app.node.watch_members(), restarts, fell_behind }
    }
}

impl Lines {
    /// What the caller may see of a line that all watchers share.
    fn as_seen(&self, line: Bytes, change: &Change) -> Option<Bytes> {
        let (caller, What::Event(event)) = (&self.caller, &change.what) else { return None };
        let sees_agent = || caller.sees(Resource::Agent, self.app.node.name());
        let is_visible = match event {
            Event::Member { member, .. } => caller.sees(Resource::Node, &member.name),
            Event::User(event) => {
                caller.sees(Resource::Event, EventFilter::fired_name(&event.name))
            }
            Event::Key { keyspace, key, .. } => caller.sees_key(keyspace, key),
            Event::Conflict(lost) => caller.sees_key(&lost.keyspace, &lost.key),
            Event::Flag { .. } => caller.sees_keyspace(flag::KEYSPACE),
            Event::Cut(_) | Event::Ownership(_) | Event::TakeOver(_) => sees_agent(),
            Event::Alarm(alarm) => sees_agent() && redaction::sees_text(caller, alarm.name()),
        };
        is_visible.then(|| match caller.sees_all(Resource::Node) {
            true => line,
            false => render(event, change, &mut self.app.writers(caller)),
        })
    }

    fn poll_line(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        loop {
            if let Some(snapshot) = self.snapshot.take() {
                return Poll::Ready(Some(snapshot));
            }
            match &mut self.at {
                At::Joining(joined) => {
                    ready!(joined.as_mut().poll(cx));
                    self.at = At::start(&self.app, None);
                }
                At::Reading(cursor) => {
                    match self.app.feed.read(self.reader, cursor, &self.types, cx.waker()) {
                        Read::Line(line, None) => return Poll::Ready(Some(line)),
                        Read::Line(line, Some(change)) => {
                            if let Some(line) = self.as_seen(line, &change) {
                                return Poll::Ready(Some(line));
                            }
                        }
                        Read::Nothing => return Poll::Pending,
                        Read::Behind => self.at = At::start(&self.app, Some(cursor.next)),
                        Read::Ended => return Poll::Ready(None),
                    }
                }
                At::Start { snapshot, restarts, fell_behind } => {
                    let change = ready!(Pin::new(snapshot).poll_next(cx));
                    let Some(change) = change else { return Poll::Ready(None) };
                    let What::Snapshot(members) = &change.what else { continue };
                    let cursor = Cursor { next: change.seq + 1, restarts: *restarts };
                    let missed = fell_behind.map(|next| cursor.next.saturating_sub(next));
                    let visible =
                        members.iter().filter(|it| self.caller.sees(Resource::Node, &it.name));
                    self.snapshot = Some(match self.caller.sees_all(Resource::Node) {
                        true => self.app.feed.snapshot(members, &change),
                        false => render_snapshot(visible, &change),
                    });
                    self.at = At::Reading(cursor);
                    if let Some(missed) = missed {
                        self.app.watch_missed.fetch_add(missed, Ordering::Relaxed);
                        return Poll::Ready(Some(line(Record::Lagged { missed }, &change)));
                    }
                }
            }
        }
    }
}

impl Stream for Lines {
    type Item = Result<Bytes, std::convert::Infallible>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        if self.given == LINES_PER_TURN {
            self.given = 0;
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        if let Poll::Ready(line) = self.poll_line(cx) {
            self.given += 1;
            self.idle.as_mut().reset(Instant::now() + HEARTBEAT_PERIOD);
            return Poll::Ready(line.map(Ok));
        }
        self.given = 0;
        ready!(self.idle.as_mut().poll(cx));
        self.idle.as_mut().reset(Instant::now() + HEARTBEAT_PERIOD);
        Poll::Ready(Some(Ok(Bytes::from_static(b":\n\n"))))
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.app.feed.leave(self.reader);
    }
}
