//! What clients see in a record, and their edits of counters, sets and hashes.

use std::collections::BTreeMap;

use tidings_proto::base::context::Context;
use tidings_proto::base::operation::{Kind, Operation, OperationError};
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::Bytes;
use tidings_proto::wire::record::variants;

use super::merging::{assignment, insertion};
use super::{Pieces, Record, Selection, SortedSet, Writer};
use crate::limits::COLLECTION_BYTES_MAX;

/// Sets and hashes are sorted, and empty only in an excerpt. A counter is its number as text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Bytes(Bytes),
    Set(Vec<Bytes>),
    Hash(Vec<(Bytes, Bytes)>),
    Sorted(SortedSet),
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
    #[error(
        "the set or hash would be larger than 32 MiB, or than 512 KiB while it cannot be split: \
         that needs ordering, and after a restart all owners"
    )]
    TooLarge,
    /// Only transactions fail with these four.
    #[error("the value would be larger than its limit: 512 KiB, or 1.5 MiB for a string")]
    TooLong,
    #[error("the value is not a number")]
    NotFloat,
    #[error("the result would not be a finite number")]
    NotFinite,
    #[error(
        "this needs too much of a large set or hash at once: use separate commands on its elements"
    )]
    TooWide,
}

/// Reads a number as Redis does: only in the form in which it would write it.
pub fn integer(bytes: &[u8]) -> Option<i64> {
    let number: i64 = std::str::from_utf8(bytes.get(..bytes.len().min(21))?).ok()?.parse().ok()?;
    (number.to_string().as_bytes() == bytes).then_some(number)
}

/// What an edit will do to a record.
pub(crate) struct Plan {
    kind: Kind,
    operations: Vec<Operation>,
    pub(crate) yielded: i64,
    /// How much the value will grow or shrink, in the bytes of [`Value::bytes`].
    pub(crate) growth: isize,
    /// Whether the key has no value before it.
    is_first: bool,
    /// For a head that stays closed: the names in the edit, and the writes that it has seen.
    replaces: Option<(Vec<Bytes>, Context)>,
}

