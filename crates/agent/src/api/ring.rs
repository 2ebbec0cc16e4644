//! The answers of `/v1/tidings/ring`.

use serde::{Deserialize, Serialize};

/// The ring, and what its members say about themselves.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) epoch: u64,
    /// The owners of each key in the layout that serves reads.
    pub(crate) copies: usize,
    pub(crate) copies_wanted: usize,
    pub(crate) partitions: usize,
    /// `copying`, `switching` or `releasing`; `null` without a change.
    pub(crate) step: Option<String>,
    /// How much of a change the slowest member has copied, from 0 to 1.
    pub(crate) progress: Option<f64>,
    /// Partitions of which too few owners answer and count.
    pub(crate) without_quorum: usize,
    /// By name. A member that is replaced stands beside its successor.
    pub(crate) members: Vec<Member>,
    /// Live nodes that offer a store, but are no members.
    pub(crate) offers: Vec<Offer>,
    pub(crate) warnings: Vec<String>,
    /// The commands that let members repair their partitions, if they cannot without an operator.
    #[serde(default)]
    pub(crate) remedy: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Member {
    pub(crate) id: String,
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) weight: u64,
    /// In the newest layout.
    pub(crate) partitions: usize,
    /// The part of all partitions that it owns, from 0 to 1.
    pub(crate) share: f64,
    pub(crate) leaving: bool,
    /// The partitions that it has to copy in this step, including those that it has copied.
    pub(crate) moving: usize,
    /// Why there is no report, such as "does not answer".
    pub(crate) silent: Option<String>,
    pub(crate) report: Option<Report>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Report {
    pub(crate) epoch: u64,
    /// Since its start, it has read its disk and compared it with the other owners.
    pub(crate) ready: bool,
    /// Partitions.
    pub(crate) to_copy: usize,
    pub(crate) keys: u64,
    pub(crate) tombstones: u64,
    /// Records that it holds for their owners.
    pub(crate) strays: u64,
    /// Keys that it remembers for members that have missed a write.
    pub(crate) hints: usize,
    pub(crate) bytes: u64,
    /// Of its files, and what is left beside them; `null` for a member of an earlier release.
    #[serde(default)]
    pub(crate) disk_bytes: Option<u64>,
    #[serde(default)]
    pub(crate) free_bytes: Option<u64>,
    /// It refuses additions.
    #[serde(default)]
    pub(crate) full: bool,
    /// Partitions in whose quorums it does not count, because it has lost writes.
    #[serde(default)]
    pub(crate) lacking: usize,
    /// It lacks them because its files were damaged.
    #[serde(default)]
    pub(crate) damaged: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Offer {
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) weight: u64,
}

/// What a change would do, or what a commit has begun.
#[derive(Serialize, Deserialize)]
pub(crate) struct Plan {
    /// Of the ring that it changes; 0 for the first layout.
    pub(crate) epoch: u64,
    /// The epoch after a commit; `null` for a mere plan.
    pub(crate) committed: Option<u64>,
    /// Whether anything changes.
    pub(crate) changes: bool,
    pub(crate) copies: usize,
    /// Copies of partitions that get a new owner.
    pub(crate) moves: usize,
    pub(crate) members: Vec<PlannedMember>,
    pub(crate) warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct PlannedMember {
    pub(crate) name: String,
    pub(crate) zone: String,
    pub(crate) weight: u64,
    /// `stays`, `joins`, `leaves` or `is replaced`.
    pub(crate) fate: String,
    /// Its node runs, and offers its store.
    pub(crate) alive: bool,
    /// Its node runs, but offers no store.
    #[serde(default)]
    pub(crate) storeless: bool,
    pub(crate) partitions_before: usize,
    pub(crate) partitions_after: usize,
}

/// Where a key belongs.
#[derive(Serialize, Deserialize)]
pub(crate) struct Owners {
    pub(crate) slot: u16,
    pub(crate) partition: usize,
    pub(crate) epoch: u64,
    /// Those that serve reads.
    pub(crate) owners: Vec<Owner>,
    /// The owners after the change, while the partition is being copied.
    pub(crate) next_owners: Vec<Owner>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) name: String,
    pub(crate) zone: String,
    /// As gossip lists its node.
    pub(crate) alive: bool,
}

impl Status {
    /// Names the owners that do not count if a partition has no quorum.
    pub(crate) fn why_no_quorum(&self) -> Option<String> {
        let why = |it: &Member| match (&it.silent, &it.report) {
            (Some(why), _) => Some(format!("{} {why}", it.name)),
            (_, Some(Report { damaged: true, .. })) => Some(format!("{} is damaged", it.name)),
            (_, Some(Report { lacking: 1.., .. })) => Some(format!("{} has lost writes", it.name)),
            _ => None,
        };
        let silent: Vec<String> =
            self.members.iter().filter_map(why).chain(self.remedy.clone()).collect();
        let Status { without_quorum, partitions, .. } = self;
        (*without_quorum > 0).then(|| {
            format!(
                "no quorum in {without_quorum} of {partitions} partitions: {}",
                silent.join("; ")
            )
        })
    }
}
