//! The messages on a stream of questions. A long question or answer takes several.

use std::io;

use tidings_proto::NodeId;
use tidings_proto::wire::codec::{DecodeError, Decoded, Reader, put_varint};

use super::TEXT_BYTES_MAX;

pub(super) const PIECE_BYTES: usize = 16 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NoteKind {
    /// Begins a question, or in the other direction its answer.
    Begin = 0,
    Continue = 1,
    Withdrawn = 2,
    /// The question was not delivered, and may be sent again.
    NoRoom = 3,
    NotListening = 4,
    Dropped = 5,
    AnswerTooLong = 6,
    /// `total` further pieces of long texts have arrived. It is about no single question.
    Received = 7,
    Congested = 8,
}

/// One message about the question with this number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct QuestionNote<'a> {
    pub(super) kind: NoteKind,
    pub(super) number: u64,
    /// The length of the whole question or answer.
    pub(super) total: usize,
    pub(super) piece: &'a [u8],
}

impl<'a> QuestionNote<'a> {
    pub(super) fn bare(kind: NoteKind, number: u64) -> QuestionNote<'a> {
        QuestionNote { kind, number, total: 0, piece: &[] }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.kind as u8];
        put_varint(&mut out, self.number);
        put_varint(&mut out, self.total as u64);
        out.extend_from_slice(self.piece);
        out
    }

    pub(super) fn decode(message: &'a [u8]) -> io::Result<QuestionNote<'a>> {
        QuestionNote::read(&mut Reader::new(message)).map_err(|_| malformed())
    }

    /// Adds the piece to the earlier ones, and returns whether `body` is complete.
    pub(super) fn append_to(&self, body: &mut Vec<u8>) -> io::Result<bool> {
        let is_in_order = body.is_empty() == (self.kind == NoteKind::Begin);
        if !is_in_order || body.len() + self.piece.len() > self.total {
            return Err(malformed());
        }

        body.extend_from_slice(self.piece);
        Ok(body.len() == self.total)
    }

    fn read(reader: &mut Reader<'a>) -> Decoded<QuestionNote<'a>> {
        let kind = match reader.u8("kind")? {
            0 => NoteKind::Begin,
            1 => NoteKind::Continue,
            2 => NoteKind::Withdrawn,
            3 => NoteKind::NoRoom,
            4 => NoteKind::NotListening,
            5 => NoteKind::Dropped,
            6 => NoteKind::AnswerTooLong,
            7 => NoteKind::Received,
            8 => NoteKind::Congested,
            _ => return Err(DecodeError::Invalid("kind")),
        };
        let number = reader.varint("number")?;
        let total = usize::try_from(reader.varint("length")?).unwrap_or(usize::MAX);

        if total > TEXT_BYTES_MAX + size_of::<NodeId>() && kind != NoteKind::AnswerTooLong {
            return Err(DecodeError::TooLong("text"));
        }
        Ok(QuestionNote { kind, number, total, piece: reader.rest() })
    }
}

pub(super) fn malformed() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "the peer has sent a malformed message")
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn what_is_read_round_trips_and_stays_within_its_length(kind in 0..10u8, rest: Vec<u8>) {
            let message = [&[kind][..], &rest].concat();
            if let Ok(note) = QuestionNote::decode(&message) {
                let encoded = note.encode();
                prop_assert_eq!(QuestionNote::decode(&encoded).unwrap(), note);

                let mut body = Vec::new();
                let is_complete = note.append_to(&mut body).unwrap_or(false);
                prop_assert!(body.len() <= note.total && (!is_complete || body == note.piece));
            }
        }
    }
}
