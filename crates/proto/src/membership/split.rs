//! Decides which side of a network split may continue to own resources that need a single owner.
//!
//! The policies use a majority, a quorum, the oldest member or a lease. They do not affect
//! membership.

use crate::base::clocks::Hlc;
use crate::base::id::NodeId;
use crate::config::SplitPolicy;

/// A member as the policies see it. Members accepted after the split began do not count, because
/// each side could accept any number of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Voter {
    /// When the cluster accepted it. The earliest one is the oldest member.
    pub accepted: Hlc,
    pub id: NodeId,
    /// Whether it claims to hold the lease of an external lock service.
    pub holds_lease: bool,
}

/// Whether the side of `here` continues when it cannot reach `lost`. If all sides together are the
/// former cluster, at most one of them continues, with any policy except `none`.
///
/// The policies are those of Akka's split brain resolver, with two differences: half of an even
/// cluster continues if it has the lowest identity, and a side without the oldest member continues
/// only if that member alone is lost.
pub fn may_continue(policy: SplitPolicy, quorum: usize, here: &[Voter], lost: &[Voter]) -> bool {
    let all = here.len() + lost.len();
    let oldest_is = |side: &[Voter], other: &[Voter]| match (side.iter().min(), other.iter().min())
    {
        (Some(mine), Some(theirs)) => mine < theirs,
        (mine, _) => mine.is_some(),
    };
    match policy {
        SplitPolicy::None => true,
        SplitPolicy::KeepMajority => {
            let lowest = |side: &[Voter]| side.iter().map(|voter| voter.id).min();
            let half = here.len() * 2 == all && !here.is_empty();
            here.len() * 2 > all || half && lowest(here) < lowest(lost)
        }
        SplitPolicy::StaticQuorum => here.len() >= quorum && lost.len() < quorum,
        SplitPolicy::KeepOldest => {
            let alone = |side: &[Voter], rest: usize| side.len() == 1 && rest > 1;
            if oldest_is(here, lost) { !alone(here, lost.len()) } else { alone(lost, here.len()) }
        }
        // A lost member cannot take its tag back, so only the tags of the live ones are true.
        SplitPolicy::Lease => here.iter().filter(|voter| voter.holds_lease).count() == 1,
    }
}
