//! Reports members that were lost together as one event, and decides which side of a partition may
//! own resources that need a single owner.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::base::id::NodeId;
use crate::base::time::Time;
use crate::config::SplitPolicy;
use crate::flow;
use crate::io::{Event, Member, MemberChange, Ownership, Partition};
use crate::membership::split::{Voter, may_continue};
use crate::membership::table::{ME, Slot};
use crate::node::swim::{Swim, SwimCx};

/// The event waits for further losses, but no longer than this many quiet periods.
const CUT_WAITS_MAX: u32 = 10;
/// The tag, and its value, by which a member shows that it holds the lease of
/// [`SplitPolicy::Lease`].
const LEASE_TAG: (&str, &str) = ("split-lease", "held");

#[derive(Debug)]
pub(crate) struct Partitions {
    /// Members that were lost since the last event and have not come back.
    gone: BTreeMap<NodeId, Arc<Member>>,
    first: Time,
    last: Time,
    /// The last time that any member came, changed or went.
    changed: Time,
    /// When the first of the members that are lost now was lost, and the earliest wall-clock time
    /// at which the partition can have begun. Members that joined later do not vote.
    began: Option<(Time, u64)>,
    owning: Ownership,
    next: Time,
}

impl Partitions {
    pub(crate) fn new() -> Partitions {
        Partitions {
            gone: BTreeMap::new(),
            first: Time::ZERO,
            last: Time::ZERO,
            changed: Time::ZERO,
            began: None,
            owning: Ownership::Yes,
            next: Time::ZERO,
        }
    }

    pub(crate) fn owning(&self) -> Ownership {
        self.owning
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.next
    }

    pub(super) fn decide_soon(&mut self, now: Time) {
        self.next = self.next.min(now);
    }

    /// Records a change of a member. A change of its facts only matters to the lease policy.
    pub(crate) fn note(
        &mut self,
        change: MemberChange,
        member: &Arc<Member>,
        policy: SplitPolicy,
        now: Time,
    ) {
        match change {
            MemberChange::Update if policy != SplitPolicy::Lease => return,
            MemberChange::Failed | MemberChange::Leave => {
                if self.gone.is_empty() {
                    self.first = now;
                }
                self.last = now;
                self.gone.insert(member.id, Arc::clone(member));
            }
            MemberChange::Join => drop(self.gone.remove(&member.id)),
            MemberChange::Suspect | MemberChange::Refute => return,
            MemberChange::Update | MemberChange::Reap => {}
        }
        self.changed = now;
        self.next = now;
    }
}

/// How long membership must be stable before a side takes over: about ten probe periods for each
/// factor of ten in members. With periods of one second this matches Akka's split brain resolver: 7
/// s for 5 members, 30 s for 1,000.
fn stable_time(period: Duration, members: usize) -> Duration {
    period.mul_f64(9.9 * libm::log10(members.max(3) as f64))
}

impl Swim {
    fn voter(&self, slot: Slot) -> Option<Voter> {
        let facts = self.table.facts(slot);
        let late = self.partitions.began.is_some_and(|(_, began)| facts.accepted.wall_ms() > began);
        let holds_lease = facts.tags.get(LEASE_TAG.0).is_some_and(|v| **v == *LEASE_TAG.1);
        (!late).then_some(Voter { accepted: facts.accepted, id: facts.id, holds_lease })
    }
}

