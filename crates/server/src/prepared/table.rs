//! The prepared queries of one site, arranged for lookups. Names and IDs match in any letter case.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings::services::StoredQueries;

use super::QueryError;
use super::definition::{Definition, NAME_BYTES_MAX};

#[derive(Clone, Default)]
pub struct Table {
    pub index: u64,
    /// The keys of `by_name` that have several queries.
    duplicates: BTreeSet<String>,
    /// The IDs of those that are damaged, or have a later version.
    pub(super) unreadable: BTreeSet<String>,
    /// With the stored value, so that the next table reads only what has changed.
    by_id: BTreeMap<Arc<[u8]>, (Arc<[u8]>, Arc<Definition>)>,
    /// By the name in lower case. Each list is sorted by ID, and its first query answers.
    by_name: BTreeMap<String, Vec<Arc<Definition>>>,
}

impl Table {
    pub fn all(&self) -> impl Iterator<Item = &Arc<Definition>> {
        self.by_id.values().map(|(_, query)| query)
    }

    pub fn get(&self, id: &str) -> Option<&Arc<Definition>> {
        self.by_id.get(id.to_ascii_lowercase().as_bytes()).map(|(_, query)| query)
    }

    /// The names that several queries have.
    pub(super) fn duplicates(&self) -> Vec<String> {
        self.duplicates.iter().map(|name| self.by_name[name][0].name.clone()).collect()
    }

    /// Reads the queries that have changed.
    pub(super) fn follow(&mut self, stored: &StoredQueries) {
        let Some(changed) = stored.changed_since(self.index) else {
            *self = self.next(stored.index, stored.by_id.iter());
            return;
        };

        self.index = stored.index;
        for id in changed {
            self.remove(id);
            if let Some(value) = stored.by_id.get(id) {
                self.insert(id, value, read(id, value));
            }
        }
    }

    /// The table of these IDs and values.
    pub(super) fn next<'a>(
        &self,
        index: u64,
        stored: impl Iterator<Item = (&'a Arc<[u8]>, &'a Arc<[u8]>)>,
    ) -> Table {
        let mut table = Table { index, ..Table::default() };
        for (id, value) in stored {
            let known = self.by_id.get(id).filter(|(old, _)| Arc::ptr_eq(old, value));
            let query = known.map(|(_, query)| Arc::clone(query)).or_else(|| read(id, value));
            table.insert(id, value, query);
        }
        table
    }

    /// The query with this ID or name, or else the template with the longest prefix of the name.
    pub(super) fn resolve(&self, name: &str) -> Result<Arc<Definition>, QueryError> {
        match self.get(name) {
            Some(query) if query.is_template() => {
                return Err(QueryError::Invalid(
                    "the ID of a template: expected a name".to_owned(),
                ));
            }
            Some(query) => return Ok(Arc::clone(query)),
            None if name.len() > NAME_BYTES_MAX => return Err(QueryError::NotFound),
            None => {}
        }
        let lower = name.to_lowercase();
        let with_prefix = |end: usize| {
            self.named(lower.get(..end)?).filter(|it| it.is_template() || end == lower.len())
        };
        let query = (0..=lower.len()).rev().find_map(with_prefix).ok_or(QueryError::NotFound)?;
        match query.is_template() {
            true => query.filled_in(name).map(Arc::new).map_err(QueryError::Unavailable),
            false => Ok(Arc::clone(query)),
        }
    }

    /// Whether there is room for this query, and its name is free.
    pub(super) fn admit(&self, new: &Definition) -> Result<(), String> {
        let holder = self.named(&new.name.to_lowercase()).filter(|it| it.id != new.id);
        if holder.or(self.get(&new.name)).is_some() {
            let advice = "update that one, or choose another name";
            return Err(format!("name {:?} aliases an existing query: {advice}", new.name));
        }
        if self.get(&new.id).is_none() && self.by_id.len() >= QUERIES_MAX {
            return Err(format!(
                "this site has {QUERIES_MAX} queries: delete one, or use templates"
            ));
        }
        Ok(())
    }

    fn named(&self, lower: &str) -> Option<&Arc<Definition>> {
        self.by_name.get(lower)?.first()
    }

    fn insert(&mut self, id: &Arc<[u8]>, value: &Arc<[u8]>, query: Option<Arc<Definition>>) {
        let Some(query) = query else {
            self.unreadable.insert(String::from_utf8_lossy(id).into_owned());
            return;
        };

        let name = query.name.to_lowercase();
        let namesakes = self.by_name.entry(name.clone()).or_default();
        let place = namesakes.partition_point(|other| other.id < query.id);
        namesakes.insert(place, Arc::clone(&query));
        if namesakes.len() > 1 {
            self.duplicates.insert(name);
        }

        self.by_id.insert(Arc::clone(id), (Arc::clone(value), query));
    }

    fn remove(&mut self, id: &[u8]) {
        self.unreadable.remove(&*String::from_utf8_lossy(id));
        let Some((_, query)) = self.by_id.remove(id) else { return };

        let name = query.name.to_lowercase();
        let namesakes = self.by_name.get_mut(&name).expect("each query is listed by its name");
        namesakes.retain(|other| other.id != query.id);
        if namesakes.len() == 1 {
            self.duplicates.remove(&name);
        } else if namesakes.is_empty() {
            self.by_name.remove(&name);
        }
    }
}

fn read(id: &[u8], value: &[u8]) -> Option<Arc<Definition>> {
    Definition::decode(value).filter(|query| query.id.as_bytes() == id).map(Arc::new)
}

/// A further query is refused.
pub(super) const QUERIES_MAX: usize = 4096;
