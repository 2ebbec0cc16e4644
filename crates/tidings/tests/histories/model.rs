//! Checks a history of strong requests: it must be linearizable, and fencing tokens must only rise.
//!
//! Keys come in independent *groups* of two registers and one lock, and a session is used in one
//! group only. The search grows exponentially with the unknown outcomes in a group, so a long
//! history moves on to new groups. Every written value is unique and not 0, which stands for a
//! missing key. So a compare-and-set on an index that was read is one on the value that was read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use porcupine_rs::{CheckResult, Model, Operation};

/// A request that may have had an effect or has an answer. One that failed with "no quorum" is left
/// out, so the check fails if it had an effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Event {
    pub(crate) client: u32,
    pub(crate) group: u32,
    /// On any clock that all clients share.
    pub(crate) began: i64,
    pub(crate) ended: i64,
    pub(crate) call: Call,
    pub(crate) answer: Answer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    /// Reads one register, 0 or 1.
    Get {
        key: usize,
    },
    /// Reads the whole group at once.
    List,
    /// The value 0 deletes the key.
    Set {
        key: usize,
        value: u64,
    },
    Cas {
        key: usize,
        expected: u64,
        value: u64,
    },
    /// A transaction: sets both registers if both have the expected values.
    CasBoth {
        expected: [u64; 2],
        value: u64,
    },
    Acquire(Session),
    Release(Session),
    /// A transaction: sets a register if the session holds the lock.
    SetHolding {
        session: Session,
        key: usize,
        value: u64,
    },
    Renew(Session),
    Destroy(Session),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    /// The request stays open until the history ends, and may take effect at any time or never.
    Unknown,
    Done,
    /// A condition was false, and nothing has changed.
    Refused,
    /// To `Acquire` and `Renew`: the session has ended.
    NoSession,
    Value(u64),
    Listed {
        values: [u64; 2],
        holder: Option<Holder>,
    },
    Acquired {
        token: u64,
    },
}

/// A session whose creation has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Session {
    pub(crate) id: u128,
    /// It has a TTL or a check, so it can end at any time. Others end only by `Destroy`.
    pub(crate) expires: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Holder {
    pub(crate) session: u128,
    pub(crate) token: u64,
}

/// What is wrong with a history, with the events that show it.
#[derive(Debug)]
pub(crate) enum Violation {
    NotLinearizable(Vec<Event>),
    Token(Vec<Event>),
    /// The checker found no answer in time.
    Undecided(Vec<Event>),
}

/// Gives the checker `limit` for each group.
pub(crate) fn check(history: &[Event], limit: Duration) -> Result<(), Violation> {
    let mut groups = BTreeMap::<u32, Vec<Event>>::new();
    history.iter().for_each(|event| groups.entry(event.group).or_default().push(event.clone()));
    for mut events in groups.into_values() {
        events.sort_by_key(|event| event.began);
        check_tokens(&events)?;
        let search =
            |all: &[Event]| porcupine_rs::check_operations_timeout(&operations(all), limit);
        // Unknown writes may never have taken effect, so an order without some of them will do.
        let likely = without_unseen(&events);
        if likely.len() < events.len() && matches!(search(&likely), CheckResult::Ok) {
            continue;
        }
        match search(&events) {
            CheckResult::Ok => {}
            CheckResult::Illegal => return Err(Violation::NotLinearizable(events)),
            CheckResult::Unknown => return Err(Violation::Undecided(events)),
        }
    }
    Ok(())
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (what, events) = match self {
            Violation::NotLinearizable(events) => ("these requests are not linearizable", events),
            Violation::Token(events) => ("a fencing token did not rise", events),
            Violation::Undecided(events) => ("the check of these requests took too long", events),
        };
        writeln!(f, "{what}:")?;
        events.iter().try_for_each(|Event { client, group, began, ended, call, answer }| {
            writeln!(f, "  {began}..{ended} group {group} client {client}: {call:?} -> {answer:?}")
        })
    }
}

/// A token belongs to one session, and none is seen after a higher one. The model checks this too,
/// and more, but cannot name the two requests.
fn check_tokens(events: &[Event]) -> Result<(), Violation> {
    let seen = events.iter().filter_map(|event| match (event.call, event.answer) {
        (Call::Acquire(session), Answer::Acquired { token }) => {
            Some((event, Holder { session: session.id, token }))
        }
        (_, Answer::Listed { holder, .. }) => Some((event, holder?)),
        _ => None,
    });
    let seen: Vec<_> = seen.collect();
    for (at, (earlier, first)) in seen.iter().enumerate() {
        for (later, second) in &seen[at + 1..] {
            let fell = earlier.ended < later.began && second.token < first.token;
            if fell || (second.token == first.token && second.session != first.session) {
                return Err(Violation::Token(vec![(*earlier).clone(), (*later).clone()]));
            }
        }
    }
    Ok(())
}

/// Leaves out the writes that have no answer, and whose value no read has shown.
fn without_unseen(events: &[Event]) -> Vec<Event> {
    let is_seen = |value| {
        events.iter().any(|event| match event.answer {
            Answer::Value(shown) => shown == value,
            Answer::Listed { values, .. } => values.contains(&value),
            _ => false,
        })
    };
    let stays = |event: &&Event| match event.call {
        Call::Set { value, .. }
        | Call::Cas { value, .. }
        | Call::CasBoth { value, .. }
        | Call::SetHolding { value, .. } => {
            event.answer != Answer::Unknown || value == 0 || is_seen(value)
        }
        _ => true,
    };
    events.iter().filter(stays).cloned().collect()
}

