//! The interface of the store: its inputs, outputs, commands and their results.
//!
//! The driver passes any number of inputs to `Store::handle`, takes `Store::outputs`, and passes
//! [`Input::Tick`] at `Store::next_deadline`. More inputs for each call of `outputs` make fewer and
//! larger packets and commits.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::wire::record::{
    Appended, Bytes, DecodeError, Decoded, Reader, Wire, nested, put_nested,
};
use tidings_proto::wire::record::{record, variants};

use crate::access::Login;
use crate::key::{Database, Filter, Key, KeyCounts};
use crate::record::{Edit, EditError, Excerpt, Record, Selection, Value};
use crate::ring::{Member, Ring, StoreId};
use crate::slot::{Partition, Position};
use crate::transaction::{Transacted, Transaction, Yield};

/// The keys on the disk that the store shares with the code that keeps its files.
pub mod notes {
    use super::{Partition, Wire, record};

    /// The format and the id. They never change, so a copy of them can replace damaged ones.
    pub const IDENTITY: [[u8; 4]; 2] = [[0xFF, b'f', 0, 0], [0xFF, b'i', 0, 0]];
    /// How the keys of pending batches begin. Each batch writes one, and only a new leader reads it.
    pub const PENDING: [u8; 2] = [0xFF, b'w'];
    /// Whoever salvages damaged files adds this key, with a text that names the file and the damage.
    /// Any other key may then be missing or have an earlier value, but none has a false one.
    pub const DAMAGE_FOUND: [u8; 4] = [0xFF, b'd', 0, 0];
    /// The store turns [`DAMAGE_FOUND`] into this at its start. The commit that deletes it says that
    /// all partitions are repaired, so the damaged files are not needed any more. After a forced
    /// repair it stays, with an empty text.
    pub const DAMAGE_UNDER_REPAIR: [u8; 4] = [0xFF, b'e', 0, 0];
    /// While this key exists, the ledger and the index agree with the records. The files hide it
    /// after a commit of a release that does not keep those.
    pub const TOTALS: [u8; 4] = [0xFF, b't', 0, 0];
    /// How the keys of the stored sums begin. Only a start reads them.
    pub const LEDGER: [u8; 2] = [0xFF, b'x'];
    /// How the entries of the index of deadlines and tombstones begin. No note comes after them.
    pub const INDEX: [u8; 2] = [0xFF, b'y'];
    pub const INDEX_END: [u8; 2] = [0xFF, b'z'];

    /// The value of [`TOTALS`].
    pub(crate) struct Totals {
        /// Also of the ledger and the index. With another one, both are built anew.
        pub(crate) version: u64,
        pub(crate) ring_id: u64,
        /// Where the sweep goes on after a start.
        pub(crate) swept: Partition,
        /// About how many keys the records and the index have, and their bytes with the values.
        pub(crate) entries: u64,
        pub(crate) bytes: u64,
    }

    impl Totals {
        pub(crate) const VERSION: u64 = 1;

        pub(crate) fn parse(bytes: &[u8]) -> Option<Totals> {
            Totals::decode(bytes).ok().filter(|totals| totals.version == Totals::VERSION)
        }
    }

    record!(Totals { version, ring_id, swept, entries, bytes });
}

/// Reads what [`Output::Persist`] has written. A commit that has not ended may be visible or not.
pub trait Disk: Send {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>>;
    /// Visits the value of each key, with its place in the list. It may leave out cold keys.
    fn get_all(&mut self, keys: &[&[u8]], visit: &mut Visitor<'_>) -> io::Result<()> {
        for (place, key) in keys.iter().enumerate() {
            visit(place, self.get(key)?.as_deref());
        }
        Ok(())
    }
    /// Visits the keys from `start` to before `end` in order, until `visit` returns false.
    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()>;
    /// Whether the files are a copy, which may lack later commits. The next commit ends that.
    fn is_copy(&self) -> bool {
        false
    }
    /// What the store should have fetched before it reads it.
    fn cold(&self) -> Cold {
        Cold::Nothing
    }
    fn is_in_memory(&mut self, _key: &[u8]) -> bool {
        true
    }
    /// If a fetched page has this place, the memory has all keys from it to before the result.
    fn fetched_until(&self, _start: &[u8]) -> Option<Bytes> {
        None
    }
}

/// Which reads may wait long for the disk, unless the memory has their keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cold {
    Nothing,
    Pages,
    PagesAndKeys,
}

