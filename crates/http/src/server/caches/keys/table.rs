//! Keys with their indexes, and the queries that wait for them. An index changes only with what
//! clients of Consul see of a key: whether it exists, its value and its flags.

use std::collections::btree_map::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::ops::Bound;
use std::sync::{Arc, Weak};

use tidings::kv::{ChangedKeys, EntryView};
use tidings_proto::base::policy::SERVICES;
use tokio::sync::watch;

use super::deleted::Deleted;
use super::hashes::{KeyDigests, PrefixSums};
use crate::server::Caller;
use crate::server::caches::indexes::{Accepts, Position, hashed_index};

/// Unused topics are removed when there are this many, or twice as many as are in use.
const TOPICS_SWEPT_FROM: usize = 1024;

/// What a query reads: one key, or all keys with a prefix.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scope<'a> {
    pub(crate) keyspace: &'a str,
    pub(crate) key: &'a [u8],
    pub(crate) is_prefix: bool,
}

/// The entries of a scope at one moment. Their `created_index` and `applied_index` are the
/// `CreateIndex` and `ModifyIndex` of clients.
#[derive(Debug)]
pub(crate) struct Listing {
    pub(crate) index: u64,
    pub(crate) entries: Vec<Arc<EntryView>>,
}

#[derive(Debug)]
pub(crate) struct Table {
    live: BTreeMap<Arc<str>, BTreeMap<Arc<[u8]>, Arc<EntryView>>>,
    deleted: Deleted,
    /// Only with hashed indexes.
    pub(super) key_digests: Option<KeyDigests>,
    /// The index of scopes that have not changed since the start.
    first_index: u64,
    last_index: u64,
    /// Rises when a key appears or disappears.
    names_version: u64,
    /// Each depends on the writes of live entries, but not on their order. Services have the second
    /// for themselves, because only some agents have copied them.
    digests: [u64; 2],
    /// The keyspaces that count their reads.
    counting: BTreeSet<String>,
    /// The topics of single keys and those of prefixes, by path.
    topics: [BTreeMap<Box<[u8]>, Topic>; 2],
    sweep_at: usize,
}

/// What the readers of one scope share.
#[derive(Debug)]
struct Topic {
    index: watch::Sender<u64>,
    listing: Weak<Listing>,
    sums: PrefixSums,
}

impl<'a> Scope<'a> {
    pub(crate) fn one(keyspace: &'a str, key: &'a [u8]) -> Scope<'a> {
        Scope { keyspace, key, is_prefix: false }
    }

    pub(crate) const fn whole(keyspace: &'a str) -> Scope<'a> {
        Scope { keyspace, key: b"", is_prefix: true }
    }
}

impl Table {
    pub(super) fn new(index_base: u64) -> Table {
        Table {
            live: BTreeMap::new(),
            deleted: Deleted::default(),
            key_digests: None,
            first_index: index_base + 1,
            last_index: index_base + 1,
            names_version: 0,
            digests: [0; 2],
            counting: BTreeSet::new(),
            topics: Default::default(),
            sweep_at: TOPICS_SWEPT_FROM,
        }
    }

    /// Readers of a prefix share one listing for as long as it is current.
    pub(crate) fn read(&mut self, scope: Scope<'_>) -> Arc<Listing> {
        if !scope.is_prefix {
            let entry = self.entries(scope).next();
            let index = entry.map_or_else(|| self.index(scope), |entry| entry.applied_index);
            return Arc::new(Listing { index, entries: entry.cloned().into_iter().collect() });
        }
        if let Some(listing) = self.topic(scope).listing.upgrade() {
            return listing;
        }
        let entries = self.entries(scope).cloned().collect();
        let topic = self.topic(scope);
        let listing = Arc::new(Listing { index: *topic.index.borrow(), entries });
        topic.listing = Arc::downgrade(&listing);
        listing
    }

    /// For a list of names that end at a separator: of each folder, only the first entry that `counts`.
    pub(crate) fn read_folders(
        &mut self,
        scope: Scope<'_>,
        separator: &[u8],
        counts: impl Fn(&[u8]) -> bool,
    ) -> Arc<Listing> {
        let (mut entries, mut rest) = (Vec::new(), self.range(scope.keyspace, scope.key));
        while let Some((key, entry)) = rest.next().filter(|it| it.0.starts_with(scope.key)) {
            if !counts(key) {
                continue;
            }
            entries.push(Arc::clone(entry));
            if let Some(folder) = folder_of(key, scope.key.len(), separator) {
                let Some(next) = first_after(folder) else { break };
                rest = self.range(scope.keyspace, &next);
            }
        }
        Arc::new(Listing { index: *self.topic(scope).index.borrow(), entries })
    }