fn operations(events: &[Event]) -> Vec<Operation<Group>> {
    let operation = |call_time, return_time, op| Operation {
        client_id: None,
        call_time,
        return_time,
        op,
        metadata: None,
    };
    let requests = events.iter().map(|event| {
        let ended = if event.answer == Answer::Unknown { i64::MAX } else { event.ended };
        operation(event.began, ended, Some((event.call, event.answer)))
    });
    requests.chain([operation(i64::MAX - 2, i64::MAX - 1, None)]).collect()
}

/// What one group of keys would be on a single machine.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Group {
    values: [u64; 2],
    holder: Option<Session>,
    /// The highest token that was seen, and whether it is that of the present holder.
    token: u64,
    token_is_seen: bool,
    /// The last holder ended without a release, so the lock may be in its delay.
    may_be_delayed: bool,
    ended: BTreeSet<u128>,
    /// The history is over. Open requests that come now have never taken effect.
    is_over: bool,
}

impl Model for Group {
    type State = Group;
    /// `None` is the end of the history.
    type Op = Option<(Call, Answer)>;
    type Metadata = ();

    fn init() -> Group {
        Group::default()
    }

    fn step(before: &Group, request: &Self::Op) -> (bool, Group) {
        let mut group = before.clone();
        let is_legal = match *request {
            None => {
                group = Group { is_over: true, ..Group::default() };
                true
            }
            Some(_) if group.is_over => true,
            // One that changes nothing waits for the end, which spares the search many orders.
            Some((call, Answer::Unknown)) => group.perform(call) && group != *before,
            Some((call, answer)) => group.explains(call, answer),
        };
        (is_legal, group)
    }
}

impl Group {
    /// Lets a request succeed, if it can.
    fn perform(&mut self, call: Call) -> bool {
        match call {
            Call::Get { .. } | Call::List => return false,
            Call::Set { key, value } => self.values[key] = value,
            Call::Cas { key, expected, value } if self.values[key] == expected => {
                self.values[key] = value;
            }
            Call::CasBoth { expected, value } if self.values == expected => {
                self.values = [value; 2];
            }
            Call::Acquire(session) if self.holder == Some(session) => {}
            Call::Acquire(session) if !self.ended.contains(&session.id) && self.is_free() => {
                (self.holder, self.token_is_seen) = (Some(session), false);
                self.may_be_delayed = false;
            }
            Call::Release(session) if self.holder == Some(session) => self.holder = None,
            Call::SetHolding { session, key, value } if self.holder == Some(session) => {
                self.values[key] = value;
            }
            Call::Renew(session) if !self.ended.contains(&session.id) => {}
            Call::Destroy(session) => self.end(session),
            _ => return false,
        }
        true
    }

    /// Whether a request can get this answer now. A session expires when an answer requires that.
    fn explains(&mut self, call: Call, answer: Answer) -> bool {
        match (call, answer) {
            (Call::Get { key }, Answer::Value(value)) => self.values[key] == value,
            (Call::List, Answer::Listed { values, holder: None }) => {
                self.values == values && self.is_free()
            }
            (Call::List, Answer::Listed { values, holder: Some(holder) }) => {
                self.values == values
                    && self.holder.is_some_and(|session| session.id == holder.session)
                    && self.has_token(holder.token)
            }
            (Call::Acquire(_), Answer::Acquired { token }) => {
                self.perform(call) && self.has_token(token)
            }
            (_, Answer::Done) => self.perform(call),
            (Call::Cas { key, expected, .. }, Answer::Refused) => self.values[key] != expected,
            (Call::CasBoth { expected, .. }, Answer::Refused) => self.values != expected,
            // The lock delay of a session that has just expired refuses that session too.
            (Call::Acquire(session), Answer::Refused) if self.holder == Some(session) => {
                self.has_ended(session)
            }
            (Call::Acquire(_), Answer::Refused) => self.holder.is_some() || self.may_be_delayed,
            (Call::Release(session) | Call::SetHolding { session, .. }, Answer::Refused) => {
                self.holder != Some(session) || self.has_ended(session)
            }
            (Call::Acquire(session) | Call::Renew(session), Answer::NoSession) => {
                self.has_ended(session)
            }
            _ => false,
        }
    }

    fn has_token(&mut self, token: u64) -> bool {
        let fits = if self.token_is_seen { token == self.token } else { token > self.token };
        (self.token, self.token_is_seen) = (token, true);
        fits
    }

    fn is_free(&mut self) -> bool {
        self.holder.is_none_or(|holder| self.has_ended(holder))
    }

    fn has_ended(&mut self, session: Session) -> bool {
        if session.expires {
            self.end(session);
        }
        self.ended.contains(&session.id)
    }

    fn end(&mut self, session: Session) {
        self.ended.insert(session.id);
        if self.holder == Some(session) {
            (self.holder, self.may_be_delayed) = (None, true);
        }
    }
}
