//! The lines with which a reader starts from nothing: the snapshot, the present state, and old
//! events. All have the `seq` of the snapshot.
//!
//! The state is read after the snapshot, so a change can show in both it and a later line, but
//! never in neither.

use std::iter::Peekable;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::Bytes;
use tidings::watch::{Change, What};
use tidings::{Event, Stopped};
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tidings_server::acl::Resource;
use tidings_server::api::watch::Record;

use super::reader::Reader;
use crate::kv::strong::is_strong;
use crate::server::caches::keys::Scope;
use crate::server::waiting::feed::Cursor;
use crate::server::waiting::lines::{kind, line, render, render_replayed, render_snapshot};

type Lines = Box<dyn Iterator<Item = Bytes> + Send>;

pub(super) struct Opening {
    /// They are rendered one by one, so a slow reader keeps no copy of the data.
    pub(super) lines: Peekable<Lines>,
    /// The position after them.
    pub(super) cursor: Cursor,
}

/// Why a reader needs them.
#[derive(Clone, Copy)]
pub(super) enum Occasion {
    FirstRequest,
    /// Nobody knows what it has missed.
    UnknownId,
    FellBehind(Cursor),
}

/// The snapshot is that of this call, however late the future is polled. `None` if the node stops.
pub(super) fn open(
    reader: &Arc<Reader>,
    occasion: Occasion,
) -> impl Future<Output = Option<Opening>> + use<> {
    let reader = Arc::clone(reader);
    let (run, mut changes) = (reader.app.feed.run(), reader.app.node.watch_members());
    async move {
        let (change, members) = loop {
            let change = changes.next().await?;
            if let What::Snapshot(members) = &change.what {
                break (change.clone(), members.clone());
            }
        };
        drop(changes);

        let (app, caller) = (&reader.app, &reader.caller);
        let cursor = Cursor { next: change.seq + 1, run };
        let missed = match occasion {
            Occasion::FirstRequest => None,
            Occasion::UnknownId => Some(0),
            Occasion::FellBehind(old) => Some(cursor.next.saturating_sub(old.next)),
        };
        app.watch_missed.fetch_add(missed.unwrap_or(0), Ordering::Relaxed);
        let lagged = missed.map(|missed| line(Record::Lagged { missed }, &change));
        let visible = members.iter().filter(|it| caller.sees(Resource::Node, &it.name));
        let snapshot = match caller.sees_all(Resource::Node) {
            true => app.feed.snapshot(&members, &change),
            false => render_snapshot(visible, &change),
        };
        let synced = reader.wants_synced.then(|| line(Record::Synced, &change));
        let state = state(&reader, change.clone()).await.ok()?;
        let replay = replay(&reader, change).await.ok()?;

        let lines = lagged.into_iter().chain([snapshot]).chain(state).chain(replay).chain(synced);
        Some(Opening { lines: (Box::new(lines) as Lines).peekable(), cursor })
    }
}

/// Ownership, flags and keys, as the lines of their changes.
async fn state(reader: &Arc<Reader>, change: Change) -> Result<Lines, Stopped> {
    let (reader, app) = (Arc::clone(reader), &reader.app);
    // The query also waits until the node has published the flags and keys of the snapshot.
    let ownership = app.node.query(|view, _| {
        [Event::Ownership(view.owning()), Event::TakeOver(Arc::new(view.take_over().clone()))]
    });
    let ownership = ownership.await?;
    let flags = if reader.wants("flag") { app.node.flags().list() } else { Vec::new() };
    let flags = flags.into_iter().map(|flag| Event::Flag {
        name: flag.name.as_str().into(),
        kind: Some(flag.kind),
        value: Some(Arc::clone(&flag.value)),
    });
    let events = ownership.into_iter().chain(flags).chain(keys(&reader).into_iter().flatten());

    let mut writers = app.writers(&reader.caller);
    let shown = events.filter(move |event| reader.wants(kind(event)) && reader.sees(event));
    Ok(Box::new(shown.map(move |event| render(&event, &change, &mut writers))))
}

fn keys(reader: &Reader) -> Option<impl Iterator<Item = Event> + use<>> {
    let ((keyspace, prefix), app) = (reader.selection.keys.as_ref()?, Arc::clone(&reader.app));
    let listing = app.keys.now().read(Scope { keyspace, key: prefix, is_prefix: true });
    let keyspace = Arc::<str>::from(keyspace.as_str());
    Some((0..listing.entries.len()).filter_map(move |at| {
        let entry = &listing.entries[at];
        let is_hidden = *keyspace == *DEFAULT_KEYSPACE && is_strong(&app, &entry.key);
        (!is_hidden).then(|| Event::Key {
            keyspace: Arc::clone(&keyspace),
            key: Arc::clone(&entry.key),
            value: entry.value.clone(),
            kind: entry.merged.as_ref().map(|merged| merged.kind()),
            dot: entry.dot,
            timestamp: entry.timestamp,
        })
    }))
}

/// Only a reader that resumes gets old events. A new one would take an old `deploy` for an order.
async fn replay(reader: &Arc<Reader>, change: Change) -> Result<Lines, Stopped> {
    if reader.last_id.is_none() || !reader.wants("event") {
        return Ok(Box::new(std::iter::empty()));
    }
    let (app, caller) = (&reader.app, reader.caller.clone());
    let (window, mut writers) = (app.windows.after(app, change.seq).await?, app.writers(&caller));
    Ok(Box::new((0..window.events.len()).filter_map(move |at| {
        let event = &window.events[at];
        let is_visible = caller.sees(Resource::Event, &event.name);
        is_visible.then(|| render_replayed(event, window.age(event), &change, &mut writers))
    })))
}