/// What the store is about to read. No result depends on whether it then is in memory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fetch {
    Key(Bytes),
    /// The start of a range: up to one key beyond so many keys or bytes, or beyond that time.
    Page {
        start: Bytes,
        end: Bytes,
        keys: usize,
        bytes: usize,
        patience: Duration,
    },
}

pub type Visitor<'a> = dyn FnMut(usize, Option<&[u8]>) + 'a;

#[derive(Debug)]
pub enum Input<'a> {
    Tick,
    /// What another node has sent. Packets may be lost, delayed or reordered, but not duplicated.
    Packet(&'a [u8]),
    /// The same from a node that may not do everything.
    Restricted(&'a [u8], Rights),
    /// Whether other nodes take rings from this one. They do until this says otherwise.
    SpreadsRings(bool),
    /// Packets to or from this node were lost, because its connection has broken or cannot be opened.
    Broken {
        peer: &'a str,
    },
    /// A slow packet of this node has made progress. The driver says so a few times a second.
    Arriving {
        peer: &'a str,
    },
    /// What gossip knows about a node. Until then, the store takes it to be alive.
    Peer {
        name: &'a str,
        is_alive: bool,
        rtt: Option<Duration>,
    },
    /// A ring that the Raft log has decided. An earlier one is ignored.
    Ring(Arc<Ring>),
    /// The end of the last [`Output::Persist`]. After an error, the same changes come again.
    Persisted(Result<(), String>),
    /// The end of one fetch of an [`Output::Fetch`], also if it has failed.
    Fetched(Fetch),
    /// The space on the disk, whenever the driver has measured it.
    Room(Room),
    /// For a store without a disk: this node has files, but cannot use them now, for this reason.
    NoFiles(String),
    /// The driver chooses `id`.
    Command {
        id: u64,
        command: Command,
    },
}

/// The space on the disk of a store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Room {
    /// What the files of the store take.
    pub disk_bytes: u64,
    /// What is left on their file system.
    pub free_bytes: u64,
    /// The rest is needed to delete and to compact, so the store refuses additions.
    pub is_low: bool,
}

/// What a node may do besides coordinating the requests of clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rights {
    /// It can be an owner or stand in for one, and its fences count.
    pub replicates: bool,
    pub spreads_rings: bool,
}

impl Rights {
    pub const ALL: Rights = Rights { replicates: true, spreads_rings: true };
}

#[derive(Debug)]
pub enum Output {
    Send {
        to: Arc<str>,
        packet: Vec<u8>,
    },
    /// Write all changes durably and atomically; `None` deletes. The next one follows only after
    /// [`Input::Persisted`].
    Persist(Vec<(Bytes, Option<Bytes>)>),
    /// Bring these into memory, side by side. Only a [`Disk`] that is [`Cold`] gets any.
    Fetch(Vec<Fetch>),
    /// Each command gets one, within `Config::timeout`. An edit that has to be divided has that time
    /// for each part.
    Reply {
        id: u64,
        result: Result<Reply, Error>,
    },
    /// This id is on the disk, so a layout may name it.
    Opened(StoreId),
    /// This node now follows this ring.
    Adopted(Arc<Ring>),
    /// Have the Raft log decide this ring, unless it has one of this epoch or a later one. Then pass
    /// the log's ring to every node. The store proposes again as long as that has not happened.
    Propose(Arc<Ring>),
    Trouble(Trouble),
}

#[derive(Clone, Debug, PartialEq)]
pub enum Command {
    /// Gets [`Reply::Done`].
    Key { key: Key, operation: Operation, level: Level },
    /// Gets [`Reply::Transacted`].
    Transact(Arc<Transaction>),
    /// Gets [`Reply::Glanced`]. It asks no other node and checks no login, so a client may learn
    /// of the result only after a transaction has passed with its revisions as guards.
    Glance(Vec<Key>),
    /// Gets [`Reply::Page`] with about `limit` keys from this position on, all of one partition.
    Scan { from: Position, limit: usize, level: Level },
    /// The same, but a value shows only its kind.
    Names { from: Position, limit: usize, level: Level, filter: Filter },
    /// Gets [`Reply::Count`].
    Count,
    /// Gets [`Reply::Survey`].
    Survey,
    /// Gets [`Reply::Conflicts`] with some of those that this node knows, from this position on.
    Conflicts { from: Position },
    /// Ends the conflict of a key, which keeps its present value. Gets [`Reply::Dismissed`].
    Dismiss { key: Bytes },
    /// The node is about to stop. Gets [`Reply::Drained`] once that fails no request of another node.
    Drain,
    /// Gets the reply of the command that it was made from.
    Delegated(Arc<Delegated>),
}

