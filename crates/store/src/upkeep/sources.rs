//! Whether the owners that have answered have, between them, all that is left of a partition.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Mark, PartitionSum, Trust};
use crate::node::Node;
use crate::ring::{Member, Ring, StoreId};
use crate::slot::Partition;

/// What an owner has said about its copy.
#[derive(Clone, Copy)]
pub(super) struct Heard {
    pub(super) id: StoreId,
    pub(super) trust: Trust,
    pub(super) promised: Mark,
    pub(super) vouched: Mark,
    pub(super) is_damaged: bool,
}

/// What the other owners have answered about one partition.
#[derive(Default)]
pub(super) struct Answers {
    pub(super) heard: Vec<Heard>,
    refusals: Vec<(StoreId, Refusal)>,
}

pub(super) enum Verdict {
    Enough,
    /// Only because an operator has given up owners.
    Forced,
    /// These owners are silent or damaged.
    Waits(Vec<Arc<str>>),
}

/// What the repair of partitions has done and left, until that is reported.
#[derive(Default)]
pub(super) struct Progress {
    /// Records that have lost parts which were deleted elsewhere.
    pub(super) reduced: u64,
    /// Partitions in which deleted keys may have returned.
    pub(super) uncertain: BTreeSet<Partition>,
    pub(super) waiting: BTreeSet<Partition>,
    pub(super) awaited: BTreeSet<Arc<str>>,
}

impl Heard {
    pub(super) fn new(id: StoreId, sum: &PartitionSum) -> Heard {
        Heard {
            id,
            trust: sum.trust,
            promised: sum.fence.promised,
            vouched: sum.vouched,
            is_damaged: sum.is_damaged,
        }
    }

    /// What this node would say, if it is an owner from which the ring reads.
    fn own(node: &Node, ring: &Ring, partition: Partition) -> Option<Heard> {
        let stored = node.standing(partition).stored;
        ring.read_layout().owns(node.id, partition).then(|| Heard {
            id: node.id,
            trust: node.trust(partition),
            promised: stored.fence.promised,
            vouched: stored.vouched,
            is_damaged: stored.is_damaged,
        })
    }

    pub(super) fn is_whole(&self) -> bool {
        self.trust != Trust::Lacking
    }
}

impl Answers {
    pub(super) fn add(&mut self, id: StoreId, outcome: Result<Heard, Refusal>) {
        match outcome {
            Ok(heard) => self.heard.push(heard),
            Err(why) => self.refusals.push((id, why)),
        }
    }

    /// Whether another attempt can get the records of this owner.
    fn may_answer(&self, node: &Node, id: StoreId) -> bool {
        self.refusals.iter().filter(|(owner, _)| *owner == id).any(|(_, why)| match why {
            Refusal::Epoch | Refusal::Fenced | Refusal::Busy | Refusal::Unready => true,
            // The disk of this node can be the cause.
            Refusal::Full => true,
            Refusal::Disk => node.has_disk_failed(),
            Refusal::Silent | Refusal::Stranger | Refusal::Invalid => false,
        })
    }
}

impl Progress {
    /// Returns whether the repair of the partition may go on.
    pub(super) fn accepts(&mut self, partition: Partition, verdict: Verdict) -> bool {
        match verdict {
            Verdict::Enough => {}
            Verdict::Forced => drop(self.uncertain.insert(partition)),
            Verdict::Waits(owners) => {
                self.waiting.insert(partition);
                self.awaited.extend(owners);
                return false;
            }
        }
        true
    }
}

/// N - W + 1 whole owners have every acknowledged write.
pub(super) fn is_covered(node: &Node, ring: &Ring, partition: Partition, others: &Answers) -> bool {
    let own = Heard::own(node, ring, partition);
    let needed = if node.config.has(Fault::CopiesFromOne) { 1 } else { ring.read_layout().cover() };
    others.heard.iter().chain(&own).filter(|it| it.is_whole()).count() >= needed
}

/// With too few whole owners, some writes may be lost, but nothing more can be had once all have
/// answered. A damaged owner may still have more in its files.
pub(super) fn verdict(node: &Node, ring: &Ring, partition: Partition, others: &Answers) -> Verdict {
    if is_covered(node, ring, partition, others) {
        return Verdict::Enough;
    }
    let layout = ring.read_layout();
    let own = Heard::own(node, ring, partition);
    let all = || others.heard.iter().chain(&own);
    let heard = |owner: &Member| all().find(|it| it.id == owner.id);
    let is_intact = |it: &Heard| !it.is_damaged || node.config.has(Fault::TrustsDamaged);
    let open: Vec<_> =
        layout.owners(partition).filter(|it| !heard(it).is_some_and(is_intact)).collect();
    // A member that is given up has to offer what it can read, unless it leaves and cannot answer.
    let is_gone = |id| !ring.layout.has(id) && !others.may_answer(node, id);
    let is_given_up =
        |it: &Member| ring.has_abandoned(it.id) && (heard(it).is_some() || is_gone(it.id));
    let awaited: Vec<_> =
        open.iter().filter(|it| !is_given_up(it)).map(|it| Arc::clone(&it.name)).collect();
    match (open.is_empty(), awaited.is_empty()) {
        (true, _) => Verdict::Enough,
        (false, true) => Verdict::Forced,
        (false, false) => Verdict::Waits(awaited),
    }
}