/// The value of a record, without a copy of its elements.
pub(crate) enum Shown<'a> {
    Bytes(Bytes),
    Set(&'a Merged),
    Hash(&'a Merged),
    Sorted(SortedSet),
}

impl Record {
    /// The value, whether or not it has expired. Of concurrent values of different kinds, bytes and
    /// counters hide a split value, which hides a hash, which hides a set. Of a split value, it has
    /// only the elements in the head.
    pub fn value(&self) -> Option<Value> {
        Some(match self.shown()? {
            Shown::Bytes(bytes) => Value::Bytes(bytes),
            Shown::Sorted(set) => Value::Sorted(set),
            Shown::Set(set) => Value::Set(set.elements().cloned().collect()),
            // Of concurrent values of one field, every node shows the same.
            Shown::Hash(hash) => {
                Value::Hash(hash.registers().map(|(name, it)| (name.into(), it.clone())).collect())
            }
        })
    }

    /// An empty value of its kind.
    pub(crate) fn kind(&self) -> Option<Value> {
        Some(match self.shown()? {
            Shown::Bytes(_) => Value::Bytes(Bytes::default()),
            Shown::Set(_) => Value::Set(Vec::new()),
            Shown::Hash(_) => Value::Hash(Vec::new()),
            Shown::Sorted(_) => Value::Sorted(SortedSet::default()),
        })
    }

    /// How many elements and fields it has.
    pub(crate) fn parts(&self) -> usize {
        self.merging.as_ref().map_or(0, |merging| merging.parts())
    }

    /// Plans an edit of the record as it is at `wall_ms`.
    pub(crate) fn plan(&self, edit: &Edit, wall_ms: u64) -> Result<Plan, EditError> {
        let shown = self.shown().filter(|_| !self.has_expired(wall_ms));
        Ok(Plan { is_first: shown.is_none(), ..Record::plan_on(shown, edit)? })
    }

    /// The same for a record that may be a head, and stays closed. The pieces may be stale, so it
    /// also removes names that they lack.
    pub(crate) fn plan_beside(
        &self,
        pieces: &Pieces,
        edit: &Edit,
        wall_ms: u64,
    ) -> Result<Plan, EditError> {
        let Some(split) = self.split.as_ref().filter(|_| !self.has_expired(wall_ms)) else {
            return self.plan(edit, wall_ms);
        };
        let (mut open, wanted) = (self.clone(), self.pieces_for(&Selection::Names(edit.names())));
        open.open(wanted.iter().filter_map(|number| pieces.get_key_value(number)));
        let mut plan = open.plan(edit, wall_ms)?;
        plan.size_after(self.size_of_pieces().1, COLLECTION_BYTES_MAX)?;
        if let Some(merging) = open.merging.filter(|_| plan.kind == split.kind()) {
            if edit.is_removal() {
                plan.operations = edit.names().iter().map(|it| removal(plan.kind, it)).collect();
            }
            plan.replaces = Some((edit.names(), merging.get(plan.kind).context().clone()));
        }
        Ok(plan)
    }

    fn plan_on(shown: Option<Shown<'_>>, edit: &Edit) -> Result<Plan, EditError> {
        let collection = match (edit, shown) {
            (Edit::Add(step), None) => return Plan::addition(0, *step),
            (Edit::Add(step), Some(Shown::Bytes(bytes))) => {
                return Plan::addition(integer(&bytes).ok_or(EditError::NotInteger)?, *step);
            }
            (Edit::Insert(_) | Edit::Remove(_), Some(Shown::Set(it)))
            | (Edit::SetFields(_) | Edit::RemoveFields(_), Some(Shown::Hash(it))) => Some(it),
            (_, None) => None,
            _ => return Err(EditError::WrongKind),
        };
        // The length of the value under a name, if there is one.
        let element = |name: &[u8]| collection?.has_element(name).then_some(0);
        let field = |name: &[u8]| collection?.register(name).map(|value| value.len());
        Ok(match edit {
            Edit::Add(_) => unreachable!("an addition is planned above"),
            Edit::Insert(all) => {
                let lengths = all.iter().map(|name| (name, 0)).collect();
                Plan::writing(Kind::Set, all.iter().map(insertion).collect(), &lengths, element)
            }
            Edit::SetFields(all) => {
                let lengths = all.iter().map(|(name, value)| (name, value.len())).collect();
                Plan::writing(Kind::Map, all.iter().map(assignment).collect(), &lengths, field)
            }
            Edit::Remove(all) => Plan::removing(Kind::Set, all, element),
            Edit::RemoveFields(all) => Plan::removing(Kind::Map, all, field),
        })
    }

    /// Carries out what was planned for the same record and time. It fails only on what a faulty
    /// node has written; discard the record then.
    pub(crate) fn apply(
        &mut self,
        Plan { kind, operations, is_first, replaces, .. }: &Plan,
        writer: Writer,
        wall_ms: u64,
    ) -> Result<(), EditError> {
        if operations.is_empty() {
            return Ok(());
        }
        if self.has_expired(wall_ms) {
            *self = self.buried();
        } else if self.deadline_ms().is_some() && *is_first {
            self.set_deadline(writer.stamp, None); // the deadline belonged to what was removed
        }
        let merging = self.merging.get_or_insert_default();
        let id = merging.id_of(writer);
        let hidden = if *kind == Kind::Map { Kind::Set } else { Kind::Map };
        if *kind != Kind::Counter && !merging.get(hidden).is_empty() {
            // Otherwise the hidden value would appear when this one is empty.
            merging.write(id, hidden, &Operation::Clear).map_err(refusal)?;
        }
        if let Some((split, (names, seen))) = self.split.as_mut().zip(replaces.as_ref()) {
            split.replace(id, names, seen).map_err(refusal)?;
        }
        for operation in operations {
            let written = match merging.write(id, *kind, operation) {
                // Only the share of this writer is too large, not the count.
                Err(OperationError::Overflow) => {
                    let next = merging.add(writer);
                    merging.write(next, *kind, operation)
                }
                written => written,
            };
            written.map_err(refusal)?;
        }
        Ok(())
    }

    pub(crate) fn shown(&self) -> Option<Shown<'_>> {
        let plain = self.plain.as_ref().map(|plain| &plain.bytes);
        if self.is_sorted() {
            return plain.cloned().map(SortedSet).map(Shown::Sorted);
        }

        let Some(merging) = &self.merging else { return plain.cloned().map(Shown::Bytes) };
        let start = plain.map_or(Some(0), |bytes| integer(bytes));
        if let Some((start, added)) = start.zip(merging.get(Kind::Counter).number())
            && !merging.get(Kind::Counter).is_empty()
        {
            return Some(Shown::Bytes((i128::from(start) + added).to_string().into_bytes().into()));
        }
        let (hash, set) = (merging.get(Kind::Map), merging.get(Kind::Set));
        let split =
            self.split.as_ref().filter(|it| !it.is_empty() || !merging.get(it.kind()).is_empty());
        match plain {
            Some(bytes) => Some(Shown::Bytes(bytes.clone())),
            None if split.is_some_and(|it| it.kind() == Kind::Set) => Some(Shown::Set(set)),
            None if split.is_some() || hash.registers().next().is_some() => Some(Shown::Hash(hash)),
            None => (!set.is_empty()).then_some(Shown::Set(set)),
        }
    }
}

