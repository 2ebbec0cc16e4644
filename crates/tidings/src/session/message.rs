//! The messages with which a node asks a member for its last writes.

use tidings_proto::base::clocks::Dot;
use tidings_proto::limits::VECTOR_ORIGINS_MAX;
use tidings_proto::wire::codec::{Decoded, Reader, put_dot, put_varint};

use crate::transport::lasting::{LAST_WRITES, Protocol};

pub(super) const PROTOCOL: Protocol = Protocol {
    number: LAST_WRITES,
    budgets: &[4096],
    roles: &[],
    message_bytes_max: 32 * VECTOR_ORIGINS_MAX,
};

/// Every message from the asker is a question. A later release can use its content.
pub(super) const QUESTION: [u8; 1] = [0];

/// An id, and a number of at least one byte.
const DOT_BYTES_MIN: usize = 17;

pub(super) fn encode_answer(writes: &[Dot]) -> Vec<u8> {
    let mut out = Vec::new();
    put_varint(&mut out, writes.len() as u64);
    writes.iter().for_each(|&dot| put_dot(&mut out, dot));
    out
}

/// Ignores the fields that a later release may append.
pub(super) fn decode_answer(message: &[u8]) -> Decoded<Vec<Dot>> {
    let mut reader = Reader::new(message);
    let count = reader.count(VECTOR_ORIGINS_MAX, DOT_BYTES_MIN, "writers")?;
    (0..count).map(|_| reader.dot("last write")).collect()
}

#[cfg(test)]
mod tests {
    use tidings_proto::NodeId;
    use tidings_proto::base::rng::Rng;

    use super::*;

    #[test]
    fn an_answer_is_read_back_also_with_further_fields_but_never_in_part() {
        let mut rng = Rng::from_u64(1);
        for _ in 0..1000 {
            let dot = |rng: &mut Rng| Dot { origin: NodeId(rng.bytes16()), seq: rng.u64() >> 9 };
            let writes = Vec::from_iter((0..rng.index(5)).map(|_| dot(&mut rng)));
            let answer = encode_answer(&writes);

            assert!(decode_answer(&answer[..rng.index(answer.len())]).is_err());
            let extended = [&answer, &rng.bytes16()[..rng.index(3)]].concat();
            assert_eq!(decode_answer(&extended), Ok(writes));
        }
    }
}