    /// The index of a scope, now and after each change within it.
    pub(crate) fn follow(&mut self, scope: Scope<'_>) -> watch::Receiver<u64> {
        self.topic(scope).index.subscribe()
    }

    pub(crate) fn position(&mut self, scope: Scope<'_>, caller: &Caller) -> Position {
        Position { hash: self.hash(scope, caller), rising: self.index(scope) }
    }

    /// The hashed index of the keys that the caller sees, if it gets such indexes.
    pub(crate) fn hash(&mut self, scope: Scope<'_>, caller: &Caller) -> Option<u64> {
        if self.key_digests.is_none() || caller.accepts() == Accepts::OnlyRising {
            return None;
        }

        let rights = (!caller.sees_whole(scope)).then(|| caller.rights());
        let kept = if scope.is_prefix { self.topic(scope).sums.get(rights) } else { None };
        let digests = self.key_digests.as_ref()?;
        let sum = kept.unwrap_or_else(|| digests.sum(scope, rights));
        if scope.is_prefix && kept.is_none() {
            self.topic(scope).sums.keep(rights, sum);
        }
        // Spring Cloud ignores an index that another of its prefixes has, so the name counts too.
        Some(hashed_index(sum, scope.key))
    }

    pub(crate) fn has_any(&self, scope: Scope<'_>) -> bool {
        self.entries(scope).next().is_some()
    }

