//! Marks the hosts that may be behind a network partition, for [`lookup`](super::lookup). This
//! exists for the agent, so any release may change it.
//!
//! Their health stays critical, so sessions and alias checks never take them for alive.

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use tidings_proto::lookup::{CutMark, CutMarks, GRACE_DEFAULT, GracePeriods, GraceTerms, Witness};
use tidings_proto::{ConnectionState, NodeId, Time, View};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::mutex::locked;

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

/// What the catalog, its readers and the task in `witnesses` tell each other about a cut.
#[derive(Debug, Default)]
pub struct Cuts {
    policy: OnceLock<CutPolicy>,
    pub(super) leader: Mutex<Witness>,
    pub(super) awaits_leader: Notify,
    pub(super) awaits_seeds: Notify,
}

/// The marks that the hosts of the catalog have.
#[derive(Debug, Default)]
pub(super) struct MarkedHosts {
    grace: GracePeriods,
    hosts: BTreeMap<NodeId, BehindCut>,
    /// When the cut began, on the clock of the core and on that of readers.
    began: Option<(Time, Instant)>,
    member_index: u64,
    leader: Witness,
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
    /// Replaces the default policy.
    pub fn follow(&self, policy: CutPolicy) {
        self.policy.set(policy).expect("a node has one agent");
    }

    /// Has the Raft leader and a seed asked once more.
    pub(crate) fn ask_witnesses(&self) {
        self.awaits_leader.notify_one();
        self.awaits_seeds.notify_one();
    }

    pub(crate) fn terms(&self) -> GraceTerms {
        GraceTerms { length: self.policy().grace, leader: *locked(&self.leader) }
    }

    fn policy(&self) -> CutPolicy {
        self.policy.get().copied().unwrap_or_default()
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
        let (now, terms) = (view.now().mono, cuts.terms());
        let has_news = self.member_index != view.member_index() || self.leader != terms.leader;
        if now < self.review_at && !has_news {
            return Vec::new();
        }

        let pause_ms = (view.alive() + view.failed()) / MEMBERS_PER_MILLISECOND;
        self.review_at = now + Duration::from_millis(pause_ms as u64);
        (self.member_index, self.leader) = (view.member_index(), terms.leader);

        let marks = self.grace.mark(view, terms);
        let began = marks.since.map(|since| self.instant_of(since, now));
        let is_isolated = matches!(view.connection(), ConnectionState::Isolated { .. });
        if is_isolated || self.grace.awaits_witness() {
            cuts.ask_witnesses();
        }

        let began = began.filter(|_| cuts.policy().offers_last_known);
        let current = began.map_or_else(BTreeMap::new, |began| for_readers(marks, began));
        let old = std::mem::replace(&mut self.hosts, current);
        let all = old.keys().chain(self.hosts.keys()).copied();
        all.filter(|host| old.get(host) != self.hosts.get(host)).collect()
    }

    fn instant_of(&mut self, since: Time, now: Time) -> Instant {
        // Converted each time, it would differ a little, and wake all watchers.
        self.began.take_if(|(known, _)| *known != since);
        let converted = Instant::now().checked_sub(now.since(since));
        self.began.get_or_insert((since, converted.unwrap_or_else(Instant::now))).1
    }
}

fn for_readers(marks: CutMarks, began: Instant) -> BTreeMap<NodeId, BehindCut> {
    let behind_cut = |mark| match mark {
        CutMark::LastKnown => BehindCut::Since(began),
        CutMark::Unknown => BehindCut::Unknown,
        CutMark::Unlisted => BehindCut::Unlisted,
    };
    marks.hosts.into_iter().map(|(host, mark)| (host, behind_cut(mark))).collect()
}
