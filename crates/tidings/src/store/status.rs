//! The state of the ring and of its members.

use std::fmt;

use tidings_store::io::{self, Survey};
use tidings_store::ring::{self, Member};
use tidings_store::slot::Partition;

/// The state of the ring; see [`Ring::status`](super::Ring::status).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Status {
    /// Rises with each change, and with each of its steps.
    pub epoch: u64,
    /// The number of owners of each key in the layout that serves reads.
    pub copies: usize,
    /// `None` unless a change is under way.
    pub step: Option<Step>,
    /// In the order of their names. A member that is replaced is listed beside its successor.
    pub members: Vec<MemberStatus>,
    /// How many of the 1,024 partitions have too few owners that answer and count.
    pub without_quorum: usize,
    /// Set if members cannot repair their partitions without an operator.
    pub impasse: Option<Impasse>,
}

/// Partitions with too few whole owners to repair the others.
///
/// It ends when the silent members return, unless some are damaged. Otherwise commit a
/// [forced](super::Change::force) change that removes those that will not return.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Impasse {
    /// Their number.
    pub partitions: usize,
    /// The names of their owners that have not answered.
    pub silent: Vec<String>,
    /// The names of their owners that are damaged, if too few would be whole even with the silent ones.
    pub damaged: Vec<String>,
}

/// How far a change has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Step {
    /// The new owners copy their partitions, and the old ones serve reads.
    Copying,
    /// Reads move to the new owners.
    Switching,
    /// The members that leave hand over their records.
    Releasing,
}

/// One member of the ring.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberStatus {
    /// The name of its node.
    pub name: String,
    /// Empty if it has none.
    pub zone: String,
    /// See [`Builder::store_weight`](crate::Builder::store_weight).
    pub weight: u64,
    /// How many of the 1,024 partitions it owns in the newest layout.
    pub partitions: usize,
    /// The present change removes it.
    pub is_leaving: bool,
    /// How many partitions it has to copy in the present step, including those that it has copied.
    pub moving: usize,
    /// Its answer, or why there is none, such as "does not answer".
    pub report: Result<Report, String>,
}

/// What a member says about itself.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// The epoch of the ring that it follows.
    pub epoch: u64,
    /// Since its start, it has read its disk and compared it with the other owners.
    pub is_ready: bool,
    /// Partitions that it still has to copy, for a change or after a loss.
    pub to_copy: usize,
    /// Keys in the partitions that it owns.
    pub keys: u64,
    /// Deleted keys that it still remembers.
    pub tombstones: u64,
    /// Records that it holds for their owners: of sloppy writes, or of partitions that have moved.
    pub strays: u64,
    /// Keys that it remembers for members that have missed a write.
    pub hints: usize,
    /// The size of its keys and records, before compression.
    pub bytes: u64,
    /// The size of its files, if it has reported that.
    pub disk_bytes: Option<u64>,
    /// What is left on their file system.
    pub free_bytes: Option<u64>,
    /// It refuses additions, because its disk is nearly full.
    pub is_full: bool,
    /// Partitions in whose quorums it does not count, because it has lost writes.
    pub lacking: usize,
    /// It lacks them because its files were damaged.
    pub is_damaged: bool,
}

impl Status {
    pub(super) fn of(survey: Survey) -> Status {
        let without_quorum = survey.without_quorum();
        let impasse = Impasse::of(&survey);
        let Survey { ring, members } = survey;
        let is_copying = ring.step() == Some(ring::Step::Copying);
        let status = |(member, report): (Member, Result<io::Report, io::Refusal>)| {
            let owned = Partition::all().filter(|&it| ring.layout.owns(member.id, it));
            MemberStatus {
                name: member.name.to_string(),
                zone: member.zone.to_string(),
                weight: member.weight,
                partitions: owned.clone().count(),
                is_leaving: !ring.layout.has(member.id),
                moving: owned.filter(|&it| is_copying && ring.moves(it)).count(),
                report: report.map(Report::of).map_err(|refusal| refusal.to_string()),
            }
        };
        let mut members: Vec<_> = members.into_iter().map(status).collect();
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let step = ring.step().map(|step| match step {
            ring::Step::Copying => Step::Copying,
            ring::Step::Switching => Step::Switching,
            ring::Step::Releasing => Step::Releasing,
        });
        Status {
            epoch: ring.epoch,
            copies: ring.read_layout().copies(),
            step,
            members,
            without_quorum,
            impasse,
        }
    }
}

impl Impasse {
    fn of(survey: &Survey) -> Option<Impasse> {
        let names = |all: Vec<&Member>| all.iter().map(|it| it.name.to_string()).collect();
        let found = survey.impasse();
        (found.partitions > 0).then(|| Impasse {
            partitions: found.partitions,
            silent: names(found.silent),
            damaged: names(found.damaged),
        })
    }
}

impl Report {
    fn of(report: io::Report) -> Report {
        let io::Report { epoch, to_copy, keys, tombstones, strays, hints, bytes, .. } = report;
        let is_ready = report.is_loaded && report.is_warm;
        let condition = report.condition;
        Report {
            epoch,
            is_ready,
            to_copy,
            keys,
            tombstones,
            strays,
            hints,
            bytes,
            disk_bytes: Some(condition.room.disk_bytes),
            free_bytes: Some(condition.room.free_bytes),
            is_full: condition.room.is_low,
            lacking: condition.lacking.len(),
            is_damaged: !condition.damaged.is_empty(),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Step::Copying => "copying",
            Step::Switching => "switching",
            Step::Releasing => "releasing",
        })
    }
}
