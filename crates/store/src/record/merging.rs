//! The counter, the set and the hash of a record, with the births of their writers.
//!
//! A key shows only one of them, but concurrent clients can write several.

use std::collections::BTreeMap;

use tidings_proto::base::context::ShortDot;
use tidings_proto::base::operation::{Kind, Operation, OperationError};
use tidings_proto::state::crdt::Merged;
use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire};

use super::{Stamp, Value};
use crate::slot::hash;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Merging {
    /// The time of birth by the id of the writer, which is also the tie of that timestamp.
    births: BTreeMap<u64, u64>,
    /// In the order of `KINDS`.
    values: [Merged; 3],
}

const KINDS: [Kind; 3] = [Kind::Counter, Kind::Set, Kind::Map];

/// What a node needs to write values that merge.
///
/// A node may continue a writer only while its own copy has all writes of that writer. It recognises
/// such writers by a secret, which it replaces when it starts and when it drops records.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Writer {
    pub(crate) secret: u64,
    /// Later than everything in the record. It is used if a new writer is needed.
    pub(crate) stamp: Stamp,
    /// So many of the last bits of an id prove who has made it.
    proof_bits: u32,
}

impl Writer {
    pub(crate) fn new(secret: u64, stamp: Stamp) -> Writer {
        Writer { secret, stamp, proof_bits: 40 }
    }

    /// The writer of an ordered command. Its timestamp is one *step* above `base`: the first half of
    /// the tie counts on. Other ties are random, so next to none falls in between.
    pub(crate) fn above(base: Stamp, secret: u64) -> Writer {
        let (tie, carries) = base.tie.overflowing_add(1 << 32);
        let time = base.time.saturating_add(carries.into());
        let writer = Writer { secret, stamp: base, proof_bits: 32 };
        Writer { stamp: Stamp { time, tie: writer.id(time, tie) }, ..writer }
    }

    fn id(self, time: u64, tie: u64) -> u64 {
        let bits = self.proof_bits;
        let words = [self.secret, time, tie >> bits].map(u64::to_le_bytes);
        tie >> bits << bits | hash(&[words.as_flattened()]) as u64 >> (64 - bits)
    }
}

impl Merging {
    pub(super) fn holding(birth: Stamp, collection: &Value) -> Merging {
        let mut merging = Merging::default();
        merging.births.insert(birth.tie, birth.time);
        let mut write = |kind, operation| {
            let done = merging.write(birth.tie, kind, &operation);
            done.expect("the value is within its limit, and has no counter");
        };
        match collection {
            Value::Bytes(_) | Value::Sorted(_) => {}
            Value::Set(all) => all.iter().for_each(|it| write(Kind::Set, insertion(it))),
            Value::Hash(all) => all.iter().for_each(|it| write(Kind::Map, assignment(it))),
        }
        merging
    }

    pub(super) fn get(&self, kind: Kind) -> &Merged {
        &self.values[place_of(kind)]
    }

    pub(super) fn get_mut(&mut self, kind: Kind) -> &mut Merged {
        &mut self.values[place_of(kind)]
    }

    /// The writers of a piece count as born when it was last written.
    pub(super) fn of_piece(content: Merged, time: u64) -> Merging {
        let (mut piece, kind) = (Merging::default(), content.kind());
        piece.births.extend(content.context().dots().map(|last| (last.writer, time)));
        *piece.get_mut(kind) = content;
        piece
    }

    /// Gives a writer this birth if it has none.
    pub(super) fn admit(&mut self, writer: u64, time: u64) {
        self.births.entry(writer).or_insert(time);
    }

