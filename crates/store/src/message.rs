//! What nodes send to each other. A packet is a version, the name of its sender, and messages.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use tidings_proto::wire::record::{Appended, Bytes, DecodeError, Decoded, Reader};
use tidings_proto::wire::record::{record, variants};

use crate::ballot::{Ballot, Motion, Order, Ordered, Pending, Pledge, Progress, Rank, Vote};
use crate::io::{Copies, Delegated, Done, Error, Level, Page, Refusal, Report};
use crate::key::{Database, Filter};
use crate::record::{Edit, Encoded, Intent, Shadow, Stamp, Value};
use crate::ring::{Ring, StoreId};
use crate::slot::{Partition, Position};
use crate::transaction::Transacted;

#[derive(Debug)]
pub(crate) enum Message {
    Call(Call),
    /// `epoch`, `fence`, `wall_ms` and `speed` are those of the node that answers.
    Reply {
        id: u64,
        epoch: u64,
        fence: Option<Fence>,
        result: Outcome,
        wall_ms: u64,
        speed: Appended<Speed>,
    },
    Ring(Arc<Ring>),
    /// A quorum has accepted this batch.
    Decided {
        partition: Partition,
        rank: Rank,
    },
}

#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) id: u64,
    pub(crate) to: StoreId,
    pub(crate) epoch: u64,
    /// For a question about one partition: the caller's fence. Its `promised` is that of the moment
    /// before the caller read or stamped what it sends.
    pub(crate) scope: Option<(Partition, Fence)>,
    pub(crate) question: Question,
    /// For a command: when the caller gives it up, by the clock of the node that is called.
    pub(crate) deadline_ms: Appended<u64>,
}

/// What a member says about its disk. See `node/speeds.rs`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Speed {
    pub(crate) commit_ms: u64,
    pub(crate) is_slow: bool,
}

/// How far the removal of tombstones has come in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Fence {
    /// This node stamps its writes later than this.
    pub(crate) promised: Mark,
    /// All members have promised this, so tombstones up to it may be gone.
    pub(crate) settled: Mark,
}

/// The time of a timestamp, and the epoch in which the members were asked to promise it.
///
/// The epoch counts first: a member that has left may have promised a time of which the others never
/// heard, and it must still fall behind their next one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Mark {
    pub(crate) epoch: u64,
    pub(crate) time: u64,
}

#[derive(Clone, Debug)]
pub(crate) enum Question {
    /// `known` is the digest of a record that the caller has.
    Read {
        key: Bytes,
        known: Option<u128>,
        wants_shadow: bool,
        /// Here and below: the caller accepts a stale answer. See `node/holding.rs`.
        is_weak: bool,
    },
    /// `is_repair` if it only passes on what was read.
    Write {
        key: Bytes,
        record: Encoded,
        is_repair: bool,
        intent: Appended<Intent>,
    },
    /// A write that leaves no hint if it fails, because the caller keeps the record until it is taken.
    Hand {
        key: Bytes,
        record: Encoded,
        /// The caller has been removed from the ring.
        is_late: bool,
    },
    /// Adds to the shadow of a key, or drops it.
    Shadow {
        key: Bytes,
        shadow: Option<Arc<Shadow>>,
    },
    /// An edit that an owner has to coordinate.
    Edit {
        key: Bytes,
        edit: Edit,
        level: Level,
    },
    Delegated(Arc<Delegated>),
    /// With `only`, just the records whose positions have these key hashes, which are sorted.
    Scan {
        span: Range<Position>,
        limit: usize,
        only: Option<Vec<u64>>,
        skips_pieces: bool,
        is_weak: bool,
        wanted: Appended<Wanted>,
    },
    /// The names of pieces, each with the digest of a copy that the caller has.
    Pieces {
        names: Vec<(Bytes, Option<u128>)>,
        is_weak: bool,
    },
    /// The sum of all partitions that this member and the receiver own.
    Total {
        with: StoreId,
    },
    Partitions(Vec<Partition>),
    Slots,
    /// A page of the walk through the Merkle trees of a span.
    Walk {
        span: Range<Position>,
        page: Bytes,
    },
    /// The caller has forgotten which writes the receiver has missed.
    Compare,
    Report,
    Count,
    /// The four rounds that remove tombstones; `upkeep/collect.rs` explains them.
    Check {
        pass: u64,
        dead: Vec<(Bytes, u128)>,
    },
    Promise {
        pass: u64,
        time: u64,
    },
    Settle {
        pass: u64,
        time: u64,
        /// Others may not have settled yet, so the owner must not vouch.
        is_early: bool,
    },
    Remove {
        pass: u64,
        dead: Vec<(Bytes, u128)>,
    },
    /// These five are asked only under a ring with ordering.
    Order(Arc<Order>),
    Vote {
        motion: Motion,
        insists: bool,
    },
    Pending,
    Ping,
    Confirm(Arc<Vec<Claim>>),
    /// The names of strays, each with its digest.
    Digests(Vec<(Bytes, u128)>),
}

