//! Random ordered commands on a lock and two counters, and the check that they are linearizable.
//!
//! So no lock has two holders, no number repeats, and transactions are whole. The histories of the
//! whole system use this file too.

use std::ops::Range;
use std::time::Duration;

use porcupine_rs::{Model, check_operations};
use tidings_proto::base::rng::Rng;
use tidings_proto::wire::record::Appended;
use tidings_store::Bytes;
use tidings_store::io::{Command, Done, Error, Level, Lifetime, Operation, Reply};
use tidings_store::key::Key;
use tidings_store::record::{Edit, Selection, Value, integer};
use tidings_store::transaction::{Action, If, Reservation, Revision, Transaction, Verdict, Yield};

#[derive(Default)]
pub(crate) struct Ledger {
    events: Vec<Event>,
    /// Whether reads reserve their keys for a guarded write, as scripts do after a conflict.
    pub(crate) has_scripts: bool,
    /// Each group has keys of its own. Only the last one is written.
    pub(crate) group: usize,
    /// The holder that was last seen in that group, and the revision of the lock then.
    seen: Option<(i64, Revision)>,
}

#[derive(Clone, Debug)]
struct Event {
    group: usize,
    began: i64,
    ended: i64,
    call: Call,
    answer: Answer,
}

/// Each token is used once, and 0 stands for a free lock.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Acquire(i64),
    Release(i64),
    Break,
    /// Under the guard of a revision at which the lock had this holder.
    Swap {
        from: i64,
        to: i64,
    },
    Count,
    CountBoth,
    ResetBoth,
    Look,
    /// A plain `SET` of the lock.
    Put(i64),
    /// A plain read of one key, by its place in [`keys_of`].
    Peek(usize),
}

#[derive(Clone, Debug, PartialEq)]
enum Answer {
    Unknown,
    Refused,
    Numbers(Vec<i64>),
    Changed { holder: i64 },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
struct Keys {
    holder: i64,
    counts: [i64; 2],
    is_over: bool,
}

/// Each write without an answer doubles the search, so a group takes no more after so many.
const UNKNOWN_MAX: usize = 7;

/// Those of all groups are in one slot.
pub(crate) fn keys_of(group: usize) -> [String; 3] {
    ["lock", "count", "hash"].map(|name| format!("{{0}}{name}{group}"))
}

impl Ledger {
    /// Returns the number of the event, and the command to send.
    pub(crate) fn begin(&mut self, rng: &mut Rng, now: i64) -> (usize, Command) {
        let open = self.events.iter().filter(|it| it.group == self.group && it.may_write_later());
        if open.count() >= UNKNOWN_MAX {
            self.begin_group();
        }
        let token = 1 + self.events.len() as i64;
        let call = match (rng.below(26), self.seen) {
            (0..3, _) => Call::Acquire(token),
            (3, Some((holder @ 1.., _))) => Call::Release(holder),
            (4, Some((from, _))) => Call::Swap { from, to: token },
            (5, _) => Call::Break,
            (6 | 7, _) => Call::Count,
            (8 | 9, _) => Call::CountBoth,
            (10, _) => Call::ResetBoth,
            (14..17, _) => Call::Put(token),
            (17.., _) => Call::Peek(rng.index(3)),
            _ => Call::Look,
        };
        let looks_back = call == Call::Look && rng.chance(0.3);
        self.add(if looks_back { rng.index(self.group + 1) } else { self.group }, call, now)
    }

    pub(crate) fn begin_look(&mut self, group: usize, now: i64) -> (usize, Command) {
        self.add(group, Call::Look, now)
    }

    pub(crate) fn begin_group(&mut self) {
        (self.group, self.seen) = (self.group + 1, None);
    }