/// A request that a member of the ring checks and coordinates.
#[derive(Debug, PartialEq)]
pub struct Delegated {
    pub(crate) login: Login,
    pub(crate) work: Work,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Work {
    Transact(Arc<Transaction>),
    Key { key: Key, operation: Operation, level: Level },
    Scan { from: Position, limit: usize, level: Level, names: Appended<Filter> },
}

impl Command {
    /// Delegates the command if it reaches keys.
    pub fn with_login(self, login: Login) -> Command {
        let work = match self {
            Command::Transact(transaction) => Work::Transact(transaction),
            Command::Key { key, operation, level } => Work::Key { key, operation, level },
            Command::Scan { from, limit, level } => {
                Work::Scan { from, limit, level, names: Appended(None) }
            }
            Command::Names { from, limit, level, filter } => {
                Work::Scan { from, limit, level, names: filter.into() }
            }
            Command::Glance(_)
            | Command::Count
            | Command::Survey
            | Command::Conflicts { .. }
            | Command::Dismiss { .. }
            | Command::Drain
            | Command::Delegated(_) => return self,
        };
        Command::Delegated(Arc::new(Delegated { login, work }))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum Operation {
    /// Of a split set or hash, it yields only [`Selection::Kind`].
    Get,
    Select(Selection),
    /// Replaces the value. It reads first only for [`Lifetime::Unchanged`].
    Set {
        value: Value,
        lifetime: Lifetime,
    },
    /// Yields 1 if the key had a value.
    Delete,
    /// Yields 1 if the key has a value, but 0 if it was to stay and had no deadline. A deadline that
    /// has passed deletes the key.
    Expire(Lifetime),
    Edit(Edit),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lifetime {
    Unlimited,
    Unchanged,
    For { ms: u64 },
    Until { wall_ms: u64 },
}

impl Operation {
    pub fn writes(&self) -> bool {
        !matches!(self, Operation::Get | Operation::Select(_))
    }
}

impl Lifetime {
    pub(crate) fn deadline_ms(self, wall_ms: u64) -> Option<u64> {
        match self {
            Lifetime::Unlimited | Lifetime::Unchanged => None,
            Lifetime::For { ms } => Some(wall_ms.saturating_add(ms)),
            Lifetime::Until { wall_ms } => Some(wall_ms),
        }
    }
}

/// How many owners a request needs. The default is a strict majority.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Level {
    pub read: Option<usize>,
    pub write: Option<usize>,
    /// Other members stand in for silent owners, and one answer is enough if there are no more.
    pub is_sloppy: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Done(Done),
    Transacted(Transacted),
    /// What `Action::Get` yields on this node's copies, which may be stale. `None` unless the node
    /// owns all keys, and their values are small.
    Glanced(Option<Vec<Yield>>),
    Page(Page),
    /// The keys, as one owner of each partition counts them. It includes expired keys until they
    /// become tombstones.
    Count(Box<KeyCounts>),
    Survey(Survey),
    /// `next` is [`Position::END`] after the last one.
    Conflicts {
        conflicts: Vec<Conflict>,
        next: Position,
    },
    Dismissed,
    Drained,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Page {
    /// Of all databases, as [`Operation::Get`] yields them.
    pub entries: Vec<(Key, Entry)>,
    /// Keys whose delete only some of the asked owners have, so that others may still show a value.
    pub doubtful: Vec<Key>,
    /// The databases of the keys that are left out, because the login may not read them.
    pub withheld: Vec<Database>,
    /// [`Position::END`] after the last partition.
    pub next: Position,
}

/// A key whose acknowledged writes have lost to a record that may be older than they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Its [name](Key::name), which [`Command::Dismiss`] takes too.
    pub key: Bytes,
    pub acknowledged: Version,
    pub present: Version,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    /// `None` if the key is deleted or has expired.
    pub entry: Option<Entry>,
    /// The time of its last timestamp; 0 if there is no record.
    pub stamp_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Done {
    /// What the operation has read; `None` also for a blind `Set`, an `Edit`, and all that is
    /// ordered.
    pub entry: Option<Entry>,
    /// What the operation yields, or 0.
    pub number: i64,
    pub copies: Copies,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub value: Value,
    pub deadline_ms: Option<u64>,
    /// The time until the deadline, by the slowest clock among the nodes that were asked.
    pub left_ms: Option<u64>,
    /// Present if `value` is only a part of a split set or hash.
    pub excerpt: Option<Arc<Excerpt>>,
}

impl Entry {
    pub(crate) fn of(record: &Record, wall_ms: u64) -> Option<Entry> {
        Entry::selected(record, &Selection::Kind, record, wall_ms)
    }

    /// As `Record::select`.
    pub(crate) fn selected(
        record: &Record,
        selection: &Selection,
        closed: &Record,
        wall_ms: u64,
    ) -> Option<Entry> {
        let (value, excerpt) = record.select(selection, closed)?;
        let (deadline_ms, excerpt) = (record.deadline_ms(), excerpt.map(Arc::new));
        let left_ms = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(wall_ms));
        (!record.has_expired(wall_ms)).then_some(Entry { value, deadline_ms, left_ms, excerpt })
    }
}

/// Who has answered a read, or has a write on disk, when the reply is given.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    pub epoch: u64,
    pub owners: usize,
    /// Members that stood in for owners.
    pub hints: usize,
}

/// Only after `Unknown` may something have changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "the store has no layout yet: start agents with --store, and run `tidings ring commit`"
    )]
    NoRing,
    #[error("no quorum, and nothing was changed: {}", listed(.0))]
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
    /// Only a delegated request fails with this, so no earlier release has to read it.
    #[error("{0}")]
    Denied(String),
    /// Only transactions fail with these two.
    #[error(
        "this store has conditions and transactions only after `tidings ring commit --ordering`"
    )]
    OrderingOff,
    #[error("conditions and transactions need strict majorities: this level is sloppy or weaker")]
    WeakLevel,
    /// Only the driver fails with this, for a command that has not begun. No node sends it.
    #[error("the node has stopped")]
    Stopped,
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
    #[error("other clients keep replacing the value while it is read")]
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

