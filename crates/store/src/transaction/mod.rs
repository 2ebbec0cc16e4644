//! Commands that read before they write, and that the owners of their keys put into one order.

mod draft;
mod members;
pub mod sorted;

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::wire::record::{Appended, Bytes, Decoded, Reader, Wire, record, variants};

pub use self::draft::{Draft, float};
pub(crate) use self::draft::{Fullness, Moment};
use self::sorted::{Mode, Picking, Scoring, Then};
use crate::io::{Copies, Entry, Level, Lifetime, Operation};
use crate::key::Key;
use crate::limits::{STRING_BYTES_MAX, VALUE_BYTES_MAX};
use crate::record::{Edit, EditError, Selection, Value};

/// If all guards hold, the steps run in their order and at one moment. All keys have one partition.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transaction {
    pub guards: Vec<(Key, Revision)>,
    pub steps: Vec<(Key, Action)>,
    pub level: Level,
    pub reservation: Appended<Reservation>,
}

/// Keeps other writers waiting between a read and the write that it guards. Only progress depends on it,
/// so a leader may ignore it. The caller chooses the id at random.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reservation {
    /// Reserves the keys of this transaction, for at most a third of `Config::timeout`.
    Begin {
        id: u64,
        time: Duration,
    },
    End {
        id: u64,
    },
}

/// The state of a key, which every write and its expiry change. That of a key without a value also
/// changes when its partition removes tombstones, because one of them may have been its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revision(pub u128);

/// With `gets`, an action also yields the entry before it, and fails for a set or a hash.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// These two yield the entry as the operations do, and what `Watch` yields.
    Get,
    Select(Selection),
    /// Yields the revision, and 1 if the key has a value.
    Watch,
    /// Yields 1 if the condition holds.
    Set {
        value: Value,
        lifetime: Lifetime,
        only: If,
        gets: bool,
    },
    /// Yields 1 if the condition holds and the key had a value.
    Delete {
        only: If,
        gets: bool,
    },
    /// As [`Operation::Expire`], but yields 0 unless all conditions hold.
    Expire {
        lifetime: Lifetime,
        only: Vec<IfDeadline>,
        gets: bool,
    },
    Edit(Edit),
    /// These two yield the new length.
    Append(Bytes),
    SetRange {
        offset: usize,
        bytes: Bytes,
    },
    /// Yields the sum as an item. The step is a text for [`float`].
    AddFloat(Bytes),
    /// Yields 1 if the field was absent.
    SetNewField {
        name: Bytes,
        value: Bytes,
    },
    /// Yields the sum.
    AddToField {
        name: Bytes,
        step: i64,
    },
    /// Yields the sum as an item.
    AddFloatToField {
        name: Bytes,
        step: Bytes,
    },
    /// Removes elements of a set, which the seed chooses, and yields them as items.
    Pop {
        count: usize,
        seed: u64,
    },
    /// Splits a large value, or works on the backlog of its head, and yields 1 if it had any. It
    /// fails with [`EditError::TooLarge`] while the owners can split nothing.
    Tidy {
        recounts: bool,
    },
    /// These two are for sorted sets.
    Score(Scoring),
    Pick(Arc<Picking>),
}

/// A condition on the value of a key.
#[derive(Clone, Debug, PartialEq)]
pub enum If {
    Always,
    Absent,
    Present,
    /// Fails for a set or a hash.
    Equal(Bytes),
}