impl Plan {
    pub(crate) fn changes_nothing(&self) -> bool {
        self.operations.is_empty()
    }

    /// Fails if a value of this size would grow beyond its limit.
    pub(crate) fn size_after(&self, bytes: usize, most: usize) -> Result<usize, EditError> {
        let after = bytes.saturating_add_signed(self.growth);
        if after > most.max(bytes) { Err(EditError::TooLarge) } else { Ok(after) }
    }

    fn of(kind: Kind, operations: Vec<Operation>) -> Plan {
        Plan { kind, operations, yielded: 0, growth: 0, is_first: false, replaces: None }
    }

    fn addition(count: i64, step: i64) -> Result<Plan, EditError> {
        let yielded = count.checked_add(step).ok_or(EditError::Overflow)?;
        Ok(Plan { yielded, ..Plan::of(Kind::Counter, vec![Operation::Add(step)]) })
    }

    /// `lengths` are those of the new values, by name.
    fn writing(
        kind: Kind,
        operations: Vec<Operation>,
        lengths: &BTreeMap<&Bytes, usize>,
        old_length: impl Fn(&[u8]) -> Option<usize>,
    ) -> Plan {
        let mut plan = Plan::of(kind, operations);
        for (name, &length) in lengths {
            let old = old_length(name);
            plan.yielded += i64::from(old.is_none());
            plan.growth += part_bytes(name, length) - old.map_or(0, |old| part_bytes(name, old));
        }
        plan
    }

    fn removing(kind: Kind, names: &[Bytes], old_length: impl Fn(&[u8]) -> Option<usize>) -> Plan {
        let present: BTreeMap<_, _> =
            names.iter().filter_map(|name| Some((name, old_length(name)?))).collect();
        Plan {
            yielded: present.len() as i64,
            growth: -present.iter().map(|(name, &old)| part_bytes(name, old)).sum::<isize>(),
            ..Plan::of(kind, present.keys().map(|name| removal(kind, name)).collect())
        }
    }
}

fn removal(kind: Kind, name: &[u8]) -> Operation {
    match kind {
        Kind::Set => Operation::Remove(name.to_vec()),
        _ => Operation::RemoveField { name: name.to_vec(), kind: Kind::Register },
    }
}

