//! The questions that wait for the program, and the order in which it gets them.
//!
//! Askers take turns, each with its oldest question. Once they give up on questions that wait, the
//! program is overloaded, and the oldest would expire before their answers. It then gets the newest,
//! still in turns as long as those are young enough. A question that has waited much longer than the
//! withdrawn ones has a more patient asker, and keeps its place.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tidings_proto::NodeId;
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, timeout};

use super::Question;
use super::outgoing::OutgoingNotes;
use super::window::Window;
use crate::mutex::locked;

#[derive(Default)]
pub(super) struct Backlog {
    state: Mutex<BacklogState>,
    changed: Notify,
    /// Each ticket holds a receiver.
    tickets: watch::Sender<()>,
}

#[derive(Default)]
struct BacklogState {
    /// By the number of their arrival. No asker is without a question.
    askers: BTreeMap<NodeId, BTreeMap<u64, WaitingQuestion>>,
    arrivals: u64,
    last_served: NodeId,
    /// How many more questions are served newest first.
    newest_first: usize,
    /// The age at which the askers withdraw their questions.
    patience: Duration,
    /// `None` until the program asks for its questions, and after the end of the node.
    program: Option<mpsc::Sender<Question>>,
    intake: Intake,
    streams: Vec<Weak<OutgoingNotes>>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Intake {
    #[default]
    Open,
    Leaving,
    Ended,
}

struct WaitingQuestion {
    question: Question,
    since: Instant,
    /// `None` for a question on a connection of its own.
    stream: Option<Arc<OutgoingNotes>>,
    taken: oneshot::Sender<()>,
    _room: OwnedSemaphorePermit,
}

/// Stands for a question until it is answered. Dropping it earlier withdraws the question.
pub(super) struct Ticket {
    backlog: Arc<Backlog>,
    asker: NodeId,
    arrival: u64,
    since: Instant,
    taken: oneshot::Receiver<()>,
    is_open: bool,
    _counted: watch::Receiver<()>,
}

pub(super) enum Outcome {
    Answered(Vec<u8>),
    Dropped,
    /// The program has never had it.
    Refused,
}

impl Backlog {
    /// `room` is held while the question waits.
    pub(super) fn submit(
        self: &Arc<Self>,
        question: Question,
        stream: Option<Arc<OutgoingNotes>>,
        room: OwnedSemaphorePermit,
    ) -> Ticket {
        let (taken, was_taken) = oneshot::channel();
        let asker = question.member;
        let since = Instant::now();

        let mut state = locked(&self.state);
        state.arrivals += 1;
        let arrival = state.arrivals;
        if state.intake == Intake::Open && !state.has_lost_program() {
            let waiting = WaitingQuestion { question, since, stream, taken, _room: room };
            state.askers.entry(asker).or_default().insert(arrival, waiting);
            self.changed.notify_one();
        }

        Ticket {
            backlog: Arc::clone(self),
            asker,
            arrival,
            since,
            taken: was_taken,
            is_open: true,
            _counted: self.tickets.subscribe(),
        }
    }

    /// An asker has given up while its answer was under way. Over a long link, that can be the only
    /// sign of overload.
    pub(super) fn on_late_answer(&self, age: Duration) {
        locked(&self.state).on_withdrawal(age);
    }

    /// A leave waits for the answers on this stream.
    pub(super) fn add_stream(&self, stream: &Arc<OutgoingNotes>) {
        let streams = &mut locked(&self.state).streams;
        streams.retain(|stream| stream.strong_count() > 0);
        streams.push(Arc::downgrade(stream));
    }

    /// The program's channel and the task that feeds it, unless the program has a channel already.
    pub(super) fn listen(
        self: &Arc<Self>,
    ) -> Option<(mpsc::Receiver<Question>, impl Future<Output = ()> + use<>)> {
        let mut state = locked(&self.state);
        if state.program.is_some() && !state.has_lost_program() {
            return None;
        }

        let (program, questions) = mpsc::channel(Window::SIZE_MAX);
        if state.intake != Intake::Ended {
            state.program = Some(program.clone());
        }
        Some((questions, Arc::clone(self).feed(program)))
    }

    /// Refuses new questions, and waits until the askers have the answers to the others.
    pub(super) async fn finish(&self, limit: Duration) {
        let is_unread = {
            let mut state = locked(&self.state);
            state.intake = state.intake.max(Intake::Leaving);
            state.program.is_none()
        };
        if is_unread {
            self.refuse_waiting();
        }

        let delivered = async {
            self.tickets.closed().await;
            let streams = locked(&self.state).streams.clone();
            for sent in streams.iter().filter_map(|stream| Some(stream.upgrade()?.sent())) {
                sent.await;
            }
        };
        if timeout(limit, delivered).await.is_err() {
            tracing::warn!("this node leaves with questions that are still open after {limit:?}");
            self.refuse_waiting();
        }
    }

    /// The program's channel ends with the node.
    pub(super) fn end(&self) {
        let mut state = locked(&self.state);
        state.intake = Intake::Ended;
        state.program = None;
        state.askers.clear();
        self.changed.notify_waiters();
    }

    fn refuse_waiting(&self) {
        locked(&self.state).askers.clear();
    }

    async fn feed(self: Arc<Self>, program: mpsc::Sender<Question>) {
        tokio::select! {
            biased;
            () = program.closed() => {}
            () = self.fill(&program) => {}
        }

        // A new handler may have taken the questions meanwhile.
        let mut state = locked(&self.state);
        if state.has_lost_program() {
            state.askers.clear();
        }
    }

