//! What clients see in a record, and their edits of counters, sets and hashes.

use std::collections::BTreeSet;

use tidings_proto::base::operation::{Kind, Operation, OperationError};
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::Bytes;
use tidings_proto::wire::record::variants;

use super::merging::{assignment, insertion};
use super::{Record, Writer};

/// Sets and hashes are sorted, and never empty. A counter is its number as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Bytes(Bytes),
    Set(Vec<Bytes>),
    Hash(Vec<(Bytes, Bytes)>),
}

/// An operation that merges with concurrent ones. It yields a number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Yields the new count.
    Add(i64),
    /// These four yield how many elements or fields are new, or gone.
    Insert(Vec<Bytes>),
    Remove(Vec<Bytes>),
    SetFields(Vec<(Bytes, Bytes)>),
    RemoveFields(Vec<Bytes>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error("the key holds another kind of value")]
    WrongKind,
    #[error("the value is not an integer of 64 bits")]
    NotInteger,
    #[error("the result would not fit into 64 bits")]
    Overflow,
    #[error("the set or hash would be larger than 512 KiB")]
    TooLarge,
}

/// Reads a number as Redis does: only in the form in which it would write it.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(bytes.get(..bytes.len().min(21))?).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == bytes).then_some(number)
}

impl Record {
    /// The value, whether or not it has expired. Of concurrent values of different kinds, bytes and
    /// counters hide a hash, which hides a set.
    pub fn value(&self) -> Option<Value> {
        let plain = self.plain.as_ref().map(|plain| &plain.bytes);
        let Some(merging) = &self.merging else { return plain.cloned().map(Value::Bytes) };
        let start = plain.map_or(Some(0), |bytes| integer(bytes));
        if let Some((start, added)) = start.zip(merging.get(Kind::Counter).number())
            && !merging.get(Kind::Counter).is_empty()
        {
            return Some(Value::Bytes((i128::from(start) + added).to_string().into_bytes().into()));
        }
        let fields: Vec<_> = fields(merging.get(Kind::Map)).collect();
        let elements: Vec<_> = merging.get(Kind::Set).elements().cloned().collect();
        match plain {
            Some(bytes) => Some(Value::Bytes(bytes.clone())),
            None if !fields.is_empty() => Some(Value::Hash(fields)),
            None => (!elements.is_empty()).then_some(Value::Set(elements)),
        }
    }

    /// Applies an edit to the record as it is at `wall_ms`. After an error, discard the record.
    pub(crate) fn edit(
        &mut self,
        edit: &Edit,
        writer: Writer,
        wall_ms: u64,
    ) -> Result<i64, EditError> {
        let value = self.value().filter(|_| !self.has_expired(wall_ms));
        let (kind, operations, yielded) = plan(edit, value.as_ref())?;
        if operations.is_empty() {
            return Ok(yielded);
        }
        if self.has_expired(wall_ms) {
            *self = self.buried();
        } else if value.is_none() && self.deadline_ms().is_some() {
            self.set_deadline(writer.stamp, None); // the deadline belonged to what was removed
        }
        let merging = self.merging.get_or_insert_default();
        let id = merging.id_of(writer);
        if kind == Kind::Map && !merging.get(Kind::Set).is_empty() {
            // Otherwise the hidden set would appear when the hash is empty.
            merging.write(id, Kind::Set, &Operation::Clear).map_err(refusal)?;
        }
        for operation in &operations {
            let written = match merging.write(id, kind, operation) {
                // Only the share of this writer is too large, not the count.
                Err(OperationError::Overflow) => {
                    let next = merging.add(writer);
                    merging.write(next, kind, operation)
                }
                written => written,
            };
            written.map_err(refusal)?;
        }
        Ok(yielded)
    }
}

