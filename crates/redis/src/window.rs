//! The operations that a connection has under way. They end in the order in which they began.
//!
//! The store orders no concurrent requests. So a linearizable slot has one request at a time, and
//! the operations that wait for it go together in the next. Otherwise each key has one at a time.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll};

use tidings::store::Pending;
use tidings_store::Bytes;
use tidings_store::io::{Entry, Lifetime, Reply};
use tidings_store::record::Selection;
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Transacted, Yield};

use super::budget::ReadsAhead;
use super::errors::{self, Outcome};
use super::group::{Group, Origin, StepResult, command, is_plain, yielded};
use super::identity::AuditedWrite;
use super::session::Session;

/// A connection with so many operations under way waits for the oldest.
pub(super) const WIDTH: usize = 64;

pub(super) const WHOLE: Action = Action::Select(Selection::Whole);

/// A script or a transaction. It begins when it is first polled, and delivers its result by itself.
pub(super) type Task = Pin<Box<dyn Future<Output = ()> + Send>>;

/// `T` is what the caller needs to know when an operation has ended.
pub(super) struct Window<T> {
    started: VecDeque<Started<T>>,
    /// How many of them are [`State::Unsent`] or [`State::Unstarted`].
    unsent: usize,
    /// By slot.
    groups: BTreeMap<u16, Group>,
    /// It changes only while the window is empty.
    order: Order,
    origin: Origin,
}

/// What the operations have in common that keep their order.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Key,
    Slot,
}

struct Started<T> {
    key: Bytes,
    slot: u16,
    kind: Kind,
    wants_whole: bool,
    state: State,
    note: T,
    audited: Option<Box<AuditedWrite>>,
    _place: Option<ReadsAhead>,
}

/// Only operations of one kind share a request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    /// It needs the order, and counts as neither a hit nor a miss.
    OrderedRead,
    /// Consecutive ones begin together, because their queue keeps their order.
    Script,
    Transaction,
    /// These win over earlier sloppy writes, but only in a transaction that has nothing else.
    UnconditionalWrite,
    OtherWrite,
}

enum State {
    Unsent(Action),
    Alone(Pending),
    /// The group of its slot has the result.
    Grouped,
    Unstarted(Task),
    Running(Task),
    Ended(StepResult),
}

impl<T> Window<T> {
    pub(super) fn new(origin: Origin) -> Window<T> {
        let (started, groups) = (VecDeque::new(), BTreeMap::new());
        Window { started, unsent: 0, groups, order: Order::Key, origin }
    }

    /// Gives the operation back if an earlier one has to end first. An empty window takes any.
    pub(super) fn start(
        &mut self,
        session: &Session,
        key: &Bytes,
        (action, note): (Action, T),
    ) -> Option<(Action, T)> {
        if self.started.is_empty() {
            self.order = if session.is_linearizable() { Order::Slot } else { Order::Key };
        }

        let slot = slot_of(key);
        let is_behind = self.started.iter().any(|earlier| {
            earlier.slot == slot && (self.order == Order::Slot || earlier.key == *key)
        });
        if !self.has_room(session, 1) || is_behind && self.order == Order::Key {
            return Some((action, note));
        }

        let needs_place = self.needs_place(&action);
        let place = needs_place.then(|| session.server.reads_ahead.take()).flatten();
        if needs_place && place.is_none() {
            return Some((action, note));
        }

        // A write waits until the connection does, so that the next ones can join it.
        let mut started = Started::new(session, key, slot, &action, note, place);
        let waits = is_behind || self.order == Order::Slot && action.writes();
        started.state = if waits || self.may_begin(session).is_err() {
            self.unsent += 1;
            State::Unsent(action)
        } else {
            State::Alone(session.send(command(session.identity.key(key), action, session.level)))
        };
        self.started.push_back(started);
        None
    }

