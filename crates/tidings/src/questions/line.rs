//! The asker's end of a stream of questions. The first question opens it, and it closes when idle.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::time::{Instant, timeout};

use super::message::{NoteKind, QuestionNote, malformed};
use super::outgoing::OutgoingNotes;
use super::{AskError, OPEN_MAX, PROTOCOL};
use crate::mutex::locked;
use crate::transport::lasting::{Receiver, Streams};

pub(super) struct QuestionLine {
    name: String,
    places: Semaphore,
    outgoing: OutgoingNotes,
    state: Mutex<LineState>,
    /// The last open question has ended, or the line was retired.
    emptied: Notify,
}

#[derive(Clone)]
pub(super) enum LineOutcome {
    Ended(Result<Vec<u8>, AskError>),
    /// The question was not delivered, and can be sent again.
    Again,
    /// The member takes no such stream now.
    Refused,
}

/// Ends the questions of a line even if its task is cancelled.
pub(super) struct LineTask(Arc<QuestionLine>);

#[derive(Default)]
struct LineState {
    open: BTreeMap<u64, ExpectedAnswer>,
    last_number: u64,
    is_connected: bool,
    /// It takes no further questions.
    is_retired: bool,
    /// When the first question was asked after which nothing has arrived.
    silent_since: Option<Instant>,
    /// An asker has given up during that silence.
    is_doubted: bool,
}

struct ExpectedAnswer {
    body: Vec<u8>,
    outcome: oneshot::Sender<LineOutcome>,
}

/// Withdraws a question whose asker no longer waits.
struct Withdrawal<'a> {
    line: &'a QuestionLine,
    number: u64,
}

impl QuestionLine {
    pub(super) fn new(name: String) -> (Arc<QuestionLine>, LineTask) {
        let line = Arc::new(QuestionLine {
            name,
            places: Semaphore::new(OPEN_MAX),
            outgoing: OutgoingNotes::default(),
            state: Mutex::default(),
            emptied: Notify::new(),
        });
        (Arc::clone(&line), LineTask(line))
    }

    /// Whether new questions should take this line. One that seems dead is retired, because after a
    /// cut, TCP can stay silent for much longer than a new connection takes.
    pub(super) fn check_usable(&self) -> bool {
        let mut state = locked(&self.state);
        if state.is_doubted && state.silent_since.is_some_and(|since| since.elapsed() >= DOUBT_TIME)
        {
            state.is_retired = true;
            self.emptied.notify_one();
        }
        !state.is_retired
    }

    /// `body` is called once the question has a place.
    pub(super) async fn ask(&self, body: impl FnOnce() -> Vec<u8>) -> LineOutcome {
        let _place = self.places.acquire().await.expect("it is never closed");
        let (outcome, ended) = oneshot::channel();
        let Some(_withdrawal) = self.begin(body(), outcome) else { return LineOutcome::Again };
        ended.await.expect("each open question gets an outcome")
    }

    fn begin(
        &self,
        body: Vec<u8>,
        outcome: oneshot::Sender<LineOutcome>,
    ) -> Option<Withdrawal<'_>> {
        let mut state = locked(&self.state);
        if state.is_retired {
            return None;
        }

