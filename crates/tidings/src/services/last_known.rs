//! What a lookup gives if all its instances may be behind a cut. This exists for the agent, so any
//! release may change it.
//!
//! The catalog only marks these hosts. Their health stays critical, so sessions, alias checks and
//! other sites never take them for alive.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::{NodeId, Time, View};
use tokio::time::Instant;

use super::instance::Host;
use super::packed::PackedInstance;

/// What this node knows of a host from which it may be cut off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BehindCut {
    /// It was alive when the cut began, at this time.
    Since(Instant),
    /// This process began later, so the host may have been dead for long.
    Inherited,
    /// The same, and it is not even listed as a member yet.
    Unlisted,
}

/// Whether old instances are of use to a lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Any instance of the service will do.
    Preferred,
    /// It may ask for a role, such as "primary", which can have moved since.
    Required,
}

/// A lookup can give neither current instances nor old ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CutOff;

/// The hosts from which this node may be cut off.
#[derive(Debug, Default)]
pub(super) struct CutMarks {
    hosts: BTreeMap<NodeId, BehindCut>,
    /// When the cut began, on the clock of the core and on that of readers.
    began: Option<(Time, Instant)>,
    member_index: u64,
    review_at: Time,
}

/// After a loss, a review reads every member. So unless one changes, the next waits a millisecond
/// for each this many. A fixed pause would let lookups name a primary after the probe has failed.
const MEMBERS_PER_MILLISECOND: usize = 100;

/// If only a cut leaves no instance that `serves`, this puts back those behind it as they last
/// were, and returns when that was.
pub fn restore_last_known(
    instances: &mut Vec<Arc<PackedInstance>>,
    freshness: Freshness,
    serves: impl Fn(&PackedInstance) -> bool,
) -> Result<Option<Instant>, CutOff> {
    if instances.iter().all(|instance| instance.host.behind_cut.is_none()) {
        return Ok(None);
    }
    if instances.iter().any(|instance| instance.host.behind_cut.is_none() && serves(instance)) {
        if freshness == Freshness::Required {
            // An old primary whose verdict is still open would stand beside the new one.
            instances.retain(|instance| instance.host.behind_cut.is_none() || !instance.host.alive);
        }
        return Ok(None);
    }

    let mut began = None;
    for instance in instances {
        let Some(cut) = instance.host.behind_cut else { continue };
        let last_known = instance.as_last_known();
        match (cut, freshness) {
            _ if !serves(&last_known) => {}
            (BehindCut::Since(since), Freshness::Preferred) => {
                began = Some(since);
                *instance = Arc::new(last_known);
            }
            _ => return Err(CutOff),
        }
    }
    Ok(began)
}

impl fmt::Display for CutOff {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this agent may be cut off from the hosts of this service: ask another agent")
    }
}

impl PackedInstance {
    fn as_last_known(&self) -> PackedInstance {
        let host = Host { alive: true, avoided: false, ..Host::clone(&self.host) };
        PackedInstance {
            health: self.service.health().max(host.health()),
            host: Arc::new(host),
            service: self.service.clone(),
            key: Arc::clone(&self.key),
            ..*self
        }
    }
}

impl CutMarks {
    pub(super) fn of(&self, host: NodeId) -> Option<BehindCut> {
        self.hosts.get(&host).copied()
    }

    /// Returns the hosts whose mark has changed.
    pub(super) fn review(&mut self, view: &View<'_>) -> Vec<NodeId> {
        let now = view.now().mono;
        if now < self.review_at && self.member_index == view.member_index() {
            return Vec::new();
        }
        let pause_ms = (view.alive() + view.failed()) / MEMBERS_PER_MILLISECOND;
        self.review_at = now + Duration::from_millis(pause_ms as u64);
        self.member_index = view.member_index();

        let marks = self.current(view);
        let old = std::mem::replace(&mut self.hosts, marks);
        let all = old.keys().chain(self.hosts.keys()).copied();
        all.filter(|host| old.get(host) != self.hosts.get(host)).collect()
    }

    fn current(&mut self, view: &View<'_>) -> BTreeMap<NodeId, BehindCut> {
        let connectivity = view.connectivity();
        let Some(since) = connectivity.since else { return BTreeMap::new() };

        // Converted each time, it would differ a little, and wake all watchers.
        self.began.take_if(|(known, _)| *known != since);
        let converted = Instant::now().checked_sub(view.now().mono.since(since));
        let (_, began) = *self.began.get_or_insert((since, converted.unwrap_or_else(Instant::now)));

        let mark = |host: NodeId| match view.unmet_facts(host) {
            Some(_) => BehindCut::Unlisted,
            None if connectivity.is_inherited => BehindCut::Inherited,
            None => BehindCut::Since(began),
        };
        // Without a cut, a member that was merely not heard of late is as good as any.
        let is_marked =
            |host: &NodeId| connectivity.is_cut_off() || connectivity.silent.contains(host);
        connectivity.missing().filter(is_marked).map(|host| (host, mark(host))).collect()
    }
}
