//! Why a command has failed, and why a member has not answered.

use std::sync::Arc;

use tidings_proto::wire::record::{
    Appended, DecodeError, Decoded, Reader, Wire, nested, put_nested, record, variants,
};

use crate::record::EditError;

/// The Redis port takes this promise back if an earlier part of a command has run.
pub const UNCHANGED: &str = ", and nothing was changed";

/// Only after `Unknown` may something have changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "the store has no layout yet: run `tidings ring commit` once its members run with --store"
    )]
    NoRing,
    #[error("no quorum{UNCHANGED}: {}", listed(.0))]
    NoQuorum(Vec<Silent>),
    #[error("no quorum, so the write may or may not take effect: {}", listed(.0))]
    Unknown(Vec<Silent>),
    #[error("{0}; try again")]
    Busy(Overload),
    /// The request is beyond a limit, or does not fit the ring.
    #[error("{0}")]
    Invalid(String),
    #[error(transparent)]
    Edit(#[from] EditError),
    /// Only a delegated request fails with this.
    #[error("{0}")]
    Denied(String),
    #[error("the store waits for the upgrade of its ring: `tidings status` names the remedy")]
    OrderingOff,
    #[error("conditions and transactions need strict majorities: this level is sloppy or weaker")]
    WeakLevel,
    /// Only the driver fails with this, for a command that has not begun. No node sends it.
    #[error("the node has stopped")]
    Stopped,
}

impl Error {
    /// Whether nothing has changed because disks take no commits. Reads outside the order still work.
    pub fn is_due_to_disks(&self) -> bool {
        matches!(self, Error::NoQuorum(owners) if owners.iter().any(|it| it.why == Refusal::Disk))
    }
}

/// What was too busy for a request. The numbers are those on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Overload {
    /// Another release has named no cause, or one that this release does not know.
    #[error("the store is too busy for this request")]
    Unnamed = 0,
    #[error("this node coordinates too many requests")]
    Requests = 1,
    #[error("too many requests wait for this key")]
    Key = 2,
    #[error("too many commands wait at the leader of the key's partition")]
    Leader = 3,
    #[error("large or busy keys have delayed the leader of the key's partition")]
    Batches = 4,
    #[error("other clients keep changing this large value: read it in parts, with HSCAN or SSCAN")]
    Replacements = 5,
}

/// A member that has not answered, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silent {
    pub name: Arc<str>,
    pub why: Refusal,
}

/// Why a call to a member has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("does not answer")]
    Silent,
    #[error("has another store than the layout names, so its disk was wiped")]
    Stranger,
    #[error("is at another step of a change of the ring")]
    Epoch,
    #[error("has removed tombstones since the request began")]
    Fenced,
    #[error("cannot use its disk")]
    Disk,
    #[error("has too many requests waiting for its disk")]
    Busy,
    #[error("is still loading or repairing its data")]
    Unready,
    #[error("cannot accept the request")]
    Invalid,
    #[error("has a nearly full disk, and takes only deletes")]
    Full,
}

fn listed(members: &[Silent]) -> String {
    if members.is_empty() {
        return "the time ran out before this node could ask the owners".to_owned();
    }
    let each: Vec<_> = members.iter().map(|it| format!("{} {}", it.name, it.why)).collect();
    each.join("; ")
}

record!(Silent { name, why });
variants!(Error {
    1 NoRing, 2 NoQuorum(silent), 3 Unknown(silent), 4 Busy(cause), 5 Invalid(text),
    6 Edit(error), 7 Denied(text), 8 OrderingOff, 9 WeakLevel, 10 Stopped,
});

/// An unknown number is read as `Unnamed`, so a later release can add causes.
impl Wire for Overload {
    fn put(&self, out: &mut Vec<u8>) {
        (*self as u64).put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Overload> {
        use Overload::{Batches, Key, Leader, Replacements, Requests, Unnamed};
        let Appended(number) = Appended::<u64>::read(from)?;
        let mut known = [Requests, Key, Leader, Batches, Replacements].into_iter();
        Ok(known.find(|&cause| Some(cause as u64) == number).unwrap_or(Unnamed))
    }
}

/// A variant, as `variants!` writes it. `Full` is `Disk` with a flag.
impl Wire for Refusal {
    fn put(&self, out: &mut Vec<u8>) {
        let is_full = *self == Refusal::Full;
        let known = if is_full { Refusal::Disk } else { *self };
        out.push(1 + REFUSALS.iter().take_while(|&&it| it != known).count() as u8);
        put_nested(out, |out| Appended(is_full.then_some(true)).put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Refusal> {
        let place = usize::from(from.u8("Refusal")?).wrapping_sub(1);
        let mut fields = nested(from, "Refusal")?;
        match REFUSALS.get(place).ok_or(DecodeError::Invalid("Refusal"))? {
            Refusal::Disk if Appended::read(&mut fields)?.0 == Some(true) => Ok(Refusal::Full),
            known => Ok(*known),
        }
    }
}

/// In the order of their numbers, from 1.
const REFUSALS: [Refusal; 8] = {
    use Refusal::{Busy, Disk, Epoch, Fenced, Invalid, Silent, Stranger, Unready};
    [Silent, Stranger, Epoch, Fenced, Disk, Busy, Unready, Invalid]
};

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    enum EarlierError {
        Busy,
    }
    variants!(EarlierError { 4 Busy });

    #[test]
    fn earlier_and_later_releases_understand_that_a_node_is_busy() {
        use Overload::{Batches, Key, Leader, Replacements, Requests, Unnamed};
        for error in [Unnamed, Requests, Key, Leader, Batches, Replacements].map(Error::Busy) {
            assert_eq!(EarlierError::decode(&error.encode()).unwrap(), EarlierError::Busy);
            assert_eq!(Error::decode(&error.encode()).unwrap(), error);
        }
        for foreign in [EarlierError::Busy.encode(), vec![4, 1, 99]] {
            assert_eq!(Error::decode(&foreign).unwrap(), Error::Busy(Unnamed));
        }
    }
}
