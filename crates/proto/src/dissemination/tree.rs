//! The broadcast tree that all writers share. It is computed from the member list, so it needs no
//! maintenance.
//!
//! All nodes order the members alike, by zone and then by identity. The writer splits them into
//! parts, and the first member of each part serves the rest of it in the same way. A packet names
//! that rest as a range of the order, so no two nodes serve the same member, even if their member
//! lists differ (delegation of ranges, El-Ansary et al. 2003).

use crate::membership::facts::ZONE_OF_PLACE;
use crate::membership::table::{ME, Slot, Table};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u16, put_u64};
use crate::wire::frame::{kind, put_frame};

/// With more zones than this in a range, several of them share a part.
const ZONES_MAX: usize = 32;

/// A range of places in the order of members, inclusive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberRange {
    pub first: u64,
    pub last: u64,
}

impl MemberRange {
    pub const ALL: MemberRange = MemberRange { first: 0, last: u64::MAX };

    pub fn read(r: &mut Reader<'_>) -> Decoded<MemberRange> {
        let range = MemberRange { first: r.u64("first place")?, last: r.u64("last place")? };
        if range.first > range.last { Err(DecodeError::Invalid("range")) } else { Ok(range) }
    }
}

/// Names one transmission of a packet, so that its acknowledgement measures the round trip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PacketName {
    pub number: u16,
    /// How often the packet was sent before.
    pub attempt: u8,
}

impl PacketName {
    fn put(self, out: &mut Vec<u8>) {
        put_u16(out, self.number);
        out.push(self.attempt);
    }

    fn read(r: &mut Reader<'_>) -> Decoded<PacketName> {
        Ok(PacketName { number: r.u16("packet")?, attempt: r.u8("attempt")? })
    }
}

/// Begins a packet of the tree, and comes again wherever the range changes. The receiver forwards
/// the updates that follow it to the members in `range`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handover {
    pub packet: PacketName,
    pub range: Option<MemberRange>,
}

impl Handover {
    pub const BYTES_MAX: usize = 22;