        state.last_number += 1;
        let number = state.last_number;
        state.open.insert(number, ExpectedAnswer { body: Vec::new(), outcome });
        state.silent_since.get_or_insert_with(Instant::now);
        self.outgoing.push_text(number, body);
        Some(Withdrawal { line: self, number })
    }

    async fn converse(&self, streams: &Streams, addr: SocketAddr) -> io::Result<()> {
        let (sender, receiver) = streams.connect((&self.name, addr), PROTOCOL, 0).await?;
        locked(&self.state).is_connected = true;

        tokio::select! {
            biased;
            ended = self.read(receiver) => ended,
            ended = self.outgoing.send_on(sender) => ended,
        }
    }

    async fn read(&self, mut receiver: Receiver) -> io::Result<()> {
        loop {
            let message = receiver.receive().await?;
            self.on_note(QuestionNote::decode(&message)?)?;
        }
    }

    fn on_note(&self, note: QuestionNote<'_>) -> io::Result<()> {
        self.outgoing.on_received(note);

        let mut state = locked(&self.state);
        state.silent_since = None;
        state.is_doubted = false;
        let Some(expected) = state.open.get_mut(&note.number) else { return Ok(()) };

        let name = || self.name.clone();
        let failed = |error| LineOutcome::Ended(Err(error));
        let outcome = match note.kind {
            NoteKind::Begin | NoteKind::Continue => {
                if !note.append_to(&mut expected.body)? {
                    return Ok(());
                }
                LineOutcome::Ended(Ok(std::mem::take(&mut expected.body)))
            }
            NoteKind::NoRoom => {
                self.outgoing.take_back(note.number);
                LineOutcome::Again
            }
            NoteKind::NotListening => failed(AskError::NotListening { name: name() }),
            NoteKind::Dropped => failed(AskError::Dropped { name: name() }),
            NoteKind::Congested => failed(AskError::Congested { name: name() }),
            NoteKind::AnswerTooLong => {
                failed(AskError::AnswerTooLong { name: name(), bytes: note.total })
            }
            NoteKind::Withdrawn | NoteKind::Received => return Err(malformed()),
        };

        let expected = state.open.remove(&note.number).expect("it was found above");
        let _ = expected.outcome.send(outcome); // the asker is just giving up
        Ok(())
    }

    /// Returns once the line is retired and has no open question.
    async fn idle(&self) {
        loop {
            let is_unused = timeout(IDLE_TIME, self.emptied.notified()).await.is_err();

            let mut state = locked(&self.state);
            if state.open.is_empty() && (is_unused || state.is_retired) {
                state.is_retired = true;
                return;
            }
        }
    }

    fn end(&self, error: &io::Error) {
        let mut state = locked(&self.state);
        state.is_retired = true;

        let name = self.name.clone();
        let reason = error.to_string();
        let outcome = match error.kind() {
            _ if state.is_connected => LineOutcome::Ended(Err(AskError::Broken { name, reason })),
            ErrorKind::ResourceBusy | ErrorKind::Unsupported => LineOutcome::Refused,
            _ => LineOutcome::Ended(Err(AskError::Unreachable { name, reason })),
        };

        for (number, expected) in std::mem::take(&mut state.open) {
            let is_unsent = state.is_connected && self.outgoing.take_back(number);
            let own = if is_unsent { LineOutcome::Again } else { outcome.clone() };
            let _ = expected.outcome.send(own); // the asker is just giving up
        }
    }
}

impl LineTask {
    pub(super) async fn run(
        self,
        streams: Arc<Streams>,
        addr: SocketAddr,
        stopped: impl Future,
        verdict: oneshot::Receiver<()>,
    ) {
        tokio::select! {
            biased;
            _ = stopped => {}
            Ok(()) = verdict => self.0.end(&io::Error::other("it was declared failed")),
            () = self.0.idle() => {}
            Err(error) = self.0.converse(&streams, addr) => self.0.end(&error),
        }
    }
}

impl Drop for LineTask {
    fn drop(&mut self) {
        self.0.end(&io::Error::other("this node has stopped"));
    }
}

impl Drop for Withdrawal<'_> {
    fn drop(&mut self) {
        let Withdrawal { line, number } = *self;
        let mut state = locked(&line.state);

        if state.open.remove(&number).is_some() {
            state.is_doubted = state.silent_since.is_some();
            if !line.outgoing.take_back(number) {
                line.outgoing.push(QuestionNote::bare(NoteKind::Withdrawn, number));
            }
        }
        if state.open.is_empty() {
            line.emptied.notify_one();
        }
    }
}

const IDLE_TIME: Duration = Duration::from_secs(30);
const DOUBT_TIME: Duration = Duration::from_secs(1);
