//! The operations that a connection has under way. They end in the order in which they began.
//!
//! The store orders no concurrent requests. So a slot has one request at a time, and all that waits
//! for it goes together in the next. With a sloppy or weak quorum, each key has one at a time.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use tidings::relay::Request;
use tidings::store::Pending;
use tidings_store::Bytes;
use tidings_store::io::{Copies, Entry, Lifetime};
use tidings_store::record::Selection;
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Yield};
use tokio::sync::oneshot;

use super::budget::ReadsAhead;
use super::errors::{self, Outcome};
use super::group::{Group, StepResult, command, yielded};
use super::identity::AuditedWrite;
use super::jobs::{Ended, Job};
use super::pubsub;
use super::queues::{Queues, RunningJob};
use super::session::Session;

/// A connection with so many operations under way waits for the oldest.
pub(super) const WIDTH: usize = 64;
/// A step with more elements or fields may need several requests, so it joins no job.
const NAMES_IN_JOB_MAX: usize = 16;

/// A script or a transaction, where its result goes, and where it waits for its commit.
pub(super) type WaitingJob = Box<(Job, oneshot::Sender<Ended>, Queues)>;

/// `T` is what the caller needs to know when an operation has ended.
pub(super) struct Window<T> {
    started: VecDeque<Started<T>>,
    /// How many of them are [`State::Unsent`], [`State::Unstarted`] or [`State::Unpublished`].
    unsent: usize,
    /// By slot.
    groups: BTreeMap<u16, Group>,
    /// It changes only while the window is empty.
    is_strict: bool,
    /// Counts the commands with several steps.
    last_command: u64,
}

struct Started<T> {
    key: Bytes,
    slot: u16,
    /// The steps of a command with several have the same number.
    command: Option<u64>,
    kind: Kind,
    state: State,
    note: T,
    audited: Option<Box<AuditedWrite>>,
    _place: Option<ReadsAhead>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Read,
    /// It may yield only the first page of a large value.
    WholeRead,
    Write,
    Message,
    /// It counts as neither a hit, a miss nor a write.
    Other,
}

enum State {
    Unsent(Action),
    Alone(Pending),
    /// The group of its slot has the result.
    Grouped,
    Unstarted(WaitingJob),
    Unpublished(Box<Request>),
    Running(Pin<Box<dyn Future<Output = StepResult> + Send>>),
    Ended(StepResult),
}

impl<T> Window<T> {
    pub(super) fn new() -> Window<T> {
        let (started, groups) = (VecDeque::new(), BTreeMap::new());
        Window { started, unsent: 0, groups, is_strict: false, last_command: 0 }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.started.is_empty()
    }

    /// Gives the operation back if an earlier one has to end first. An empty window takes any.
    pub(super) fn start(
        &mut self,
        session: &Session,
        key: &Bytes,
        (action, note): (Action, T),
    ) -> Option<(Action, T)> {
        if !self.has_room(session, 1) {
            return Some((action, note));
        }

        let slot = slot_of(key);
        let is_behind = (self.started.iter())
            .any(|earlier| earlier.slot == slot && (self.is_strict || earlier.key == *key));
        let needs_place = self.needs_place(&action);
        let place = needs_place.then(|| session.server.reads_ahead.take()).flatten();
        if is_behind && !self.is_strict || needs_place && place.is_none() {
            return Some((action, note));
        }

        // A write waits until the connection does, so that the next ones can join it.
        let mut started = Started::step(session, key, slot, &action, note, place);
        let waits = is_behind || self.is_strict && action.writes();
        started.state = if waits || session.abandonment.check().is_err() {
            self.unsent += 1;
            State::Unsent(action)
        } else {
            State::Alone(session.send(command(session.identity.key(key), action, session.level)))
        };
        self.started.push_back(started);
        None
    }

    /// Starts steps of one command with a strict quorum. Those of each slot go in one request, so
    /// they have to be all that it has there. Returns false if earlier ones have to end first.
    pub(super) fn start_together<'a>(
        &mut self,
        session: &Session,
        steps: &'a [(Bytes, Action)],
        mut note: impl FnMut(&'a Bytes) -> T,
    ) -> bool {
        let needed = if self.needs_place(&steps[0].1) { steps.len() } else { 0 };
        let mut places =
            Vec::from_iter((0..needed).map_while(|_| session.server.reads_ahead.take()));
        if !self.has_room(session, steps.len()) || places.len() < needed {
            return false;
        }

        self.last_command += 1;
        self.unsent += steps.len();
        let command = (steps.len() > 1).then_some(self.last_command);
        for (key, action) in steps {
            let step = Started::step(session, key, slot_of(key), action, note(key), places.pop());
            let state = State::Unsent(action.clone());
            self.started.push_back(Started { command, state, ..step });
        }
        true
    }

