//! The operations that a connection has under way. They end in the order in which they began.

use std::collections::VecDeque;
use std::sync::Arc;

use tidings::store::Pending;
use tidings_store::Bytes;
use tidings_store::io::{Command, Copies, Done, Entry, Error, Level, Lifetime, Operation, Reply};
use tidings_store::key::Key;
use tidings_store::record::Selection;
use tidings_store::transaction::{Action, If, Transacted, Transaction, Verdict, Yield};

use super::budget::ReadsAhead;
use super::errors;
use super::identity::AuditedWrite;
use super::session::Session;

/// A connection with so many operations under way waits for the oldest.
pub(super) const WIDTH: usize = 64;

pub(super) const WHOLE: Action = Action::Select(Selection::Whole);

/// `T` is what the caller needs to know when an operation has ended.
pub(super) struct Window<T>(VecDeque<Started<T>>);

struct Started<T> {
    key: Bytes,
    writes: bool,
    wants_whole: bool,
    reply: Pending,
    note: T,
    audited: Option<Box<AuditedWrite>>,
    _place: Option<ReadsAhead>,
}

impl<T> Window<T> {
    pub(super) fn new() -> Window<T> {
        Window(VecDeque::new())
    }

    /// The store orders no concurrent operations, so one on the same key has to end first.
    fn admits(&self, session: &Session, key: &Bytes) -> bool {
        let width = if session.server.budget.is_spent() { 1 } else { WIDTH };
        self.0.len() < width && self.0.iter().all(|started| started.key != *key)
    }

    /// Gives the operation back if an earlier one has to end first. An empty window takes any.
    pub(super) fn start(
        &mut self,
        session: &Session,
        key: &Bytes,
        (action, note): (Action, T),
    ) -> Option<(Action, T)> {
        let only_writes = matches!(action, Action::Set { lifetime, gets: false, .. } if lifetime != Lifetime::Unchanged);
        let needs_place = !only_writes && !self.0.is_empty();
        let place = needs_place.then(|| session.server.reads_ahead.take()).flatten();
        if needs_place && place.is_none() || !self.admits(session, key) {
            return Some((action, note));
        }
        let (writes, wants_whole) = (action.writes(), action == WHOLE);
        let command = command(session.identity.key(key), action, session.level);
        let audited = writes.then(|| session.identity.begin_write(key)).flatten();
        let reply = session.send(command);
        self.0.push_back(Started {
            key: key.clone(),
            writes,
            wants_whole,
            reply,
            note,
            audited,
            _place: place,
        });
        None
    }

    /// Waits for the oldest operation, if there is one.
    pub(super) async fn next(
        &mut self,
        session: &mut Session,
    ) -> Option<(T, Result<Yield, Error>)> {
        let Started { key, writes, wants_whole, reply, note, audited, _place } =
            self.0.pop_front()?;
        let mut result = reply.await.and_then(yielded);
        if let Ok((done, copies)) = &mut result
            && let Some(first) = done.entry.take_if(|it| wants_whole && it.excerpt.is_some())
        {
            let whole = Box::pin(read_rest(session, &key, first)).await;
            result = whole.map(|entry| (Yield { entry, ..Yield::default() }, *copies));
        }
        if let Some(mut write) = audited {
            let error = result.as_ref().err().cloned();
            write.reply = Some(error.map_or_else(|| "OK".to_owned(), errors::of_store));
        }
        if writes {
            session.note_write(result.as_ref().map(|(_, copies)| *copies));
        } else if let Ok((done @ Yield { revision: None, .. }, _)) = &result {
            let counts = &session.server.counts;
            let counter = if done.entry.is_some() { &counts.hits } else { &counts.misses };
            counter.add(1);
        }
        Some((note, result.map(|(done, _)| done)))
    }
}

/// Whether the action also works without ordering.
pub(super) fn is_plain(action: &Action) -> bool {
    match action {
        Action::Get | Action::Select(_) | Action::Edit(_) => true,
        Action::Set { only, gets, .. } | Action::Delete { only, gets } => {
            *only == If::Always && !gets
        }
        Action::Expire { only, gets, .. } => only.is_empty() && !gets,
        _ => false,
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
    let text = "the value is too large while other clients hold much memory: use HSCAN or SSCAN";
    if session.server.budget.is_spent() { Err(Error::Invalid(text.to_owned())) } else { Ok(whole) }
}

fn command(key: Key, action: Action, level: Level) -> Command {
    let operation = match (is_plain(&action), action) {
        (true, Action::Get) => Operation::Get,
        (true, Action::Select(selection)) => Operation::Select(selection),
        (true, Action::Set { value, lifetime, .. }) => Operation::Set { value, lifetime },
        (true, Action::Delete { .. }) => Operation::Delete,
        (true, Action::Expire { lifetime, .. }) => Operation::Expire(lifetime),
        (true, Action::Edit(edit)) => Operation::Edit(edit),
        (_, action) => return Command::Transact(Arc::new(Transaction::of(key, action, level))),
    };
    Command::Key { key, operation, level }
}

fn yielded(reply: Reply) -> Result<(Yield, Copies), Error> {
    match reply {
        Reply::Done(Done { entry, number, copies }) => {
            Ok((Yield { entry, number, ..Yield::default() }, copies))
        }
        Reply::Transacted(Transacted { verdict: Verdict::Ran(mut all), copies })
            if all.len() == 1 =>
        {
            Ok((all.remove(0)?, copies))
        }
        _ => Err(Error::Invalid(errors::MISFIT.to_owned())),
    }
}
