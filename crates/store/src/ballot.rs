//! What nodes send to each other, and keep, in order to put commands into one order.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::wire::record::{
    Appended, Bytes, DecodeError, Decoded, Reader, Wire, nested, record, variants,
};

use crate::abridged::Abridged;
use crate::access::Login;
use crate::io::{Error, Silent};
use crate::message::{Mark, Trust};
use crate::receipts::{CommandId, Receipts};
use crate::record::{Encoded, Intent};
use crate::ring::StoreId;
use crate::slot::Partition;
use crate::transaction::{Transacted, Transaction};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ballot {
    pub(crate) epoch: u64,
    pub(crate) counter: u64,
    /// A leader whose disk went back may use a counter again.
    pub(crate) random: u64,
    pub(crate) leader: StoreId,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    pub(crate) ballot: Ballot,
    pub(crate) number: u64,
}

/// What an owner has on its disk for a partition. Both only rise.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pledge {
    pub(crate) promised: Ballot,
    /// That of its pending batch.
    pub(crate) rank: Rank,
}

/// How far an owner had followed the order when it answered a read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Progress {
    /// That of its pending batch.
    pub(crate) rank: Rank,
    /// It may have dropped a batch below this rank without writing it, because a quorum had by then.
    pub(crate) gap: Rank,
}

/// The effects of some commands, and the receipts of all that may still be sent again.
#[derive(Clone, Default)]
pub(crate) struct Batch {
    pub(crate) changes: Arc<Vec<Change>>,
    pub(crate) receipts: Receipts,
    /// What its leader had promised before it read the keys.
    pub(crate) promised: Mark,
    /// Elements have moved out of a head, so no reader may find it before a quorum has the pieces.
    pub(crate) has_moved: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Change {
    pub(crate) key: Bytes,
    pub(crate) record: Encoded,
    /// `None` if no client has changed the record.
    pub(crate) intent: Option<Intent>,
    /// `false` if it may be from a snapshot. See `node/fresh.rs`.
    pub(crate) is_fresh: bool,
    /// Present if its leader has read from an owner with shadows, and so after their blind write.
    pub(crate) follows_shadows: Appended<bool>,
}

#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) rank: Rank,
    /// Only a new leader decodes it.
    pub(crate) batch: Bytes,
}

/// What a leader asks of the owners.
#[derive(Clone, Debug)]
pub(crate) enum Motion {
    Prepare(Ballot),
    /// Each key comes with the digest of the leader's record.
    Read {
        ballot: Ballot,
        keys: Arc<Vec<(Bytes, Option<u128>)>>,
        /// The last batch, if the leader does not know yet that a quorum has written it.
        decided: Appended<Rank>,
    },
    Accept(Pending),
    AcceptAbridged(Abridged),
    Write {
        changes: Arc<Vec<Change>>,
        /// Present if these are all changes of that batch.
        finishes: Appended<Rank>,
    },
}

#[derive(Debug)]
pub(crate) struct Vote {
    pub(crate) trust: Trust,
    pub(crate) is_full: bool,
    pub(crate) wall_ms: u64,
    /// The time of the mark for which the owner vouches.
    pub(crate) vouched: u64,
    /// For `Prepare`.
    pub(crate) pending: Option<Pending>,
    /// For `Read`: the records that differ from the leader's, by the places of their keys.
    pub(crate) differences: Vec<(usize, Option<Encoded>)>,
    /// For `Read`: the records of the decided batch are on its disk.
    pub(crate) has_written: bool,
    pub(crate) has_shadows: bool,
}

/// One send of a command to the owner that is to lead it.
#[derive(Clone, Debug)]
pub(crate) struct Order {
    pub(crate) partition: Partition,
    pub(crate) transaction: Arc<Transaction>,
    pub(crate) login: Option<Login>,
    pub(crate) id: CommandId,
    /// The sender has ended all its commands in this partition with lower numbers.
    pub(crate) first_open: u64,
    /// An earlier send may run too.
    pub(crate) is_repeated: bool,
    /// It needs a new batch even if nothing changes.
    pub(crate) is_barrier: bool,
    /// The sender divides this edit if it is refused as too wide.
    pub(crate) is_divisible: bool,
    /// The latest ballot of which the sender knows. If its leader is not asked, it is of no use.
    pub(crate) known: Ballot,
    /// When the command began, by the clock of its sender.
    pub(crate) wall_ms: u64,
    pub(crate) time_left: Duration,
}

/// What has become of one send.
#[derive(Clone, Debug)]
pub(crate) enum Ordered {
    Ran {
        known: Ballot,
        done: Transacted,
    },
    /// If nobody is to blame, the leader of `known` should be asked, and otherwise the next owner.
    Declined {
        known: Ballot,
        silent: Vec<Silent>,
        may_have_run: bool,
    },
    /// The receipts cannot tell what earlier sends did. A first send would run with this date.
    Redate {
        date_ms: u64,
    },
    /// This send has changed nothing, and another would fail too.
    Failed(Error),
}

