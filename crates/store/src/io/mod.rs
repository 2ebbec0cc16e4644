//! The interface of the store: its inputs, outputs, commands and their results.
//!
//! The driver passes any number of inputs to `Store::handle`, takes `Store::outputs`, and passes
//! [`Input::Tick`] at `Store::next_deadline`. More inputs for each call of `outputs` make fewer and
//! larger packets and commits.

mod errors;
pub mod notes;
mod reports;

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::wire::record::{Appended, Bytes, record, variants};

pub use self::errors::{Error, Overload, Refusal, Silent, UNCHANGED};
pub use self::reports::{Condition, Overstep, Report, SlowDisk, Stats, Survey, Trouble};
use crate::access::Login;
use crate::key::{Database, Filter, Key, KeyCounts};
use crate::record::{Edit, Excerpt, Record, Selection, Value};
use crate::ring::{Layout, Ring, StoreId};
use crate::slot::Position;
use crate::transaction::{Transacted, Transaction, Yield};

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
        Some(Entry { excerpt: excerpt.map(Arc::new), ..Entry::showing(value, record, wall_ms)? })
    }

    /// This value with the lifetime of a record. `None` if that has ended.
    pub(crate) fn showing(value: Value, record: &Record, wall_ms: u64) -> Option<Entry> {
        let (deadline_ms, excerpt) = (record.deadline_ms(), None);
        let left_ms = deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(wall_ms));
        (!record.has_expired(wall_ms)).then_some(Entry { value, deadline_ms, left_ms, excerpt })
    }
}

impl Level {
    /// Whether its writes bypass the order.
    pub fn is_weak(self, layout: &Layout) -> bool {
        let mut numbers = self.read.into_iter().chain(self.write);
        self.is_sloppy || numbers.any(|owners| owners < layout.majority())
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
record!(Room { disk_bytes, free_bytes, is_low });