    /// Returns whether the command has succeeded.
    pub(crate) fn end(&mut self, number: usize, now: i64, result: Result<Reply, Error>) -> bool {
        let (event, is_ok) = (&mut self.events[number], result.is_ok());
        event.ended = now;
        event.answer = match result {
            Ok(Reply::Done(Done { entry, number, .. })) => {
                let entry = entry.filter(|_| !event.call.writes());
                Answer::Numbers(vec![shown(&Yield { entry, number, ..Yield::default() })])
            }
            Ok(Reply::Transacted(done)) => match done.verdict {
                Verdict::Changed(found) => Answer::Changed { holder: shown(&found[0]) },
                Verdict::Ran(all) => {
                    let all = Vec::from_iter(all.into_iter().map(Result::unwrap));
                    if event.call == Call::Look && event.group == self.group {
                        self.seen = Some((shown(&all[0]), all[0].revision.unwrap()));
                    }
                    Answer::Numbers(all.iter().map(shown).collect())
                }
            },
            Err(Error::Unknown(_)) => Answer::Unknown,
            Err(Error::NoQuorum(_) | Error::NoRing | Error::Busy(_)) => Answer::Refused,
            other => panic!("{event:?} has got {other:?}"),
        };
        is_ok
    }

    /// Whether a write of this key has an unknown outcome.
    #[allow(dead_code, reason = "the histories of the whole system do not explain conflicts")]
    pub(crate) fn has_unknown_write(&self, key: &[u8]) -> bool {
        self.events.iter().filter(|event| event.may_write_later()).any(|event| {
            let keys = keys_of(event.group);
            keys[event.call.written()].iter().any(|written| written.as_bytes() == key)
        })
    }

    /// How many answers a group had at that time, or its events if they were not linearizable.
    pub(crate) fn judge(&self, group: usize, until: i64) -> Result<u64, String> {
        let events = self.events.iter().filter(|it| it.group == group && it.began < until);
        let operation = |call_time, return_time, op| porcupine_rs::Operation::<Keys> {
            client_id: None,
            call_time,
            return_time,
            op,
            metadata: None,
        };
        let mut all = vec![operation(i64::MAX - 2, i64::MAX - 1, None)];
        for Event { began, ended, call, answer, .. } in events.clone() {
            let is_open = *answer == Answer::Unknown || *ended >= until;
            all.push(match answer {
                Answer::Refused => continue,
                _ if is_open && !call.writes() => continue,
                _ if is_open => operation(*began, i64::MAX, Some((*call, Answer::Unknown))),
                _ => operation(*began, *ended, Some((*call, answer.clone()))),
            });
        }
        if !check_operations(&all) {
            return Err(Vec::from_iter(events.map(|it| format!("{it:?}"))).join("\n    "));
        }
        Ok(all.iter().filter(|it| it.op.is_some() && it.return_time < until).count() as u64)
    }

    fn add(&mut self, group: usize, call: Call, began: i64) -> (usize, Command) {
        self.events.push(Event { group, began, ended: began, call, answer: Answer::Unknown });
        (self.events.len() - 1, self.command(group, call))
    }

    fn command(&self, group: usize, call: Call) -> Command {
        let text = |text: String| Bytes::from(text.as_bytes());
        let [lock, count, hash] = keys_of(group).map(|name| Key::from(text(name)));
        let set = |token: i64, only| Action::Set {
            value: Value::Bytes(text(token.to_string())),
            lifetime: Lifetime::Unlimited,
            only,
            gets: false,
        };
        let delete = |only| Action::Delete { only, gets: false };
        let (level, add, mut guards) =
            (Level::default(), Operation::Edit(Edit::Add(1)), Vec::new());
        let steps = match call {
            Call::Break => return Command::Key { key: lock, operation: Operation::Delete, level },
            Call::Count => return Command::Key { key: count, operation: add, level },
            Call::Put(token) => {
                let value = Value::Bytes(text(token.to_string()));
                let operation = Operation::Set { value, lifetime: Lifetime::Unlimited };
                return Command::Key { key: lock, operation, level };
            }
            Call::Peek(2) => {
                let field = Selection::Names(vec![Bytes::default()]);
                return Command::Key { key: hash, operation: Operation::Select(field), level };
            }
            Call::Peek(place) => {
                let key = if place == 0 { lock } else { count };
                return Command::Key { key, operation: Operation::Get, level };
            }
            Call::Acquire(token) => vec![(lock, set(token, If::Absent))],
            Call::Release(token) => vec![(lock, delete(If::Equal(text(token.to_string()))))],
            Call::Swap { to, .. } => {
                guards.push((lock.clone(), self.seen.unwrap().1));
                vec![(lock, set(to, If::Always))]
            }
            Call::CountBoth => vec![
                (count, add.into()),
                (hash, Action::AddToField { name: Bytes::default(), step: 1 }),
            ],
            Call::ResetBoth => [count, hash].map(|key| (key, delete(If::Always))).into(),
            Call::Look => {
                [lock, count, hash].map(|key| (key, Action::Select(Selection::Whole))).into()
            }
        };
        let reservation = Appended(self.reservation(call));
        Command::Transact(Transaction { guards, steps, level, reservation }.into())
    }

