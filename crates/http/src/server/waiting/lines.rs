//! Renders changes as the lines that watchers read.

use std::time::Duration;

use axum::body::Bytes;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use tidings::merge::Merged;
use tidings::watch::{Change, UserEvent};
use tidings::{Event, Member};
use tidings_proto::base::policy::{LOGS, RINGS, SERVICES};
use tidings_proto::state::flag;
use tidings_proto::wire::codec::Reader;
use tidings_server::acl;
use tidings_server::api::conflict::Conflict;
use tidings_server::api::kv::Key;
use tidings_server::api::take_over::TakeOver;
use tidings_server::api::watch::{Line, Record};
use tidings_server::api::writers::Writers;

use crate::server::message::value::{shown, typed_flag};

/// Renders an event for watchers.
pub(crate) fn render(event: &Event, change: &Change, writers: &mut Writers) -> Bytes {
    line(record(event, writers), change)
}

/// The `id:` differs between watchers, so it follows separately, with the end of the event.
pub(crate) fn line(record: Record, change: &Change) -> Bytes {
    let line = Line { record, at_ms: change.at_ms, seq: change.seq };
    let mut bytes = b"data: ".to_vec();
    serde_json::to_writer(&mut bytes, &line).expect("a record is JSON");
    bytes.push(b'\n');
    bytes.into()
}

pub(crate) fn render_replayed(
    event: &UserEvent,
    age: Duration,
    change: &Change,
    writers: &mut Writers,
) -> Bytes {
    line(user_event(event, Some(age), writers), change)
}

pub(crate) fn render_snapshot<'a>(
    members: impl Iterator<Item = &'a Member>,
    change: &Change,
) -> Bytes {
    line(Record::Snapshot { members: members.map(Into::into).collect() }, change)
}

/// The type of an event, one of [`tidings_server::api::watch::TYPES`], or another name for internal events.
pub(crate) fn kind(event: &Event) -> &'static str {
    match event {
        Event::Member { .. } => "member",
        Event::Cut(_) => "cut",
        Event::Ownership(_) => "owning",
        Event::TakeOver(_) => "take_over",
        Event::User(_) => "event",
        // Watchers do not see the keys that store flags, services, Raft logs, the ring and ACLs:
        // flags have their own events, and blocking queries follow services.
        Event::Key { keyspace, .. }
            if [flag::KEYSPACE, SERVICES, LOGS, RINGS, acl::KEYSPACE].contains(&&**keyspace) =>
        {
            "inner"
        }
        Event::Key { .. } => "key",
        Event::Flag { .. } => "flag",
        Event::Conflict(lost) if *lost.keyspace == *acl::KEYSPACE => "inner",
        Event::Conflict(_) => "conflict",
        Event::Alarm(_) => "alarm",
    }
}

fn record(event: &Event, writers: &mut Writers) -> Record {
    match event {
        Event::Member { change, member } => {
            let member: &Member = member;
            Record::Member { change: change.as_str().to_owned(), member: member.into() }
        }
        Event::Cut(cut) => Record::Cut {
            gone: cut
                .gone
                .iter()
                .map(|it| it.name.clone())
                .filter(|it| writers.shows(it))
                .collect(),
            alive: cut.alive,
        },
        Event::Ownership(owning) => Record::Owning { owning: owning.as_str().to_owned() },
        Event::TakeOver(told) => Record::TakeOver(TakeOver::new(told, |name| writers.shows(name))),
        Event::User(event) => user_event(event, None, writers),
        Event::Key { keyspace, key, value, kind, dot, .. } => Record::Key {
            keyspace: keyspace.to_string(),
            key: Key::of(key),
            value: value.as_ref().map(|value| encoded(value, kind.is_some())),
            by: writers.author(dot.origin),
            dot_seq: dot.seq,
        },
        Event::Flag { name, kind, value } => Record::Flag {
            name: name.to_string(),
            value: value.as_deref().map(str::to_owned),
            value_type: kind.map(|kind| kind.as_str().to_owned()),
            typed: value.as_ref().zip(*kind).map(|(text, kind)| typed_flag(text, kind)).into(),
        },
        Event::Conflict(lost) => Record::Conflict(Conflict::of(lost, writers)),
        Event::Alarm(alarm) => {
            Record::Alarm { alarm: alarm.name().to_owned(), text: alarm.to_string() }
        }
    }
}

fn user_event(event: &UserEvent, age: Option<Duration>, writers: &mut Writers) -> Record {
    Record::Event {
        name: event.name.clone(),
        payload: BASE64_STANDARD.encode(&event.payload),
        from: if writers.shows(&event.from) { event.from.clone() } else { String::new() },
        origin: event.origin.to_string(),
        event_seq: event.seq,
        replayed: age.is_some(),
        age_ms: age.map(|age| age.as_millis() as u64),
    }
}

/// Encodes a value; one that merges in its readable form.
fn encoded(value: &[u8], merges: bool) -> String {
    match Merged::read(&mut Reader::new(value)) {
        Ok(merged) if merges => BASE64_STANDARD.encode(shown(&merged).to_string()),
        _ => BASE64_STANDARD.encode(value),
    }
}
