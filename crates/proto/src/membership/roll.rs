//! The roll: the members that count when a node asks whether it is with most of its cluster.
//!
//! A member table changes with what one node observes, so each side of a cut would soon be most of
//! its own table. The roll changes only when most of the members on it agree. They choose each next
//! edition with single-decree Paxos (Lamport 2001), and [`Register`] is the acceptor.

use std::num::NonZeroU64;
use std::sync::Arc;

use crate::limits::{MEMBERS_MAX, ROLL_CHANGE_MAX};
use crate::wire::codec::{DecodeError, Decoded, Reader, put_u64, put_varint};

/// The default is the empty roll of a node that knows none yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Roll {
    edition: Edition,
    /// Short ids in ascending order.
    members: Arc<[u64]>,
    /// A roll that release 0.5 has stored has none, and nor do its later editions.
    origin: Option<RollOrigin>,
}

/// Names the first edition from which a roll descends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RollOrigin(NonZeroU64);

/// Names a roll, and says which of two with the same origin is the later one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Edition {
    pub number: u64,
    /// The sum of the members. It decides between editions with the same number, which only
    /// `force-leave` on both sides of a cut, or an unknown origin, can bring about.
    pub sum: u64,
}

/// What the next edition changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Change {
    pub removed: Vec<u64>,
    pub added: Vec<u64>,
}

/// Orders the attempts to choose the next edition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ballot {
    pub number: u64,
    pub caller: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub ballot: Ballot,
    pub change: Change,
}

/// What a node has agreed to about the next edition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Votes {
    /// The node accepts no proposal with a lower ballot.
    pub promised: Ballot,
    pub accepted: Option<Proposal>,
}

/// The roll of a node and its votes. Both are on its disk before it tells anybody of them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Register {
    pub roll: Roll,
    pub votes: Votes,
}

impl Roll {
    /// The first roll of a cluster.
    pub fn first(members: impl IntoIterator<Item = u64>) -> Roll {
        let roll = Roll::of(1, Vec::from_iter(members));
        Roll { origin: NonZeroU64::new(roll.edition.sum).map(RollOrigin), ..roll }
    }

    pub fn with_origin(self, origin: Option<RollOrigin>) -> Roll {
        Roll { origin, ..self }
    }

    pub fn origin(&self) -> Option<RollOrigin> {
        self.origin
    }

    pub fn changed(&self, change: &Change) -> Roll {
        let kept = self.members.iter().filter(|member| !change.removed.contains(member));
        Roll::of(self.edition.number + 1, kept.chain(&change.added).copied().collect())
            .with_origin(self.origin)
    }

    pub fn edition(&self) -> Edition {
        self.edition
    }

    pub fn members(&self) -> &[u64] {
        &self.members
    }

    pub fn contains(&self, member: u64) -> bool {
        self.members.binary_search(&member).is_ok()
    }

    pub fn exists(&self) -> bool {
        self.edition.number > 0
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        self.put_edition(out);
        RollOrigin::put(self.origin, out);
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Roll> {
        Ok(Roll::read_edition(reader)?.with_origin(RollOrigin::read(reader)?))
    }

    fn put_edition(&self, out: &mut Vec<u8>) {
        put_varint(out, self.edition.number);
        put_members(out, &self.members);
    }

    fn read_edition(reader: &mut Reader<'_>) -> Decoded<Roll> {
        let number = reader.seq("edition")?;
        let members = read_members(reader, MEMBERS_MAX)?;
        if (number == 0) != members.is_empty() {
            return Err(DecodeError::Invalid("roll"));
        }
        Ok(Roll::of(number, members))
    }

    fn of(number: u64, mut members: Vec<u64>) -> Roll {
        members.sort_unstable();
        members.dedup();
        let sum = members.iter().fold(0, |sum: u64, &member| sum.wrapping_add(member));
        Roll { edition: Edition { number, sum }, members: members.into(), origin: None }
    }
}

impl RollOrigin {
    pub fn put(origin: Option<RollOrigin>, out: &mut Vec<u8>) {
        put_u64(out, origin.map_or(0, |origin| origin.0.get()));
    }

    /// A stored roll without an origin ends before this field.
    pub fn read(reader: &mut Reader<'_>) -> Decoded<Option<RollOrigin>> {
        if reader.is_empty() {
            return Ok(None);
        }
        Ok(NonZeroU64::new(reader.u64("origin of the roll")?).map(RollOrigin))
    }
}

impl Edition {
    pub fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.number);
        put_u64(out, self.sum);
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Edition> {
        Ok(Edition { number: reader.seq("edition")?, sum: reader.u64("sum of the roll")? })
    }
}

impl Change {
    pub fn is_empty(&self) -> bool {
        self.removed.is_empty() && self.added.is_empty()
    }
}

