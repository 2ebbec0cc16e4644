//! Who reads the stream, what it has asked for, and what it may see of that.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use axum::body::Bytes;
use axum::http::HeaderMap;
use tidings::Event;
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tidings_proto::state::flag;
use tidings_server::acl::Resource;
use tidings_server::api::watch::TYPES;

use crate::kv::strong::is_strong;
use crate::native::redaction;
use crate::server::caches::keys::Scope;
use crate::server::message::query::Query;
use crate::server::waiting::feed::{Cursor, Selection};
use crate::server::{ApiError, App, Caller};

pub(super) struct Reader {
    pub(super) app: Arc<App>,
    pub(super) caller: Caller,
    pub(super) selection: Selection,
    pub(super) wants_synced: bool,
    /// Its `Last-Event-ID`.
    pub(super) last_id: Option<String>,
    /// Of its selection and its rights. With others, it would lack earlier lines.
    hasher: DefaultHasher,
}

impl Reader {
    pub(super) fn new(
        app: Arc<App>,
        caller: Caller,
        query: &Query,
        headers: &HeaderMap,
    ) -> Result<Reader, ApiError> {
        let types = match query.text("types").filter(|text| !text.is_empty()) {
            Some(text) => text.split(',').map(known_type).collect::<Result<Vec<_>, _>>()?,
            None => TYPES.to_vec(),
        };
        let keys = (query.has("prefix") || query.has("keyspace")).then(|| {
            let keyspace = query.text("keyspace").unwrap_or_else(|| DEFAULT_KEYSPACE.to_owned());
            (keyspace, query.bytes("prefix").unwrap_or_default().to_vec())
        });
        if let Some((keyspace, prefix)) = &keys {
            caller.read_keys(Scope { keyspace, key: prefix, is_prefix: true })?;
            if !types.contains(&"key") {
                return Err(ApiError::bad(
                    "prefix and keyspace select keys: expected the type key",
                ));
            }
            if keyspace == DEFAULT_KEYSPACE && is_strong(&app, prefix) {
                let why = "the stream has no strong keys: use a blocking query on /v1/kv";
                return Err(ApiError::bad(why));
            }
        }

        let (selection, mut hasher) = (Selection { types, keys }, DefaultHasher::new());
        (&selection, Resource::ALL.map(|it| caller.rights().fingerprint(it))).hash(&mut hasher);
        let last_id = headers.get("last-event-id").filter(|id| !id.is_empty());
        let last_id = last_id.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
        Ok(Reader { app, caller, selection, wants_synced: query.has("synced"), last_id, hasher })
    }

    /// The end of an event, with the ID that resumes at this position.
    pub(super) fn id(&self, cursor: Cursor) -> Bytes {
        format!("id: {:x}.{}\n\n", self.checksum(cursor), cursor.next).into()
    }

    /// `None` unless its last ID is one of this run, with the same selection and rights.
    pub(super) fn resumed(&self) -> Option<Cursor> {
        let (checksum, next) = self.last_id.as_ref()?.split_once('.')?;
        let cursor = Cursor { next: next.parse().ok()?, run: self.app.feed.run() };
        (u64::from_str_radix(checksum, 16) == Ok(self.checksum(cursor))).then_some(cursor)
    }

    pub(super) fn wants(&self, kind: &str) -> bool {
        self.selection.types.contains(&kind)
    }

    pub(super) fn sees(&self, event: &Event) -> bool {
        let caller = &self.caller;
        let sees_agent = || caller.sees(Resource::Agent, self.app.node.name());
        match event {
            Event::Member { member, .. } => caller.sees(Resource::Node, &member.name),
            Event::User(event) => caller.sees(Resource::Event, &event.name),
            Event::Key { keyspace, key, .. } => caller.sees_key(keyspace, key),
            Event::Conflict(lost) => caller.sees_key(&lost.keyspace, &lost.key),
            Event::Flag { .. } => caller.sees_keyspace(flag::KEYSPACE),
            Event::Cut(_) | Event::Ownership(_) | Event::TakeOver(_) => sees_agent(),
            Event::Alarm(alarm) => sees_agent() && redaction::sees_text(caller, alarm.name()),
        }
    }

    fn checksum(&self, cursor: Cursor) -> u64 {
        let mut hasher = self.hasher.clone();
        (cursor.run, cursor.next).hash(&mut hasher);
        hasher.finish()
    }
}

fn known_type(text: &str) -> Result<&'static str, ApiError> {
    TYPES.into_iter().find(|known| *known == text).ok_or_else(|| {
        ApiError::bad(format!("types {text:?}: expected some of {}", TYPES.join(",")))
    })
}