/// A condition on the deadline of a key. No deadline is later than every other.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum IfDeadline {
    Absent,
    Present,
    Rises,
    Falls,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Transacted {
    pub verdict: Verdict,
    pub copies: Copies,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Verdict {
    /// A result for each step. One that fails changes nothing, and the others still run.
    Ran(Vec<Result<Yield, EditError>>),
    /// A guard has failed, so no step has run. It has what [`Action::Get`] yields for each guard.
    Changed(Vec<Yield>),
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Yield {
    pub number: i64,
    pub entry: Option<Entry>,
    pub items: Vec<Bytes>,
    pub revision: Option<Revision>,
}

impl Transaction {
    pub(crate) fn begins_lifetime(&self) -> bool {
        self.steps.iter().any(|(_, action)| match action {
            Action::Set { lifetime, .. } | Action::Expire { lifetime, .. } => {
                matches!(lifetime, Lifetime::For { .. })
            }
            _ => false,
        })
    }

    pub fn of(key: Key, action: Action, level: Level) -> Transaction {
        Transaction { steps: vec![(key, action)], level, ..Transaction::default() }
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.guards.iter().map(|(key, _)| key).chain(self.steps.iter().map(|(key, _)| key))
    }

    pub fn writes(&self) -> bool {
        self.steps.iter().any(|(_, action)| action.writes())
    }

    /// About the length of its encoding, and of what it can add to its keys.
    pub fn bytes(&self) -> usize {
        let guards = self.guards.iter().map(|(key, _)| key.bytes.len() + STEP_BYTES);
        guards.chain(self.steps.iter().map(|(key, action)| action.bytes_with(key))).sum()
    }
}

impl Action {
    /// What it adds to [`Transaction::bytes`] as a step on this key.
    pub fn bytes_with(&self, key: &Key) -> usize {
        key.bytes.len() + STEP_BYTES + self.sizes().into_iter().sum::<usize>()
    }

    pub fn writes(&self) -> bool {
        match self {
            Action::Get | Action::Select(_) | Action::Watch => false,
            Action::Pick(picking) => picking.removes(),
            _ => true,
        }
    }

    /// The most that it may write.
    pub(crate) fn bytes_max(&self) -> usize {
        match self {
            Action::Set { value: Value::Bytes(_), .. }
            | Action::Append(_)
            | Action::SetRange { .. } => STRING_BYTES_MAX,
            _ => VALUE_BYTES_MAX,
        }
    }

    /// Whether its result tells something about the content of the value.
    pub fn reads(&self) -> bool {
        match self {
            Action::Set { only, gets, .. } | Action::Delete { only, gets } => {
                *gets || matches!(only, If::Equal(_))
            }
            Action::Expire { gets, .. } => *gets,
            Action::Score(scoring) => scoring.mode == Mode::Increment,
            Action::Pick(picking) => picking.then != Then::Remove,
            Action::Edit(edit) => matches!(edit, Edit::Add(_)),
            Action::Append(_)
            | Action::SetRange { .. }
            | Action::SetNewField { .. }
            | Action::Tidy { .. } => false,
            _ => true,
        }
    }

    /// What it needs of a split value.
    pub fn selection(&self) -> Selection {
        match self {
            Action::Select(selection) => selection.clone(),
            Action::Edit(edit) => Selection::Names(edit.names()),
            Action::SetNewField { name, .. }
            | Action::AddToField { name, .. }
            | Action::AddFloatToField { name, .. } => Selection::Names(vec![name.clone()]),
            Action::Pop { count, seed } => Selection::Sample { count: *count, seed: *seed },
            _ => Selection::Kind,
        }
    }

    /// The bytes that it writes, and those of its conditions or its padding.
    pub(crate) fn sizes(&self) -> [usize; 2] {
        let of = |only: &If| if let If::Equal(bytes) = only { bytes.len() } else { 0 };
        match self {
            Action::Get | Action::Watch | Action::Pop { .. } | Action::Tidy { .. } => [0, 0],
            Action::Select(selection) => [0, selection.bytes()],
            Action::Set { value, only, .. } => [value.bytes(), of(only)],
            Action::Delete { only, .. } => [0, of(only)],
            Action::Expire { only, .. } => [0, 2 * only.len()],
            Action::Edit(edit) => [edit.bytes(), 0],
            Action::Score(scoring) => [scoring.bytes(), 0],
            Action::Pick(picking) => [0, picking.among.bytes()],
            Action::SetRange { offset, bytes } => [bytes.len(), STRING_BYTES_MAX.min(*offset)],
            Action::Append(bytes)
            | Action::AddFloat(bytes)
            | Action::AddToField { name: bytes, .. } => [bytes.len(), 0],
            Action::SetNewField { name, value } | Action::AddFloatToField { name, step: value } => {
                [name.len() + value.len(), 0]
            }
        }
    }
}

impl Reservation {
    pub(crate) fn id(self) -> u64 {
        let (Reservation::Begin { id, .. } | Reservation::End { id }) = self;
        id
    }
}

impl Verdict {
    /// Whether it has the shape on which the caller of this transaction may rely.
    pub(crate) fn fits(&self, Transaction { guards, steps, .. }: &Transaction) -> bool {
        match self {
            Verdict::Ran(results) => results.len() == steps.len(),
            Verdict::Changed(entries) => entries.len() == guards.len() && !guards.is_empty(),
        }
    }
}

impl Yield {
    pub(crate) fn bytes(&self) -> usize {
        let entry = self.entry.iter().map(|entry| entry.value.bytes());
        entry.chain(self.items.iter().map(|item| item.len() + 1)).sum()
    }
}

impl From<Operation> for Action {
    fn from(operation: Operation) -> Action {
        let (only, gets) = (If::Always, false);
        match operation {
            Operation::Get => Action::Get,
            Operation::Select(selection) => Action::Select(selection),
            Operation::Set { value, lifetime } => Action::Set { value, lifetime, only, gets },
            Operation::Delete => Action::Delete { only, gets },
            Operation::Expire(lifetime) => Action::Expire { lifetime, only: Vec::new(), gets },
            Operation::Edit(edit) => Action::Edit(edit),
        }
    }
}

impl Wire for Revision {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Revision> {
        u128::read(from).map(Revision)
    }
}

/// About what a step or a guard takes besides its key and its values.
const STEP_BYTES: usize = 32;

record!(Transaction { guards, steps, level, reservation });
variants!(Reservation { 1 Begin { id, time }, 2 End { id } });
record!(Transacted { verdict, copies });
record!(Yield { number, entry, items, revision });
variants!(Verdict { 1 Ran(results), 2 Changed(entries) });
variants!(If { 1 Always, 2 Absent, 3 Present, 4 Equal(bytes) });
variants!(IfDeadline { 1 Absent, 2 Present, 3 Rises, 4 Falls });
variants!(Action {
    1 Get, 2 Watch, 3 Set { value, lifetime, only, gets }, 4 Delete { only, gets },
    5 Expire { lifetime, only, gets }, 6 Edit(edit), 7 Append(bytes), 8 SetRange { offset, bytes },
    9 AddFloat(step), 10 SetNewField { name, value }, 11 AddToField { name, step },
    12 AddFloatToField { name, step }, 13 Pop { count, seed }, 14 Select(selection),
    15 Tidy { recounts },
    16 Score(scoring),
    17 Pick(picking),
});