    pub(super) fn emptied(&self) -> Merging {
        Merging { births: self.births.clone(), values: self.values.each_ref().map(Merged::emptied) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.iter().all(Merged::is_empty)
    }

    pub(super) fn parts(&self) -> usize {
        self.values.iter().map(Merged::parts).sum()
    }

    /// How many operations its writers have applied.
    pub(super) fn operations(&self) -> u64 {
        let of = |writer| self.values.iter().map(move |value| value.context().upto(writer));
        self.births.keys().flat_map(|&writer| of(writer)).fold(0, u64::saturating_add)
    }

    pub(super) fn first_birth(&self) -> Option<Stamp> {
        self.births.iter().map(|(&tie, &time)| Stamp { time, tie }).min()
    }

    pub(super) fn last_birth(&self) -> Option<Stamp> {
        self.births.iter().map(|(&tie, &time)| Stamp { time, tie }).max()
    }

    /// The id under which this node writes: its latest writer, or a new one.
    pub(super) fn id_of(&mut self, writer: Writer) -> u64 {
        let own = self.births.iter().filter(|&(&id, &time)| writer.id(time, id) == id);
        let latest = own.max_by_key(|(_, time)| **time).map(|(id, _)| *id);
        latest.unwrap_or_else(|| self.add(writer))
    }

    pub(super) fn add(&mut self, writer: Writer) -> u64 {
        let id = writer.id(writer.stamp.time, writer.stamp.tie);
        self.births.insert(id, writer.stamp.time);
        id
    }

    pub(super) fn write(
        &mut self,
        writer: u64,
        kind: Kind,
        operation: &Operation,
    ) -> Result<(), OperationError> {
        let value = &mut self.values[place_of(kind)];
        let seq = value.context().upto(writer) + 1;
        value.apply(ShortDot { writer, seq }, operation).map(drop)
    }

    pub(super) fn join(&mut self, other: &Merging) {
        for (&writer, &time) in &other.births {
            let known = self.births.entry(writer).or_default();
            *known = time.max(*known);
        }
        self.values.iter_mut().zip(&other.values).for_each(|(ours, theirs)| ours.join(theirs));
    }

    /// If true, `join` would change nothing.
    pub(super) fn absorbs(&self, other: &Merging) -> bool {
        other.births.iter().all(|(writer, time)| self.births.get(writer) >= Some(time))
            && self.values.iter().zip(&other.values).all(|(ours, theirs)| ours.absorbs(theirs))
    }

    /// Without the writers up to `stamp` and all that they wrote; `None` if no writer is left.
    pub(super) fn born_after(mut self: Box<Self>, stamp: Stamp) -> Option<Box<Merging>> {
        let before = self.births.len();
        self.births.retain(|&tie, &mut time| Stamp { time, tie } > stamp);
        if self.births.len() < before {
            let Merging { births, values } = &mut *self;
            values.iter_mut().for_each(|it| it.retain_writers(|id| births.contains_key(&id)));
        }
        (!self.births.is_empty()).then_some(self)
    }
}

pub(super) fn insertion(element: &Bytes) -> Operation {
    Operation::Insert(element.to_vec())
}

pub(super) fn assignment((name, value): &(Bytes, Bytes)) -> Operation {
    let operation = Box::new(Operation::Assign { value: value.to_vec(), read: None });
    Operation::Field { name: name.to_vec(), kind: Kind::Register, operation }
}

pub(super) fn read_value(kind: Kind, from: &mut Reader<'_>) -> Decoded<Merged> {
    // The code of a folded value has a further bit.
    if from.rest().first() != Some(&kind.code()) {
        return Err(DecodeError::Invalid("the kind of a value"));
    }
    Merged::read(from)
}

fn place_of(kind: Kind) -> usize {
    KINDS.iter().position(|&known| known == kind).expect("a record has no other kinds")
}

impl Default for Merging {
    fn default() -> Merging {
        Merging { births: BTreeMap::new(), values: KINDS.map(Merged::new) }
    }
}

impl Wire for Merging {
    fn put(&self, out: &mut Vec<u8>) {
        self.births.put(out);
        self.values.iter().for_each(|value| value.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Merging> {
        let mut merging = Merging { births: Wire::read(from)?, ..Merging::default() };
        for (value, kind) in merging.values.iter_mut().zip(KINDS) {
            *value = read_value(kind, from)?;
            if !value.context().dots().all(|dot| merging.births.contains_key(&dot.writer)) {
                return Err(DecodeError::Invalid("a writer"));
            }
        }
        Ok(merging)
    }
}
