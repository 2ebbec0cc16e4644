//! The stream of server-sent events. Each `data:` line is a JSON object that starts with its type.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use futures_core::Stream;
use serde::Serialize;
use tidings::flags::ValueType;
use tidings::merge::Merged;
use tidings::watch::{Change, What};
use tidings::{Event, Member, Members, Watch};
use tidings_proto::base::policy::SERVICES;
use tidings_proto::state::flag;
use tidings_proto::wire::codec::Reader;
use tokio::time::{Instant, Sleep};

use super::feed::{Cursor, Read};
use super::query::Query;
use super::value::shown;
use super::{ApiError, App};

/// Watchers at once. One more gets 503.
const WATCHERS_MAX: usize = 512;
/// Interval of the comments that keep an idle stream open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// After this many lines, other clients get a turn.
const LINES_PER_TURN: usize = 16;

/// The types of events that a watcher can select.
pub(crate) const TYPES: [&str; 8] =
    ["member", "cut", "owning", "event", "key", "flag", "conflict", "alarm"];

/// Passes the changes from the node to the watchers and the journal until the node stops.
pub(super) async fn follow(app: Arc<App>, mut changes: Watch) {
    while let Some(change) = changes.next().await {
        app.journal.note(&change);
        app.feed.add(&change);
        tokio::task::consume_budget().await;
    }
    app.feed.end();
}

pub(super) async fn watch(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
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
        types,
        at: At::start(&app, None),
        snapshot: None,
        given: 0,
        idle: Box::pin(tokio::time::sleep(KEEP_ALIVE)),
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
    fn start(app: &App, fell_behind: Option<u64>) -> At {
        let restarts = app.feed.restarts();
        At::Start { snapshot: app.node.watch_members(), restarts, fell_behind }
    }
}

impl Lines {
    fn poll_line(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        loop {
            if let Some(snapshot) = self.snapshot.take() {
                return Poll::Ready(Some(snapshot));
            }
            match &mut self.at {
                At::Reading(cursor) => {
                    match self.app.feed.read(self.reader, cursor, &self.types, cx.waker()) {
                        Read::Line(line) => return Poll::Ready(Some(line)),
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
                    self.snapshot = Some(self.app.feed.snapshot(members, &change));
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
            self.idle.as_mut().reset(Instant::now() + KEEP_ALIVE);
            return Poll::Ready(line.map(Ok));
        }
        self.given = 0;
        ready!(self.idle.as_mut().poll(cx));
        self.idle.as_mut().reset(Instant::now() + KEEP_ALIVE);
        Poll::Ready(Some(Ok(Bytes::from_static(b":\n\n"))))
    }
}

impl Drop for Lines {
    fn drop(&mut self) {
        self.app.feed.leave(self.reader);
    }
}

/// One line of the stream, with the type first.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
enum Record<'a> {
    Snapshot {
        members: &'a Members,
    },
    Member {
        change: &'static str,
        #[serde(flatten)]
        member: &'a Member,
    },
    Cut {
        gone: Vec<&'a str>,
        alive: usize,
    },
    Owning {
        owning: &'static str,
    },
    Event {
        name: &'a str,
        payload: String,
        from: &'a str,
        origin: String,
        event_seq: u64,
    },
    Key {
        keyspace: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        key: Option<&'a str>,
        #[serde(rename = "KeyB64", skip_serializing_if = "Option::is_none")]
        key_b64: Option<String>,
        /// Base64; `null` if the key was deleted.
        value: Option<String>,
        node: String,
        dot_seq: u64,
    },
    Flag {
        name: &'a str,
        /// The flag's value on this node as text; `null` if the flag was deleted.
        value: Option<&'a str>,
        #[serde(rename = "value_type")]
        kind: Option<&'static str>,
    },
    Conflict(super::kv::ConflictRecord<'a>),
    Alarm {
        alarm: &'static str,
        text: String,
    },
    Lagged {
        missed: u64,
    },
}

#[derive(Serialize)]
struct Line<'a> {
    #[serde(flatten)]
    record: Record<'a>,
    at_ms: u64,
    seq: u64,
}

/// Renders an event for watchers.
pub(super) fn render(event: &Event, change: &Change) -> Bytes {
    line(record(event), change)
}

fn line(record: Record<'_>, change: &Change) -> Bytes {
    let line = Line { record, at_ms: change.at_ms, seq: change.seq };
    let mut bytes = b"data: ".to_vec();
    serde_json::to_writer(&mut bytes, &line).expect("a record is JSON");
    bytes.extend_from_slice(b"\n\n");
    bytes.into()
}

pub(super) fn render_snapshot(members: &Members, change: &Change) -> Bytes {
    line(Record::Snapshot { members }, change)
}

/// The type of an event, one of [`TYPES`], or another name for internal events.
pub(super) fn kind(event: &Event) -> &'static str {
    match event {
        Event::Member { .. } => "member",
        Event::Cut(_) => "cut",
        Event::Ownership(_) => "owning",
        Event::User(_) => "event",
        // Watchers do not see the keys that store flags and services: flags have their own events,
        // and blocking queries follow services.
        Event::Key { keyspace, .. } if [flag::KEYSPACE, SERVICES].contains(&&**keyspace) => "inner",
        Event::Key { .. } => "key",
        Event::Flag { .. } => "flag",
        Event::Conflict(_) => "conflict",
        Event::Alarm(_) => "alarm",
    }
}

fn record(event: &Event) -> Record<'_> {
    match event {
        Event::Member { change, member } => Record::Member { change: change.as_str(), member },
        Event::Cut(cut) => Record::Cut {
            gone: cut.gone.iter().map(|member| member.name.as_str()).collect(),
            alive: cut.alive,
        },
        Event::Ownership(owning) => Record::Owning { owning: owning.as_str() },
        Event::User(event) => Record::Event {
            name: &event.name,
            payload: BASE64_STANDARD.encode(&event.payload),
            from: &event.from,
            origin: event.origin.to_string(),
            event_seq: event.seq,
        },
        Event::Key { keyspace, key, value, kind, dot, .. } => {
            let text = std::str::from_utf8(key).ok();
            Record::Key {
                keyspace,
                key: text,
                key_b64: text.is_none().then(|| BASE64_STANDARD.encode(key)),
                value: value.as_ref().map(|value| encoded(value, kind.is_some())),
                node: dot.origin.to_string(),
                dot_seq: dot.seq,
            }
        }
        Event::Flag { name, kind, value } => {
            Record::Flag { name, value: value.as_deref(), kind: kind.map(ValueType::as_str) }
        }
        Event::Conflict(lost) => Record::Conflict(super::kv::conflict_record(lost)),
        Event::Alarm(alarm) => Record::Alarm { alarm: alarm.name(), text: alarm.to_string() },
    }
}

/// Encodes a value; one that merges in its readable form.
fn encoded(value: &[u8], merges: bool) -> String {
    match Merged::read(&mut Reader::new(value)) {
        Ok(merged) if merges => BASE64_STANDARD.encode(shown(&merged).to_string()),
        _ => BASE64_STANDARD.encode(value),
    }
}