    /// The same for a job. Gives it back if an earlier operation has to end first.
    pub(super) fn start_job(
        &mut self,
        session: &Session,
        slot: u16,
        (job, note): (WaitingJob, T),
    ) -> Option<(WaitingJob, T)> {
        let place = session.server.reads_ahead.take();
        if !(self.has_room(session, 1) && place.is_some() || self.is_empty()) {
            return Some((job, note));
        }

        self.unsent += 1;
        self.started.push_back(Started::other(slot, State::Unstarted(job), note, place));
        None
    }

    /// Keeps the turn of a command that needs no key. The window has to have room.
    pub(super) fn reserve_turn(&mut self, note: T) {
        let ended = State::Ended(Ok(Default::default()));
        self.started.push_back(Started::other(u16::MAX, ended, note, None));
    }

    /// Its result is the number of receivers. The window has to have room.
    pub(super) fn start_message(&mut self, session: &Session, message: Request, note: T) {
        let started = Started::other(u16::MAX, State::Unpublished(Box::new(message)), note, None);
        self.started.push_back(Started { kind: Kind::Message, ..started });
        self.unsent += 1;
        self.publish(session);
    }

    /// Whether a message is on its way to other agents.
    pub(super) fn is_publishing(&self) -> bool {
        (self.started.iter())
            .any(|it| it.kind == Kind::Message && matches!(it.state, State::Running(_)))
    }

    /// Waits for the oldest operation, if there is one.
    pub(super) async fn next(&mut self, session: &mut Session) -> Option<(T, Outcome<Yield>)> {
        self.started.front()?;
        super::turns::yield_if_due().await;
        poll_fn(|cx| self.poll_oldest(cx, session)).await;

        let Started { key, kind, state, note, audited, _place, .. } = self.started.pop_front()?;
        let State::Ended(mut result) = state else { unreachable!("it was polled until it ended") };
        if let (Kind::WholeRead, Ok((done, copies))) = (kind, &mut result)
            && let Some(first) = done.entry.take_if(|entry| entry.excerpt.is_some())
        {
            let whole = Box::pin(read_rest(session, &key, first)).await;
            result = whole.map(|entry| (Yield { entry, ..Yield::default() }, *copies));
        }
        session.abandonment.note_progress();

        if let Some(mut write) = audited {
            write.reply = Some(errors::word_of(&result));
        }
        let counts = &session.server.counts;
        match (kind, &result) {
            (Kind::Write, _) => session.note_write(result.as_ref().map(|(_, copies)| *copies)),
            (Kind::Message | Kind::Other, _) | (_, Err(_)) => {}
            (_, Ok((done, _))) if done.entry.is_some() => counts.hits.add(1),
            (_, Ok(_)) => counts.misses.add(1),
        }
        Some((note, result.map(|(done, _)| done)))
    }