impl Ballot {
    pub fn put(self, out: &mut Vec<u8>) {
        put_varint(out, self.number);
        put_u64(out, self.caller);
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Ballot> {
        Ok(Ballot { number: reader.seq("ballot")?, caller: reader.u64("caller")? })
    }
}

impl Proposal {
    pub fn put(&self, out: &mut Vec<u8>) {
        self.ballot.put(out);
        put_members(out, &self.change.removed);
        put_members(out, &self.change.added);
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Proposal> {
        let ballot = Ballot::read(reader)?;
        let removed = read_members(reader, ROLL_CHANGE_MAX)?;
        let added = read_members(reader, ROLL_CHANGE_MAX - removed.len())?;
        Ok(Proposal { ballot, change: Change { removed, added } })
    }
}

impl Votes {
    pub fn promise(&mut self, ballot: Ballot) {
        self.promised = self.promised.max(ballot);
    }

    /// Accepts a proposal, unless a higher ballot was promised.
    pub fn accept(&mut self, proposal: &Proposal) {
        if proposal.ballot >= self.promised {
            self.promised = proposal.ballot;
            self.accepted = Some(proposal.clone());
        }
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        self.promised.put(out);
        out.push(u8::from(self.accepted.is_some()));
        if let Some(proposal) = &self.accepted {
            proposal.put(out);
        }
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Votes> {
        let promised = Ballot::read(reader)?;
        let has_accepted = reader.u8("accepted")? != 0;
        let accepted = has_accepted.then(|| Proposal::read(reader)).transpose()?;
        Ok(Votes { promised, accepted })
    }
}

impl Register {
    /// The roll of this edition, if the accepted proposal leads to it.
    pub fn successor(&self, edition: Edition) -> Option<Roll> {
        let next = self.roll.changed(&self.votes.accepted.as_ref()?.change);
        (next.edition == edition && !next.members.is_empty()).then_some(next)
    }

    pub fn put(&self, out: &mut Vec<u8>) {
        self.roll.put_edition(out);
        self.votes.put(out);
        RollOrigin::put(self.roll.origin, out);
    }

    pub fn read(reader: &mut Reader<'_>) -> Decoded<Register> {
        let roll = Roll::read_edition(reader)?;
        let votes = Votes::read(reader)?;
        Ok(Register { roll: roll.with_origin(RollOrigin::read(reader)?), votes })
    }
}

fn put_members(out: &mut Vec<u8>, members: &[u64]) {
    put_varint(out, members.len() as u64);
    for &member in members {
        put_u64(out, member);
    }
}

fn read_members(reader: &mut Reader<'_>, max: usize) -> Decoded<Vec<u64>> {
    let count = reader.count(max, 8, "members of the roll")?;
    (0..count).map(|_| reader.u64("member of the roll")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn proposal(number: u64, removed: &[u64], added: &[u64]) -> Proposal {
        let change = Change { removed: removed.to_vec(), added: added.to_vec() };
        Proposal { ballot: Ballot { number, caller: 1 }, change }
    }

    #[test]
    fn a_promise_keeps_out_proposals_with_lower_ballots() {
        let mut votes = Votes::default();
        votes.accept(&proposal(1, &[3], &[]));
        votes.promise(Ballot { number: 3, caller: 1 });
        votes.promise(Ballot { number: 2, caller: 1 });
        votes.accept(&proposal(2, &[2], &[]));
        assert_eq!(votes.accepted, Some(proposal(1, &[3], &[])));

        votes.accept(&proposal(3, &[2], &[]));
        assert_eq!(votes.accepted, Some(proposal(3, &[2], &[])));
    }

    #[test]
    fn only_the_accepted_change_leads_to_an_edition() {
        let mut register = Register { roll: Roll::first([3, 1, 2]), votes: Votes::default() };
        let chosen = register.roll.changed(&proposal(1, &[3], &[7]).change);
        assert_eq!((chosen.members(), chosen.edition().number), (&[1, 2, 7][..], 2));
        assert_eq!(register.successor(chosen.edition()), None);

        register.votes.accept(&proposal(1, &[3], &[]));
        assert_eq!(register.successor(chosen.edition()), None);

        register.votes.accept(&proposal(2, &[3], &[7]));
        assert_eq!(register.successor(chosen.edition()), Some(chosen));
    }

    proptest! {
        #[test]
        fn a_register_is_read_as_it_was_written(first: u64, others: Vec<u64>, number in 0..1u64 << 40) {
            let mut votes = Votes::default();
            votes.accept(&proposal(number, &[first], &others[..others.len().min(9)]));
            let register = Register { roll: Roll::first(others.into_iter().chain([first])), votes };

            let mut bytes = Vec::new();
            register.put(&mut bytes);
            prop_assert_eq!(Register::read(&mut Reader::new(&bytes)), Ok(register.clone()));

            let without_origin = Register::read(&mut Reader::new(&bytes[..bytes.len() - 8]));
            let roll = register.roll.with_origin(None);
            prop_assert_eq!(without_origin, Ok(Register { roll, votes: register.votes }));
        }

        #[test]
        fn random_bytes_give_an_error_or_a_sorted_roll(bytes: Vec<u8>) {
            if let Ok(register) = Register::read(&mut Reader::new(&bytes)) {
                prop_assert!(register.roll.members().is_sorted());
            }
        }
    }
}
