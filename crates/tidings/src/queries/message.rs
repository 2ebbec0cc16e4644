//! The messages on the stream of a query. Bytes after the known fields are ignored.

use std::time::Duration;

use tidings_proto::limits;
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_bytes, put_varint};

use super::{
    ANSWER_BYTES_MAX, MESSAGE_BYTES_MAX, NAME_BYTES_MAX, PAYLOAD_BYTES_MAX, TIMEOUT_MAX, check_name,
};

/// The only message of the asker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Asked {
    pub(super) name: String,
    pub(super) from: String,
    pub(super) time_left: Duration,
    pub(super) payload: Vec<u8>,
}

/// A message of the member. All but `Received` end the stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Received,
    Answer(Vec<u8>),
    Failed(String),
    NoHandler,
    Busy,
}

impl Asked {
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![QUERY];
        put_bytes(&mut out, self.name.as_bytes());
        put_bytes(&mut out, self.from.as_bytes());
        // Rounded up, so that the member never gives up before the asker.
        put_varint(&mut out, self.time_left.as_nanos().div_ceil(1_000_000) as u64);
        put_bytes(&mut out, &self.payload);
        out
    }

    pub(super) fn decode(message: &[u8]) -> Decoded<Asked> {
        let mut reader = Reader::new(message);
        if reader.u8("kind")? != QUERY {
            return Err(DecodeError::Invalid("kind"));
        }
        let name = reader.text(NAME_BYTES_MAX, "name")?;
        check_name(name).map_err(|_| DecodeError::Invalid("name"))?;
        Ok(Asked {
            name: name.to_owned(),
            from: reader.text(limits::NAME_BYTES_MAX, "asker")?.to_owned(),
            time_left: Duration::from_millis(reader.varint("time left")?).min(TIMEOUT_MAX),
            payload: reader.bytes(PAYLOAD_BYTES_MAX, "payload")?.to_vec(),
        })
    }
}

impl Reply {
    pub(super) fn encode(&self) -> Vec<u8> {
        let (kind, content) = match self {
            Reply::Received => return vec![RECEIVED],
            Reply::NoHandler => return vec![NO_HANDLER],
            Reply::Busy => return vec![BUSY],
            Reply::Answer(answer) => (ANSWER, &answer[..]),
            Reply::Failed(message) => (FAILED, message.as_bytes()),
        };
        let mut out = vec![kind];
        put_bytes(&mut out, content);
        out
    }

    /// `None` for a kind of a later release.
    pub(super) fn decode(message: &[u8]) -> Decoded<Option<Reply>> {
        let mut reader = Reader::new(message);
        Ok(Some(match reader.u8("kind")? {
            RECEIVED => Reply::Received,
            ANSWER => Reply::Answer(reader.bytes(ANSWER_BYTES_MAX, "answer")?.to_vec()),
            FAILED => Reply::Failed(reader.text(MESSAGE_BYTES_MAX, "message")?.to_owned()),
            NO_HANDLER => Reply::NoHandler,
            BUSY => Reply::Busy,
            QUERY => return Err(DecodeError::Invalid("kind")),
            _ => return Ok(None),
        }))
    }
}

const QUERY: u8 = 1;
const RECEIVED: u8 = 2;
const ANSWER: u8 = 3;
const FAILED: u8 = 4;
const NO_HANDLER: u8 = 5;
const BUSY: u8 = 6;

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(28),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_message_arrives_whole_or_not_at_all(
            name in "[!-~é]{1,64}",
            text in "\\PC{0,32}",
            millis in 0..=3_600_000u64,
            bytes in vec(any::<u8>(), 0..200),
            later_fields in vec(any::<u8>(), 0..9),
        ) {
            let time_left = Duration::from_millis(millis);
            let asked = Asked { name, from: text.clone(), time_left, payload: bytes.clone() };
            let sent = asked.encode();
            prop_assert_eq!(Asked::decode(&[&sent[..], &later_fields].concat()), Ok(asked));
            prop_assert!((0..sent.len()).all(|cut| Asked::decode(&sent[..cut]).is_err()));
            prop_assert!(Reply::decode(&sent).is_err(), "an echo is no reply");
            let (answer, failed) = (Reply::Answer(bytes), Reply::Failed(text));
            for reply in [Reply::Received, answer, failed, Reply::NoHandler, Reply::Busy] {
                let sent = reply.encode();
                let longer = [&sent[..], &later_fields].concat();
                prop_assert_eq!(Reply::decode(&longer), Ok(Some(reply)));
                prop_assert!((0..sent.len()).all(|cut| Reply::decode(&sent[..cut]).is_err()));
            }
        }
    }

    #[test]
    fn the_format_is_as_documented() {
        let (name, from, payload) = ("up".to_owned(), "a".to_owned(), b"x".to_vec());
        let asked = Asked { name, from, time_left: Duration::from_micros(4001), payload };
        assert_eq!(asked.encode(), b"\x01\x02up\x01a\x05\x01x");
        let (answer, failed) = (Reply::Answer(b"y".to_vec()), Reply::Failed("z".to_owned()));
        let replies = [Reply::Received, answer, failed, Reply::NoHandler, Reply::Busy];
        assert_eq!(replies.map(|it| it.encode()).concat(), b"\x02\x03\x01y\x04\x01z\x05\x06");
    }
}
