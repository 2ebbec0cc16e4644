//! Marks the hosts that may be behind a network partition, for [`lookup`](super::lookup). This
//! exists for the agent, so any release may change it.
//!
//! Their health stays critical, so sessions and alias checks never take them for alive.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tidings_proto::lookup::{CutMark, CutMarks, GRACE_DEFAULT, GracePeriods, GraceTerms};
use tidings_proto::{NodeId, Time, View};
use tokio::time::Instant;

/// What this node knows of a host from which it may be cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BehindCut {
    /// It was alive when the cut began, at this time.
    Since(Instant),
    /// Its grace period is over, or this process began during the cut.
    Unknown,
    /// The same, and it is not even listed as a member yet.
    Unlisted,
    /// A lookup or a gateway shows it as it last was.
    Restored,
}

/// The settings of an agent for last known instances.
#[derive(Clone, Copy, Debug)]
pub struct CutPolicy {
    /// Whether lookups may give them.
    pub offers_last_known: bool,
    /// For how long, at a node that is not isolated.
    pub grace: Duration,
}

/// What an agent and its catalog tell each other about a cut.
#[derive(Debug, Default)]
pub struct Cuts {
    /// Without one, the catalog ignores cuts.
    policy: OnceLock<CutPolicy>,
    reaches_leader: AtomicBool,
    is_dismissed: AtomicBool,
}

/// The marks that the hosts of the catalog have.
#[derive(Debug, Default)]
pub(super) struct MarkedHosts {
    grace: GracePeriods,
    hosts: BTreeMap<NodeId, BehindCut>,
    /// When the cut began, on the clock of the core and on that of readers.
    began: Option<(Time, Instant)>,
    member_index: u64,
    review_at: Time,
}

/// After a loss, a review reads every member. So unless one changes, the next waits a millisecond
/// for each this many. A fixed pause would let lookups name a primary after the probe has failed.
const MEMBERS_PER_MILLISECOND: usize = 100;

impl Default for CutPolicy {
    fn default() -> CutPolicy {
        CutPolicy { offers_last_known: true, grace: GRACE_DEFAULT }
    }
}

impl Cuts {
    /// Makes the catalog follow cuts from now on.
    pub fn follow(&self, policy: CutPolicy) {
        self.policy.set(policy).expect("a node has one agent");
    }

    /// Says whether a Raft leader has answered during the present cut.
    pub fn note_leader(&self, has_answered: bool) {
        self.reaches_leader.store(has_answered, Ordering::Relaxed);
    }

    /// Whether all members that this node has lost count as dead, so that it is not cut off.
    pub fn is_dismissed(&self) -> bool {
        self.is_dismissed.load(Ordering::Relaxed)
    }

    pub(crate) fn terms(&self) -> GraceTerms {
        GraceTerms {
            length: self.policy.get().map_or(GRACE_DEFAULT, |policy| policy.grace),
            reaches_leader: self.reaches_leader.load(Ordering::Relaxed),
        }
    }
}

impl MarkedHosts {
    pub(super) fn of(&self, host: NodeId) -> Option<BehindCut> {
        self.hosts.get(&host).copied()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    pub(super) fn is_settled(&self, host: NodeId, view: &View<'_>) -> bool {
        self.grace.is_settled(host, view)
    }

    /// Returns the hosts whose mark has changed.
    pub(super) fn review(&mut self, view: &View<'_>, cuts: &Cuts) -> Vec<NodeId> {
        let now = view.now().mono;
        let is_due = now >= self.review_at || self.member_index != view.member_index();
        let Some(policy) = cuts.policy.get().filter(|_| is_due) else { return Vec::new() };

        let pause_ms = (view.alive() + view.failed()) / MEMBERS_PER_MILLISECOND;
        self.review_at = now + Duration::from_millis(pause_ms as u64);
        self.member_index = view.member_index();

        let marks = self.grace.mark(view, cuts.terms());
        cuts.is_dismissed.store(marks.is_dismissed, Ordering::Relaxed);
        if !policy.offers_last_known {
            return Vec::new();
        }

        let current = self.for_readers(marks, now);
        let old = std::mem::replace(&mut self.hosts, current);
        let all = old.keys().chain(self.hosts.keys()).copied();
        all.filter(|host| old.get(host) != self.hosts.get(host)).collect()
    }

    fn for_readers(&mut self, marks: CutMarks, now: Time) -> BTreeMap<NodeId, BehindCut> {
        let Some(since) = marks.since else { return BTreeMap::new() };

        // Converted each time, it would differ a little, and wake all watchers.
        self.began.take_if(|(known, _)| *known != since);
        let converted = Instant::now().checked_sub(now.since(since));
        let (_, began) = *self.began.get_or_insert((since, converted.unwrap_or_else(Instant::now)));

        let behind_cut = |mark| match mark {
            CutMark::LastKnown => BehindCut::Since(began),
            CutMark::Unknown => BehindCut::Unknown,
            CutMark::Unlisted => BehindCut::Unlisted,
        };
        marks.hosts.into_iter().map(|(host, mark)| (host, behind_cut(mark))).collect()
    }
}
