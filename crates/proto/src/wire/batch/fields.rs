//! Takes the frame of an entry apart into what tends to repeat and what does not, and joins it again.

use crate::base::clocks::Dot;
use crate::base::id::NodeId;
use crate::limits::SUPERSEDED_MAX;
use crate::wire::codec::{Decoded, Reader, put_bytes, put_dot, put_id, put_u64, put_varint};

/// The flags and the keyspace, the writer, the group, the replaced writes, and the optional fields.
pub(super) type CommonFields = [Vec<u8>; 5];

/// The fields that differ from entry to entry.
pub(super) struct OwnFields<'a> {
    pub checksum: [u8; 4],
    pub key: &'a [u8],
    pub timestamp: u64,
    pub seq: u64,
    pub value: &'a [u8],
}

/// Reads the body of an entry's frame, and overwrites `common`.
pub(super) fn split<'a>(body: &'a [u8], common: &mut CommonFields) -> Decoded<OwnFields<'a>> {
    common.iter_mut().for_each(Vec::clear);
    let [head, writer, group, replaced, optional] = common;
    let mut reader = Reader::new(body);

    let flags = reader.u8("entry flags")?;
    let checksum = reader.array("entry checksum")?;
    head.push(flags);
    head.extend_from_slice(reader.bytes(usize::MAX, "keyspace")?);

    let key = reader.bytes(usize::MAX, "key")?;
    let timestamp = reader.u64("stamp")?;
    let dot = reader.dot("dot")?;
    put_id(writer, dot.origin);
    if flags & IN_GROUP != 0 {
        put_varint(group, dot.seq.wrapping_sub(reader.varint("group offset")?));
        put_varint(group, reader.varint("group length")?);
    }

    let value = reader.bytes(usize::MAX, "value")?;
    shorten_replaced(&mut reader, dot, replaced)?;
    optional.extend_from_slice(reader.rest());
    Ok(OwnFields { checksum, key, timestamp, seq: dot.seq, value })
}

/// Appends the body of the entry's frame.
pub(super) fn join(own: &OwnFields<'_>, common: [&[u8]; 5], out: &mut Vec<u8>) -> Decoded<()> {
    let [mut head, mut writer, mut group, replaced, optional] = common.map(Reader::new);

    let flags = head.u8("entry flags")?;
    out.push(flags);
    out.extend_from_slice(&own.checksum);
    put_bytes(out, head.rest());

    let dot = Dot { origin: writer.id("writer")?, seq: own.seq };
    put_bytes(out, own.key);
    put_u64(out, own.timestamp);
    put_dot(out, dot);
    if flags & IN_GROUP != 0 {
        put_varint(out, dot.seq.wrapping_sub(group.varint("group start")?));
        put_varint(out, group.varint("group length")?);
    }

    put_bytes(out, own.value);
    restore_replaced(replaced, dot, out)?;
    out.extend_from_slice(optional.rest());
    Ok(())
}

/// Appends the difference of two numbers, which is short if they are close, in either direction.
pub(super) fn put_step(out: &mut Vec<u8>, from: u64, to: u64) {
    let step = to.wrapping_sub(from) as i64;
    put_varint(out, ((step << 1) ^ (step >> 63)) as u64);
}

pub(super) fn read_step(reader: &mut Reader<'_>, from: u64) -> Decoded<u64> {
    let step = reader.varint("step")?;
    Ok(from.wrapping_add((step >> 1) ^ (step & 1).wrapping_neg()))
}

/// States each range of replaced writes relative to the one before. Keys that are rewritten in a
/// fixed order then all get the same bytes.
fn shorten_replaced(reader: &mut Reader<'_>, mut last: Dot, out: &mut Vec<u8>) -> Decoded<()> {
    let ranges = reader.count(SUPERSEDED_MAX, size_of::<NodeId>(), "replaced writes")?;
    put_varint(out, ranges as u64);

    for _ in 0..ranges {
        let first = reader.dot("replaced write")?;
        let further = reader.seq("replaced length")?;
        let has_other_writer = first.origin != last.origin;

        put_varint(out, further << 1 | u64::from(has_other_writer));
        if has_other_writer {
            put_id(out, first.origin);
        }
        put_step(out, last.seq, first.seq);
        last = first;
    }
    Ok(())
}

fn restore_replaced(mut reader: Reader<'_>, mut last: Dot, out: &mut Vec<u8>) -> Decoded<()> {
    let ranges = reader.count(SUPERSEDED_MAX, 2, "replaced writes")?;
    put_varint(out, ranges as u64);

    for _ in 0..ranges {
        let marked_length = reader.varint("replaced length")?;
        if marked_length & 1 == 1 {
            last.origin = reader.id("replaced writer")?;
        }
        last.seq = read_step(&mut reader, last.seq)?;

        put_dot(out, last);
        put_varint(out, marked_length >> 1);
    }
    Ok(())
}

/// The flag of an entry that belongs to an atomic group.
const IN_GROUP: u8 = 2;
