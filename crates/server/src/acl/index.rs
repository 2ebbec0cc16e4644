//! Finds records by their name, or by what they link to, without reading the others.

use std::collections::{BTreeSet, HashMap};

/// The ids of records under each key. No set is empty.
#[derive(Default)]
pub(super) struct Index {
    ids: HashMap<String, BTreeSet<String>>,
    pairs: usize,
}

impl Index {
    pub(super) fn add(&mut self, key: &str, id: &str) {
        let ids = self.ids.entry(key.to_owned()).or_default();
        self.pairs += usize::from(ids.insert(id.to_owned()));
    }

    pub(super) fn remove(&mut self, key: &str, id: &str) {
        let Some(ids) = self.ids.get_mut(key) else { return };
        self.pairs -= usize::from(ids.remove(id));
        if ids.is_empty() {
            self.ids.remove(key);
        }
    }

    pub(super) fn take(&mut self, key: &str) -> BTreeSet<String> {
        let ids = self.ids.remove(key).unwrap_or_default();
        self.pairs -= ids.len();
        ids
    }

    /// In order.
    pub(super) fn get<'a>(&'a self, key: &str) -> impl Iterator<Item = &'a str> + use<'a> {
        self.ids.get(key).into_iter().flatten().map(String::as_str)
    }

    /// How many ids are not the first under their key.
    pub(super) fn duplicates(&self) -> usize {
        self.pairs - self.ids.len()
    }
}
