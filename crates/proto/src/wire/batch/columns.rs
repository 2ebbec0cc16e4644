//! Sorts the content of frames into columns, so that similar bytes stand together, and back.

use super::fields::{self, CommonFields, OwnFields, put_step, read_step};
use crate::base::policy::ACL;
use crate::limits::BATCH_UPDATES_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes};
use crate::wire::frame::{Frames, kind};

/// Returns the part that is never compressed, and the columns.
pub(super) fn split(frames: &[u8]) -> Decoded<(Vec<u8>, Vec<u8>)> {
    let mut writer = ColumnWriter::default();
    for frame in Frames::new(frames) {
        let (kind, body) = frame?;
        writer.add(kind, body);
    }

    let ColumnWriter { verbatim, heads, keys, values, .. } = writer;
    let mut columns = Vec::with_capacity(frames.len());
    put_bytes(&mut columns, &heads);
    put_bytes(&mut columns, &keys);
    columns.extend(values);
    Ok((verbatim, columns))
}

pub(super) fn join(verbatim: &[u8], columns: &[u8], bytes_max: usize) -> Decoded<Vec<u8>> {
    let mut columns = Reader::new(columns);
    let mut reader = ColumnReader {
        verbatim: Reader::new(verbatim),
        heads: Reader::new(columns.bytes(usize::MAX, "heads")?),
        keys: Reader::new(columns.bytes(usize::MAX, "keys")?),
        values: columns,
        trail: &[],
        common: Default::default(),
        timestamp: 0,
        seq: 0,
    };

    let mut frames = Vec::new();
    let mut body = Vec::new();
    for _ in 0..=FRAMES_MAX {
        if reader.heads.is_empty() {
            return Ok(frames);
        }

        body.clear();
        frames.push(reader.next_frame(&mut body)?);
        put_bytes(&mut frames, &body);
        if frames.len() > bytes_max {
            break;
        }
    }
    Err(DecodeError::TooLong("batch"))
}

/// The columns so far, and the last trail and entry, to which the next ones refer.
#[derive(Default)]
struct ColumnWriter<'a> {
    verbatim: Vec<u8>,
    heads: Vec<u8>,
    keys: Vec<u8>,
    values: Vec<u8>,
    trail: &'a [u8],
    common: CommonFields,
    /// The common fields of the entry that is being added.
    next_common: CommonFields,
    timestamp: u64,
    seq: u64,
}

impl<'a> ColumnWriter<'a> {
    fn add(&mut self, kind: u8, body: &'a [u8]) {
        match kind {
            kind::TRAIL if body == self.trail => self.heads.push(SAME_TRAIL),
            kind::TRAIL => {
                self.heads.push(NEW_TRAIL);
                put_bytes(&mut self.heads, body);
                self.trail = body;
            }
            _ if !may_compress(kind, body) => self.add_verbatim(kind, body),
            kind::ENTRY => match fields::split(body, &mut self.next_common) {
                Ok(own) => self.add_entry(&own),
                // Its receiver refuses and counts it, as it would without a batch.
                Err(_) => self.add_verbatim(kind, body),
            },
            _ => {
                self.heads.extend([AMONG_VALUES, kind]);
                put_bytes(&mut self.values, body);
            }
        }
    }

    fn add_verbatim(&mut self, kind: u8, body: &[u8]) {
        self.heads.extend([VERBATIM, kind]);
        put_bytes(&mut self.verbatim, body);
    }

    fn add_entry(&mut self, own: &OwnFields<'_>) {
        let code_at = self.heads.len();
        self.heads.push(0);
        for (bit, (last, next)) in self.common.iter().zip(&self.next_common).enumerate() {
            if next != last {
                self.heads[code_at] |= 1 << bit;
                put_bytes(&mut self.heads, next);
            }
        }
        std::mem::swap(&mut self.common, &mut self.next_common);

        put_step(&mut self.heads, self.timestamp, own.timestamp);
        put_step(&mut self.heads, self.seq, own.seq);
        self.timestamp = own.timestamp;
        self.seq = own.seq;

        self.verbatim.extend(own.checksum);
        put_bytes(&mut self.keys, own.key);
        put_bytes(&mut self.values, own.value);
    }
}

/// The rest of the columns, and the last trail and entry.
struct ColumnReader<'a> {
    verbatim: Reader<'a>,
    heads: Reader<'a>,
    keys: Reader<'a>,
    values: Reader<'a>,
    trail: &'a [u8],
    common: [&'a [u8]; 5],
    timestamp: u64,
    seq: u64,
}

impl ColumnReader<'_> {
    /// Appends the body of the next frame, and returns its kind.
    fn next_frame(&mut self, body: &mut Vec<u8>) -> Decoded<u8> {
        let code = self.heads.u8("batch code")?;
        match code {
            0..SAME_TRAIL => self.next_entry(code, body).map(|()| kind::ENTRY),
            SAME_TRAIL | NEW_TRAIL => {
                if code == NEW_TRAIL {
                    self.trail = self.heads.bytes(usize::MAX, "trail")?;
                }
                body.extend_from_slice(self.trail);
                Ok(kind::TRAIL)
            }
            AMONG_VALUES | VERBATIM => {
                let column = if code == VERBATIM { &mut self.verbatim } else { &mut self.values };
                body.extend_from_slice(column.bytes(usize::MAX, "frame")?);
                self.heads.u8("frame kind")
            }
            _ => Err(DecodeError::Invalid("batch code")),
        }
    }

    fn next_entry(&mut self, changed: u8, body: &mut Vec<u8>) -> Decoded<()> {
        for (bit, field) in self.common.iter_mut().enumerate() {
            if changed >> bit & 1 == 1 {
                *field = self.heads.bytes(usize::MAX, "common field")?;
            }
        }
        self.timestamp = read_step(&mut self.heads, self.timestamp)?;
        self.seq = read_step(&mut self.heads, self.seq)?;

        let own = OwnFields {
            checksum: self.verbatim.array("entry checksum")?,
            key: self.keys.bytes(usize::MAX, "key")?,
            timestamp: self.timestamp,
            seq: self.seq,
            value: self.values.bytes(usize::MAX, "value")?,
        };
        fields::join(&own, self.common, body)
    }
}

/// A compressed length would let a client test guesses at the records of ACLs. Signed changes can
/// hold those too, so only the kinds that are named here are compressed.
fn may_compress(kind: u8, body: &[u8]) -> bool {
    let keyspace_at = match kind {
        kind::EVENT | kind::EVENT_PART | kind::HANDOVER => return true,
        kind::ENTRY => 1 + size_of::<u32>(),
        kind::ENTRY_DELTA => size_of::<u32>(),
        _ => return false,
    };

    let mut reader = Reader::new(body.get(keyspace_at..).unwrap_or_default());
    reader.bytes(usize::MAX, "keyspace").is_ok_and(|keyspace| keyspace != ACL.as_bytes())
}

// Each frame has a code. Lower ones are entries, with a bit for each common field that has changed.
const SAME_TRAIL: u8 = 32;
const NEW_TRAIL: u8 = 33;
const AMONG_VALUES: u8 = 34;
const VERBATIM: u8 = 35;

/// An update may follow a handover and a trail.
const FRAMES_MAX: usize = 3 * BATCH_UPDATES_MAX;