fn part_bytes(name: &[u8], value_bytes: usize) -> isize {
    (name.len() + value_bytes + ELEMENT_BYTES).cast_signed()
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
            Value::Sorted(set) => set.bytes(),
            Value::Set(elements) => names_bytes(elements),
            Value::Hash(fields) => fields_bytes(fields),
        }
    }

    /// How many elements or fields it has, if it can be divided.
    pub fn parts(&self) -> usize {
        match self {
            Value::Bytes(_) | Value::Sorted(_) => 0,
            Value::Set(elements) => elements.len(),
            Value::Hash(fields) => fields.len(),
        }
    }

    /// Divides a set or a hash, in its order. Only a chunk with one element has more bytes.
    pub fn chunks(&self, bytes: usize) -> Box<dyn Iterator<Item = Value> + Send + '_> {
        match self {
            Value::Bytes(_) | Value::Sorted(_) => Box::new(std::iter::once(self.clone())),
            Value::Set(all) => Box::new(chunks(all, bytes, names_bytes).map(Value::Set)),
            Value::Hash(all) => Box::new(chunks(all, bytes, fields_bytes).map(Value::Hash)),
        }
    }

    /// Adds a further chunk, and returns false if that is of another kind.
    pub fn append(&mut self, chunk: Value) -> bool {
        match (self, chunk) {
            (Value::Set(all), Value::Set(more)) => all.extend(more),
            (Value::Hash(all), Value::Hash(more)) => all.extend(more),
            _ => return false,
        }
        true
    }

    pub(super) fn retain(&mut self, keeps: impl Fn(&[u8]) -> bool) {
        match self {
            Value::Bytes(_) | Value::Sorted(_) => {}
            Value::Set(elements) => elements.retain(|name| keeps(name)),
            Value::Hash(fields) => fields.retain(|(name, _)| keeps(name)),
        }
    }
}

impl Edit {
    /// The elements or fields that it concerns.
    pub(crate) fn names(&self) -> Vec<Bytes> {
        match self {
            Edit::Add(_) => Vec::new(),
            Edit::Insert(all) | Edit::Remove(all) | Edit::RemoveFields(all) => all.clone(),
            Edit::SetFields(all) => all.iter().map(|(name, _)| name.clone()).collect(),
        }
    }

    /// The number of its names.
    pub fn count(&self) -> usize {
        match self {
            Edit::Add(_) => 0,
            Edit::Insert(all) | Edit::Remove(all) | Edit::RemoveFields(all) => all.len(),
            Edit::SetFields(all) => all.len(),
        }
    }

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

    /// The same edit for only some of its names.
    pub(crate) fn only(&self, keeps: impl Fn(&[u8]) -> bool) -> Edit {
        let mut edit = self.clone();
        match &mut edit {
            Edit::Add(_) => {}
            Edit::Insert(all) | Edit::Remove(all) | Edit::RemoveFields(all) => {
                all.retain(|it| keeps(it));
            }
            Edit::SetFields(all) => all.retain(|(name, _)| keeps(name)),
        }
        edit
    }

    pub(crate) fn is_removal(&self) -> bool {
        matches!(self, Edit::Remove(_) | Edit::RemoveFields(_))
    }
}

/// A record needs at least this much for an element or a field, apart from its name and value.
pub const ELEMENT_BYTES: usize = 6;

fn chunks<T: Clone>(
    mut rest: &[T],
    most: usize,
    bytes_of: fn(&[T]) -> usize,
) -> impl Iterator<Item = Vec<T>> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fit = rest.chunks(1).take_while(|one| {
            bytes += bytes_of(one);
            bytes <= most
        });
        rest.split_off(..fit.count().max(1)).map(<[T]>::to_vec)
    })
}

fn names_bytes(names: &[Bytes]) -> usize {
    names.iter().map(|name| name.len() + ELEMENT_BYTES).sum()
}

fn fields_bytes(fields: &[(Bytes, Bytes)]) -> usize {
    fields.iter().map(|(name, value)| name.len() + value.len() + ELEMENT_BYTES).sum()
}

variants!(Value { 1 Bytes(bytes), 2 Set(elements), 3 Hash(fields), 4 Sorted(set) });
variants!(Edit { 1 Add(step), 2 Insert(all), 3 Remove(all), 4 SetFields(all), 5 RemoveFields(all) });
variants!(EditError {
    1 WrongKind, 2 NotInteger, 3 Overflow, 4 TooLarge, 5 TooLong, 6 NotFloat, 7 NotFinite,
    8 TooWide,
});
