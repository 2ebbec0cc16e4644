//! Works out a plan from the ring and the offers of the live nodes.

use std::collections::{BTreeMap, BTreeSet};

use tidings_store::io::Survey;
use tidings_store::ring::{self, Layout, Member, Ring, Share, Step, StoreId};
use tidings_store::slot::Partition;

use super::{Change, Fate, Next, Plan, PlannedMember, Warning};
use crate::store::RingError;

/// The stores that live nodes offer.
#[derive(Clone, Copy)]
struct Offers<'a>(&'a [Member]);

impl Plan {
    /// `id` is for a first ring. `survey` has what the members of `current` have reported.
    pub(in crate::store) fn new(
        current: Option<&Ring>,
        survey: Option<&Survey>,
        id: u64,
        offers: &[Member],
        change: &Change,
    ) -> Result<Plan, RingError> {
        let offers = Offers(offers);
        let members = offers.members(current, &change.removed)?;
        let present = current.map(|ring| ring.layout.copies_wanted());
        let copies = change.copies.or(present).unwrap_or(COPIES);
        let Some(ring) = current else {
            let first = Ring::first(id, place(None, members, copies)?);
            return Ok(offers.describe(None, &first.layout, Next::Ring(first.clone())));
        };
        let is_same = present == Some(copies)
            && members.len() == ring.layout.members().len()
            && members.iter().all(|member| ring.layout.members().contains(member));
        // A change that is under way may have lost its old owners since its commit.
        let under_way = ring.change.as_ref().filter(|change| change.step != Step::Releasing);
        if let Some(under_way) = under_way.filter(|it| is_same || it.step == Step::Switching) {
            let gone = offers.gone(ring.members(), &members);
            let given_up = give_up(ring, survey, &gone, change)?;
            if !given_up.is_empty() {
                let next = ring.abandoning([&under_way.abandoned[..], &given_up].concat());
                return Ok(offers.describe(Some(ring), &ring.layout, Next::Ring(next)));
            }
        }
        if is_same && under_way.is_some() {
            return Ok(offers.describe(Some(ring), &ring.layout, Next::Nothing));
        }
        let gone = offers.gone(ring.read_layout().members().iter(), &members);
        let layout = match is_same {
            true => Layout::clone(&ring.layout),
            false => place(Some(ring.read_layout()), members, copies)?,
        };
        let before = gone.iter().map(|it| it.id).filter(|&id| ring.has_abandoned(id)).collect();
        let Some(mut next) = ring.changed_to(layout.clone(), before) else {
            return Ok(offers.describe(Some(ring), &layout, Next::Later));
        };
        let given_up = give_up(&next, survey, &gone, change)?;
        // A change that moves nothing serves only to give up damaged members.
        if is_same && given_up.is_empty() {
            return Ok(offers.describe(Some(ring), &ring.layout, Next::Nothing));
        }
        next.change.iter_mut().for_each(|change| change.abandoned.extend(&given_up));
        Ok(offers.describe(Some(ring), &layout, Next::Ring(next)))
    }

    pub(in crate::store) fn with_databases(
        mut self,
        current: Option<&Ring>,
        change: &Change,
    ) -> Result<Plan, RingError> {
        let were_on = self.has_databases;
        self.has_databases = change.databases.unwrap_or(were_on || current.is_none());
        if were_on && !self.has_databases {
            return Err(RingError::Invalid("databases cannot be turned off".into()));
        }

        let databases = self.has_databases.into();
        match (&mut self.next, current) {
            (Next::Ring(next), _) => next.databases = databases,
            (Next::Nothing, Some(ring)) if self.has_databases != were_on => {
                self.next = Next::Ring(Ring { epoch: ring.epoch + 1, databases, ..ring.clone() });
            }
            (Next::Nothing | Next::Later, _) => {}
        }
        Ok(self)
    }
}