    /// Lets the operations go on while the connection waits for something else.
    pub(super) async fn beside<R>(
        &mut self,
        session: &Session,
        work: impl Future<Output = R>,
    ) -> R {
        let mut work = pin!(work);
        let both = |cx: &mut Context<'_>| {
            let progress = work.as_mut().poll(cx);
            if progress.is_pending() && self.unsent > 0 {
                self.advance(cx, session);
            }
            progress
        };
        poll_fn(both).await
    }

    pub(super) fn has_room(&mut self, session: &Session, operations: usize) -> bool {
        if self.is_empty() {
            self.is_strict = session.is_strict();
            return true;
        }
        self.started.len() + operations <= WIDTH && !session.server.budget.is_spent()
    }

    /// Whether its result can be large, and may have to wait for earlier ones.
    fn needs_place(&self, action: &Action) -> bool {
        let is_short = match action {
            Action::Set { gets: true, .. }
            | Action::Delete { gets: true, .. }
            | Action::Expire { gets: true, .. }
            | Action::Get
            | Action::Select(_)
            | Action::Pick(_)
            | Action::Pop { .. } => false,
            Action::Set { lifetime, .. } if *lifetime != Lifetime::Unchanged => true,
            // Outside the order, these yield the old value too.
            _ => self.is_strict,
        };
        !is_short && !self.is_empty()
    }

    fn poll_oldest(&mut self, cx: &mut Context<'_>, session: &Session) -> Poll<()> {
        if self.poll_at(0, cx, session).is_pending() && self.unsent > 0 {
            self.advance(cx, session);
        }
        if matches!(self.started[0].state, State::Ended(_)) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    /// Lets each slot go on whose earlier operations have ended, so that a busy key stops only its own.
    fn advance(&mut self, cx: &mut Context<'_>, session: &Session) {
        if let Err(why) = session.abandonment.check() {
            let waits =
                |it: &&mut Started<T>| it.waits() || matches!(it.state, State::Unpublished(_));
            for started in self.started.iter_mut().filter(waits) {
                started.state = State::Ended(Err(why.clone()));
            }
            self.unsent = 0;
            return;
        }

        let mut busy = Vec::with_capacity(WIDTH);
        for place in 0..self.started.len() {
            let slot = self.started[place].slot;
            if busy.contains(&slot) {
                continue;
            }

            if self.started[place].waits() {
                let queues = self
                    .slot_from(place)
                    .take_while(|started| started.fits_job())
                    .find_map(|started| match &started.state {
                        State::Unstarted(job) => Some(job.2.clone()),
                        _ => None,
                    });

                match queues {
                    Some(queues) => self.begin_jobs(place, session, &queues),
                    None => self.send_steps(place, session),
                }
            }
            if self.poll_at(place, cx, session).is_pending() || self.started[place].reads_on() {
                busy.push(slot);
            }
        }
        if self.publish(session) {
            cx.waker().wake_by_ref(); // nothing waits for their answers yet
        }
    }

    /// Sends the messages that follow no open operation, because one may announce an earlier write.
    /// Returns whether there were any.
    fn publish(&mut self, session: &Session) -> bool {
        let before = self.unsent;
        for Started { kind, command, state, .. } in &mut self.started {
            match (*kind, &*state) {
                (Kind::Message, State::Unpublished(message)) => {
                    let answers = session.server.hub.publish((**message).clone());
                    *state = State::Running(Box::pin(async move {
                        let number = pubsub::sum(&answers.await, 0);
                        Ok((Yield { number, ..Yield::default() }, Copies::default()))
                    }));
                    self.unsent -= 1;
                }
                (Kind::Message, _) => {}
                // A job, and a command with several steps, end only when their reply is written.
                (Kind::Read | Kind::Write, State::Ended(_)) if command.is_none() => {}
                _ => break,
            }
        }
        self.unsent < before
    }

    fn poll_at(&mut self, place: usize, cx: &mut Context<'_>, session: &Session) -> Poll<()> {
        let Started { state, slot, .. } = &mut self.started[place];
        let result = match state {
            State::Ended(_) => return Poll::Ready(()),
            State::Unsent(_) | State::Unstarted(_) | State::Unpublished(_) => Poll::Pending,
            State::Alone(reply) => Pin::new(reply).poll(cx).map(|reply| yielded(reply?)),
            State::Running(job) => job.as_mut().poll(cx),
            State::Grouped => {
                let group = self.groups.get_mut(slot).expect("a group stays until its last result");
                let result = group.poll_next(cx, session);
                if group.has_ended() {
                    self.groups.remove(slot);
                }
                result
            }
        };
        result.map(|result| *state = State::Ended(result))
    }

    /// This operation, and those that follow it in its slot.
    fn slot_from(&mut self, first: usize) -> impl Iterator<Item = &mut Started<T>> {
        let slot = self.started[first].slot;
        self.started.range_mut(first..).filter(move |started| started.slot == slot)
    }

    /// The owners run plain steps themselves, which is the usual case.
    fn send_steps(&mut self, first: usize, session: &Session) {
        let (mut steps, mut commands, mut previous) = (VecDeque::new(), VecDeque::new(), None);
        for started in self.slot_from(first).take_while(|it| matches!(it.state, State::Unsent(_))) {
            if let State::Unsent(action) = std::mem::replace(&mut started.state, State::Grouped) {
                steps.push_back((session.identity.key(&started.key), action));
            }
            match commands.back_mut() {
                Some(steps) if previous.is_some() && previous == started.command => *steps += 1,
                _ => commands.push_back(1),
            }
            previous = started.command;
        }

        self.unsent -= steps.len();
        if steps.len() > 1 {
            let group = Group::start(session, session.level, steps, commands);
            self.groups.insert(self.started[first].slot, group);
        } else if let Some((key, action)) = steps.pop_front() {
            self.started[first].state =
                State::Alone(session.send(command(key, action, session.level)));
        }
    }

    /// Steps beside a script or a transaction become jobs too, so that all share one commit.
    fn begin_jobs(&mut self, first: usize, session: &Session, queues: &Queues) {
        let count = self.slot_from(first).take_while(|it| it.fits_job()).count();
        self.unsent -= count;
        for Started { key, slot, state, .. } in self.slot_from(first).take(count) {
            let begin = |job| match count {
                1 => queues.start(session, Some(*slot), job),
                _ => queues.enqueue(session, *slot, job),
            };
            *state = State::Running(match std::mem::replace(state, State::Grouped) {
                State::Unsent(action) => {
                    let mut job = Job::default();
                    job.add_step(session.identity.key(key), action);
                    Box::pin(result_of_step(begin(job), session.copies().unwrap_or(0) / 2 + 1))
                }
                State::Unstarted(unstarted) => {
                    let (running, sender) = (begin(unstarted.0), unstarted.1);
                    Box::pin(async move {
                        _ = sender.send(running.await); // the note has the receiver
                        Ok(Default::default())
                    })
                }
                _ => unreachable!("nothing begins before an earlier operation of its slot"),
            });
        }
    }
}

