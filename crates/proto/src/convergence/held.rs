//! The state fingerprints that peers reported last. They show operators how many members have the
//! same state.
//!
//! It takes four bytes per member, and a packet costs one assignment.

use std::collections::BTreeMap;

/// The lower halves of the fingerprints, by slot of the member table. Two different states look
/// equal with a probability of 2^-32.
#[derive(Debug, Default)]
pub struct PeerFingerprints {
    fingerprints: Vec<u32>,
    /// For the members whose signed state differed from that of this node: by how much.
    signed: BTreeMap<usize, u32>,
}

/// Marks a member that has not reported a fingerprint. One fingerprint in 2^32 has this value, too.
const UNREPORTED: u32 = u32::MAX;

/// The number of members with each state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Groups {
    /// Lower half of the fingerprint and number of members, largest group first.
    pub groups: Vec<(u32, usize)>,
    /// Members that have not reported a fingerprint.
    pub unreported: usize,
}

impl PeerFingerprints {
    /// Records a fingerprint. `places` is the number of slots in the member table.
    pub fn note(&mut self, place: usize, places: usize, fingerprint: u64) {
        if self.fingerprints.len() < places {
            self.fingerprints.reserve_exact(places - self.fingerprints.len());
            self.fingerprints.resize(places, UNREPORTED);
        }
        self.fingerprints[place] = fingerprint as u32;
    }

    /// Records the difference between the sums of signed state, which is 0 if they agree.
    pub fn note_signed(&mut self, place: usize, difference: u64) {
        match difference {
            0 => self.signed.remove(&place),
            _ => self.signed.insert(place, difference as u32),
        };
    }

    /// Clears a slot that another member uses now.
    pub fn clear(&mut self, place: usize) {
        self.signed.remove(&place);
        if let Some(fingerprint) = self.fingerprints.get_mut(place) {
            *fingerprint = UNREPORTED;
        }
    }

    /// Groups the members at `places` and this node, whose fingerprint is `own`.
    pub fn groups(&self, own: u64, places: impl Iterator<Item = usize>) -> Groups {
        let mut counts = BTreeMap::from([(own as u32, 1)]);
        let mut unreported = 0;
        for place in places {
            let signed = self.signed.get(&place).unwrap_or(&0);
            match self.fingerprints.get(place) {
                None | Some(&UNREPORTED) => unreported += 1,
                Some(&fingerprint) => *counts.entry(fingerprint ^ signed).or_default() += 1,
            }
        }
        let mut groups: Vec<(u32, usize)> = counts.into_iter().collect();
        groups.sort_by_key(|&(fingerprint, members)| (std::cmp::Reverse(members), fingerprint));
        Groups { groups, unreported }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_grouped_by_their_last_fingerprint() {
        let mut held = PeerFingerprints::default();
        for (place, fingerprint) in [(1, 7), (2, 0), (3, 9), (1, 9), (4, 5)] {
            held.note(place, 6, fingerprint);
        }
        held.clear(4);
        let groups = held.groups(9, 1..6);
        assert_eq!(groups, Groups { groups: vec![(9, 3), (0, 1)], unreported: 2 });
    }
}