#[derive(Clone, Debug, PartialEq)]
pub struct Survey {
    pub ring: Arc<Ring>,
    /// In the order of `Ring::members`.
    pub members: Vec<(Member, Result<Report, Refusal>)>,
}

/// The state of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    pub epoch: u64,
    /// False while it has to compute its sums from its disk. The counts of records grow until then.
    pub is_loaded: bool,
    /// False until it has compared sums with the other owners after its start.
    pub is_warm: bool,
    /// Partitions that it still has to copy, for a move or after a loss.
    pub to_copy: usize,
    /// Records with a value, and without one, in the partitions that it owns.
    pub keys: u64,
    pub tombstones: u64,
    /// Records that it holds for their owners: of sloppy writes, or of partitions that have moved.
    pub strays: u64,
    /// Keys that it remembers for members that have missed a write.
    pub hints: usize,
    /// Of keys and records, before compression.
    pub bytes: u64,
    pub condition: Appended<Condition>,
}

/// What keeps a node from serving, or soon may.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    pub room: Room,
    /// It cannot commit, or cannot open its files.
    pub has_disk_failed: bool,
    /// The partitions in whose quorums it does not count until it has copied them, in order.
    pub lacking: Vec<Partition>,
    /// Those of them that it lacks because its files were damaged.
    pub damaged: Vec<Partition>,
    /// The ring names this node, but with the id of a store that it has lost.
    pub is_stranger: bool,
    /// The keys in which its last checks have found a [`Conflict`].
    pub conflicts: Appended<u64>,
    /// The split sets and hashes of which it has a record.
    pub split_values: Appended<u64>,
    /// The batches from before its epoch that it has accepted, and has not written yet.
    pub unfinished_batches: Appended<u64>,
    /// True during [`Trouble::Oversized`].
    pub has_oversized: Appended<bool>,
    pub slow_disk: Appended<Option<SlowDisk>>,
}

/// How long the commits of a slow member take at least, and those of most others at most.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlowDisk {
    pub own_ms: u64,
    pub usual_ms: u64,
}