/// The names and records in the note of a pending batch, for tests that look at disks.
#[cfg(feature = "_trials")]
pub fn pending_records(note: &[u8]) -> Decoded<Vec<(Bytes, Bytes)>> {
    let batch = Batch::decode(&Pending::decode(note)?.batch)?;
    let changes = batch.changes.iter();
    Ok(changes.map(|change| (change.key.clone(), change.record.bytes().clone())).collect())
}

/// The rank in the note of a pending batch, for the same tests.
#[cfg(feature = "_trials")]
pub fn pending_rank(note: &[u8]) -> Decoded<impl Ord + use<>> {
    Ok(Pending::decode(note)?.rank)
}

impl Progress {
    /// That of two answers together.
    pub(crate) fn with(self, other: Progress) -> Progress {
        Progress { rank: self.rank.min(other.rank), gap: self.gap.max(other.gap) }
    }

    /// B14: one owner may have answered before it wrote a batch, and another after it dropped it.
    pub(crate) fn may_hide_batch(self) -> bool {
        self.rank < self.gap
    }
}

impl Change {
    pub(crate) fn is_blind(&self) -> bool {
        self.intent.as_ref().is_some_and(|intent| intent.is_blind)
    }

    /// It then begins no shadow, but still changes one that exists.
    pub(crate) fn spare_shadow(&mut self) {
        if let Some(intent) = &mut self.intent {
            intent.is_blind = false;
        }
    }
}

impl Motion {
    /// A write has none, because anybody may write a decided batch.
    pub(crate) fn ballot(&self) -> Option<Ballot> {
        match self {
            Motion::Prepare(ballot) | Motion::Read { ballot, .. } => Some(*ballot),
            Motion::Accept(pending) => Some(pending.rank.ballot),
            Motion::AcceptAbridged(abridged) => Some(abridged.rank.ballot),
            Motion::Write { .. } => None,
        }
    }
}

impl Ordered {
    /// Sends the command on to the leader of this ballot.
    pub(crate) fn redirect(known: Ballot, may_have_run: bool) -> Ordered {
        Ordered::Declined { known, silent: Vec::new(), may_have_run }
    }
}

impl Batch {
    /// The changes, and what the leader had promised. Only a leader needs the receipts.
    pub(crate) fn decode_changes(bytes: &[u8]) -> Decoded<(Arc<Vec<Change>>, Mark)> {
        let from = &mut Reader::new(bytes);
        check_version(from)?;

        let changes = Wire::read(from)?;
        nested(from, "the receipts")?;
        Ok((changes, Mark::read(from)?))
    }

    /// The keys of the changes. Their records, which may be long, are skipped.
    pub(crate) fn decode_keys(bytes: &[u8]) -> Decoded<Vec<Bytes>> {
        struct Changed {
            key: Bytes,
        }
        record!(Changed { key });

        let from = &mut Reader::new(bytes);
        check_version(from)?;
        Ok(Vec::<Changed>::read(from)?.into_iter().map(|change| change.key).collect())
    }
}

impl Wire for Batch {
    fn put(&self, out: &mut Vec<u8>) {
        out.reserve(256);
        out.push(VERSION);
        self.changes.put(out);
        self.receipts.put(out);
        self.promised.put(out);
        self.has_moved.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Batch> {
        check_version(from)?;
        Ok(Batch {
            changes: Wire::read(from)?,
            receipts: Wire::read(from)?,
            promised: Wire::read(from)?,
            has_moved: Wire::read(from)?,
        })
    }
}

fn check_version(batch: &mut Reader<'_>) -> Decoded<()> {
    match batch.u8("a batch")? {
        VERSION => Ok(()),
        _ => Err(DecodeError::Invalid("the version of a batch")),
    }
}

const VERSION: u8 = 1;

record!(Ballot { epoch, counter, random, leader });
record!(Rank { ballot, number });
record!(Pledge { promised, rank });
record!(Change { key, record, intent, is_fresh, follows_shadows });
record!(Pending { rank, batch });
record!(Vote { trust, is_full, wall_ms, vouched, pending, differences, has_written, has_shadows });
record!(Progress { rank, gap });
record!(Order {
    partition,
    transaction,
    login,
    id,
    first_open,
    is_repeated,
    is_barrier,
    is_divisible,
    known,
    wall_ms,
    time_left
});
variants!(Motion {
    1 Prepare(ballot), 2 Read { ballot, keys, decided }, 3 Accept(pending),
    4 Write { changes, finishes }, 5 AcceptAbridged(abridged),
});
variants!(Ordered {
    1 Ran { known, done }, 2 Declined { known, silent, may_have_run }, 3 Redate { date_ms },
    4 Failed(error),
});