/// The operations of an edit, and what it yields.
fn plan(edit: &Edit, value: Option<&Value>) -> Result<(Kind, Vec<Operation>, i64), EditError> {
    let names: BTreeSet<&Bytes> = match (edit, value) {
        (Edit::Insert(_) | Edit::Remove(_), Some(Value::Set(elements))) => {
            elements.iter().collect()
        }
        (Edit::SetFields(_) | Edit::RemoveFields(_), Some(Value::Hash(fields))) => {
            fields.iter().map(|(name, _)| name).collect()
        }
        (Edit::Add(_), Some(Value::Bytes(_))) | (_, None) => BTreeSet::new(),
        _ => return Err(EditError::WrongKind),
    };
    let new = |given: BTreeSet<&Bytes>| given.difference(&names).count() as i64;
    let removals = |kind, given: &[Bytes], removal: fn(Vec<u8>) -> Operation| {
        let present: BTreeSet<_> = given.iter().filter(|name| names.contains(name)).collect();
        (kind, present.iter().map(|name| removal(name.to_vec())).collect(), present.len() as i64)
    };
    Ok(match edit {
        Edit::Add(step) => {
            let count = match value {
                Some(Value::Bytes(bytes)) => integer(bytes).ok_or(EditError::NotInteger)?,
                _ => 0,
            };
            let count = count.checked_add(*step).ok_or(EditError::Overflow)?;
            (Kind::Counter, vec![Operation::Add(*step)], count)
        }
        Edit::Insert(all) => {
            (Kind::Set, all.iter().map(insertion).collect(), new(all.iter().collect()))
        }
        Edit::SetFields(all) => {
            let added = new(all.iter().map(|(name, _)| name).collect());
            (Kind::Map, all.iter().map(assignment).collect(), added)
        }
        Edit::Remove(all) => removals(Kind::Set, all, Operation::Remove),
        Edit::RemoveFields(all) => {
            removals(Kind::Map, all, |name| Operation::RemoveField { name, kind: Kind::Register })
        }
    })
}

/// Of concurrent values of one field, every node shows the same.
fn fields(hash: &Merged) -> impl Iterator<Item = (Bytes, Bytes)> {
    hash.fields()
        .filter_map(|(_, name, field)| Some((name.into(), field.siblings().last()?.clone())))
}

fn refusal(error: OperationError) -> EditError {
    match error {
        OperationError::Overflow => EditError::Overflow,
        OperationError::Length => EditError::TooLarge,
        _ => EditError::WrongKind,
    }
}

impl Value {
    /// The bytes of the value, with some for the bookkeeping of each element or field.
    pub fn bytes(&self) -> usize {
        match self {
            Value::Bytes(bytes) => bytes.len(),
            Value::Set(elements) => names_bytes(elements),
            Value::Hash(fields) => fields_bytes(fields),
        }
    }
}

impl Edit {
    /// As [`Value::bytes`].
    pub fn bytes(&self) -> usize {
        match self {
            Edit::Add(_) => 0,
            Edit::Insert(names) | Edit::Remove(names) | Edit::RemoveFields(names) => {
                names_bytes(names)
            }
            Edit::SetFields(fields) => fields_bytes(fields),
        }
    }

    pub(crate) fn is_removal(&self) -> bool {
        matches!(self, Edit::Remove(_) | Edit::RemoveFields(_))
    }
}

/// A record needs at least this much for an element or a field, apart from its name and value.
const ELEMENT_BYTES: usize = 6;

fn names_bytes(names: &[Bytes]) -> usize {
    names.iter().map(|name| name.len() + ELEMENT_BYTES).sum()
}

fn fields_bytes(fields: &[(Bytes, Bytes)]) -> usize {
    fields.iter().map(|(name, value)| name.len() + value.len() + ELEMENT_BYTES).sum()
}

variants!(Edit { 1 Add(step), 2 Insert(all), 3 Remove(all), 4 SetFields(all), 5 RemoveFields(all) });
variants!(EditError { 1 WrongKind, 2 NotInteger, 3 Overflow, 4 TooLarge });
