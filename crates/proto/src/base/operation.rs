//! The kinds of values that merge, and the operations on each.

use super::context::Context;

/// The kind of a mergeable value (a CRDT).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Kind {
    /// Keeps every concurrent write as a sibling (dotted version vectors, Preguiça et al. 2012).
    Register,
    /// Adds up the increments and decrements of all writers.
    Counter,
    /// An addition wins over a concurrent removal.
    Set,
    /// Enabling wins over a concurrent disabling.
    Flag,
    /// The largest number ever offered.
    Max,
    /// The smallest number ever offered.
    Min,
    /// Named fields, each of any other kind. An update wins over a concurrent removal.
    Map,
}

impl Kind {
    #[doc(hidden)]
    pub const ALL: [Kind; 7] =
        [Kind::Register, Kind::Counter, Kind::Set, Kind::Flag, Kind::Max, Kind::Min, Kind::Map];

    /// The name in lower case, as the agent shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Register => "register",
            Kind::Counter => "counter",
            Kind::Set => "set",
            Kind::Flag => "flag",
            Kind::Max => "max",
            Kind::Min => "min",
            Kind::Map => "map",
        }
    }

    #[doc(hidden)]
    pub fn code(self) -> u8 {
        Kind::ALL.iter().position(|&k| k == self).expect("all kinds are listed") as u8
    }

    #[doc(hidden)]
    pub fn from_code(code: u8) -> Option<Kind> {
        Kind::ALL.get(usize::from(code)).copied()
    }

    /// The inverse of [`as_str`](Self::as_str).
    pub fn parse(text: &str) -> Option<Kind> {
        Kind::ALL.into_iter().find(|kind| kind.as_str() == text)
    }
}

impl std::fmt::Display for Kind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

/// An operation that a user applies to a value.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum Operation {
    /// Replaces the siblings that `read` covers; `None` replaces all known ones.
    Assign {
        /// The new value of the register.
        value: Vec<u8>,
        /// The context of the value that the writer has read.
        read: Option<Context>,
    },
    /// Adds to a counter; a negative number subtracts.
    Add(i64),
    /// Adds an element to a set.
    Insert(Vec<u8>),
    /// Removes an element from a set.
    Remove(Vec<u8>),
    /// Turns a flag on.
    Enable,
    /// Turns a flag off.
    Disable,
    /// Offers a number to a `Max` or `Min`.
    Offer(i64),
    /// Applies an operation to a field of a map.
    Field {
        /// The name of the field.
        name: Vec<u8>,
        /// The kind of its value.
        kind: Kind,
        /// What to do with its value.
        operation: Box<Operation>,
    },
    /// Removes a field from a map.
    RemoveField {
        /// The name of the field.
        name: Vec<u8>,
        /// The kind of its value.
        kind: Kind,
    },
    /// Removes everything that this node sees in the value. Concurrent additions stay.
    Clear,
    /// An operation of a restore. It may exceed the limit of a value, as concurrent writes did
    /// before the backup.
    #[doc(hidden)]
    Restore(Box<Operation>),
}

/// Why an operation was refused. The value has not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[cfg_attr(not(feature = "_exhaustive"), non_exhaustive)]
pub enum OperationError {
    /// The key holds another kind of value.
    Kind {
        /// The kind of value that it holds.
        holds: Kind,
    },
    /// This writer's sum would exceed 64 bits.
    Overflow,
    /// A name or value exceeds its limit.
    Length,
    /// A map cannot contain a map.
    Nested,
}