    /// The same for a task in a linearizable slot.
    pub(super) fn start_task(
        &mut self,
        session: &Session,
        slot: u16,
        kind: Kind,
        (task, note): (Task, T),
    ) -> Option<(Task, T)> {
        let place = session.server.reads_ahead.take();
        let fits = self.order == Order::Slot && self.has_room(session, 1) && place.is_some();
        if !fits && !self.started.is_empty() {
            return Some((task, note));
        }

        self.order = Order::Slot;
        self.unsent += 1;
        self.started.push_back(Started {
            key: Bytes::default(),
            slot,
            kind,
            wants_whole: false,
            state: State::Unstarted(task),
            note,
            audited: None,
            _place: place,
        });
        None
    }

    /// Waits for the oldest operation, if there is one.
    pub(super) async fn next(&mut self, session: &mut Session) -> Option<(T, Outcome<Yield>)> {
        self.started.front()?;
        super::turns::yield_if_due().await;
        poll_fn(|cx| self.poll_oldest(cx, session)).await;

        let Started { key, kind, wants_whole, state, note, audited, _place, .. } =
            self.started.pop_front()?;
        let State::Ended(mut result) = state else { unreachable!("it was polled until it ended") };
        if let Ok((done, copies)) = &mut result
            && let Some(first) = done.entry.take_if(|entry| wants_whole && entry.excerpt.is_some())
        {
            let whole = Box::pin(read_rest(session, &key, first)).await;
            result = whole.map(|entry| (Yield { entry, ..Yield::default() }, *copies));
        }

        if let Some(mut write) = audited {
            write.reply = Some(errors::word_of(&result));
        }
        match (kind, &result) {
            (Kind::Read, Ok((done, _))) if done.entry.is_some() => {
                session.server.counts.hits.add(1);
            }
            (Kind::Read, Ok(_)) => session.server.counts.misses.add(1),
            (Kind::Read | Kind::OrderedRead | Kind::Script | Kind::Transaction, _) => {}
            _ => session.note_write(result.as_ref().map(|(_, copies)| *copies)),
        }
        Some((note, result.map(|(done, _)| done)))
    }

    /// A command that has begun goes on to its end, also without its client.
    fn may_begin(&self, session: &Session) -> Outcome {
        match self.origin {
            Origin::Pipeline => session.abandonment.check(),
            Origin::OneCommand => Ok(()),
        }
    }

    fn has_room(&self, session: &Session, operations: usize) -> bool {
        let fits = self.started.len() + operations <= WIDTH && !session.server.budget.is_spent();
        fits || self.started.is_empty()
    }

    fn needs_place(&self, action: &Action) -> bool {
        let only_writes = matches!(action, Action::Set { lifetime, gets: false, .. } if *lifetime != Lifetime::Unchanged);
        !only_writes && !self.started.is_empty()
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
        if let Err(why) = self.may_begin(session) {
            let is_unsent =
                |it: &&mut Started<T>| matches!(it.state, State::Unsent(_) | State::Unstarted(_));
            for started in self.started.iter_mut().filter(is_unsent) {
                started.state = State::Ended(Err(why.clone()));
            }
            self.unsent = 0;
            return;
        }

        let mut busy = Vec::with_capacity(WIDTH);
        for place in 0..self.started.len() {
            let Started { slot, kind, .. } = self.started[place];
            if busy.contains(&slot) {
                continue;
            }

            match self.started[place].state {
                State::Unsent(_) => self.send_from(place, session),
                State::Unstarted(_) => {
                    self.begin_tasks(place, if kind == Kind::Script { WIDTH } else { 1 }, cx);
                }
                _ => {}
            }
            if self.poll_at(place, cx, session).is_pending() || self.started[place].reads_on() {
                busy.push(slot);
            }
        }
    }