impl SwimCx<'_> {
    pub(crate) fn run_partitions(&mut self) {
        let now = self.env.now.mono;
        if self.swim.partitions.next > now {
            return;
        }
        let cut_at = self.report_at();
        if cut_at <= now {
            let gone: Vec<Arc<Member>> =
                std::mem::take(&mut self.swim.partitions.gone).into_values().collect();
            self.env.stats.cuts += 1;
            let cut = Partition { gone, alive: self.swim.table.size() };
            self.env.out.event(Event::Cut(Arc::new(cut)));
        }
        let decided_at = self.decide_ownership();
        let later = |at: Time| if at <= now { Time::NEVER } else { at };
        self.swim.partitions.next = later(self.report_at()).min(later(decided_at));
    }

    /// When to report the lost members: after a quiet period without further losses or open
    /// suspicions, or when the maximum wait is over.
    fn report_at(&self) -> Time {
        if self.swim.partitions.gone.is_empty() {
            return Time::NEVER;
        }
        let quiet = self.env.config.cut_quiet;
        let at_most = self.swim.partitions.first + quiet * CUT_WAITS_MAX;
        let since = if self.swim.suspicions.is_empty() {
            self.swim.partitions.last
        } else {
            self.env.now.mono
        };
        (since + quiet).min(at_most)
    }

    /// Decides whether this side may own resources, and returns when to decide again. A side takes
    /// over only after nothing has changed for the stable time. A side that must give up does so
    /// after half of that time, so it has finished before the other side begins.
    fn decide_ownership(&mut self) -> Time {
        let now = self.env.now;
        if self.env.config.split_policy == SplitPolicy::None {
            return Time::NEVER;
        }
        let lost = self.swim.table.lost().len();
        let first = match (lost, self.swim.partitions.began) {
            (0, _) => {
                self.swim.partitions.began = None;
                now.mono
            }
            (_, Some((first, _))) => first,
            (_, None) => {
                let found = flow::suspicion_min(&self.env.config, self.swim.table.size());
                let began_ms = now.wall_ms.saturating_sub(found.as_millis() as u64);
                self.swim.partitions.began = Some((now.mono, began_ms));
                now.mono
            }
        };
        let stable = stable_time(self.env.config.probe_period, self.swim.table.size() + lost);
        let (give_up, take_over) = (first + stable / 2, self.swim.partitions.changed + stable);
        let (owning, next) = if self.env.has_expired() || self.env.refusal().is_some() {
            // The others go on without this node, whatever its side would be.
            (Ownership::No, now.mono + self.env.config.probe_period)
        } else if !self.swim.synced || self.swim.joining.is_searching {
            // A node that has not found its cluster does not know which members it is missing.
            (Ownership::Undecided, now.mono + self.env.config.probe_period)
        } else if self.swim.absent().count() > lost && !self.swim.is_majority() {
            // After a restart, members that only the disk knows may be running on another side.
            (Ownership::Undecided, now.mono + self.env.config.probe_period)
        } else if lost == 0 {
            (Ownership::Yes, Time::NEVER)
        } else if now.mono < give_up {
            (Ownership::Undecided, give_up)
        } else if !self.side_keeps_ownership() {
            (Ownership::No, Time::NEVER)
        } else if now.mono < take_over {
            (Ownership::Undecided, take_over)
        } else {
            (Ownership::Yes, Time::NEVER)
        };
        if owning != self.swim.partitions.owning {
            self.swim.partitions.owning = owning;
            self.env.out.event(Event::Ownership(owning));
        }
        next
    }

    fn side_keeps_ownership(&self) -> bool {
        let voters = |slots: &mut dyn Iterator<Item = Slot>| -> Vec<Voter> {
            slots.filter_map(|slot| self.swim.voter(slot)).collect()
        };
        let here = voters(&mut self.swim.table.live().iter().copied().chain([ME]));
        let lost = voters(&mut self.swim.table.lost().iter().copied());
        may_continue(self.env.config.split_policy, self.env.config.split_quorum, &here, &lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_side_acts_no_later_than_akka() {
        let akka = [(5, 7), (10, 10), (20, 13), (50, 17), (100, 20), (1000, 30)];
        for (members, seconds) in akka {
            let ours = stable_time(Duration::from_secs(1), members);
            assert!(ours >= Duration::from_secs(6) && ours <= Duration::from_secs(seconds));
        }
    }
}
