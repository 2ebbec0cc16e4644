//! The answers of `/v1/tidings/ring`.

use serde::{Deserialize, Serialize};

use super::consensus::Absence;

/// The ring, and what its members say about themselves.
#[derive(Clone, Serialize, Deserialize)]
pub struct Status {
    pub epoch: u64,
    /// The owners of each key in the layout that serves reads.
    pub copies: usize,
    pub copies_wanted: usize,
    pub partitions: usize,
    /// Whether clients may flush, and use other databases than 0.
    #[serde(default)]
    pub databases: bool,
    /// False until a stored ring has been migrated.
    #[serde(default)]
    pub linearizable: bool,
    /// `copying`, `switching` or `releasing`; `null` without a change.
    pub step: Option<String>,
    /// How much of a change the slowest member has copied, from 0 to 1.
    pub progress: Option<f64>,
    /// Partitions of which too few owners answer and count.
    pub without_quorum: usize,
    /// Partitions with an owner that does not answer or count.
    #[serde(default)]
    pub missing_copies: usize,
    /// By name. A member that is replaced stands beside its successor.
    pub members: Vec<Member>,
    /// Live nodes that offer a store, but are no members.
    pub offers: Vec<Offer>,
    pub warnings: Vec<String>,
    /// The commands that let members repair their partitions, if they cannot without an operator.
    #[serde(default)]
    pub remedy: Option<String>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Member {
    pub id: String,
    pub name: String,
    pub zone: String,
    pub weight: u64,
    /// In the newest layout.
    pub partitions: usize,
    /// The part of all partitions that it owns, from 0 to 1.
    pub share: f64,
    pub leaving: bool,
    /// The partitions that it has to copy in this step, including those that it has copied.
    pub moving: usize,
    /// Why there is no report, such as "does not answer".
    pub silent: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub absence: Option<Absence>,
    pub report: Option<Report>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Report {
    pub epoch: u64,
    /// Since its start, it has read its disk and compared it with the other owners.
    pub ready: bool,
    /// Partitions.
    pub to_copy: usize,
    pub keys: u64,
    pub tombstones: u64,
    /// Records that it holds for their owners.
    pub strays: u64,
    /// Keys that it remembers for members that have missed a write.
    pub hints: usize,
    pub bytes: u64,
    /// Of its files, and what is left beside them.
    #[serde(default)]
    pub disk_bytes: Option<u64>,
    #[serde(default)]
    pub free_bytes: Option<u64>,
    /// It refuses additions.
    #[serde(default)]
    pub full: bool,
    /// Partitions in whose quorums it does not count, because it has lost writes.
    #[serde(default)]
    pub lacking: usize,
    /// It lacks them because its files were damaged.
    #[serde(default)]
    pub damaged: bool,
    /// How far it is, while it builds its sums and its index anew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebuilt_percent: Option<u64>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Offer {
    pub name: String,
    pub zone: String,
    pub weight: u64,
}

/// What a change would do, or what a commit has begun.
#[derive(Serialize, Deserialize)]
pub struct Plan {
    /// Of the ring that it changes; 0 for the first layout.
    pub epoch: u64,
    /// The epoch after a commit; `null` for a mere plan.
    pub committed: Option<u64>,
    /// Whether anything changes.
    pub changes: bool,
    pub copies: usize,
    /// Copies of partitions that get a new owner.
    pub moves: usize,
    /// Whether clients may flush, and use other databases than 0.
    #[serde(default)]
    pub databases: bool,
    pub members: Vec<PlannedMember>,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize)]
pub struct PlannedMember {
    pub name: String,
    pub zone: String,
    pub weight: u64,
    /// `stays`, `joins`, `leaves` or `is replaced`.
    pub fate: String,
    /// Its node runs, and offers its store.
    pub alive: bool,
    /// Its node runs, but offers no store.
    #[serde(default)]
    pub storeless: bool,
    pub partitions_before: usize,
    pub partitions_after: usize,
}

/// Where a key belongs.
#[derive(Serialize, Deserialize)]
pub struct Owners {
    pub slot: u16,
    pub partition: usize,
    pub epoch: u64,
    /// Those that serve reads.
    pub owners: Vec<Owner>,
    /// The owners after the change, while the partition is being copied.
    pub next_owners: Vec<Owner>,
}

#[derive(Serialize, Deserialize)]
pub struct Owner {
    pub name: String,
    pub zone: String,
    /// As gossip lists its node.
    pub alive: bool,
}

impl Status {
    /// Names the owners that do not count if a partition has no quorum.
    pub fn why_no_quorum(&self) -> Option<String> {
        let why = |it: &Member| match (&it.silent, &it.report) {
            (Some(why), _) => Some(format!("{} {why}", it.name)),
            (_, Some(Report { damaged: true, .. })) => Some(format!("{} is corrupt", it.name)),
            (_, Some(Report { lacking: 1.., .. })) => {
                Some(format!("{} may have lost writes", it.name))
            }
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
