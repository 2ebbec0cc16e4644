//! The encoding of a record, which is the same on disk and on the wire.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use tidings_proto::wire::record::record;
use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire, nested, put_nested};

use super::merging::Merging;
use super::{Lease, Plain, Record, SortedSet, Split, Stamp};
use crate::limits::RECORD_BYTES_MAX;
use crate::slot::hash;

/// A record with its encoding. Equal records have equal encodings, and clones share both.
#[derive(Clone, Debug)]
pub struct Encoded(Arc<Forms>);

#[derive(Debug)]
struct Forms {
    record: Record,
    bytes: Bytes,
    /// Of a large record, with the key for which it was computed.
    digest: OnceLock<Box<(Bytes, u128)>>,
}

impl Encoded {
    pub fn new(record: Record) -> Encoded {
        let mut bytes =
            Vec::with_capacity(64 + record.plain.as_ref().map_or(0, |it| it.bytes.len()));
        record.put(&mut bytes);
        Encoded::of(record, bytes.into())
    }

    /// Reads what [`Encoded::bytes`] has returned.
    pub fn stored(bytes: Bytes) -> Decoded<Encoded> {
        Ok(Encoded::of(Record::decode(&bytes)?, bytes))
    }

    pub fn bytes(&self) -> &Bytes {
        &self.0.bytes
    }

    /// Whether owners refuse it.
    pub(crate) fn exceeds_limit(&self) -> bool {
        self.bytes().len() > RECORD_BYTES_MAX
    }

    /// Whether it pays to remember what was computed from it.
    pub(crate) fn is_large(&self) -> bool {
        self.bytes().len() >= LARGE_BYTES
    }

    /// The hash by which owners compare their copies.
    pub(crate) fn digest(&self, key: &[u8]) -> u128 {
        let compute = || digest_of(key, self.bytes());
        if !self.is_large() {
            return compute();
        }
        let (known, digest) = &**self.0.digest.get_or_init(|| Box::new((key.into(), compute())));
        if **known == *key { *digest } else { compute() }
    }

    pub fn joined(&self, other: &Encoded) -> Encoded {
        let replaces =
            |new: &Record, old: &Record| new.generation > old.newest() || new.absorbs(old);
        if self == other || replaces(self, other) {
            return self.clone();
        }
        if replaces(other, self) {
            return other.clone();
        }
        let mut record = Record::clone(self);
        record.join(other);
        Encoded::new(record)
    }

    fn of(record: Record, bytes: Bytes) -> Encoded {
        Encoded(Arc::new(Forms { record, bytes, digest: OnceLock::new() }))
    }
}

pub(crate) fn digest_of(key: &[u8], encoded: &[u8]) -> u128 {
    hash(&[key, encoded])
}

impl Record {
    /// Decodes a record only if it has no counter, set or hash, which take long to decode.
    pub(crate) fn plain(bytes: &[u8]) -> Option<Record> {
        let [VERSION, fields @ .., 0] = bytes else { return None };
        let (generation, (plain, lease)) = Wire::decode(fields).ok()?;
        Some(Record { generation, plain, lease, ..Record::default() })
    }

    /// A hash that each write changes, but no move of elements between a head and its pieces.
    pub(crate) fn revision(&self) -> u128 {
        let merging = self.merging.as_ref().map(|it| Box::new(it.emptied()));
        let outline = Record { plain: self.plain.clone(), merging, split: None, ..*self };
        hash(&[&outline.encode()])
    }

    /// Whether it is `other` after further edits, so that the two need no merge.
    fn absorbs(&self, other: &Record) -> bool {
        let both = self.merging.as_ref().zip(other.merging.as_ref());
        (self.generation, &self.plain) == (other.generation, &other.plain)
            && self.lease >= other.lease
            && self.split == other.split
            && both.is_some_and(|(ours, theirs)| ours.absorbs(theirs))
    }
}

impl Deref for Encoded {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.0.record
    }
}

impl PartialEq for Encoded {
    fn eq(&self, other: &Encoded) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.bytes() == other.bytes()
    }
}

impl Wire for Encoded {
    fn put(&self, out: &mut Vec<u8>) {
        self.bytes().put(out);
    }

    /// Encodes the record anew, because a faulty peer could write the same one in another way.
    /// It may have any size, because shadows and readers merge copies without a limit.
    fn read(from: &mut Reader<'_>) -> Decoded<Encoded> {
        let mut record = Record::decode(from.bytes(usize::MAX, "a record")?)?;
        record.forget_upto(record.generation);
        Ok(Encoded::new(record))
    }
}

impl Wire for Stamp {
    fn put(&self, out: &mut Vec<u8>) {
        self.time.to_le_bytes().put(out);
        self.tie.to_le_bytes().put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Stamp> {
        Ok(Stamp { time: from.u64("a timestamp")?, tie: from.u64("a timestamp")? })
    }
}

/// Unlike messages, a record has no room for later fields: a node that skipped them would lose them.
impl Wire for Record {
    fn put(&self, out: &mut Vec<u8>) {
        let version = if self.is_split() { VERSION_OF_HEADS } else { VERSION };
        out.push(if self.is_sorted() { version + SORTED } else { version });
        self.generation.put(out);
        self.plain.put(out);
        self.lease.put(out);
        self.merging.is_some().put(out);
        self.merging.iter().for_each(|merging| merging.put(out));
        self.split.iter().for_each(|split| split.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Record> {
        let first = from.u8("a record")?;
        let is_sorted = first > VERSION_OF_HEADS;
        let version = if is_sorted { first - SORTED } else { first };
        if ![VERSION, VERSION_OF_HEADS].contains(&version) {
            return Err(DecodeError::Invalid("the version of a record"));
        }
        Ok(Record {
            generation: Wire::read(from)?,
            plain: if is_sorted { Some(read_sorted(from)?) } else { Wire::read(from)? },
            lease: Wire::read(from)?,
            merging: Option::<Merging>::read(from)?.map(Box::new),
            split: (version == VERSION_OF_HEADS)
                .then(|| Split::read(from))
                .transpose()?
                .map(Box::new),
        })
    }
}

impl Wire for Plain {
    fn put(&self, out: &mut Vec<u8>) {
        put_nested(out, |out| {
            self.bytes.put(out);
            self.deadline_ms.put(out);
        });
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Plain> {
        let (bytes, deadline_ms) = Wire::read(&mut nested(from, "Plain")?)?;
        Ok(Plain { bytes, deadline_ms, is_sorted: false })
    }
}

fn read_sorted(from: &mut Reader<'_>) -> Decoded<Plain> {
    let plain = Option::<Plain>::read(from)?.ok_or(DecodeError::Invalid("a sorted set"))?;
    Ok(Plain { bytes: SortedSet::checked(plain.bytes)?.0, is_sorted: true, ..plain })
}

const VERSION: u8 = 1;
const VERSION_OF_HEADS: u8 = 2;
/// It is added to either version for a sorted set.
const SORTED: u8 = 2;
const LARGE_BYTES: usize = 2 << 10;

record!(Lease { stamp, deadline_ms });