    /// A write belongs to the last read. Most reads have none, as if their agent had died.
    fn reservation(&self, call: Call) -> Option<Reservation> {
        let id =
            self.events.iter().rposition(|event| self.has_scripts && event.call == Call::Look)?
                as u64;
        match call {
            Call::Look => Some(Reservation::Begin { id, time: Duration::from_millis(100) }),
            Call::Swap { .. } => Some(Reservation::End { id }),
            _ => None,
        }
    }
}

impl Call {
    fn writes(self) -> bool {
        !self.written().is_empty()
    }

    /// The keys that it may change, by their places in [`keys_of`].
    fn written(self) -> Range<usize> {
        match self {
            Call::Acquire(_) | Call::Release(_) | Call::Break => 0..1,
            Call::Swap { .. } | Call::Put(_) => 0..1,
            Call::Count => 1..2,
            Call::CountBoth | Call::ResetBoth => 1..3,
            Call::Look | Call::Peek(_) => 0..0,
        }
    }
}

impl Event {
    fn may_write_later(&self) -> bool {
        self.answer == Answer::Unknown && self.call.writes()
    }
}

impl Model for Keys {
    type State = Keys;
    /// `None` is the end of the history, after which the commands come that never ran.
    type Op = Option<(Call, Answer)>;
    type Metadata = ();

    fn init() -> Keys {
        Keys::default()
    }

    fn step(before: &Keys, event: &Self::Op) -> (bool, Keys) {
        let Some((call, answer)) = event.as_ref().filter(|_| !before.is_over) else {
            return (true, Keys { is_over: true, ..Keys::default() });
        };
        let mut keys = *before;
        let numbers = keys.perform(*call);
        match answer {
            Answer::Numbers(given) => (numbers == *given, keys),
            // A free lock may have been taken and released since the guard's revision.
            Answer::Changed { holder } => {
                (before.holder == *holder && (numbers == [0] || *holder == 0), *before)
            }
            _ => (keys != *before, keys),
        }
    }
}

impl Keys {
    fn perform(&mut self, call: Call) -> Vec<i64> {
        let (is_met, holder) = match call {
            Call::Acquire(token) => (self.holder == 0, token),
            Call::Release(token) => (self.holder == token, 0),
            Call::Break => (self.holder != 0, 0),
            Call::Swap { from, to } => (self.holder == from, to),
            Call::Count | Call::CountBoth => {
                let counts = &mut self.counts[..if call == Call::Count { 1 } else { 2 }];
                counts.iter_mut().for_each(|count| *count += 1);
                return counts.into();
            }
            Call::ResetBoth => return std::mem::take(&mut self.counts).map(i64::signum).into(),
            Call::Look => return vec![self.holder, self.counts[0], self.counts[1]],
            Call::Peek(place) => return vec![self.perform(Call::Look)[place]],
            Call::Put(token) => {
                self.holder = token;
                return vec![0];
            }
        };
        self.holder = if is_met { holder } else { self.holder };
        vec![is_met.into()]
    }
}

fn shown(done: &Yield) -> i64 {
    match done.entry.as_ref().map(|entry| &entry.value) {
        None => done.number,
        Some(Value::Bytes(text)) => integer(text).unwrap(),
        Some(Value::Hash(fields)) => integer(&fields[0].1).unwrap(),
        Some(other) => panic!("nobody has written {other:?}"),
    }
}
