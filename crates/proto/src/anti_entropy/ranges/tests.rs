//! Walks between two stores, through the encoding of their messages.

use super::message::RangesResponse;
use super::*;
use crate::base::clocks::{Dot, Hlc};
use crate::base::hash::HashKey;
use crate::base::id::NodeId;
use crate::base::rng::Rng;
use crate::state::entry::Superseded;
use crate::state::fields::Fields;
use crate::wire::frame::Frames;

#[test]
fn a_walk_finds_exactly_what_is_shared_and_fetches_the_rest_once() {
    for seed in 0..36 {
        let mut rng = Rng::from_u64(seed);
        let count = [0, 1, 33, 600, 9000][rng.index(5)];
        let [ours, theirs] = [(); 2].map(|()| {
            let share = [0.0, 0.5, 0.999, 1.0][rng.index(4)];
            BTreeSet::from_iter((1..=count).filter(|_| rng.chance(share)))
        });

        let mut found = walk(&mut RangeWalk::default(), &store_of(&ours), &store_of(&theirs));
        found.fetched.sort_unstable();

        assert!(found.shared.iter().eq(ours.intersection(&theirs)), "seed {seed}");
        assert!(found.fetched.iter().eq(theirs.difference(&ours)), "seed {seed}");
    }
}

#[test]
fn a_second_walk_does_not_pay_for_known_differences() {
    let ours = store_of(&(1..=5000).collect());
    let theirs = store_of(&(1..=5000).step_by(2).collect());
    let mut ranges = RangeWalk::default();

    let first = walk(&mut ranges, &ours, &theirs);
    let second = walk(&mut ranges, &ours, &theirs);

    assert_eq!(second.shared, first.shared);
    assert_eq!((first.requests, second.requests), (3, 1));
}

#[test]
fn a_peer_cannot_rewind_a_walk() {
    let mut ranges = RangeWalk::default();
    ranges.begin();
    ranges.next_request(&store_of(&BTreeSet::new()), 0);

    let answer = RangeAnswer::Listed { shared: 0, rest: Some(KeyBound::default()) };
    let outcome = ranges.on_answers(vec![answer], &mut PeerEntries::new());
    assert_eq!(outcome, Err(DecodeError::Invalid("rest of a range")));
}

#[test]
fn damaged_messages_cause_no_panic() {
    let store = store_of(&(1..=20).collect());
    let mut rng = Rng::from_u64(1);
    let mut damaged = |mut body: Vec<u8>| {
        let place = rng.index(body.len());
        body[place] = rng.below(4) as u8;
        body
    };

    let mut refused = 0;
    for _ in 0..2000 {
        let mut ranges = RangeWalk::default();
        ranges.begin();
        let request = body_of(|out| ranges.next_request(&store, 0).put(out));

        let outcome = RangesRequest::decode(&damaged(request)).and_then(|request| {
            let answers = RangesPage::answering(&request, &store).answers;
            let response = body_of(|out| RangesResponse { boot: 1, answers }.put(out));
            let response = RangesResponse::decode(&damaged(response))?;
            ranges.on_answers(response.answers, &mut PeerEntries::new())
        });
        refused += usize::from(outcome.is_err());
    }
    assert!((1..2000).contains(&refused), "{refused}");
}

/// Entries go by the number of their write.
#[derive(Default)]
struct WalkOutcome {
    shared: BTreeSet<u64>,
    fetched: Vec<u64>,
    requests: usize,
}

fn walk(ranges: &mut RangeWalk, ours: &Store, theirs: &Store) -> WalkOutcome {
    let mut outcome = WalkOutcome::default();
    let mut held = PeerEntries::new();

    ranges.begin();
    while !ranges.is_complete() {
        outcome.requests += 1;
        assert!(outcome.requests < 100, "the walk ends");

        let request = body_of(|out| ranges.next_request(ours, theirs.head()).put(out));
        let request = RangesRequest::decode(&request).unwrap();
        let page = RangesPage::answering(&request, theirs);
        outcome.fetched.extend(page.entries.iter().map(|entry| entry.dot.seq));

        let response = body_of(|out| RangesResponse { boot: 1, answers: page.answers }.put(out));
        ranges.on_answers(RangesResponse::decode(&response).unwrap().answers, &mut held).unwrap();
    }

    outcome.shared = held.keys().map(|&slot| ours.kept(slot).entry.dot.seq).collect();
    outcome
}

/// The entries are in three keyspaces, and each seventh is a delete.
fn store_of(writes: &BTreeSet<u64>) -> Store {
    let mut store = Store::new(HashKey::for_cluster("test"), false);
    for &seq in writes {
        store.restore_entry(Entry {
            keyspace: format!("space{}", seq % 3).into(),
            key: seq.to_string().as_bytes().into(),
            value: (seq % 7 != 0).then(|| [0; 50].into()),
            merged: None,
            timestamp: Hlc(seq),
            dot: Dot { origin: NodeId::from_u128(1), seq },
            group: (seq, 1),
            superseded: Superseded::default(),
            fields: Fields::default(),
        });
    }
    store
}

fn body_of(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut frame = Vec::new();
    put(&mut frame);
    Frames::new(&frame).next().unwrap().unwrap().1.to_vec()
}
