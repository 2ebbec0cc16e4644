//! Takes the data of users from a node, all at one moment.

use std::collections::BTreeSet;
use std::sync::Arc;

use tidings::kv::EntryView;
use tidings_proto::base::policy::{ACL, DEFAULT_KEYSPACE, POLICIES};
use tidings_proto::state::flag::{self, Flag};
use tidings_proto::{Now, View};

use super::logical::Logical;
use super::record::{
    Blob, FlagRecord, KeyspaceRecord, MergingRecord, PlainRecord, Record, Selection,
};
use super::written::Written;

/// Shares keys and values with the node, so taking it is quick. The records are made later.
pub struct Capture {
    keyspaces: Vec<(KeyspaceRecord, Arc<Vec<EntryView>>)>,
    strong: StrongKeys,
    with_policies: bool,
    /// The keyspaces whose records name their writes.
    with_writes: BTreeSet<String>,
    now: Now,
}

/// The part of the default keyspace that the Raft log has.
#[derive(Default)]
pub struct StrongKeys {
    /// Entries of gossip under these prefixes are hidden.
    pub(crate) prefixes: Vec<Arc<[u8]>>,
    /// In the order of their keys.
    pub records: Vec<PlainRecord>,
}

impl Capture {
    /// `list` returns the selected entries of a keyspace.
    pub fn take(
        view: &View<'_>,
        selection: &Selection,
        mut list: impl FnMut(&str) -> Arc<Vec<EntryView>>,
    ) -> Result<Capture, String> {
        let selected = view.policies().into_iter().filter(|(name, _)| selection.has_keyspace(name));
        // The hashes of secrets are saved only on request, and have no declaration.
        let is_acl = selection.keyspace.as_deref() == Some(ACL);
        let keyspaces: Vec<_> = selected
            .chain(is_acl.then(|| (ACL.to_owned(), None)))
            .map(|(name, policy)| (KeyspaceRecord::new(&name, policy), list(&name)))
            .collect();
        if let (Some(name), []) = (&selection.keyspace, &keyspaces[..]) {
            return Err(format!("keyspace {name:?}: expected one from `tidings keyspace list`"));
        }
        let (strong, with_policies) =
            (StrongKeys::default(), selection.prefix.is_empty() && !is_acl);
        Ok(Capture {
            keyspaces,
            strong,
            with_policies,
            with_writes: BTreeSet::new(),
            now: view.now(),
        }
        .with_writes(view))
    }

    /// Lets the records name their writes, or a restored counter would count twice once a former
    /// member joins. Signed state has none that another member would know.
    fn with_writes(mut self, view: &View<'_>) -> Capture {
        for (keyspace, _) in self.keyspaces.iter_mut().filter(|(it, _)| !view.is_signed(&it.name)) {
            let declaration = view.entry(POLICIES, keyspace.name.as_bytes());
            keyspace.written = declaration.as_ref().and_then(Written::of);
            self.with_writes.insert(keyspace.name.clone());
        }
        self
    }

    pub fn with_strong(self, strong: StrongKeys) -> Capture {
        Capture { strong, ..self }
    }

    pub fn entries(&self) -> impl Iterator<Item = &EntryView> {
        self.keyspaces.iter().flat_map(|(_, entries)| entries.iter())
    }

    /// Each keyspace, followed by its keys in order.
    pub fn records(mut self) -> impl Iterator<Item = Record> {
        self.keyspaces.into_iter().flat_map(move |(keyspace, entries)| {
            let policy = self.with_policies.then(|| Record::Keyspace(keyspace.clone()));
            let strong = match keyspace.name == DEFAULT_KEYSPACE {
                true => std::mem::take(&mut self.strong),
                false => StrongKeys::default(),
            };
            let places = 0..entries.len();
            let with_writes = self.with_writes.contains(&keyspace.name);
            let keys = places.filter_map(move |at| {
                let written = with_writes.then(|| Written::of(&entries[at])).flatten();
                record(&keyspace.name, &entries[at], written, self.now)
            });
            policy.into_iter().chain(strong.merged_with(keys))
        })
    }
}

impl StrongKeys {
    fn merged_with(self, gossip: impl Iterator<Item = Record>) -> impl Iterator<Item = Record> {
        let StrongKeys { prefixes, records } = self;
        let shows = move |it: &Record| !prefixes.iter().any(|open| it.place().1.starts_with(open));
        let (mut gossip, mut strong) =
            (gossip.filter(shows).peekable(), records.into_iter().peekable());
        std::iter::from_fn(move || {
            let Some(next) = strong.peek() else { return gossip.next() };
            if let Some(earlier) = gossip.next_if(|it| it.place().1 < &*next.key) {
                return Some(earlier);
            }
            // A key is in both places while it is imported.
            gossip.next_if(|it| it.place().1 == &*next.key);
            strong.next().map(Record::Plain)
        })
    }
}

/// `None` if the key has expired.
fn record(
    keyspace: &str,
    entry: &EntryView,
    written: Option<Box<Written>>,
    now: Now,
) -> Option<Record> {
    let (keyspace, key) = (keyspace.to_owned(), Blob(entry.key.clone()));
    if let Some(merged) = &entry.merged {
        if keyspace == flag::KEYSPACE
            && let (Ok(name), Some(flag)) = (std::str::from_utf8(&key), Flag::of(merged))
        {
            return Some(Record::Flag(FlagRecord { written, ..FlagRecord::new(name, &flag) }));
        }
        let value = Logical::of(merged);
        return Some(Record::Merging(MergingRecord { keyspace, key, value, written }));
    }
    let value = entry.value.clone().filter(|_| entry.expires.is_none_or(|at| at > now.mono))?;
    Some(Record::Plain(PlainRecord {
        keyspace,
        key,
        value: Blob(value),
        flags: entry.client_flags,
        expires_ms: entry.expires.map(|at| now.wall_ms + at.since(now.mono).as_millis() as u64),
        written,
    }))
}