    async fn fill(&self, program: &mpsc::Sender<Question>) {
        let queued = || program.max_capacity() - program.capacity();
        let mut window = Window::new();

        loop {
            let changed = self.changed.notified();
            let (is_empty, intake) = {
                let state = locked(&self.state);
                (state.askers.is_empty(), state.intake)
            };
            if intake == Intake::Ended {
                return;
            }

            let before = queued();
            let is_wanted = !is_empty && before < window.size();
            if is_wanted {
                let Ok(place) = program.reserve().await else { return };
                let next = locked(&self.state).take_next();
                if let Some(WaitingQuestion { question, taken, .. }) = next {
                    let _ = taken.send(()); // its asker is just withdrawing it
                    place.send(question);
                    continue;
                }
            }

            // This asks for one place more than are free, so it completes at the next take. The
            // window has to see each take, or several single ones would look like a batch.
            let next_take = program.reserve_many(Window::SIZE_MAX - before + 1);
            tokio::select! {
                biased;
                places = next_take, if before > 0 => if places.is_err() { return },
                () = changed => {}
                () = sleep(CONGESTION_PAUSE), if is_wanted => {}
            }
            window.observe(before, queued());
        }
    }
}

impl BacklogState {
    fn has_lost_program(&self) -> bool {
        self.program.as_ref().is_some_and(mpsc::Sender::is_closed)
    }

    /// Passes over the askers that are far behind with reading their answers.
    fn take_next(&mut self) -> Option<WaitingQuestion> {
        let (asker, arrival) = match self.newest_first {
            0 => self.oldest_in_turn()?,
            _ => self.promising_in_turn().or_else(|| self.newest())?,
        };

        self.newest_first = self.newest_first.saturating_sub(1);
        self.last_served = asker;
        self.remove(asker, arrival)
    }

    fn on_withdrawal(&mut self, age: Duration) {
        // Beside a much shorter timeout, questions that are about to expire would seem patient.
        let is_less_patient = self.newest_first > 0 && age < self.patience / 2;
        if self.askers.is_empty() || is_less_patient {
            return;
        }

        // A fixed number would run out between two withdrawals if the program is fast.
        let waiting: usize = self.askers.values().map(BTreeMap::len).sum();
        self.newest_first = NEWEST_FIRST_MIN.max(2 * waiting);
        self.patience = age;
    }

    fn in_turn(&self) -> impl Iterator<Item = (&NodeId, &BTreeMap<u64, WaitingQuestion>)> {
        let later = self.askers.range((Bound::Excluded(self.last_served), Bound::Unbounded));
        later.chain(self.askers.range(..=self.last_served))
    }

    fn oldest_in_turn(&self) -> Option<(NodeId, u64)> {
        self.in_turn().find_map(|(&asker, questions)| {
            let (&arrival, waiting) = questions.first_key_value()?;
            waiting.can_be_answered().then_some((asker, arrival))
        })
    }

    /// Without turns, the busiest asker would always have the newest question.
    fn promising_in_turn(&self) -> Option<(NodeId, u64)> {
        let is_patient = |waiting: &WaitingQuestion| waiting.since.elapsed() > 2 * self.patience;
        let is_young = |waiting: &WaitingQuestion| waiting.since.elapsed() < self.patience / 2;

        self.in_turn().find_map(|(&asker, questions)| {
            let patient = questions.first_key_value().filter(|(_, oldest)| is_patient(oldest));
            let young = questions.last_key_value().filter(|(_, newest)| is_young(newest));

            let (&arrival, waiting) = patient.or(young)?;
            waiting.can_be_answered().then_some((asker, arrival))
        })
    }

    fn newest(&self) -> Option<(NodeId, u64)> {
        let candidates = self.askers.iter().filter_map(|(&asker, questions)| {
            let (&arrival, waiting) = questions.last_key_value()?;
            waiting.can_be_answered().then_some((asker, arrival))
        });
        candidates.max_by_key(|&(_, arrival)| arrival)
    }

    fn remove(&mut self, asker: NodeId, arrival: u64) -> Option<WaitingQuestion> {
        let questions = self.askers.get_mut(&asker)?;
        let removed = questions.remove(&arrival);
        if questions.is_empty() {
            self.askers.remove(&asker);
        }
        removed
    }
}

impl WaitingQuestion {
    fn can_be_answered(&self) -> bool {
        self.stream.as_ref().is_none_or(|stream| stream.has_room())
    }
}

impl Ticket {
    pub(super) async fn outcome(&mut self, answered: oneshot::Receiver<Vec<u8>>) -> Outcome {
        let outcome = match (&mut self.taken).await {
            Ok(()) => answered.await.map_or(Outcome::Dropped, Outcome::Answered),
            Err(_) => Outcome::Refused,
        };
        self.is_open = false;
        outcome
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if !self.is_open {
            return;
        }

        let mut state = locked(&self.backlog.state);
        state.remove(self.asker, self.arrival);
        state.on_withdrawal(self.since.elapsed());
    }
}

/// Overload keeps causing withdrawals. A single one must not starve the askers that are patient.
const NEWEST_FIRST_MIN: usize = 32;
/// When to look again whether an asker has read its answers.
const CONGESTION_PAUSE: Duration = Duration::from_millis(5);
