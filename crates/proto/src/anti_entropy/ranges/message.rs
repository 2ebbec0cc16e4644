//! The request and the answer of a comparison by ranges of keys.

use std::sync::Arc;

use crate::limits::{KEY_BYTES_MAX, KEYSPACE_BYTES_MAX};
use crate::state::entry::Entry;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_u32, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

/// The ranges of one request. With the longest keys, that makes 350 KiB.
pub const RANGES_MAX: usize = 256;
/// The entries of a range that is listed. Each has one bit in the answer.
pub const LISTED_MAX: usize = u32::BITS as usize;

/// A place in the order of all keys. The default is before the first one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyBound {
    pub keyspace: Arc<str>,
    pub key: Arc<[u8]>,
}

/// The keys from `start` on, and before `end` if there is one. The default has all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyRange {
    pub start: KeyBound,
    pub end: Option<KeyBound>,
}

/// What the asker holds in a range, as fingerprints of its entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeContent {
    Sum(u64),
    List(Vec<u64>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangesRequest {
    /// A position in the peer's apply order. The asker reads the entries after it later.
    pub cursor: u64,
    pub ranges: Vec<(KeyRange, RangeContent)>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeAnswer {
    Equal,
    Differs,
    /// The response has the entries that the list lacks, as far as they are before `rest`.
    Listed {
        /// A bit for each listed entry that the peer holds too.
        shared: u32,
        rest: Option<KeyBound>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangesResponse {
    pub boot: u64,
    /// For the first ranges of the request, as many as fit a page.
    pub answers: Vec<RangeAnswer>,
}

impl KeyBound {
    pub fn of(entry: &Entry) -> KeyBound {
        KeyBound { keyspace: Arc::clone(&entry.keyspace), key: Arc::clone(&entry.key) }
    }

    fn put(bound: Option<&KeyBound>, out: &mut Vec<u8>) {
        out.push(u8::from(bound.is_some()));
        if let Some(KeyBound { keyspace, key }) = bound {
            put_bytes(out, keyspace.as_bytes());
            put_bytes(out, key);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<Option<KeyBound>> {
        if reader.u8("has a bound")? == 0 {
            return Ok(None);
        }

        let keyspace = reader.text(KEYSPACE_BYTES_MAX, "keyspace")?.into();
        let key = reader.bytes(KEY_BYTES_MAX, "key")?.into();
        Ok(Some(KeyBound { keyspace, key }))
    }
}

impl RangesRequest {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::RANGES_REQUEST, |out| {
            put_varint(out, self.cursor);
            put_varint(out, self.ranges.len() as u64);

            let mut last_end = None;
            for (range, content) in &self.ranges {
                // Most ranges start where the one before them ends.
                KeyBound::put(Some(&range.start).filter(|&start| Some(start) != last_end), out);
                KeyBound::put(range.end.as_ref(), out);
                content.put(out);
                last_end = range.end.as_ref();
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<RangesRequest> {
        let mut reader = Reader::new(body);
        let cursor = reader.varint("cursor")?;

        let mut ranges = Vec::new();
        let mut last_end = None;
        for _ in 0..reader.count(RANGES_MAX, 4, "ranges")? {
            let start = KeyBound::read(&mut reader)?.or(last_end);
            let start = start.ok_or(DecodeError::Invalid("start of a range"))?;
            let end = KeyBound::read(&mut reader)?;

            last_end = end.clone();
            ranges.push((KeyRange { start, end }, RangeContent::read(&mut reader)?));
        }
        Ok(RangesRequest { cursor, ranges })
    }
}

impl RangeContent {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            RangeContent::Sum(sum) => {
                out.push(0);
                put_u64(out, *sum);
            }
            RangeContent::List(fingerprints) => {
                out.push(1);
                put_varint(out, fingerprints.len() as u64);
                fingerprints.iter().for_each(|&fingerprint| put_u64(out, fingerprint));
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<RangeContent> {
        match reader.u8("content of a range")? {
            0 => Ok(RangeContent::Sum(reader.u64("sum")?)),
            1 => {
                let count = reader.count(LISTED_MAX, 8, "fingerprints")?;
                let fingerprints = (0..count).map(|_| reader.u64("fingerprint"));
                Ok(RangeContent::List(fingerprints.collect::<Decoded<_>>()?))
            }
            _ => Err(DecodeError::Invalid("content of a range")),
        }
    }
}

impl RangesResponse {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_frame(out, kind::RANGES_RESPONSE, |out| {
            put_u64(out, self.boot);
            put_varint(out, self.answers.len() as u64);
            self.answers.iter().for_each(|answer| answer.put(out));
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<RangesResponse> {
        let mut reader = Reader::new(body);
        let boot = reader.u64("boot")?;
        let count = reader.count(RANGES_MAX, 1, "answers")?;
        let answers = (0..count).map(|_| RangeAnswer::read(&mut reader)).collect::<Decoded<_>>()?;
        Ok(RangesResponse { boot, answers })
    }
}

impl RangeAnswer {
    fn put(&self, out: &mut Vec<u8>) {
        match self {
            RangeAnswer::Equal => out.push(0),
            RangeAnswer::Differs => out.push(1),
            RangeAnswer::Listed { shared, rest } => {
                out.push(2);
                put_u32(out, *shared);
                KeyBound::put(rest.as_ref(), out);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Decoded<RangeAnswer> {
        match reader.u8("answer for a range")? {
            0 => Ok(RangeAnswer::Equal),
            1 => Ok(RangeAnswer::Differs),
            2 => {
                let shared = reader.u32("shared entries")?;
                Ok(RangeAnswer::Listed { shared, rest: KeyBound::read(reader)? })
            }
            _ => Err(DecodeError::Invalid("answer for a range")),
        }
    }
}