    pub fn put(self, out: &mut Vec<u8>) {
        put_frame(out, kind::HANDOVER, |out| {
            self.packet.put(out);
            out.push(u8::from(self.range.is_some()));
            if let Some(MemberRange { first, last }) = self.range {
                put_u64(out, first);
                put_u64(out, last);
            }
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<Handover> {
        let mut r = Reader::new(body);
        let packet = PacketName::read(&mut r)?;
        let range = (r.u8("flags")? & 1 == 1).then(|| MemberRange::read(&mut r)).transpose()?;
        Ok(Handover { packet, range })
    }
}

/// Confirms that a packet of the tree has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TreeAck {
    pub packet: PacketName,
    /// The receiver could not forward all of it, so the sender has to serve the ranges itself.
    pub declined: bool,
}

impl TreeAck {
    pub fn put(self, out: &mut Vec<u8>) {
        put_frame(out, kind::TREE_ACK, |out| {
            self.packet.put(out);
            out.push(u8::from(self.declined));
        });
    }

    pub fn decode(body: &[u8]) -> Decoded<TreeAck> {
        let mut r = Reader::new(body);
        Ok(TreeAck { packet: PacketName::read(&mut r)?, declined: r.u8("flags")? & 1 == 1 })
    }
}

/// The live members, including this node, in the order of their places.
#[derive(Debug, Default)]
pub struct Order {
    members: Vec<Slot>,
    /// The position of this node.
    own: usize,
    /// The sum of all places.
    digest: u64,
    as_of: Option<u64>,
}

/// A member, and the range that it serves.
pub type Branch = (Slot, Option<MemberRange>);

impl Order {
    /// Appends the branches into which a range divides: one for each zone or, within a zone, `ways`
    /// of equal size. Each range is smaller than the given one, so forwarding always ends.
    pub fn split(&mut self, table: &Table, range: MemberRange, ways: usize, out: &mut Vec<Branch>) {
        self.refresh(table);
        let place = |slot: Slot| table.facts(slot).place;
        let upto = |members: &[Slot], last: u64| members.partition_point(|&s| place(s) <= last);
        let from = self.members.partition_point(|&slot| place(slot) < range.first);
        let mut rest = &self.members[from..upto(&self.members, range.last)];
        let zone_end =
            |members: &[Slot], at: usize| upto(members, place(members[at]) | !ZONE_OF_PLACE);
        let next_zone = |&at: &usize| (at < rest.len()).then(|| zone_end(rest, at));
        let zones = std::iter::successors(Some(0), next_zone).take(ZONES_MAX + 2).count() - 1;
        let mut ways = ways.max(2);
        while let Some(&head) = rest.first() {
            let last = rest.len().div_ceil(ways) - 1;
            let size = match zones {
                1 => upto(rest, place(rest[last])),
                2..=ZONES_MAX => zone_end(rest, 0),
                _ => zone_end(rest, last),
            };
            // No range can tell members with the same place apart.
            out.extend(rest[1..upto(rest, place(head))].iter().map(|&twin| (twin, None)));
            (rest, ways) = (&rest[size..], (ways - 1).max(1));
            // The ranges touch, so a member that this node does not know still belongs to one.
            let last = rest.first().map_or(range.last, |&next| place(next) - 1);
            let first = place(head).checked_add(1).filter(|&first| first <= last);
            out.push((head, first.map(|first| MemberRange { first, last })));
        }
    }

    /// A number that is equal on nodes that have the same order.
    pub fn digest(&mut self, table: &Table) -> u64 {
        self.refresh(table);
        self.digest
    }

    /// The member at this distance after this node. The first member follows the last.
    pub fn after_me(&mut self, table: &Table, distance: usize) -> Slot {
        self.refresh(table);
        self.members[(self.own + distance) % self.members.len()]
    }

    fn refresh(&mut self, table: &Table) {
        if self.as_of.replace(table.layout()) == Some(table.layout()) {
            return;
        }

        // Most members keep their order, and the stable sort then takes linear time.
        let mut is_new = vec![false; table.slots_end() as usize];
        let live = || table.live().iter().copied().chain([ME]);
        live().for_each(|slot| is_new[slot as usize] = true);
        self.members.retain(|&slot| is_new.get_mut(slot as usize).is_some_and(std::mem::take));
        self.members.reserve_exact(table.size() - self.members.len());
        self.members.extend(live().filter(|&slot| is_new[slot as usize]));

        let place = |&slot: &Slot| (table.facts(slot).place, slot);
        let mut placed = Vec::from_iter(self.members.iter().map(place));
        placed.sort();
        self.members.iter_mut().zip(&placed).for_each(|(member, &(_, slot))| *member = slot);

        self.own = self.members.iter().position(|&slot| slot == ME).expect("added above");
        self.digest = placed.iter().map(|&(place, _)| place).fold(0, u64::wrapping_add);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};
    use std::sync::Arc;

    use proptest::prelude::*;

    use super::*;
    use crate::base::clocks::Hlc;
    use crate::base::hash::HashKey;
    use crate::base::id::NodeId;
    use crate::base::rng::Rng;
    use crate::base::time::Time;
    use crate::detection::pairing::distance;
    use crate::membership::facts::Facts;
    use crate::membership::record::{Precedence, Standing};
    use crate::wire::frame::Frames;

    /// Members with these ids and zones. The first one owns the table.
    fn table(members: &[(u16, u8)]) -> Table {
        let mut all = members.iter().enumerate().map(|(n, &(id, zone))| {
            let mut bytes = [n as u8 + 1; 16];
            bytes[..8].copy_from_slice(&u64::from(id).to_be_bytes()); // equal ids share a place
            let tags = BTreeMap::from([("zone".into(), zone.to_string().into())]);
            let addr = "10.0.0.1:1".parse().unwrap();
            Arc::new(Facts::new(NodeId(bytes), "n", addr, 0, Hlc(0), None, &tags).unwrap())
        });
        let alive = Precedence::new(1, Standing::Alive, 0);
        let mut table = Table::new(HashKey::for_cluster("c"), all.next().unwrap(), alive);
        let mut rng = Rng::fork(&[0; 32], "test");
        all.for_each(|facts| _ = table.insert(facts, alive, Time::ZERO, &mut rng));
        table
    }

    /// Each of 40 nodes lacks one of `variants` members. Returns the share of periods in which a
    /// member that all know is nobody's target.
    fn unprobed_share(variants: u16) -> f64 {
        let (key, periods) = (HashKey::for_cluster("c"), 500);
        let mut probed = BTreeSet::new();
        for own in 0..40 {
            let others = (0..40 + variants).filter(|&it| it != own && it != 40 + own % variants);
            let members: Vec<_> = [own].into_iter().chain(others).map(|it| (it, 0)).collect();
            let (table, mut order) = (table(&members), Order::default());
            for period in 0..periods {
                let distance = distance(&key, order.digest(&table), members.len() - 1, period);
                let (target, _) = members[order.after_me(&table, distance) as usize];
                probed.extend((target < 40).then_some((period, target)));
            }
        }
        1.0 - probed.len() as f64 / (40 * periods) as f64
    }

    #[test]
    fn different_lists_leave_no_more_members_unprobed_than_random_targets() {
        assert_eq!(unprobed_share(1), 0.0);
        for variants in [2, 5] {
            let random = (1.0 - 1.0 / f64::from(38 + variants)).powi(39);
            let share = unprobed_share(variants);
            assert!(share < random, "{variants} lists: {share}, and {random} at random");
        }
    }

    /// Every edge of the tree: the member that sends, if it is not the writer, and the receiver.
    fn edges(table: &Table, ways: usize) -> Vec<(Option<Slot>, Slot)> {
        let (mut order, mut edges) = (Order::default(), Vec::new());
        let mut open = vec![(None, MemberRange::ALL)];
        while let Some((from, range)) = open.pop() {
            let mut branches = Vec::new();
            order.split(table, range, ways, &mut branches);
            edges.extend(branches.iter().map(|&(to, _)| (from, to)));
            open.extend(branches.iter().filter_map(|&(to, range)| Some((Some(to), range?))));
        }
        edges
    }

    fn body(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out);
        assert!(out.len() <= Handover::BYTES_MAX);
        Frames::new(&out).next().unwrap().unwrap().1.to_vec()
    }

    proptest! {
        #[test]
        fn every_member_is_reached_once(
            ids in prop::collection::vec((0u16..400, any::<u8>()), 1..200),
            zones in 1u8..80,
            ways in 1usize..9,
        ) {
            let table = table(&Vec::from_iter(ids.iter().map(|&(id, zone)| (id, zone % zones))));
            let mut reached: Vec<Slot> = edges(&table, ways).iter().map(|edge| edge.1).collect();
            reached.sort_unstable();
            prop_assert_eq!(reached, Vec::from_iter(table.slots()));
        }

        #[test]
        fn frames_survive_a_round_trip(number: u16, attempt: u8, a: u64, b: u64, flag: bool) {
            let packet = PacketName { number, attempt };
            let range = flag.then_some(MemberRange { first: a.min(b), last: a.max(b) });
            let (handover, ack) = (Handover { packet, range }, TreeAck { packet, declined: flag });
            prop_assert_eq!(Handover::decode(&body(|out| handover.put(out))), Ok(handover));
            prop_assert_eq!(TreeAck::decode(&body(|out| ack.put(out))), Ok(ack));
        }

        #[test]
        fn random_bytes_never_panic(bytes: Vec<u8>) {
            let _ = (Handover::decode(&bytes), TreeAck::decode(&bytes));
        }
    }

    #[test]
    fn only_the_writer_sends_to_other_zones_and_once_to_each() {
        let table = table(&Vec::from_iter((0..90).map(|id| (id, (id % 3) as u8))));
        let zone = |slot| table.facts(slot).zone();
        let (roots, inner): (Vec<_>, Vec<_>) =
            edges(&table, 6).into_iter().partition(|it| it.0.is_none());
        assert_eq!(roots.len(), 3);
        assert!(inner.iter().all(|&(from, to)| zone(from.unwrap()) == zone(to)));
    }
}
