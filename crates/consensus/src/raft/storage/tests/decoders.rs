//! Raft's values survive their encoding, and no bytes make a decoder panic.

use std::fmt::Debug;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;

use super::*;
use crate::raft::format::{
    Format, SnapshotData, SnapshotMeta, SnapshotParts, StoredMembership, Vote,
};
use tidings_proto::wire::record::DecodeError;

fn entry_ids() -> impl Strategy<Value = EntryId> {
    (0..1u64 << 62, prop_oneof![0..300u64, 0..1u64 << 62]).prop_map(|(term, at)| id(term, at))
}

/// With learners, and joint if some voter is in only one of two sets.
fn memberships() -> impl Strategy<Value = Membership> {
    btree_map(any::<u64>().prop_map(VoterId), ("\\PC{0,9}", 0..4u8), 1..8).prop_map(|nodes| {
        let first = nodes.keys().next().copied();
        let set = |bit| nodes.iter().filter(move |(_, node)| node.1 & bit != 0).map(|(id, _)| *id);
        let mut sets: Vec<_> = [1, 2].map(|bit| set(bit).chain(first).collect()).into();
        sets.dedup();
        let names: BTreeMap<_, _> = nodes.iter().map(|(id, node)| (*id, node.0.clone())).collect();
        Membership::new(sets, names).unwrap()
    })
}

fn entries() -> impl Strategy<Value = Entry> {
    let payloads = prop_oneof![
        Just(Payload::Blank),
        (0..300usize).prop_map(|bytes| set(1, 1, bytes).payload),
        memberships().prop_map(Payload::Membership),
    ];
    (entry_ids(), payloads).prop_map(|(log_id, payload)| Entry { log_id, payload })
}

/// The value comes back, no part of it passes for all, and what damage leaves is stable.
fn check<T: Format + PartialEq + Debug>(value: &T, damage: &[(Index, u8)]) {
    let mut bytes = value.encode();
    assert_eq!(T::decode(&bytes).as_ref(), Ok(value));
    for (at, byte) in damage {
        assert!(T::decode(&value.encode()[..at.index(bytes.len())]).is_err());
        *at.get_mut(&mut bytes) = *byte;
        if let Ok(other) = T::decode(&bytes) {
            assert_eq!(T::decode(&other.encode()), Ok(other));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn values_come_back_and_damage_never_panics(
        entry in entries(),
        (term, candidate, committed) in (0..1u64 << 62, any::<u64>(), any::<bool>()),
        (last, changed, voters) in (entry_ids(), entry_ids(), memberships()),
        damage in vec(any::<(Index, u8)>(), 1..6),
    ) {
        check(&entry, &damage);
        check(&Vote { committed, ..Vote::new(term, VoterId(candidate)) }, &damage);
        let last_membership = StoredMembership::new(Some(changed), voters);
        check(&SnapshotMeta { last_log_id: Some(last), last_membership }, &damage);
        check(&SnapshotMeta::default(), &damage);
    }

    #[test]
    fn what_the_files_hold_is_read_back_and_damage_is_refused_or_stable(
        entry in entries(),
        (last, voters) in (entry_ids(), memberships()),
        damage in vec(any::<(Index, u8)>(), 1..4),
    ) {
        let last_membership = StoredMembership::new(Some(last), voters);
        let framed = |entry: Entry| [vec![entry.encode().len() as u8], entry.encode()].concat();
        for mut bytes in [
            entry.encode(),
            Vote::new(last.index, VoterId(1)).encode(),
            founding().encode(),
            crate::model::Loss::Damaged { reason: "why".to_owned() }.encode(),
            SnapshotMeta { last_log_id: Some(last), last_membership }.encode(),
            history(9).into_iter().flat_map(framed).collect(),
        ] {
            prop_assert!(crate::raft::file_trials::run(&bytes));
            for (at, byte) in &damage {
                *at.get_mut(&mut bytes) = *byte;
                crate::raft::file_trials::run(&bytes);
            }
        }
    }

    #[test]
    fn parts_make_a_snapshot_only_with_its_checksum(parts in vec(vec(any::<u8>(), 1..99), 1..5)) {
        let whole = SnapshotData::new(parts.concat());
        for skipped in [0, 1] {
            let mut received = SnapshotParts::default();
            parts[skipped..].iter().for_each(|part| received.push(part));
            let found = received.finish(whole.checksum());
            let expected = (skipped == 0).then_some(whole.bytes());
            prop_assert_eq!(found.as_ref().map(SnapshotData::bytes), expected);
        }
    }
}

#[test]
fn values_that_would_break_raft_are_refused() {
    assert!(EntryId::decode(&id(1, u64::MAX).encode()).is_err());
    assert!(Vote::decode(&Vote::new(u64::MAX, VoterId(1)).encode()).is_err());
    let nobody = Entry { log_id: id(1, 1), payload: Payload::Membership(Membership::default()) };
    assert!(Entry::decode(&nobody.encode()).is_err());
    let half_empty = Membership::new_with_defaults(vec![[VoterId(1)].into(), [].into()], []);
    assert!(Membership::decode(&half_empty.encode()).is_err());
    let nameless = [11, 1, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0];
    assert_eq!(Membership::decode(&nameless), Err(DecodeError::Invalid("a membership")));
}
