//! Runs the operations of a transaction on a draft, which leaves the state as it is.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::State;
use super::keys::weight;
use crate::Error;
use crate::limits::RESULT_BYTES_MAX;
use crate::model::{Bytes, Entry, Failed, Failure, Holder, Operation, SessionId, Transacted};

/// What a transaction changes: first the trees are deleted, then the keys are written.
#[derive(Default)]
pub(super) struct Effects {
    /// None of them contains another.
    pub(super) trees: Vec<Bytes>,
    /// `None` deletes the key.
    pub(super) keys: BTreeMap<Bytes, Option<Arc<Entry>>>,
}

/// A transaction that fails has no effects.
pub(super) fn run(state: &State, operations: &[Operation]) -> Result<(Transacted, Effects), Error> {
    for operation in operations {
        match operation {
            Operation::DeleteTree { prefix } => state.prefixes.admit_deletion(prefix)?,
            _ => state.prefixes.admit(operation.key())?,
        }
    }
    let mut draft = Draft { state, effects: Effects::default(), results: Vec::new(), read: 0 };
    let mut failed = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        if let Err(why) = draft.step(operation) {
            failed.push(Failed { operation: at as u64, why });
        }
        if draft.read > RESULT_BYTES_MAX {
            let reason = format!("a transaction can read at most {RESULT_BYTES_MAX} bytes");
            return Err(Error::Invalid { reason });
        }
    }
    if !failed.is_empty() {
        return Ok((Transacted::Failed(failed), Effects::default()));
    }
    if !draft.fits() {
        return Err(state.full());
    }
    Ok((Transacted::Done { index: state.index, results: draft.results }, draft.effects))
}

struct Draft<'a> {
    state: &'a State,
    effects: Effects,
    results: Vec<Arc<Entry>>,
    /// The weight of all entries that reads have visited.
    read: u64,
}

