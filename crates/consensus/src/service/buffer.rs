//! The bytes of an answer, which are not copied on their way out, because they may be a backup.

use tidings_proto::wire::codec::put_bytes;
use tidings_proto::wire::record::{Decoded, Reader, Wire};

use super::messages::{Answer, Reply};

/// On the wire, it is the same as `Bytes`, which can only be made and given up by copying.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Buffer(pub(super) Vec<u8>);

/// As [`Wire::encode`], but a reply that ends with a [`Buffer`] is encoded within that.
pub(super) fn encode_in_place(reply: Reply) -> Vec<u8> {
    const OK: u8 = 1;
    const BYTES: u8 = 2;
    const SALVAGED: u8 = 9;

    let (variant, mut fields, Buffer(mut bytes)) = match reply {
        Ok(Answer::Bytes(bytes)) => (BYTES, Vec::new(), bytes),
        Ok(Answer::Salvaged { last, backup }) => (SALVAGED, last.encode(), backup),
        other => return other.encode(),
    };
    bytes.len().put(&mut fields);

    let mut head = vec![OK, variant];
    (fields.len() + bytes.len()).put(&mut head);
    head.append(&mut fields);

    // Otherwise a full buffer would double for these few bytes.
    bytes.reserve_exact(head.len());
    bytes.splice(..0, head);
    bytes
}

impl Wire for Buffer {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, &self.0);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Buffer> {
        from.bytes(usize::MAX, "a byte string").map(|bytes| Buffer(bytes.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Bytes;

    #[test]
    fn a_reply_has_the_same_bytes_when_it_is_encoded_in_place() {
        for length in (0..300).chain(16_370..16_390) {
            let buffer = Buffer((0..length).map(|at| at as u8).collect());
            assert_eq!(buffer.encode(), Bytes::from(&buffer.0[..]).encode());

            let salvaged = Answer::Salvaged { last: (3, 70_000), backup: buffer.clone() };
            for reply in [Answer::Bytes(buffer), salvaged, Answer::Done].map(Ok) {
                assert_eq!(encode_in_place(reply.clone()), reply.encode(), "{length} bytes");
            }
        }
    }
}