    fn poll_at(&mut self, place: usize, cx: &mut Context<'_>, session: &Session) -> Poll<()> {
        let Started { state, slot, .. } = &mut self.started[place];
        let result = match state {
            State::Ended(_) => return Poll::Ready(()),
            State::Unsent(_) | State::Unstarted(_) => Poll::Pending,
            State::Alone(reply) => Pin::new(reply).poll(cx).map(|reply| yielded(reply?)),
            State::Running(task) => task.as_mut().poll(cx).map(|()| Ok(Default::default())),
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

    /// This operation, and those of the same kind that follow it directly in its slot.
    fn run_from(&mut self, first: usize) -> impl Iterator<Item = &mut Started<T>> {
        let Started { slot, kind, .. } = self.started[first];
        let of_slot = self.started.range_mut(first..).filter(move |started| started.slot == slot);
        of_slot.take_while(move |started| started.kind == kind)
    }

    fn send_from(&mut self, first: usize, session: &Session) {
        let mut steps = VecDeque::new();
        for started in self.run_from(first) {
            let State::Unsent(action) = std::mem::replace(&mut started.state, State::Grouped)
            else {
                unreachable!("no operation is sent before an earlier one of its slot")
            };
            steps.push_back((session.identity.key(&started.key), action));
        }

        self.unsent -= steps.len();
        if steps.len() > 1 {
            self.groups
                .insert(self.started[first].slot, Group::start(session, Origin::Pipeline, steps));
        } else if let Some((key, action)) = steps.pop_front() {
            self.started[first].state =
                State::Alone(session.send(command(key, action, session.level)));
        }
    }

    fn begin_tasks(&mut self, first: usize, most: usize, cx: &mut Context<'_>) {
        let mut begun = 0;
        for Started { state, .. } in self.run_from(first).take(most) {
            let State::Unstarted(mut task) =
                std::mem::replace(state, State::Ended(Ok(Default::default())))
            else {
                unreachable!("no task begins before an earlier one of its slot")
            };
            if task.as_mut().poll(cx).is_pending() {
                *state = State::Running(task);
            }
            begun += 1;
        }
        self.unsent -= begun;
    }
}

impl<'a> Window<&'a Bytes> {
    /// Starts steps of one command as one request, each with its key as the note. Several have to
    /// be all that the command has in their slot. Returns false if earlier ones have to end first.
    pub(super) fn start_together(
        &mut self,
        session: &Session,
        steps: &'a [(Bytes, Action)],
    ) -> bool {
        let (key, action) = &steps[0];
        if steps.len() == 1 {
            return self.start(session, key, (action.clone(), key)).is_none();
        }
        if !self.has_room(session, steps.len()) {
            return false;
        }

        let needed = if self.needs_place(action) { steps.len() } else { 0 };
        let mut places =
            Vec::from_iter((0..needed).map_while(|_| session.server.reads_ahead.take()));
        if places.len() < needed {
            return false;
        }

        let slot = slot_of(key);
        let mut named = VecDeque::new();
        for (key, action) in steps {
            self.started.push_back(Started::new(session, key, slot, action, key, places.pop()));
            named.push_back((session.identity.key(key), action.clone()));
        }
        self.groups.insert(slot, Group::start(session, Origin::OneCommand, named));
        true
    }
}

impl<T> Started<T> {
    /// Whether it has only the first page of a large value, so that a later write has to wait.
    fn reads_on(&self) -> bool {
        let State::Ended(Ok((done, _))) = &self.state else { return false };
        self.wants_whole && done.entry.as_ref().is_some_and(|entry| entry.excerpt.is_some())
    }

    fn new(
        session: &Session,
        key: &Bytes,
        slot: u16,
        action: &Action,
        note: T,
        place: Option<ReadsAhead>,
    ) -> Started<T> {
        let kind = match action {
            Action::Get | Action::Select(_) => Kind::Read,
            _ if !action.writes() => Kind::OrderedRead,
            _ if is_plain(action) => Kind::UnconditionalWrite,
            _ => Kind::OtherWrite,
        };
        Started {
            key: key.clone(),
            slot,
            kind,
            wants_whole: *action == WHOLE,
            state: State::Grouped,
            note,
            audited: action.writes().then(|| session.identity.begin_write(key)).flatten(),
            _place: place,
        }
    }
}

pub(super) fn transacted(reply: Reply) -> Transacted {
    match reply {
        Reply::Transacted(transacted) => transacted,
        _ => unreachable!("a transaction gets `Reply::Transacted`"),
    }
}

async fn read_rest(session: &Session, key: &Bytes, first: Entry) -> Outcome<Option<Entry>> {
    let (key, send) = (session.identity.key(key), |command| session.send(command));
    let whole = session.server.store.whole_by(send, &key, Some(first), session.level).await?;
    if session.server.budget.is_spent() { Err(errors::CROWDED) } else { Ok(whole) }
}
