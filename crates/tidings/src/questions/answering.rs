//! Serves a member's stream of questions: hands them to the program, and returns its answers.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, timeout};

use super::backlog::{Backlog, Outcome};
use super::message::{NoteKind, PIECE_BYTES, QuestionNote, malformed};
use super::outgoing::OutgoingNotes;
use super::{OPEN_MAX, Question, STALL_LIMIT, TEXT_BYTES_MAX};
use crate::host::Host;
use crate::transport::lasting::{Handler, Receiver, Sender};

/// What the streams of all members share.
#[derive(Clone)]
struct Reception {
    backlog: Arc<Backlog>,
    /// Bytes of questions that the program has not taken. Long ones cannot crowd out short ones.
    short_room: Arc<Semaphore>,
    long_room: Arc<Semaphore>,
}

/// What the questions of one stream share.
struct Desk {
    reception: Reception,
    outgoing: Arc<OutgoingNotes>,
}

struct ServedQuestions {
    desk: Arc<Desk>,
    receiver: Receiver,
    arriving: BTreeMap<u64, ArrivingQuestion>,
    /// With the time of their arrival.
    open: BTreeMap<u64, (AbortHandle, Instant)>,
    tasks: JoinSet<u64>,
    /// The numbers and arrival times of the latest questions whose answers may still be under way.
    answered: VecDeque<(u64, Instant)>,
}

struct ArrivingQuestion {
    body: Vec<u8>,
    total: usize,
    room: OwnedSemaphorePermit,
}

pub(super) fn handler(backlog: Arc<Backlog>, host: Host) -> Handler {
    let room = || Arc::new(Semaphore::new(WAITING_BYTES_MAX));
    let reception = Reception { backlog, short_room: room(), long_room: room() };
    Arc::new(move |sender, receiver| {
        Box::pin(host.clone().gated(serve(reception.clone(), sender, receiver)))
    })
}

async fn serve(reception: Reception, sender: Sender, receiver: Receiver) {
    let from = receiver.addr();
    let desk = Arc::new(Desk { reception, outgoing: Arc::default() });
    desk.reception.backlog.add_stream(&desk.outgoing);
    let mut served = ServedQuestions {
        desk: Arc::clone(&desk),
        receiver,
        arriving: BTreeMap::new(),
        open: BTreeMap::new(),
        tasks: JoinSet::new(),
        answered: VecDeque::new(),
    };

    // The writer is last, because a long answer could use up each turn of this task.
    let ended = tokio::select! {
        biased;
        ended = served.read() => ended,
        ended = desk.outgoing.send_on(sender) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%from, "a stream of questions has ended: {error}");
    }
}

impl ServedQuestions {
    async fn read(&mut self) -> io::Result<()> {
        loop {
            let Some(message) = self.advance().await? else { continue };
            while let Some(ended) = self.tasks.try_join_next() {
                // The others were withdrawn.
                if let Ok(number) = ended {
                    self.close(number);
                }
            }

            let note = QuestionNote::decode(&message)?;
            self.desk.outgoing.on_received(note);
            match note.kind {
                NoteKind::Received => {}
                NoteKind::Begin => self.begin(note)?,
                NoteKind::Continue => self.append(note)?,
                NoteKind::Withdrawn => self.withdraw(note.number),
                _ => return Err(malformed()),
            }
        }
    }

    /// An incomplete question holds room that all members share, so its asker must keep sending.
    async fn advance(&mut self) -> io::Result<Option<Vec<u8>>> {
        if self.arriving.is_empty() {
            return self.receiver.advance().await;
        }
        timeout(STALL_LIMIT, self.receiver.advance()).await?
    }

    fn begin(&mut self, note: QuestionNote<'_>) -> io::Result<()> {
        let Desk { reception, outgoing } = &*self.desk;

        // An asker stays below this, although an answer can count twice and a withdrawal be late.
        let held = self.arriving.len() + self.open.len() + outgoing.count();
        if held > 4 * OPEN_MAX || self.open.contains_key(&note.number) {
            return Err(malformed());
        }

        let room =
            if note.total > PIECE_BYTES { &reception.long_room } else { &reception.short_room };
        let bytes = (note.total + OVERHEAD_BYTES) as u32;
        let Ok(room) = Arc::clone(room).try_acquire_many_owned(bytes) else {
            outgoing.push(QuestionNote::bare(NoteKind::NoRoom, note.number));
            return Ok(());
        };

        let arriving = ArrivingQuestion { body: Vec::new(), total: note.total, room };
        self.arriving.insert(note.number, arriving);
        self.append(note)
    }

    fn append(&mut self, note: QuestionNote<'_>) -> io::Result<()> {
        let number = note.number;
        // The pieces of a refused question keep coming for a round trip.
        let Some(mut arriving) = self.arriving.remove(&number) else { return Ok(()) };
        if note.total != arriving.total {
            return Err(malformed());
        }
        if !note.append_to(&mut arriving.body)? {
            self.arriving.insert(number, arriving);
            return Ok(());
        }

        let ArrivingQuestion { body, room, .. } = arriving;
        let (answer, answered) = oneshot::channel();
        let question =
            Question::read(body, self.receiver.addr(), self.receiver.peer().name(), answer);
        let question = question.ok_or_else(malformed)?;

        let desk = Arc::clone(&self.desk);
        let stream = Some(Arc::clone(&desk.outgoing));
        let mut ticket = desk.reception.backlog.submit(question, stream, room);
        let task = self.tasks.spawn(async move {
            desk.reply(number, ticket.outcome(answered).await);
            number
        });
        self.open.insert(number, (task, Instant::now()));
        Ok(())
    }

    fn close(&mut self, number: u64) {
        if let Some((_, arrival)) = self.open.remove(&number) {
            self.answered.push_front((number, arrival));
            self.answered.truncate(ANSWERED_MAX);
        }
    }

    fn withdraw(&mut self, number: u64) {
        self.arriving.remove(&number);
        if let Some((task, _)) = self.open.remove(&number) {
            task.abort();
        } else if let Some((_, arrival)) = self.answered.iter().find(|(known, _)| *known == number)
        {
            self.desk.reception.backlog.on_late_answer(arrival.elapsed());
        }
        self.desk.outgoing.take_back(number);

        // Without a sign of life, the asker would take this stream for dead.
        self.desk.outgoing.push(QuestionNote::bare(NoteKind::Received, 0));
    }
}

impl Desk {
    fn reply(&self, number: u64, outcome: Outcome) {
        let refusal = match outcome {
            Outcome::Answered(text) if text.len() > TEXT_BYTES_MAX => {
                let refusal = QuestionNote::bare(NoteKind::AnswerTooLong, number);
                QuestionNote { total: text.len(), ..refusal }
            }
            Outcome::Answered(text) if self.outgoing.can_take_answer(text.len()) => {
                return self.outgoing.push_text(number, text);
            }
            Outcome::Answered(_) => QuestionNote::bare(NoteKind::Congested, number),
            Outcome::Dropped => QuestionNote::bare(NoteKind::Dropped, number),
            Outcome::Refused => QuestionNote::bare(NoteKind::NotListening, number),
        };
        self.outgoing.push(refusal);
    }
}

/// Of short questions, and again of long ones. The askers of further ones try again.
const WAITING_BYTES_MAX: usize = 32 << 20;
/// Beyond this many, an answer that comes too late is no sign of overload.
const ANSWERED_MAX: usize = 1024;
/// About what a waiting question costs besides its text.
const OVERHEAD_BYTES: usize = 1024;