impl<T> Started<T> {
    fn waits(&self) -> bool {
        matches!(self.state, State::Unsent(_) | State::Unstarted(_))
    }

    fn fits_job(&self) -> bool {
        let State::Unsent(action) = &self.state else { return self.waits() };
        let is_small = match action {
            Action::Edit(edit) => edit.count() <= NAMES_IN_JOB_MAX,
            Action::Select(Selection::Names(names)) => names.len() <= NAMES_IN_JOB_MAX,
            Action::Select(selection) => *selection == Selection::Count,
            _ => !matches!(action, Action::Pop { .. }),
        };
        is_small && self.command.is_none()
    }

    /// Whether it has only the first page of a large value, so that a later write has to wait.
    fn reads_on(&self) -> bool {
        let (Kind::WholeRead, State::Ended(Ok((done, _)))) = (self.kind, &self.state) else {
            return false;
        };
        done.entry.as_ref().is_some_and(|entry| entry.excerpt.is_some())
    }

    fn step(
        session: &Session,
        key: &Bytes,
        slot: u16,
        action: &Action,
        note: T,
        place: Option<ReadsAhead>,
    ) -> Started<T> {
        let kind = match action {
            Action::Select(Selection::Whole) => Kind::WholeRead,
            Action::Get | Action::Select(_) => Kind::Read,
            _ if action.writes() => Kind::Write,
            _ => Kind::Other,
        };
        let audited = action.writes().then(|| session.identity.begin_write(key)).flatten();
        let (key, state) = (key.clone(), State::Grouped);
        Started { key, slot, command: None, kind, state, note, audited, _place: place }
    }

    fn other(slot: u16, state: State, note: T, place: Option<ReadsAhead>) -> Started<T> {
        let (key, kind) = (Bytes::default(), Kind::Other);
        Started { key, slot, command: None, kind, state, note, audited: None, _place: place }
    }
}

/// If nothing was written, the answer rests on the read of a majority.
async fn result_of_step(job: RunningJob, majority: usize) -> StepResult {
    let mut ran = job.await?.ok_or(errors::MISFIT)?;
    let copies = ran.copies.unwrap_or(Copies { owners: majority, ..Copies::default() });
    Ok((ran.results.pop_front().ok_or(errors::MISFIT)??, copies))
}

async fn read_rest(session: &Session, key: &Bytes, first: Entry) -> Outcome<Option<Entry>> {
    let (key, send) = (session.identity.key(key), |command| session.send(command));
    let whole = session.server.store.whole_by(send, &key, Some(first), session.level).await?;
    if session.server.budget.is_spent() { Err(errors::CROWDED) } else { Ok(whole) }
}