/// Narrows a scan.
#[derive(Clone, Debug)]
pub(crate) enum Wanted {
    Records(Filter),
    Outlines(Filter),
}

/// A record without its value.
#[derive(Debug, PartialEq)]
pub(crate) struct Outline {
    pub(crate) name: Bytes,
    pub(crate) digest: u128,
    /// An empty value, or `None` for a tombstone.
    pub(crate) kind: Option<Value>,
    pub(crate) deadline_ms: Option<u64>,
}

impl Outline {
    pub(crate) fn of(name: Bytes, record: &Encoded) -> Outline {
        Outline {
            digest: record.digest(&name),
            name,
            kind: record.kind(),
            deadline_ms: record.deadline_ms(),
        }
    }
}

/// What the caller has under a key, and its fence for that partition.
#[derive(Debug)]
pub(crate) struct Claim {
    pub(crate) key: Bytes,
    pub(crate) digest: Option<u128>,
    pub(crate) fence: Fence,
    /// That of its pending batch. See [`Progress`].
    pub(crate) rank: Appended<Rank>,
}

impl Question {
    pub(crate) fn read_of(key: &Bytes) -> Question {
        Question::Read { key: key.clone(), known: None, wants_shadow: false, is_weak: true }
    }

    /// Whether it writes copies that a read has merged to more than any owner takes.
    pub(crate) fn exceeds_limit(&self) -> bool {
        matches!(self, Question::Write { record, .. } if record.exceeds_limit())
    }

    pub(crate) fn is_weak_read(&self) -> bool {
        match self {
            Question::Read { is_weak, .. }
            | Question::Scan { is_weak, .. }
            | Question::Pieces { is_weak, .. } => *is_weak,
            _ => false,
        }
    }
}

pub(crate) type Outcome = Result<Answer, Refusal>;

#[derive(Debug)]
pub(crate) enum Answer {
    Done,
    /// `record` is `None` also if it is the known one.
    Record {
        record: Option<Encoded>,
        is_known: bool,
        trust: Trust,
        wall_ms: u64,
        /// `None` unless the caller wants it.
        shadow: Option<Arc<Shadow>>,
        progress: Appended<Progress>,
    },
    /// The write is durable. `newest` is the latest timestamp that the owner had before.
    Held {
        newest: Stamp,
        trust: Trust,
    },
    Edited(Result<(i64, Copies), Error>),
    /// These four answer a delegated request.
    Ran(Done),
    Listed(Page),
    Failed(Error),
    UnknownLogin,
    /// All records of the span before `end`.
    Page {
        records: Vec<(Bytes, Encoded)>,
        end: Position,
        trust: Trust,
        wall_ms: u64,
        vouched: Mark,
        vouched_ms: u64,
        progress: Appended<Progress>,
    },
    /// The same for [`Wanted::Outlines`].
    Outlines {
        outlines: Vec<Outline>,
        end: Position,
        trust: Trust,
        wall_ms: u64,
        progress: Appended<Progress>,
    },
    /// For the first of the names, `record` and `is_known` as above.
    Pieces {
        found: Vec<(Option<Encoded>, bool)>,
        trust: Trust,
        progress: Appended<Progress>,
    },
    Sums {
        sums: Vec<u128>,
        trust: Trust,
    },
    Partitions(Vec<PartitionSum>),
    /// `None` if the span has too many records for a walk.
    Walked(Option<Bytes>),
    Report(Report),
    /// The keys of each partition, and those of them that are outside database 0.
    Counts {
        all: Vec<u64>,
        others: BTreeMap<(Partition, Database), u64>,
    },
    /// Whether the member has each of the records, and takes it to be dead.
    Checked {
        promised: u64,
        agreed: Vec<bool>,
    },
    Transacted(Transacted),
    Ordered(Ordered),
    Voted(Vote),
    /// The owner has promised this ballot.
    Outbid(Ballot),
    Pending(Option<Pending>),
    /// Whether the owner has the same as each claim, durably and with full trust.
    Confirmed {
        agreed: Vec<bool>,
        wall_ms: u64,
    },
    /// For each of the digests, whether the owner has exactly that record on its disk.
    Matched(Vec<bool>),
}

