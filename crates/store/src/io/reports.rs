//! What a node tells its operator: its state, its counters and its troubles.

use std::sync::Arc;

use tidings_proto::wire::record::record;

use super::{Refusal, Room};
use crate::key::Key;
use crate::ring::{Member, Ring};
use crate::slot::Partition;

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
    pub condition: Condition,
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
    /// The keys in which its last checks have found a [`super::Conflict`].
    pub conflicts: u64,
    /// The split sets and hashes of which it has a record.
    pub split_values: u64,
    /// The batches from before its epoch that it has accepted, and has not written yet.
    pub unfinished_batches: u64,
    /// True during [`Trouble::Oversized`].
    pub has_oversized: bool,
    pub slow_disk: Option<SlowDisk>,
    /// How far it is, while it builds its sums and its index anew.
    pub rebuilt_percent: Option<u64>,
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
    /// So many keys of this node have a [`super::Conflict`].
    Conflicts {
        keys: u64,
    },
    /// The copies of this key are too large to merge, so each node keeps its own.
    Oversized {
        key: Key,
    },
    /// A sorted set that is in use has reached four fifths of its limit.
    LargeSortedSet {
        key: Key,
    },
    /// A sorted set has refused members at its limit.
    FullSortedSet {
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
    /// A node has sent something that its [`super::Rights`] do not cover.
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
    slow_disk,
    rebuilt_percent
});
record!(SlowDisk { own_ms, usual_ms });