    /// The keys of a keyspace in order, from this one on.
    pub(crate) fn range<'a>(
        &'a self,
        keyspace: &str,
        from: &[u8],
    ) -> Range<'a, Arc<[u8]>, Arc<EntryView>> {
        let from = (Bound::Included(from), Bound::Unbounded);
        self.live.get(keyspace).map(|keys| keys.range::<[u8], _>(from)).unwrap_or_default()
    }

    pub(crate) fn names_version(&self) -> u64 {
        self.names_version
    }

    pub(crate) fn counts_reads(&self, keyspace: &str) -> bool {
        self.counting.contains(keyspace)
    }

    pub(super) fn apply(&mut self, mut changed: ChangedKeys, now_us: u64) {
        if changed.complete {
            for (keyspace, keys) in &self.live {
                for key in keys.keys() {
                    changed.entries.entry((keyspace.clone(), key.clone())).or_default();
                }
            }
        }
        let mut entries: Vec<_> = changed.entries.into_iter().collect();
        entries.sort_by_key(|(_, entry)| entry.as_ref().map(|entry| entry.applied_index));
        for ((keyspace, key), entry) in entries {
            self.set(keyspace, key, entry, now_us);
        }
        if let Some(counting) = changed.counting {
            self.counting = counting;
        }
    }

    fn set(&mut self, keyspace: Arc<str>, key: Arc<[u8]>, entry: Option<EntryView>, now_us: u64) {
        let written_ms = entry.as_ref().map(|entry| entry.timestamp.wall_ms());
        let new = entry.filter(|entry| entry.value.is_some());
        let old = self.live.get(&keyspace).and_then(|keys| keys.get(&key)).cloned();
        let old = old.as_deref();
        let kind = usize::from(*keyspace == *SERVICES);
        self.digests[kind] ^= old.map_or(0, digest) ^ new.as_ref().map_or(0, digest);
        self.names_version += u64::from(old.is_some() != new.is_some());
        let is_same = old.map(content) == new.as_ref().map(content);
        let index = match old {
            None if is_same => return,
            Some(old) if is_same => old.applied_index,
            _ => self.next_index(written_ms, self.digests[kind], now_us),
        };
        let path = path(&keyspace, &key);
        let key_digests = self.key_digests.as_mut().filter(|_| !is_same);
        let difference = key_digests.map(|digests| digests.set(&keyspace, &key, new.as_ref()));
        self.visit_topics(&path, |topic| {
            topic.listing = Weak::new();
            if let Some(difference) = difference {
                topic.sums.add(&key, difference);
            }
            if !is_same {
                topic.index.send_replace(index);
            }
        });
        let keys = self.live.entry(keyspace.clone()).or_default();
        if let Some(mut new) = new {
            new.created_index = old.map_or(index, |old| old.created_index);
            new.applied_index = index;
            keys.insert(key, Arc::new(new));
            self.deleted.remove(&path);
        } else {
            keys.remove(&key);
            if keys.is_empty() {
                self.live.remove(&keyspace);
            }
            self.deleted.insert(&path, index);
        }
    }

    /// An index is a time in microseconds. If possible, it is the millisecond of the write with
    /// three digits of the digest. So agents that apply the same writes in the same order agree on
    /// it, and a client can wait at any of them.
    fn next_index(&mut self, written_ms: Option<u64>, digest: u64, now_us: u64) -> u64 {
        let past = written_ms.filter(|&ms| ms <= now_us / 1000);
        let common = past.map(|ms| ms * 1000 + digest % 1000);
        let own = now_us.max(self.last_index + 1);
        self.last_index = common.filter(|&index| index > self.last_index).unwrap_or(own);
        self.last_index
    }

    /// Visits the topics that contain a key.
    fn visit_topics(&mut self, path: &[u8], visit: impl Fn(&mut Topic)) {
        let [keys, prefixes] = &mut self.topics;
        keys.get_mut(path).into_iter().for_each(&visit);
        for end in 0..=path.len() {
            prefixes.get_mut(&path[..end]).into_iter().for_each(&visit);
        }
    }

    fn entries<'a>(&'a self, scope: Scope<'a>) -> impl Iterator<Item = &'a Arc<EntryView>> {
        let entries = self.range(scope.keyspace, scope.key).map(|(_, entry)| entry);
        entries.take_while(move |entry| match scope.is_prefix {
            true => entry.key.starts_with(scope.key),
            false => *entry.key == *scope.key,
        })
    }

    pub(super) fn index(&self, scope: Scope<'_>) -> u64 {
        let path = path(scope.keyspace, scope.key);
        match self.topics[usize::from(scope.is_prefix)].get(&path) {
            // A topic has seen every change of its scope, so no forgotten delete raises its index.
            Some(topic) => *topic.index.borrow(),
            None => self.computed_index(scope),
        }
    }

    pub(super) fn computed_index(&self, scope: Scope<'_>) -> u64 {
        let written = self.entries(scope).map(|entry| entry.applied_index).max();
        let path = path(scope.keyspace, scope.key);
        match (scope.is_prefix, written) {
            (false, Some(index)) => index,
            (false, None) => self.deleted.of_key(&path).max(self.first_index),
            (true, _) => self.deleted.under(&path).max(written.unwrap_or(self.first_index)),
        }
    }

    fn topic(&mut self, scope: Scope<'_>) -> &mut Topic {
        let (kind, path) = (usize::from(scope.is_prefix), path(scope.keyspace, scope.key));
        let known = self.topics[kind].contains_key(&*path);
        let index = if known { 0 } else { self.computed_index(scope) };
        if !known && self.topic_count() >= self.sweep_at {
            let is_used = |it: &Topic| it.index.receiver_count() + it.listing.strong_count() > 0;
            self.topics.iter_mut().for_each(|topics| topics.retain(|_, topic| is_used(topic)));
            self.sweep_at = TOPICS_SWEPT_FROM.max(2 * self.topic_count());
        }
        let new = || Topic {
            index: watch::Sender::new(index),
            listing: Weak::new(),
            sums: PrefixSums::default(),
        };
        self.topics[kind].entry(path).or_insert_with(new)
    }

    pub(super) fn topic_count(&self) -> usize {
        self.topics.iter().map(BTreeMap::len).sum()
    }
}

/// Names a key or a prefix among all keyspaces. The name of a keyspace can contain a slash, so it
/// ends with a byte that no text has.
fn path(keyspace: &str, key: &[u8]) -> Box<[u8]> {
    [keyspace.as_bytes(), b"\xff/", key].concat().into()
}

/// The key up to and with the first separator beyond the prefix.
pub(crate) fn folder_of<'a>(
    key: &'a [u8],
    prefix_bytes: usize,
    separator: &[u8],
) -> Option<&'a [u8]> {
    let at = match separator.len() {
        0 => return None,
        bytes => key[prefix_bytes..].windows(bytes).position(|window| window == separator)?,
    };
    Some(&key[..prefix_bytes + at + separator.len()])
}

/// The lowest key above all that have this prefix.
fn first_after(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|&byte| byte < u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

fn content(entry: &EntryView) -> (Option<&[u8]>, u64) {
    (entry.value.as_deref(), entry.client_flags)
}

fn digest(entry: &EntryView) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((entry.dot.origin.0, entry.dot.seq))
}