impl Draft<'_> {
    fn step(&mut self, operation: &Operation) -> Result<(), Failure> {
        let key = operation.key();
        let old = self.get(key).cloned();
        let current = old.as_ref().map_or(0, |entry| entry.modify_index);
        let holder = old.as_ref().and_then(|entry| entry.holder);
        let is_held_by = |session: &SessionId| holder.is_some_and(|it| it.session == *session);
        match operation {
            Operation::Set { value, flags, .. } => self.write(key, old, value, *flags, holder),
            Operation::Cas { value, flags, index, .. } => {
                require(current == *index, Failure::Index { current })?;
                self.write(key, old, value, *flags, holder);
            }
            Operation::Lock { value, flags, session, .. } => {
                require(!self.state.delays.covers(key), Failure::Delayed)?;
                require(self.state.session(*session).is_some(), Failure::UnknownSession)?;
                require(holder.is_none() || is_held_by(session), Failure::Held)?;
                let new = Holder { session: *session, token: self.state.index };
                self.write(key, old, value, *flags, holder.or(Some(new)));
            }
            Operation::Unlock { value, flags, session, .. } => {
                require(is_held_by(session), Failure::NotHeld)?;
                self.write(key, old, value, *flags, None);
            }
            Operation::Get { .. } => self.give(old.ok_or(Failure::Missing)?),
            Operation::GetOrEmpty { .. } => self.give(old.unwrap_or_else(|| Arc::new(empty(key)))),
            Operation::GetTree { .. } => self.give_tree(key),
            Operation::Delete { .. } => _ = self.effects.keys.insert(key.clone(), None),
            Operation::DeleteCas { index, .. } => {
                require(old.is_none() || current == *index, Failure::Index { current })?;
                self.effects.keys.insert(key.clone(), None);
            }
            Operation::DeleteTree { .. } => self.delete_tree(key),
            Operation::CheckIndex { index, .. } => {
                let entry = old.ok_or(Failure::Missing)?;
                require(current == *index, Failure::Index { current })?;
                self.give_without_value(&entry);
            }
            Operation::CheckSession { session, .. } => {
                let entry = old.ok_or(Failure::Missing)?;
                require(is_held_by(session), Failure::NotHeld)?;
                self.give_without_value(&entry);
            }
            Operation::CheckNotExists { .. } => require(old.is_none(), Failure::Exists)?,
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> Option<&Arc<Entry>> {
        self.effects.keys.get(key).map_or_else(|| self.stored(key), Option::as_ref)
    }

    /// The entry in the state, unless its tree was deleted.
    fn stored(&self, key: &[u8]) -> Option<&Arc<Entry>> {
        self.state.keys.get(key).filter(|_| !self.is_in_deleted_tree(key))
    }

    fn is_in_deleted_tree(&self, key: &[u8]) -> bool {
        self.effects.trees.iter().any(|tree| key.starts_with(tree))
    }

    fn write(
        &mut self,
        key: &Bytes,
        old: Option<Arc<Entry>>,
        value: &Bytes,
        flags: u64,
        holder: Option<Holder>,
    ) {
        let index = self.state.index;
        let mut entry = match old {
            Some(old) if (old.flags, old.holder, &old.value) == (flags, holder, value) => {
                return self.give_without_value(&old);
            }
            Some(old) => Entry::clone(&old),
            None => Entry { create_index: index, ..empty(key) },
        };
        if entry.holder.is_none() && holder.is_some() {
            entry.lock_index = entry.lock_index.saturating_add(1);
        }
        let entry = Entry { value: value.clone(), flags, modify_index: index, holder, ..entry };
        self.give_without_value(&entry);
        self.effects.keys.insert(key.clone(), Some(Arc::new(entry)));
    }

    fn delete_tree(&mut self, prefix: &Bytes) {
        self.effects.keys.retain(|key, _| !key.starts_with(prefix));
        if !self.is_in_deleted_tree(prefix) {
            self.effects.trees.retain(|tree| !tree.starts_with(prefix));
            self.effects.trees.push(prefix.clone());
        }
    }

    fn give(&mut self, entry: Arc<Entry>) {
        self.read += weight(&entry);
        self.results.push(entry);
    }

    fn give_without_value(&mut self, entry: &Entry) {
        self.results.push(Arc::new(Entry { value: Bytes::default(), ..entry.clone() }));
    }

    fn give_tree(&mut self, prefix: &[u8]) {
        let first = self.results.len();
        for entry in self.state.keys.under(prefix) {
            // Entries that this transaction has deleted count too, because skipping them is work.
            self.read += weight(entry);
            if self.read > RESULT_BYTES_MAX {
                return;
            }
            if !self.effects.keys.contains_key(&entry.key) && !self.is_in_deleted_tree(&entry.key) {
                self.results.push(entry.clone());
            }
        }
        let written = self.effects.keys.values().flatten();
        let written: Vec<_> = written.filter(|it| it.key.starts_with(prefix)).cloned().collect();
        written.into_iter().for_each(|entry| self.give(entry));
        self.results[first..].sort_by(|a, b| a.key.cmp(&b.key));
    }

    fn fits(&self) -> bool {
        let Effects { trees, keys } = &self.effects;
        let added = keys.values().flatten().map(|entry| weight(entry)).sum();
        let mut freed = keys.keys().filter_map(|key| self.stored(key)).map(|it| weight(it)).sum();
        let mut in_trees = trees.iter().flat_map(|tree| self.state.keys.under(tree));
        self.state.has_room(added, freed)
            || in_trees.any(|entry| {
                freed += weight(entry);
                self.state.has_room(added, freed)
            })
    }
}

fn require(holds: bool, otherwise: Failure) -> Result<(), Failure> {
    if holds { Ok(()) } else { Err(otherwise) }
}

fn empty(key: &Bytes) -> Entry {
    Entry {
        key: key.clone(),
        value: Bytes::default(),
        flags: 0,
        create_index: 0,
        modify_index: 0,
        lock_index: 0,
        holder: None,
    }
}
