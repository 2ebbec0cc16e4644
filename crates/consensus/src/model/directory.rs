//! What identifies a log and its voters, and what gossip spreads about them.

use std::fmt;

use tidings_proto::wire::record::{Bytes, Decoded, Reader, Wire, record};

/// Drawn when a log is founded. Every message carries it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogId(pub u64);

/// Identifies the file of a voter, not its node: a wiped or copied file gets a new one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VoterId(pub u64);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    /// The name of its member, by which gossip finds its address.
    pub name: String,
    pub id: VoterId,
}

/// The record that a voter accepts before it takes part in a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founding {
    pub log: LogId,
    /// Added to every position in the log: the time of the founding in microseconds since 1970.
    pub base: u64,
    /// The first voters, in the order of their names.
    pub voters: Vec<Voter>,
    /// The logs that this one replaces after recoveries, the latest last.
    pub predecessors: Vec<LogId>,
    /// Their strong prefixes. These stay strong while a recovery has not yet added them to this log.
    pub inherited: Vec<Bytes>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prefix {
    /// Empty for all keys, which users write as `/`.
    pub bytes: Bytes,
    /// Until it opens, a prefix is *closing*: nobody can write under it.
    pub open: bool,
}

/// What every node knows about the log. The leader publishes it by gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Directory {
    pub founding: Founding,
    /// The position in the log of the last change to this record. The higher one wins.
    pub position: u64,
    pub voters: Vec<Voter>,
    pub prefixes: Vec<Prefix>,
}

macro_rules! hexadecimal_id {
    ($name:ident) => {
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:016x}", self.0)
            }
        }

        impl Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                self.0.to_le_bytes().put(out);
            }

            fn read(from: &mut Reader<'_>) -> Decoded<$name> {
                from.u64(stringify!($name)).map($name)
            }
        }
    };
}

hexadecimal_id!(LogId);
hexadecimal_id!(VoterId);
record!(Voter { name, id });
record!(Founding { log, base, voters, predecessors, inherited });
record!(Prefix { bytes, open });
record!(Directory { founding, position, voters, prefixes });
