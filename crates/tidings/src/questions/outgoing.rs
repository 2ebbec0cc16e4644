//! What one end of a stream of questions has yet to send. Short texts overtake long ones.

use std::collections::BTreeMap;
use std::io;

use tokio::sync::watch;
use tokio::time::timeout;

use super::STALL_LIMIT;
use super::message::{NoteKind, PIECE_BYTES, QuestionNote};
use crate::transport::lasting::Sender;

#[derive(Default)]
pub(super) struct OutgoingNotes(watch::Sender<UnsentNotes>);

/// Each question has at most one entry, under its number.
#[derive(Default)]
struct UnsentNotes {
    short: BTreeMap<u64, Vec<u8>>,
    long: BTreeMap<u64, LongText>,
    bytes: usize,
    /// Pieces of long texts that the peer has not confirmed, and those that this end has not.
    under_way: usize,
    to_confirm: usize,
}

struct LongText {
    body: Vec<u8>,
    sent: usize,
}

impl OutgoingNotes {
    pub(super) fn push_text(&self, number: u64, body: Vec<u8>) {
        let total = body.len();
        if total <= PIECE_BYTES {
            return self.push(QuestionNote { kind: NoteKind::Begin, number, total, piece: &body });
        }

        self.0.send_modify(|unsent| {
            unsent.remove(number);
            unsent.bytes += total;
            unsent.long.insert(number, LongText { body, sent: 0 });
        });
    }

    pub(super) fn push(&self, note: QuestionNote<'_>) {
        let message = note.encode();
        self.0.send_modify(|unsent| {
            unsent.remove(note.number);
            unsent.bytes += message.len();
            unsent.short.insert(note.number, message);
        });
    }

    /// Must see each note of the peer, to keep the pieces of both directions moving.
    pub(super) fn on_received(&self, note: QuestionNote<'_>) {
        match note.kind {
            NoteKind::Begin | NoteKind::Continue if note.total > PIECE_BYTES => {
                self.0.send_modify(|unsent| unsent.to_confirm += 1);
            }
            NoteKind::Received => {
                self.0.send_modify(|unsent| unsent.under_way -= note.total.min(unsent.under_way));
            }
            _ => {}
        }
    }

    /// Sends nothing more about this question. Returns whether all of it was still here.
    pub(super) fn take_back(&self, number: u64) -> bool {
        let mut was_whole = false;
        self.0.send_modify(|unsent| was_whole = unsent.remove(number));
        was_whole
    }

    /// The number of questions about which something waits.
    pub(super) fn count(&self) -> usize {
        let unsent = self.0.borrow();
        unsent.short.len() + unsent.long.len()
    }

    /// A program can take many questions while there is room, and answer them all later.
    pub(super) fn can_take_answer(&self, bytes: usize) -> bool {
        bytes <= PIECE_BYTES || self.0.borrow().bytes + bytes <= ANSWERS_BYTES_MAX
    }

    /// False while the peer is far behind with reading.
    pub(super) fn has_room(&self) -> bool {
        self.0.borrow().bytes < UNSENT_BYTES_MAX
    }

    /// Completes once nothing waits and the peer has confirmed all long texts, or the stream ends.
    pub(super) fn sent(&self) -> impl Future<Output = ()> + use<> {
        let mut notes = self.0.subscribe();
        async move {
            let is_sent = |unsent: &UnsentNotes| unsent.bytes == 0 && unsent.under_way == 0;
            let _ = notes.wait_for(is_sent).await; // the stream has ended
        }
    }

    /// Sends until the stream fails or stalls.
    pub(super) async fn send_on(&self, mut sender: Sender) -> io::Result<()> {
        loop {
            self.until(|unsent| unsent.has_batch() || !unsent.long.is_empty()).await;
            let confirmed = self.until(|unsent| unsent.has_batch() || unsent.long.is_empty());
            timeout(STALL_LIMIT, confirmed).await?;

            let mut batch = Vec::new();
            self.0.send_modify(|unsent| batch = unsent.next_batch());
            if !batch.is_empty() {
                timeout(STALL_LIMIT, sender.send(&batch)).await??;
            }
        }
    }

    async fn until(&self, holds: impl FnMut(&UnsentNotes) -> bool) {
        self.0.subscribe().wait_for(holds).await.expect("this is the sender");
    }
}

impl UnsentNotes {
    fn remove(&mut self, number: u64) -> bool {
        if let Some(message) = self.short.remove(&number) {
            self.bytes -= message.len();
            return true;
        }

        let Some(text) = self.long.remove(&number) else { return false };
        self.bytes -= text.body.len() - text.sent;
        text.sent == 0
    }

    fn has_batch(&self) -> bool {
        self.to_confirm > 0 || !self.short.is_empty() || self.due_pieces() > 0
    }

    /// A round is never cut short, because the first text would then get all turns.
    fn due_pieces(&self) -> usize {
        let round = self.long.len().min(LONG_AT_ONCE);
        if self.under_way + round <= UNDER_WAY_MAX { round } else { 0 }
    }

    fn next_batch(&mut self) -> Vec<Vec<u8>> {
        let mut batch = Vec::new();
        if self.to_confirm > 0 {
            let total = std::mem::take(&mut self.to_confirm);
            batch
                .push(QuestionNote { total, ..QuestionNote::bare(NoteKind::Received, 0) }.encode());
        }

        let before = self.bytes;
        while before - self.bytes < LONG_AT_ONCE * PIECE_BYTES
            && let Some((_, message)) = self.short.pop_first()
        {
            self.bytes -= message.len();
            batch.push(message);
        }

        let pieces = self.due_pieces();
        self.under_way += pieces;
        for (&number, text) in self.long.iter_mut().take(pieces) {
            let total = text.body.len();
            let kind = if text.sent == 0 { NoteKind::Begin } else { NoteKind::Continue };
            let piece = &text.body[text.sent..total.min(text.sent + PIECE_BYTES)];

            batch.push(QuestionNote { kind, number, total, piece }.encode());
            text.sent += piece.len();
            self.bytes -= piece.len();
        }
        self.long.retain(|_, text| text.sent < text.body.len());
        batch
    }
}

/// If all long texts took turns, none would be complete before the last.
const LONG_AT_ONCE: usize = 4;
/// The buffers of a connection can take megabytes, and nothing overtakes what is in them.
const UNDER_WAY_MAX: usize = 16;
/// Beyond it, the program gets no further questions from this stream.
const UNSENT_BYTES_MAX: usize = 16 << 20;
/// Beyond it, a long answer is discarded, and its asker is told so.
const ANSWERS_BYTES_MAX: usize = 256 << 20;
