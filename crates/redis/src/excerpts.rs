//! What a script has read of a key. Of a split set or hash, that is only what it has asked for so far.

use std::collections::BTreeSet;
use std::sync::{Arc, LazyLock};

use tidings_store::Bytes;
use tidings_store::io::Entry;
use tidings_store::record::{Excerpt, Selection, Value};

/// What to read of one key.
#[derive(Clone, Default)]
pub(super) struct Want {
    is_whole: bool,
    /// How many runs have missed something of it.
    pub(super) misses: usize,
    /// A read that had all of it was refused for its size.
    pub(super) is_too_large: bool,
    names: BTreeSet<Bytes>,
    /// Pages and samples.
    parts: Vec<Selection>,
}

/// What is known about a value whose draft has only some elements.
pub(super) struct Partial {
    /// The draft is right about these names.
    names: BTreeSet<Bytes>,
    parts: Vec<(Selection, Option<Entry>)>,
    /// Its count is that of the elements which were not read.
    rest: Excerpt,
}

/// In a draft, this element stands for all that were not read. So the key does not end with the last one
/// that was, and a delete takes the rest along.
pub(super) static REST: LazyLock<Bytes> = LazyLock::new(|| fastrand::u128(..).to_le_bytes().into());

/// Each page or sample costs a run of the script, so beyond these the whole value is read.
const PARTS_MAX: usize = 4;

impl Want {
    pub(super) fn add(&mut self, selection: Selection) {
        match selection {
            Selection::Kind | Selection::Count => {}
            Selection::Names(names) => self.names.extend(names),
            Selection::Page { .. } | Selection::Sample { .. } if self.parts.len() < PARTS_MAX => {
                self.parts.push(selection);
            }
            _ => self.is_whole = true,
        }
    }

    /// A loop that uses each field as it reads it would otherwise take a run for each.
    pub(super) fn tries_whole(&self) -> bool {
        self.misses > PARTS_MAX && !self.is_too_large
    }

    /// The first one brings all of a value that is not split.
    pub(super) fn selections(&self) -> Vec<Selection> {
        if self.is_whole || self.tries_whole() {
            return vec![Selection::Whole];
        }

        let names = (!self.names.is_empty())
            .then(|| Selection::Names(self.names.iter().cloned().collect()));
        [Selection::Count].into_iter().chain(self.parts.clone()).chain(names).collect()
    }

    /// Makes the entry for a draft of what the selections have found.
    pub(super) fn join(
        &self,
        mut found: Vec<Option<Entry>>,
    ) -> (Option<Entry>, Option<Arc<Partial>>) {
        let first = found.remove(0);
        let Some(Entry { mut value, excerpt: Some(excerpt), deadline_ms, left_ms }) = first else {
            return (first, None);
        };

        for entry in found.iter().flatten() {
            value.append(entry.value.clone());
        }
        let mut names = match &value {
            Value::Set(elements) => BTreeSet::from_iter(elements.clone()),
            Value::Hash(fields) => fields.iter().map(|(name, _)| name.clone()).collect(),
            Value::Bytes(_) | Value::Sorted(_) => BTreeSet::new(),
        };

        let mut rest = Arc::unwrap_or_clone(excerpt);
        rest.count = rest.count.saturating_sub(names.len());
        match &mut value {
            Value::Set(elements) if rest.count > 0 => elements.push(REST.clone()),
            Value::Hash(fields) if rest.count > 0 => fields.push((REST.clone(), Bytes::default())),
            _ => {}
        }

        names.extend(self.names.iter().cloned());
        let parts = self.parts.iter().cloned().zip(found).collect();
        (
            Some(Entry { value, excerpt: None, deadline_ms, left_ms }),
            Some(Arc::new(Partial { names, parts, rest })),
        )
    }
}

impl Partial {
    pub(super) fn knows(&self, names: &[Bytes]) -> bool {
        names.iter().all(|name| self.names.contains(name))
    }

    pub(super) fn part(&self, wanted: &Selection) -> Option<Entry> {
        self.parts.iter().find(|(selection, _)| selection == wanted)?.1.clone()
    }

    /// Gives the entry of a draft the count of the whole value.
    pub(super) fn correct_count(&self, entry: &mut Entry) {
        let mut all = self.rest.clone();
        all.count += entry.value.parts() - 1;
        entry.excerpt = Some(Arc::new(all));
    }
}
