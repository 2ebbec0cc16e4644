//! Renders changes as the lines that watchers read.

use axum::body::Bytes;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::Serialize;
use tidings::flags::ValueType;
use tidings::merge::Merged;
use tidings::watch::Change;
use tidings::{Event, Member, Members};
use tidings_proto::base::policy::SERVICES;
use tidings_proto::state::flag;
use tidings_proto::wire::codec::Reader;

use super::value::shown;
use crate::api::conflict::{ConflictRecord, conflict_record};

/// One line of the stream, with the type first.
#[derive(Serialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(crate) enum Record<'a> {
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
    Conflict(ConflictRecord<'a>),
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
pub(crate) fn render(event: &Event, change: &Change) -> Bytes {
    line(record(event), change)
}

pub(crate) fn line(record: Record<'_>, change: &Change) -> Bytes {
    let line = Line { record, at_ms: change.at_ms, seq: change.seq };
    let mut bytes = b"data: ".to_vec();
    serde_json::to_writer(&mut bytes, &line).expect("a record is JSON");
    bytes.extend_from_slice(b"\n\n");
    bytes.into()
}

pub(crate) fn render_snapshot(members: &Members, change: &Change) -> Bytes {
    line(Record::Snapshot { members }, change)
}

/// The type of an event, one of [`crate::api::watch::TYPES`], or another name for internal events.
pub(crate) fn kind(event: &Event) -> &'static str {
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
        Event::Conflict(lost) => Record::Conflict(conflict_record(lost)),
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
