//! Finds the zones that hold a quorum by themselves.

use std::collections::BTreeSet;

use tidings::members::TagGroups;
use tidings::{Member, Members};

use crate::agent::AgentState;
use crate::verdict::facts::Quorums;
use crate::verdict::zones::Concentration;

/// With fewer zones, voters or copies, no placement outlasts the loss of each zone.
const ENOUGH: usize = 3;

pub(super) fn concentration(
    agent: &AgentState,
    members: &Members,
    quorums: &Quorums,
) -> Concentration {
    if agent.node.with_tag_groups(|groups| live_zones(groups).len()) < ENOUGH {
        return Concentration::default();
    }

    let voters = quorums.log.iter().flat_map(|log| &log.voters).map(String::as_str);
    Concentration { log: zone_of_most(voters, members), store: of_store(agent, members) }
}

pub(super) fn live_zones(groups: &TagGroups) -> BTreeSet<&str> {
    groups.live().filter_map(|group| group.tag("zone")).collect()
}

pub(super) fn zone_of(member: &Member) -> Option<&str> {
    member.tag("zone")
}

/// It goes by the tags, because the ring has the zones of its last commit.
fn of_store(agent: &AgentState, members: &Members) -> Option<String> {
    let ring = agent.node.ring().current()?;
    tidings_store::slot::Partition::all().find_map(|partition| {
        zone_of_most(ring.layout.owners(partition).map(|owner| &*owner.name), members)
    })
}

fn zone_of_most<'a>(names: impl Iterator<Item = &'a str>, members: &Members) -> Option<String> {
    let zones = Vec::from_iter(names.map(|name| members.get(name).and_then(zone_of)));
    if zones.len() < ENOUGH {
        return None;
    }

    let known = zones.iter().flatten().copied();
    let has_most =
        |zone: &&str| 2 * known.clone().filter(|other| other == zone).count() > zones.len();
    known.clone().find(has_most).map(str::to_owned)
}
