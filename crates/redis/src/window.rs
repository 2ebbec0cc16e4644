//! The operations that a connection has under way. They end in the order in which they began.
//!
//! The store orders no concurrent requests. So a linearizable slot has one request at a time, and
//! the operations that wait for it go together in the next. Otherwise each key has one at a time.

use std::collections::{BTreeMap, VecDeque};

use tidings::store::Pending;
use tidings_store::Bytes;
use tidings_store::io::{Done, Entry, Error, Lifetime, Reply};
use tidings_store::record::Selection;
use tidings_store::slot::slot_of;
use tidings_store::transaction::{Action, Transacted, Yield};

use super::budget::ReadsAhead;
use super::errors;
use super::group::{Group, Origin, StepResult, command, is_plain, yielded};
use super::identity::AuditedWrite;
use super::session::Session;

/// A connection with so many operations under way waits for the oldest.
pub(super) const WIDTH: usize = 64;

pub(super) const WHOLE: Action = Action::Select(Selection::Whole);

/// `T` is what the caller needs to know when an operation has ended.
pub(super) struct Window<T> {
    started: VecDeque<Started<T>>,
    /// How many of them are [`State::Unsent`].
    unsent: usize,
    /// By slot.
    groups: BTreeMap<u16, Group>,
    /// It changes only while the window is empty.
    order: Order,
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
enum Kind {
    Read,
    Watch,
    /// These win over earlier sloppy writes, but only in a transaction that has nothing else.
    UnconditionalWrite,
    OtherWrite,
}

enum State {
    Unsent(Action),
    Alone(Pending),
    /// The group of its slot has the result.
    Grouped,
}

impl<T> Window<T> {
    pub(super) fn new() -> Window<T> {
        Window { started: VecDeque::new(), unsent: 0, groups: BTreeMap::new(), order: Order::Key }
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
        started.state = if is_behind || self.order == Order::Slot && action.writes() {
            self.unsent += 1;
            State::Unsent(action)
        } else {
            State::Alone(session.send(command(session.identity.key(key), action, session.level)))
        };
        self.started.push_back(started);
        None
    }

    /// Waits for the oldest operation, if there is one.
    pub(super) async fn next(
        &mut self,
        session: &mut Session,
    ) -> Option<(T, Result<Yield, Error>)> {
        if self.unsent > 0 && !self.has_answer() {
            self.send_unsent(session);
        }

        let Started { key, slot, kind, wants_whole, state, note, audited, _place } =
            self.started.pop_front()?;
        super::turns::yield_if_due().await;
        let mut result = match state {
            State::Unsent(_) => unreachable!("the oldest operation waits for no other"),
            State::Alone(reply) => reply.await.and_then(yielded),
            State::Grouped => self.next_in_group(session, slot).await,
        };
        if let Ok((done, copies)) = &mut result
            && let Some(first) = done.entry.take_if(|entry| wants_whole && entry.excerpt.is_some())
        {
            let whole = Box::pin(read_rest(session, &key, first)).await;
            result = whole.map(|entry| (Yield { entry, ..Yield::default() }, *copies));
        }

        if let Some(mut write) = audited {
            let error = result.as_ref().err().cloned();
            write.reply = Some(error.map_or_else(|| "OK".to_owned(), errors::of_store));
        }
        match (kind, &result) {
            (Kind::Read, Ok((done, _))) if done.entry.is_some() => {
                session.server.counts.hits.add(1);
            }
            (Kind::Read, Ok(_)) => session.server.counts.misses.add(1),
            (Kind::Read | Kind::Watch, _) => {}
            _ => session.note_write(result.as_ref().map(|(_, copies)| *copies)),
        }
        Some((note, result.map(|(done, _)| done)))
    }

    fn has_room(&self, session: &Session, operations: usize) -> bool {
        let fits = self.started.len() + operations <= WIDTH && !session.server.budget.is_spent();
        fits || self.started.is_empty()
    }

    fn needs_place(&self, action: &Action) -> bool {
        let only_writes = matches!(action, Action::Set { lifetime, gets: false, .. } if *lifetime != Lifetime::Unchanged);
        !only_writes && !self.started.is_empty()
    }

    /// Whether the store has answered the oldest operation.
    fn has_answer(&self) -> bool {
        self.started.front().is_some_and(|oldest| match &oldest.state {
            State::Unsent(_) => false,
            State::Alone(reply) => reply.is_ready(),
            State::Grouped => self.groups[&oldest.slot].has_answer(),
        })
    }

    /// Sends a request for each slot that has operations, but none under way.
    fn send_unsent(&mut self, session: &Session) {
        for first in 0..self.started.len() {
            let Started { slot, kind, state: State::Unsent(_), .. } = self.started[first] else {
                continue;
            };
            if self.started.range(..first).any(|earlier| earlier.slot == slot) {
                continue;
            }

            let of_slot = self.started.range_mut(first..).filter(|started| started.slot == slot);
            let mut steps = VecDeque::new();
            for started in of_slot.take_while(|started| started.kind == kind) {
                let State::Unsent(action) = std::mem::replace(&mut started.state, State::Grouped)
                else {
                    unreachable!("no operation is sent before an earlier one of its slot")
                };
                steps.push_back((session.identity.key(&started.key), action));
            }
            self.unsent -= steps.len();

            if steps.len() > 1 {
                self.groups.insert(slot, Group::start(session, Origin::Pipeline, steps));
            } else if let Some((key, action)) = steps.pop_front() {
                let reply = session.send(command(key, action, session.level));
                self.started[first].state = State::Alone(reply);
            }
        }
    }

    async fn next_in_group(&mut self, session: &Session, slot: u16) -> StepResult {
        let group = self.groups.get_mut(&slot).expect("a group stays until its last result");
        let result = group.next(session).await;
        if group.has_ended() {
            self.groups.remove(&slot);
        }
        result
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
            Action::Watch => Kind::Watch,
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

pub(super) fn done(reply: Reply) -> Done {
    match reply {
        Reply::Done(done) => done,
        _ => unreachable!("a command on a key gets `Reply::Done`"),
    }
}

pub(super) fn transacted(reply: Reply) -> Transacted {
    match reply {
        Reply::Transacted(transacted) => transacted,
        _ => unreachable!("a transaction gets `Reply::Transacted`"),
    }
}

async fn read_rest(session: &Session, key: &Bytes, first: Entry) -> Result<Option<Entry>, Error> {
    let (key, send) = (session.identity.key(key), |command| session.send(command));
    let whole = session.server.store.whole_by(send, &key, Some(first), session.level).await?;
    if session.server.budget.is_spent() {
        Err(Error::Invalid(errors::CROWDED.to_owned()))
    } else {
        Ok(whole)
    }
}