/// Whether an owner has all writes that it has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trust {
    Whole,
    /// Probably, but it has just started, and its disk may have been rolled back.
    Warming,
    Lacking,
}

#[derive(Debug)]
pub(crate) struct PartitionSum {
    pub(crate) sum: u128,
    pub(crate) fence: Fence,
    pub(crate) trust: Trust,
    /// These two are those of `Stored`.
    pub(crate) vouched: Mark,
    pub(crate) is_damaged: bool,
    pub(crate) pledge: Appended<Pledge>,
}

impl Answer {
    pub(crate) fn progress(&self) -> Option<Progress> {
        match self {
            Answer::Record { progress, .. }
            | Answer::Page { progress, .. }
            | Answer::Outlines { progress, .. }
            | Answer::Pieces { progress, .. } => progress.0,
            _ => None,
        }
    }
}

/// The name of the node that has sent a packet.
pub fn sender_of(packet: &[u8]) -> Option<&str> {
    open(packet).ok().map(|(sender, _)| sender)
}

pub(crate) fn begin(sender: &str) -> Vec<u8> {
    let mut packet = Vec::with_capacity(1024);
    packet.push(VERSION);
    tidings_proto::wire::codec::put_bytes(&mut packet, sender.as_bytes());
    packet
}

/// The sender of a packet, and its messages.
pub(crate) fn open(packet: &[u8]) -> Decoded<(&str, Reader<'_>)> {
    let mut from = Reader::new(packet);
    if from.u8("a packet")? != VERSION {
        return Err(DecodeError::Invalid("the version of a packet"));
    }
    Ok((from.text(NAME_BYTES_MAX, "a sender")?, from))
}

const VERSION: u8 = 1;
const NAME_BYTES_MAX: usize = 1024;

record!(Call { id, to, epoch, scope, question, deadline_ms });
record!(Claim { key, digest, fence, rank });
record!(Fence { promised, settled });
record!(Speed { commit_ms, is_slow });
record!(Mark { epoch, time });
record!(Outline { name, digest, kind, deadline_ms });
variants!(Wanted { 1 Records(filter), 2 Outlines(filter) });
record!(PartitionSum { sum, fence, trust, vouched, is_damaged, pledge });
variants!(Message {
    1 Call(call), 2 Reply { id, epoch, fence, result, wall_ms, speed }, 3 Ring(ring),
    4 Decided { partition, rank },
});
variants!(Trust { 1 Whole, 2 Warming, 3 Lacking });
variants!(Question {
    1 Read { key, known, wants_shadow, is_weak },
    2 Write { key, record, is_repair, intent },
    3 Edit { key, edit, level },
    4 Scan { span, limit, only, skips_pieces, is_weak, wanted },
    5 Total { with },
    6 Partitions(all),
    7 Slots,
    8 Walk { span, page },
    9 Compare,
    10 Report,
    11 Count,
    12 Check { pass, dead },
    13 Promise { pass, time },
    14 Settle { pass, time, is_early },
    15 Remove { pass, dead },
    16 Hand { key, record, is_late },
    17 Delegated(request),
    18 Shadow { key, shadow },
    19 Order(order), 20 Vote { motion, insists }, 21 Pending, 22 Ping, 23 Confirm(claims),
    24 Pieces { names, is_weak },
    25 Digests(records),
});
variants!(Answer {
    1 Done,
    2 Record { record, is_known, trust, wall_ms, shadow, progress },
    3 Held { newest, trust },
    4 Edited(result),
    5 Page { records, end, trust, wall_ms, vouched, vouched_ms, progress },
    6 Sums { sums, trust },
    7 Partitions(sums),
    8 Walked(page),
    9 Report(report),
    10 Counts { all, others },
    11 Checked { promised, agreed },
    12 Ran(done),
    13 Listed(page),
    14 Failed(error),
    15 UnknownLogin,
    16 Transacted(done), 17 Ordered(answer), 18 Voted(vote), 19 Outbid(ballot), 20 Pending(batch),
    21 Confirmed { agreed, wall_ms },
    22 Pieces { found, trust, progress },
    23 Outlines { outlines, end, trust, wall_ms, progress },
    24 Matched(matches),
});
