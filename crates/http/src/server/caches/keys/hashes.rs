//! The digests of keys and their sums, from which hashed indexes are made.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use tidings::kv::EntryView;
use tidings_server::acl::{Resource, Rights};

use super::Scope;
use crate::server::caches::indexes::digest;
use crate::server::message::value;

/// Each costs a little at every write. Readers with further rules add up their keys at every read.
const SUMS_MAX: usize = 64;

/// By keyspace and key, so that each value is hashed once.
#[derive(Debug, Default)]
pub(super) struct KeyDigests(BTreeMap<Arc<str>, BTreeMap<Arc<[u8]>, u64>>);

/// The sums of one prefix, by the fingerprint of the rules that hide some of its keys.
#[derive(Debug, Default)]
pub(super) struct PrefixSums(BTreeMap<Option<u128>, (Option<Arc<Rights>>, u64)>);

pub(crate) fn key_digest(key: &[u8], value: &[u8], flags: u64) -> u64 {
    digest(&[key, value, &flags.to_le_bytes()])
}

impl KeyDigests {
    /// Returns what the change adds to the sums that contain the key.
    pub(super) fn set(
        &mut self,
        keyspace: &Arc<str>,
        key: &Arc<[u8]>,
        entry: Option<&EntryView>,
    ) -> u64 {
        let keys = self.0.entry(Arc::clone(keyspace)).or_default();
        let new = entry.map(of_entry);
        let old = match new {
            Some(new) => keys.insert(Arc::clone(key), new),
            None => keys.remove(key),
        };

        if keys.is_empty() {
            self.0.remove(keyspace);
        }
        new.unwrap_or(0).wrapping_sub(old.unwrap_or(0))
    }

    /// Without `rights`, all keys of the scope count.
    pub(super) fn sum(&self, scope: Scope<'_>, rights: Option<&Arc<Rights>>) -> u64 {
        let Some(keys) = self.0.get(scope.keyspace) else { return 0 };
        let end = if scope.is_prefix { Bound::Unbounded } else { Bound::Included(scope.key) };
        keys.range::<[u8], _>((Bound::Included(scope.key), end))
            .take_while(|(key, _)| key.starts_with(scope.key))
            .filter(|(key, _)| is_visible(key, rights))
            .fold(0, |sum, (_, digest)| sum.wrapping_add(*digest))
    }
}

impl PrefixSums {
    pub(super) fn get(&self, rights: Option<&Arc<Rights>>) -> Option<u64> {
        self.0.get(&fingerprint(rights)).map(|(_, sum)| *sum)
    }

    pub(super) fn keep(&mut self, rights: Option<&Arc<Rights>>, sum: u64) {
        if self.0.len() == SUMS_MAX {
            self.0.pop_last();
        }
        self.0.insert(fingerprint(rights), (rights.cloned(), sum));
    }

    pub(super) fn add(&mut self, key: &[u8], difference: u64) {
        for (rights, sum) in self.0.values_mut() {
            if is_visible(key, rights.as_ref()) {
                *sum = sum.wrapping_add(difference);
            }
        }
    }
}

fn of_entry(entry: &EntryView) -> u64 {
    // The encoding of a value that merges also has its history, which readers do not see.
    let shown = entry.merged.as_ref().map(|merged| value::shown(merged).to_string());
    let value = shown.as_ref().map(String::as_bytes).or(entry.value.as_deref());
    key_digest(&entry.key, value.unwrap_or_default(), entry.client_flags)
}

fn is_visible(key: &[u8], rights: Option<&Arc<Rights>>) -> bool {
    rights.is_none_or(|rights| rights.may_read(Resource::Key, key))
}

fn fingerprint(rights: Option<&Arc<Rights>>) -> Option<u128> {
    rights.map(|rights| rights.fingerprint(Resource::Key))
}
