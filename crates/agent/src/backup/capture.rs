//! Takes the data of users from a node, all at one moment.

use std::sync::Arc;

use tidings::kv::EntryView;
use tidings_proto::state::flag::{self, Flag};
use tidings_proto::{Now, View};

use super::logical::Logical;
use super::record::{
    Blob, FlagRecord, KeyspaceRecord, MergingRecord, PlainRecord, Record, Selection,
};

/// Shares keys and values with the node, so taking it is quick. The records are made later.
pub(crate) struct Capture {
    keyspaces: Vec<(KeyspaceRecord, Arc<Vec<EntryView>>)>,
    with_policies: bool,
    now: Now,
}

impl Capture {
    /// `list` returns the selected entries of a keyspace.
    pub(crate) fn take(
        view: &View<'_>,
        selection: &Selection,
        mut list: impl FnMut(&str) -> Arc<Vec<EntryView>>,
    ) -> Result<Capture, String> {
        let selected = view.policies().into_iter().filter(|(name, _)| selection.has_keyspace(name));
        let keyspaces: Vec<_> = selected
            .map(|(name, policy)| (KeyspaceRecord::new(&name, policy), list(&name)))
            .collect();
        if let (Some(name), []) = (&selection.keyspace, &keyspaces[..]) {
            return Err(format!("keyspace {name:?}: expected one from `tidings keyspace list`"));
        }
        Ok(Capture { keyspaces, with_policies: selection.prefix.is_empty(), now: view.now() })
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = &EntryView> {
        self.keyspaces.iter().flat_map(|(_, entries)| entries.iter())
    }

    /// Each keyspace, followed by its keys in order.
    pub(crate) fn records(self) -> impl Iterator<Item = Record> {
        self.keyspaces.into_iter().flat_map(move |(keyspace, entries)| {
            let policy = self.with_policies.then(|| Record::Keyspace(keyspace.clone()));
            let places = 0..entries.len();
            let keys = places.filter_map(move |at| record(&keyspace.name, &entries[at], self.now));
            policy.into_iter().chain(keys)
        })
    }
}

/// `None` if the key has expired.
fn record(keyspace: &str, entry: &EntryView, now: Now) -> Option<Record> {
    let (keyspace, key) = (keyspace.to_owned(), Blob(entry.key.clone()));
    if let Some(merged) = &entry.merged {
        if keyspace == flag::KEYSPACE
            && let (Ok(name), Some(flag)) = (std::str::from_utf8(&key), Flag::of(merged))
        {
            return Some(Record::Flag(FlagRecord::new(name, &flag)));
        }
        return Some(Record::Merging(MergingRecord { keyspace, key, value: Logical::of(merged) }));
    }
    let value = entry.value.clone().filter(|_| entry.expires.is_none_or(|at| at > now.mono))?;
    Some(Record::Plain(PlainRecord {
        keyspace,
        key,
        value: Blob(value),
        flags: entry.client_flags,
        expires_ms: entry.expires.map(|at| now.wall_ms + at.since(now.mono).as_millis() as u64),
    }))
}
