//! The fuzz target for the messages on a stream of questions.

use super::TEXT_BYTES_MAX;
use super::message::{NoteKind, QuestionNote};

/// What is read round-trips, and no piece takes a text beyond its length.
pub(crate) fn note(data: &[u8]) {
    let Ok(note) = QuestionNote::decode(data) else { return };
    assert_eq!(QuestionNote::decode(&note.encode()).ok(), Some(note));

    for mut body in [Vec::new(), b"ping".to_vec()] {
        if let Ok(is_complete) = note.append_to(&mut body) {
            assert!(body.len() <= note.total && body.ends_with(note.piece));
            assert_eq!(is_complete, body.len() == note.total);
        }
    }
}

pub(crate) fn samples() -> Vec<Vec<u8>> {
    let notes = [
        QuestionNote { kind: NoteKind::Begin, number: 1, total: TEXT_BYTES_MAX, piece: b"ping" },
        QuestionNote { kind: NoteKind::Continue, number: 300, total: 8, piece: b"pong" },
        QuestionNote { total: 1 << 30, ..QuestionNote::bare(NoteKind::AnswerTooLong, 2) },
        QuestionNote::bare(NoteKind::Withdrawn, u64::MAX),
    ];
    notes.iter().map(QuestionNote::encode).collect()
}
