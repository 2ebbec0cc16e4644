//! Limits how long lookups take silent hosts for running behind a network partition.
//!
//! A count of silent members cannot tell a partition from deaths. So their instances get a grace
//! period, which ends early if something shows that a host is dead.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::witnesses::{SeedAnswers, Witness};
use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::flow::suspicion_min;
use crate::limits::PlantedFault;
use crate::node::View;

pub const GRACE_DEFAULT: Duration = Duration::from_secs(600);

/// After a partition, its hosts return within this many of the shortest suspicions.
const HEALING_SUSPICIONS: u32 = 3;

/// The grace periods of the hosts that have failed, but may only be cut off.
#[derive(Debug, Default)]
pub struct GracePeriods {
    hosts: BTreeMap<NodeId, SilentHost>,
    /// The member index at which their addresses were compared with those of the live members.
    compared_at: Option<u64>,
    seeds: SeedAnswers,
    /// When this node last heard nobody while a host was in doubt.
    isolated_at: Option<Time>,
    awaits_witness: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grace {
    Running,
    /// Nothing says whether the host lives.
    Expired,
    /// The host counts as dead, like any other that has failed.
    Dismissed,
}

/// What the core does not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GraceTerms {
    pub length: Duration,
    /// The contact with the Raft leader.
    pub leader: Witness,
}

/// Whether this node hears any other member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Company {
    Isolated,
    Accompanied,
}

/// The hosts from which this node may be cut off.
#[derive(Debug, Default)]
pub struct CutMarks {
    pub hosts: BTreeMap<NodeId, CutMark>,
    /// When they were last heard.
    pub since: Option<Time>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CutMark {
    /// It was alive when the cut began, and its grace period runs.
    LastKnown,
    /// Its grace period is over, or this process began during the cut.
    Unknown,
    /// The same, and it is not even listed as a member yet.
    Unlisted,
}

#[derive(Clone, Copy, Debug)]
struct SilentHost {
    grace: Grace,
    failed_at: Time,
    /// The grace period counts from here.
    accompanied_since: Time,
}

impl GracePeriods {
    pub fn of(&self, host: NodeId) -> Option<Grace> {
        self.hosts.get(&host).map(|silent| silent.grace)
    }

    /// Whether the caller should ask the Raft leader and [probe the seeds](super::seed_to_probe).
    pub fn awaits_witness(&self) -> bool {
        self.awaits_witness
    }

    /// Whether the hosts that fell silent with this one have all had their verdicts.
    pub fn is_settled(&self, host: NodeId, view: &View<'_>) -> bool {
        let silence = self.hosts.get(&host).map(|silent| view.now().mono.since(silent.failed_at));
        silence > Some(view.unsettled_period())
    }

    /// Follows the members that this node misses. O(1) while it misses none.
    pub fn mark(&mut self, view: &View<'_>, terms: GraceTerms) -> CutMarks {
        let connectivity = view.connectivity();
        let hears_others = view.alive() > 1 + connectivity.unheard.len();
        let company = if hears_others { Company::Accompanied } else { Company::Isolated };
        self.review(&connectivity.silent, company, view, terms);

        let is_dismissed = hears_others
            && !self.hosts.is_empty()
            && self.hosts.values().all(|silent| silent.grace == Grace::Dismissed);
        // The seeds may be on the small side. A leader on the other one goes on taking writes.
        let misses_leader = terms.leader.missed_at > terms.leader.answered_at;
        let is_cut_off = connectivity.is_cut_off() && (!is_dismissed || misses_leader);
        self.awaits_witness |= is_cut_off && is_dismissed;
        let mark = |host: NodeId| match self.of(host) {
            Some(Grace::Dismissed) => None,
            // Without a cut, a member that was merely not heard of late is as good as any.
            None if !is_cut_off => None,
            _ if view.unmet_facts(host).is_some() => Some(CutMark::Unlisted),
            Some(Grace::Expired) => Some(CutMark::Unknown),
            _ if connectivity.is_inherited => Some(CutMark::Unknown),
            Some(Grace::Running) | None => Some(CutMark::LastKnown),
        };

        let hosts = connectivity.missing().filter_map(|host| Some((host, mark(host)?))).collect();
        CutMarks { hosts, since: connectivity.since }
    }

    /// Begins the grace periods of these hosts, advances them, and forgets all other hosts.
    pub fn review(
        &mut self,
        silent: &BTreeSet<NodeId>,
        company: Company,
        view: &View<'_>,
        terms: GraceTerms,
    ) {
        let now = view.now().mono;
        self.hosts.retain(|host, _| silent.contains(host));
        for &host in silent {
            self.hosts.entry(host).or_insert_with(|| {
                self.compared_at = None;

                // A later loss can make an earlier one look like a part of a cut. If the period
                // began only then, a host that has long been dead would return to lookups.
                let failed_at = now - view.failed_for(host).unwrap_or_default();
                SilentHost { grace: Grace::Running, failed_at, accompanied_since: failed_at }
            });
        }

        if view.config().limits.planted != Some(PlantedFault::GraceNeverEnds) {
            self.hosts.values_mut().for_each(|silent| silent.advance(company, terms, now));
            self.dismiss_confirmed(company, terms.leader, view);
        }
        if !self.hosts.is_empty() && self.compared_at != Some(view.member_index()) {
            self.compared_at = Some(view.member_index());
            self.dismiss_replaced(view);
        }
    }

    /// Takes the hosts for dead that had failed before the leader or most seeds answered.
    fn dismiss_confirmed(&mut self, company: Company, leader: Witness, view: &View<'_>) {
        self.awaits_witness = false;

        // 1. A host that only the disk names has had no verdict yet, and may be about to start.
        let in_doubt = self.hosts.iter_mut().filter(|(host, silent)| {
            silent.grace != Grace::Dismissed && view.unmet_facts(**host).is_none()
        });
        let mut in_doubt = in_doubt.map(|(_, silent)| silent).peekable();
        if in_doubt.peek().is_none() {
            return;
        }

        // 2. An isolated node has no witness, even if it is the only voter.
        if company == Company::Isolated {
            self.isolated_at = Some(view.now().mono);
            return;
        }

        // 3. One witness is enough.
        let witnesses = [leader, self.seeds.review(view)]
            .map(|it| Witness { missed_at: it.missed_at.max(self.isolated_at), ..it });
        let healing = suspicion_min(view.config(), view.alive()) * HEALING_SUSPICIONS;
        for silent in in_doubt {
            if witnesses.iter().any(|witness| witness.confirms(silent.failed_at, healing)) {
                silent.grace = Grace::Dismissed;
            } else {
                self.awaits_witness = true;
            }
        }
    }

    /// Clients would otherwise send their requests to whatever runs at that address now.
    fn dismiss_replaced(&mut self, view: &View<'_>) {
        let taken = BTreeSet::from_iter(view.unsuspected_addresses());
        for (&host, silent) in &mut self.hosts {
            let listed = view.facts(host);
            let facts = listed.as_deref().or_else(|| view.unmet_facts(host));
            if facts.is_some_and(|facts| taken.contains(&facts.addr)) {
                silent.grace = Grace::Dismissed;
            }
        }
    }
}

impl SilentHost {
    fn advance(&mut self, company: Company, terms: GraceTerms, now: Time) {
        // An isolated node is most likely the one at fault, and its proxy has no other source.
        if company == Company::Isolated {
            self.accompanied_since = now;
            return;
        }

        if self.grace == Grace::Running && now.since(self.accompanied_since) >= terms.length {
            self.grace = Grace::Expired;
        }
    }
}