/// Counters since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stats {
    pub requests: u64,
    pub no_quorum: u64,
    pub outcome_unknown: u64,
    pub busy: u64,
    pub second_rounds: u64,
    pub read_repairs: u64,
    /// Reads that were answered in a bundle.
    pub confirmed_reads: u64,
    pub hints_sent: u64,
    /// Records that a comparison or a copy has changed here.
    pub records_pulled: u64,
    /// The slots that it has read in full for that.
    pub slots_pulled: u64,
    pub strays_delivered: u64,
    pub tombstones_removed: u64,
    pub malformed_packets: u64,
    /// Commands that this node has given to a leader, and those of their sends that followed one
    /// without a clear answer.
    pub ordered: u64,
    pub ordered_resends: u64,
    /// The ballots that this node has begun as a leader, and the batches that it has had decided.
    pub ballots: u64,
    pub batches: u64,
    /// The sets and hashes that it has split as a leader.
    pub splits: u64,
}

/// What an operator should know. A cause that lasts is reported again every 20 s.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The disk has refused a read or a commit. Other owners serve the keys meanwhile.
    Disk {
        reason: String,
    },
    DiskRecovered,
    /// Requests avoid this node where they can.
    SlowDisk(SlowDisk),
    /// The records of a slot on disk differ from what was written. Repair restores them.
    Damaged {
        slot: u16,
    },
    /// The files were salvaged, and not all partitions are repaired yet.
    FileDamaged {
        reason: String,
    },
    /// This node has missed a removal of tombstones, because it was no member then or its disk was
    /// rolled back. It has dropped the parts of so many records that other owners have deleted.
    Outdated {
        records: u64,
    },
    /// No owner knows the latest deletes in so many partitions, so deleted keys may have returned.
    DeletesLost {
        partitions: usize,
    },
    /// This node cannot repair so many partitions while these owners are silent or damaged.
    Waiting {
        partitions: usize,
        owners: Vec<String>,
    },
    /// So many keys of this node have a [`Conflict`].
    Conflicts {
        keys: u64,
    },
    /// The copies of this key are too large to merge, so each node keeps its own.
    Oversized {
        key: Key,
    },
    /// This node refuses additions.
    Full(Room),
    /// The clock of this node or of another is far ahead, or behind if the number is negative.
    Clock {
        name: String,
        ahead_ms: i64,
    },
    /// This node follows another ring than the one that it was given.
    ForeignRing {
        id: u64,
    },
    /// A node has sent something that its [`Rights`] do not cover.
    Rejected {
        peer: String,
        overstep: Overstep,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overstep {
    /// A question of repair, of a move or of a removal of tombstones.
    Upkeep,
    /// A write that is stamped more than an hour ahead.
    Timestamp,
    Answer,
    Ring,
    /// A read or a write without a login.
    NoLogin,
}

fn listed(members: &[Silent]) -> String {
    if members.is_empty() {
        return "the time ran out before this node could ask the owners".to_owned();
    }
    let each: Vec<_> = members.iter().map(|it| format!("{} {}", it.name, it.why)).collect();
    each.join("; ")
}

record!(Delegated { login, work });
variants!(Work {
    1 Key { key, operation, level }, 2 Scan { from, limit, level, names }, 3 Transact(transaction),
});
variants!(Operation {
    1 Get, 2 Set { value, lifetime }, 3 Delete, 4 Expire(lifetime), 5 Edit(edit),
    6 Select(selection),
});
variants!(Lifetime { 1 Unlimited, 2 Unchanged, 3 For { ms }, 4 Until { wall_ms } });
record!(Done { entry, number, copies });
record!(Page { entries, doubtful, withheld, next });
record!(Entry { value, deadline_ms, left_ms, excerpt });
record!(Level { read, write, is_sloppy });
record!(Copies { epoch, owners, hints });
record!(Silent { name, why });
record!(Report {
    epoch,
    is_loaded,
    is_warm,
    to_copy,
    keys,
    tombstones,
    strays,
    hints,
    bytes,
    condition
});
record!(Condition {
    room,
    has_disk_failed,
    lacking,
    damaged,
    is_stranger,
    conflicts,
    split_values,
    unfinished_batches,
    has_oversized,
    slow_disk
});
record!(SlowDisk { own_ms, usual_ms });
record!(Room { disk_bytes, free_bytes, is_low });
variants!(Error {
    1 NoRing, 2 NoQuorum(silent), 3 Unknown(silent), 4 Busy(cause), 5 Invalid(text),
    6 Edit(error), 7 Denied(text), 8 OrderingOff, 9 WeakLevel, 10 Stopped,
});

/// It is appended to a variant that has no fields up to release 0.5, which skips it.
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

/// A variant, as `variants!` writes it. `Full` is `Disk` with a flag, because earlier releases drop
/// a packet with a number that they do not know.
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