impl Offers<'_> {
    fn has(self, id: StoreId) -> bool {
        self.0.iter().any(|offer| offer.id == id)
    }

    /// The members of the next layout, in the order of their names.
    fn members(self, ring: Option<&Ring>, removed: &[String]) -> Result<Vec<Member>, RingError> {
        let known = || ring.iter().flat_map(|ring| ring.members()).chain(self.0);
        if let Some(name) = removed.iter().find(|name| known().all(|it| *it.name != ***name)) {
            return Err(RingError::Invalid(format!("cannot remove {name:?}: it is no member")));
        }
        // A store that has moved to a node of another name keeps its partitions.
        let present = ring.iter().flat_map(|it| it.layout.members()).filter(|it| !self.has(it.id));
        let mut members: BTreeMap<&str, _> =
            present.chain(self.0).map(|it| (&*it.name, it)).collect();
        members.retain(|name, _| removed.iter().all(|removed| removed != name));
        if members.is_empty() && removed.is_empty() {
            let text = "no live node offers a store: start agents with --store";
            return Err(RingError::Invalid(text.to_owned()));
        }
        Ok(members.into_values().cloned().collect())
    }

    /// Those among `all` that nobody expects back: they are down, and no members any more.
    fn gone<'l>(
        self,
        all: impl Iterator<Item = &'l Member>,
        members: &[Member],
    ) -> Vec<&'l Member> {
        let is_expected = |id| self.has(id) || members.iter().any(|member| member.id == id);
        all.filter(|member| !is_expected(member.id)).collect()
    }

    fn describe(self, ring: Option<&Ring>, after: &Layout, next: Next) -> Plan {
        let is_same = ring.is_some_and(|ring| *ring.layout == *after);
        let before = ring.map(|ring| if is_same { after } else { &**ring.read_layout() });
        let old = || before.iter().flat_map(|layout| layout.members());
        let superseded = ring.iter().flat_map(|ring| ring.layout.members());
        let all: BTreeMap<_, _> =
            old().chain(superseded).chain(after.members()).map(|it| (&it.name, it)).collect();
        let planned = |member: &Member| {
            let was = old().find(|it| it.id == member.id);
            let was = was.or_else(|| old().find(|it| it.name == member.name));
            PlannedMember {
                name: member.name.to_string(),
                zone: member.zone.to_string(),
                weight: member.weight,
                fate: match was {
                    _ if !after.has(member.id) => Fate::Leaves,
                    None => Fate::Joins,
                    Some(was) if was.id == member.id => Fate::Stays,
                    Some(_) => Fate::Replaced,
                },
                is_alive: self.has(member.id),
                partitions_before: before.zip(was).map_or(0, |(layout, was)| load(layout, was)),
                partitions_after: load(after, member),
            }
        };
        let is_renamed =
            |it: &&Member| after.members().iter().any(|new| new.id == it.id && new.name != it.name);
        let mut warnings = layout_warnings(after);
        if let Next::Ring(next) = &next {
            warnings.extend(self.change_warnings(next));
        }
        Plan {
            epoch: ring.map_or(0, |ring| ring.epoch),
            copies: after.copies_wanted(),
            members: all.into_values().filter(|it| !is_renamed(it)).map(planned).collect(),
            moves: before.map_or(0, |before| after.copies_moved_from(before)),
            has_databases: ring.is_some_and(Ring::has_databases),
            warnings,
            next,
        }
    }

    fn change_warnings(self, next: &Ring) -> Vec<Warning> {
        let Some(ring::Change { previous, .. }) = &next.change else { return Vec::new() };
        let is_awaited = |member: &&Member| !self.has(member.id) && !next.has_abandoned(member.id);
        let mut awaited = BTreeSet::new();
        for partition in Partition::all().filter(|&partition| next.moves(partition)) {
            let is_short =
                previous.owners(partition).filter(|it| self.has(it.id)).count() < previous.cover();
            let sources =
                previous.owners(partition).filter(|it| is_short && next.layout.has(it.id));
            let owners = next.layout.owners(partition).chain(sources);
            awaited.extend(owners.filter(is_awaited).map(|member| member.name.to_string()));
        }
        let abandoned = next.members().filter(|member| next.has_abandoned(member.id));
        let names = Vec::from_iter(BTreeSet::from_iter(abandoned.map(|it| it.name.to_string())));
        let abandons = (!names.is_empty()).then_some(Warning::Abandons { names });
        awaited.into_iter().map(|name| Warning::Down { name }).chain(abandons).collect()
    }
}

fn place(
    current: Option<&Layout>,
    members: Vec<Member>,
    copies: usize,
) -> Result<Layout, RingError> {
    ring::plan(current, members, copies).map_err(|error| RingError::Invalid(error.to_string()))
}

