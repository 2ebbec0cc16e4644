//! The fuzz target for the answer in which a member names its last writes.

use tidings_proto::NodeId;
use tidings_proto::base::clocks::Dot;

use super::message::{decode_answer, encode_answer};

/// What is read round-trips, and is never longer than its input.
pub(crate) fn answer(data: &[u8]) {
    let Ok(writes) = decode_answer(data) else { return };
    let encoded = encode_answer(&writes);
    assert!(encoded.len() <= data.len());
    assert_eq!(decode_answer(&encoded), Ok(writes));
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let writes = [1, 300, 1 << 55].map(|seq| Dot { origin: NodeId::from_u128(seq.into()), seq });
    (0..=writes.len()).map(|count| encode_answer(&writes[..count])).collect()
}
