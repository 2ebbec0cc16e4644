//! The encoding of a record, which is the same on disk and on the wire.

use std::ops::Deref;
use std::sync::Arc;

use tidings_proto::wire::record::record;
use tidings_proto::wire::record::{Bytes, DecodeError, Decoded, Reader, Wire};

use super::merging::Merging;
use super::{Lease, Plain, Record, Stamp};
use crate::limits::RECORD_BYTES_MAX;
use crate::slot::hash;

/// A record with its encoding. Equal records have equal encodings, and clones share both.
#[derive(Clone, Debug)]
pub struct Encoded(Arc<(Record, Bytes)>);

impl Encoded {
    pub fn new(record: Record) -> Encoded {
        let mut bytes =
            Vec::with_capacity(64 + record.plain.as_ref().map_or(0, |it| it.bytes.len()));
        record.put(&mut bytes);
        Encoded(Arc::new((record, bytes.into())))
    }

    /// Reads what [`Encoded::bytes`] has returned.
    pub fn stored(bytes: Bytes) -> Decoded<Encoded> {
        Ok(Encoded(Arc::new((Record::decode(&bytes)?, bytes))))
    }

    pub fn bytes(&self) -> &Bytes {
        &self.0.1
    }

    /// The hash by which owners compare their copies.
    pub(crate) fn digest(&self, key: &[u8]) -> u128 {
        hash(&[key, self.bytes()])
    }

    pub fn joined(&self, other: &Encoded) -> Encoded {
        let replaces = |new: &Record, old: &Record| new.generation > old.newest();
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
}

impl Deref for Encoded {
    type Target = Record;

    fn deref(&self) -> &Record {
        &self.0.0
    }
}

impl PartialEq for Encoded {
    fn eq(&self, other: &Encoded) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Wire for Encoded {
    fn put(&self, out: &mut Vec<u8>) {
        self.bytes().put(out);
    }

    /// Encodes the record anew, because a faulty peer could write the same one in another way.
    fn read(from: &mut Reader<'_>) -> Decoded<Encoded> {
        let mut record = Record::decode(from.bytes(RECORD_BYTES_MAX, "a record")?)?;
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
        out.push(VERSION);
        self.generation.put(out);
        self.plain.put(out);
        self.lease.put(out);
        self.merging.is_some().put(out);
        self.merging.iter().for_each(|merging| merging.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Record> {
        if from.u8("a record")? != VERSION {
            return Err(DecodeError::Invalid("the version of a record"));
        }
        Ok(Record {
            generation: Wire::read(from)?,
            plain: Wire::read(from)?,
            lease: Wire::read(from)?,
            merging: Option::<Merging>::read(from)?.map(Box::new),
        })
    }
}

const VERSION: u8 = 1;

record!(Plain { bytes, deadline_ms });
record!(Lease { stamp, deadline_ms });
