//! The frame that tells a member that one of its writes has lost against a concurrent one.

use crate::base::clocks::{Dot, Hlc};
use crate::io::Conflict;
use crate::limits::{CONFLICT_VALUE_BYTES_MAX, KEY_BYTES_MAX, KEYSPACE_BYTES_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_dot, put_u64, put_varint};
use crate::wire::frame::{kind, put_frame};

const HAS_WINNER: u8 = 1;
const HAS_VALUE: u8 = 2;

pub fn put_conflict(out: &mut Vec<u8>, conflict: &Conflict) {
    let has_winner = if conflict.kept.is_some() { HAS_WINNER } else { 0 };
    let has_value = if conflict.value.is_some() { HAS_VALUE } else { 0 };
    put_frame(out, kind::CONFLICT, |out| {
        out.push(has_winner | has_value);
        put_bytes(out, conflict.keyspace.as_bytes());
        put_bytes(out, &conflict.key);
        for (dot, timestamp) in [conflict.discarded].into_iter().chain(conflict.kept) {
            put_dot(out, dot);
            put_u64(out, timestamp.0);
        }
        put_varint(out, conflict.value_len as u64);
        put_bytes(out, conflict.value.as_deref().unwrap_or_default());
    });
}

pub fn decode_conflict(body: &[u8]) -> Decoded<Conflict> {
    let reader = &mut Reader::new(body);
    let flags = reader.u8("conflict flags")?;
    let keyspace = reader.text(KEYSPACE_BYTES_MAX, "keyspace")?.into();
    let key = reader.bytes(KEY_BYTES_MAX, "key")?.into();
    let discarded = read_write(reader)?;
    let kept = (flags & HAS_WINNER != 0).then(|| read_write(reader)).transpose()?;

    let value_len = reader.varint("value length")?;
    let value_len = value_len.try_into().map_err(|_| DecodeError::TooLong("value length"))?;
    let value = reader.bytes(CONFLICT_VALUE_BYTES_MAX, "value")?;
    let value = (flags & HAS_VALUE != 0).then(|| value.into());
    Ok(Conflict { keyspace, key, kept, discarded, value, value_len })
}

fn read_write(reader: &mut Reader<'_>) -> Decoded<(Dot, Hlc)> {
    Ok((reader.dot("write")?, reader.hlc("timestamp")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;
    use crate::base::rng::Rng;
    use crate::wire::frame::Frames;

    #[test]
    fn a_conflict_is_read_as_it_was_written_and_no_part_of_one_is() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..200 {
            let mut write = || {
                let dot = Dot { origin: NodeId([7; 16]), seq: 1 + rng.below(1 << 40) };
                (dot, Hlc(rng.below(1 << 60)))
            };
            let (discarded, kept) = (write(), write());
            let conflict = Conflict {
                keyspace: "kv".into(),
                key: vec![b'k'; rng.index(KEY_BYTES_MAX)].into(),
                kept: rng.chance(0.5).then_some(kept),
                discarded,
                value: rng.chance(0.5).then(|| vec![b'v'; rng.index(9)].into()),
                value_len: rng.index(1 << 20),
            };

            let mut out = Vec::new();
            put_conflict(&mut out, &conflict);
            let (_, body) = Frames::new(&out).next().unwrap().unwrap();
            assert!(decode_conflict(&body[..rng.index(body.len())]).is_err());
            assert_eq!(decode_conflict(body), Ok(conflict));
        }
    }
}