/// The members that a change has to give up, or some partition would never have enough whole owners:
/// those that are gone, and those that are damaged.
fn give_up(
    ring: &Ring,
    survey: Option<&Survey>,
    gone: &[&Member],
    change: &Change,
) -> Result<Vec<StoreId>, RingError> {
    let Some(ring::Change { previous, step, .. }) = &ring.change else { return Ok(Vec::new()) };
    // Members report on the layout that serves reads.
    let survey = survey.filter(|_| *step == Step::Copying);
    let is_gone = |owner: &Member| gone.iter().any(|it| it.id == owner.id);
    let mut needed = BTreeMap::new();
    for partition in Partition::all() {
        // A recovered log decides no step before it has heard the owners that serve reads.
        let serving = ring.layout.owners(partition).filter(|_| *step == Step::Switching);
        if serving.clone().filter(|it| !is_gone(it)).count() < ring.layout.cover() {
            let lost = serving.filter(|it| is_gone(it) && !ring.has_abandoned(it.id));
            needed.extend(lost.map(|it| (&it.name, it.id)));
        }
        let owners = previous.owners(partition);
        let lacks = |owner: &Member| survey.is_some_and(|it| it.lacks(owner.id, partition));
        let is_damaged =
            |owner: &Member| survey.is_some_and(|it| it.is_damaged(owner.id, partition));
        let whole = owners.clone().filter(|it| !is_gone(it) && !lacks(it)).count();
        if whole < previous.cover() && (ring.moves(partition) || owners.clone().any(lacks)) {
            let lost = owners.filter(|it| is_gone(it) || is_damaged(it));
            needed.extend(lost.filter(|it| !ring.has_abandoned(it.id)).map(|it| (&it.name, it.id)));
        }
    }
    if needed.is_empty() || change.is_forced {
        return Ok(needed.into_values().collect());
    }
    Err(RingError::Stuck { gone: needed.into_keys().map(ToString::to_string).collect() })
}

fn layout_warnings(layout: &Layout) -> Vec<Warning> {
    let (members, copies) = (layout.members().len(), layout.copies_wanted());
    let few = (members < copies).then_some(Warning::FewMembers { members, copies });
    let percent = |share: Share| (100 * share.partitions / share.fair.max(1)) as u64;
    let loads: Vec<u64> = layout.shares().into_iter().map(percent).collect();
    let heaviest = loads.iter().max().filter(|_| layout.zones_force_uneven_load());
    let least = heaviest.map_or(u64::MAX, |&percent| percent.min(OVERLOADED_PERCENT));
    let uneven = loads.into_iter().zip(layout.members()).filter(|(percent, _)| *percent >= least);
    let uneven = uneven.map(|(percent, it)| Warning::Uneven { name: it.name.to_string(), percent });
    few.into_iter().chain(uneven).chain(zone_warnings(layout)).collect()
}

/// One zone, or fewer than three copies, promise nothing about the loss of a zone.
fn zone_warnings(layout: &Layout) -> Vec<Warning> {
    let zones = BTreeSet::from_iter(layout.members().iter().map(|member| &*member.zone));
    if zones.len() < 2 || layout.copies() < 3 {
        return Vec::new();
    }

    let warning = |zone: &str| {
        let copies =
            |partition| layout.owners(partition).filter(|owner| *owner.zone == *zone).count();
        let partitions =
            Partition::all().filter(|&partition| copies(partition) >= layout.majority()).count();
        (partitions > 0).then(|| Warning::QuorumInZone { zone: zone.to_owned(), partitions })
    };
    zones.into_iter().filter(|zone| !zone.is_empty()).filter_map(warning).collect()
}

fn load(layout: &Layout, member: &Member) -> usize {
    Partition::all().filter(|&partition| layout.owns(member.id, partition)).count()
}

const COPIES: usize = 3;
/// Under uneven zones, a plan names the heaviest members, and all with this much of their share.
const OVERLOADED_PERCENT: u64 = 106;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn force_gives_up_the_lost_new_owners_of_a_ring_that_is_switching() {
        let [a, b, c, d] = [0, 1, 2, 3].map(|id| Member {
            id: StoreId(id),
            name: format!("n{id}").into(),
            zone: "".into(),
            weight: 1,
        });
        let first = Ring::first(1, place(None, vec![a.clone(), b.clone(), c.clone()], 3).unwrap());
        let larger = place(Some(&first.layout), vec![a.clone(), b.clone(), c, d], 3).unwrap();
        let (ring, offers) = (first.changed_to(larger, Vec::new()).unwrap().advanced(), [a, b]);
        let plan = |is_forced| {
            let change = Change::new().remove("n2").remove("n3").force(is_forced);
            Plan::new(Some(&ring), None, 1, &offers, &change)
        };
        assert!(matches!(plan(false), Err(RingError::Stuck { gone }) if gone == ["n2", "n3"]));
        let expected = ring.abandoning(vec![StoreId(2), StoreId(3)]);
        assert!(matches!(plan(true).unwrap().next, Next::Ring(next) if next == expected));
    }
}
