//! Tests a comparison alone. The test plays the peer, with right answers and with invalid ones.

use std::ops::RangeInclusive;

use super::*;
use crate::anti_entropy::merkle;
use crate::anti_entropy::sketch::{SYMBOL_BYTES, Symbol};
use crate::base::clocks::{Dot, Hlc};
use crate::base::rng::Rng;
use crate::state::entry::Superseded;
use crate::state::fields::Fields;
use crate::wire::frame::{Frames, put_frame};

/// For the tests of the scheduler, which only keeps it.
pub(in crate::anti_entropy) fn paused_comparison() -> Box<Comparison> {
    Box::new(Comparison::new(key()))
}

fn key() -> HashKey {
    HashKey::for_cluster("test")
}

fn entry(seq: u64) -> Entry {
    Entry {
        keyspace: "kv".into(),
        key: seq.to_string().as_bytes().into(),
        value: Some([0; 20].into()),
        merged: None,
        timestamp: Hlc(seq),
        dot: Dot { origin: NodeId::from_u128(1), seq },
        group: (seq, 1),
        superseded: Superseded::default(),
        fields: Fields::default(),
    }
}

fn received(seq: u64, admission: EntryAdmission, outcome: EntryOutcome) -> Option<ReceivedEntry> {
    Some(ReceivedEntry { fingerprint: entry(seq).fingerprint(&key()) as u64, admission, outcome })
}

/// One of the two nodes.
struct Side {
    live: LiveSet,
    store: Store,
    config: Config,
    /// The sum of its vectors.
    rest: u32,
}

impl Side {
    fn with(writes: RangeInclusive<u64>) -> Side {
        let config = Config { reconciliation: Reconciliation::Sketch, ..Config::lan() };
        let store = Store::new(key(), false);
        let mut side = Side { live: LiveSet::new(key()), store, config, rest: 0 };

        writes.for_each(|seq| side.store.restore_entry(entry(seq)));
        side.live.follow(&mut side.store);
        side
    }

    fn sums(&self) -> Sums {
        Sums { entries: self.store.entry_fingerprint().low(), rest: self.rest }
    }

    fn state(&mut self) -> OwnState<'_> {
        let sums = self.sums();
        let Side { live, store, config, .. } = self;
        OwnState { live, store, sums, config, key: key(), now: Time::ZERO }
    }

    fn summary(&self) -> PeerSummary {
        PeerSummary { sums: self.sums(), sketch: self.live.estimator().all().folded() }
    }

    fn first_symbols(&self, count: u64) -> Vec<u8> {
        let symbols = self.live.symbols(Shard::ALL, 0, count, &mut { 100_000 });
        frames(|out| Symbols { part: Shard::ALL, from: 0, symbols }.put(out))
    }

    fn exchanged(&self, served: usize) -> Vec<u8> {
        frames(|out| Exchanged { sums: self.sums(), served: served as u64 }.put(out))
    }

    /// Gives a response without entries to the comparison of this side.
    fn read(&mut self, comparison: &mut Comparison, response: &[u8]) -> Decoded<ComparisonStep> {
        for frame in Frames::new(response) {
            let (frame, body) = frame?;
            if let Reading::Complete(step) = comparison.on_frame(frame, body, &mut self.state())? {
                return Ok(step);
            }
        }
        comparison.on_early_end()
    }

    /// Stores the entries that this side has asked the peer for, and returns their numbers.
    fn fetch(&mut self, comparison: &mut Comparison, wants: &[u32], peer: &Side) -> Vec<u64> {
        let slots = wants.iter().flat_map(|&want| peer.live.with_short(want));
        let mut writes = Vec::from_iter(slots.map(|(_, slot)| peer.store.kept(slot).entry.dot.seq));
        writes.sort_unstable();

        for &seq in &writes {
            self.store.restore_entry(entry(seq));
            let stands = received(seq, EntryAdmission::Accepted, EntryOutcome::Stands);
            assert!(matches!(comparison.on_entry(stands, &mut self.state()), Reading::Continue));
        }
        writes
    }
}

fn frames(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut response = Vec::new();
    put(&mut response);
    response
}

fn compared(answer: Compared) -> Vec<u8> {
    frames(|out| answer.put(out))
}

fn tree_page(page: &Page) -> Vec<u8> {
    frames(|out| put_frame(out, kind::TREE, |out| page.put(out)))
}

#[track_caller]
fn exchange_of(step: ComparisonStep) -> Exchange {
    match step {
        ComparisonStep::Send(ComparisonRequest::Exchange(exchange)) => exchange,
        other => panic!("{other:?}"),
    }
}

#[track_caller]
fn outcome_of(step: ComparisonStep) -> (FoundBy, Remainder) {
    match step {
        ComparisonStep::Done(outcome) => (outcome.found_by, outcome.remainder),
        other => panic!("{other:?}"),
    }
}

/// A node that has asked a peer for the writes 21 to 23, and has sent it 1 and 2.
fn exchanging() -> (Side, Side, Box<Comparison>, Exchange) {
    let mut own = Side::with(1..=20);
    let peer = Side::with(3..=23);

    let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());
    let exchange = exchange_of(own.read(&mut comparison, &peer.first_symbols(30)).unwrap());
    (own, peer, comparison, exchange)
}

#[test]
fn symbols_find_the_differences_and_one_exchange_repairs_both_nodes() {
    for (rest, remainder) in [(0, Remainder::Nothing), (1, Remainder::Download)] {
        let (mut own, mut peer, mut comparison, exchange) = exchanging();
        peer.rest = rest;

        assert_eq!(exchange.entry_count, 2);
        assert_eq!(own.fetch(&mut comparison, &exchange.asked.wants, &peer), [21, 22, 23]);

        let step = own.read(&mut comparison, &peer.exchanged(3)).unwrap();
        assert_eq!(outcome_of(step), (FoundBy::Symbols, remainder));
    }
}

#[test]
fn trees_find_the_same_differences() {
    let mut own = Side::with(1..=200);
    let mut peer = Side::with(3..=203);

    let (mut comparison, mut step) = Comparison::by_trees(&mut own.state());
    for _ in 0..10 {
        let ComparisonStep::Send(ComparisonRequest::Tree(request)) = &step else { break };
        let page = merkle::answer(peer.live.tree(), request, PAGE_BYTES);
        step = own.read(&mut comparison, &tree_page(&page)).unwrap();
    }

    let exchange = exchange_of(step);
    assert_eq!(exchange.entry_count, 2);
    assert_eq!(own.fetch(&mut comparison, &exchange.asked.wants, &peer), [201, 202, 203]);

    let step = own.read(&mut comparison, &peer.exchanged(3)).unwrap();
    assert_eq!(outcome_of(step), (FoundBy::Trees, Remainder::Nothing));
}

#[test]
fn a_summary_shows_the_only_entry_that_the_peer_lacks() {
    let mut own = Side::with(1..=21);
    let peer = Side::with(1..=20);

    let (_, step) = Comparison::by_sums(Some(peer.summary()), &mut own.state());

    let ComparisonStep::Send(ComparisonRequest::OnlyEntry(exchange)) = step else {
        panic!("{step:?}")
    };
    assert_eq!(exchange.encoded_entries, frames(|out| entry(21).put(out, &key(), Time::ZERO)));
}

#[test]
fn equal_live_entries_leave_the_rest_to_a_download() {
    let mut own = Side::with(1..=20);
    let peer = Side { rest: 1, ..Side::with(1..=20) };

    let (_, step) = Comparison::by_sums(Some(peer.summary()), &mut own.state());
    assert!(matches!(step, ComparisonStep::Download), "{step:?}");
}

#[test]
fn what_became_of_the_only_entry_decides_the_next_step() {
    let step_after = |admission, outcome| {
        let mut own = Side::with(1..=20);
        let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());
        match comparison.on_entry(received(21, admission, outcome), &mut own.state()) {
            Reading::Complete(step) => step,
            other => panic!("{other:?}"),
        }
    };

    let stands = step_after(EntryAdmission::Accepted, EntryOutcome::Stands);
    assert_eq!(outcome_of(stands), (FoundBy::Sums, Remainder::Nothing));

    let held = step_after(EntryAdmission::WaitsForCauses, EntryOutcome::Stands);
    assert!(matches!(held, ComparisonStep::Download), "{held:?}");

    let refused = step_after(EntryAdmission::Refused, EntryOutcome::Stands);
    assert!(matches!(refused, ComparisonStep::Abandon), "{refused:?}");

    let replaced = step_after(EntryAdmission::Accepted, EntryOutcome::Replaced(0));
    assert_eq!(exchange_of(replaced).entry_count, 1, "the winner goes back");

    let lost = step_after(EntryAdmission::Accepted, EntryOutcome::Lost(entry(21)));
    assert_eq!(exchange_of(lost).asked.wants.len(), 1);
}

#[test]
fn a_lost_entry_is_a_fault_only_if_the_vectors_are_equal() {
    let lost = || Remainder::Lost(Vec::from_iter((21..=23).map(entry)));

    for (rest, remainder) in [(0, lost()), (1, Remainder::Download)] {
        let (mut own, mut peer, mut comparison, _) = exchanging();
        peer.rest = rest;

        for seq in 21..=23 {
            let lost = received(seq, EntryAdmission::Accepted, EntryOutcome::Lost(entry(seq)));
            comparison.on_entry(lost, &mut own.state());
        }

        let step = own.read(&mut comparison, &peer.exchanged(3)).unwrap();
        assert_eq!(outcome_of(step).1, remainder);
    }
}

#[test]
fn a_refused_entry_turns_the_exchange_into_a_download() {
    let (mut own, peer, mut comparison, _) = exchanging();
    comparison
        .on_entry(received(21, EntryAdmission::Refused, EntryOutcome::Stands), &mut own.state());

    let step = own.read(&mut comparison, &peer.exchanged(3));
    assert!(matches!(step, Ok(ComparisonStep::Download)), "{step:?}");
}

#[test]
fn a_node_that_lacks_very_much_sends_filters_once_and_then_its_sums() {
    let mut own = Side { config: Config::lan(), ..Side::with(1..=3000) };
    let gap = Entry { dot: Dot { origin: NodeId::from_u128(2), seq: 5 }, ..entry(3001) };
    own.store.receive(Entry { group: (5, 1), ..gap }, false, &mut |_| {});
    let differs =
        compared(Compared::Differs { sums: Sums::default(), count: 4500, differing: 1500 });

    let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());
    let step = own.read(&mut comparison, &differs);
    assert!(
        matches!(step, Ok(ComparisonStep::Send(ComparisonRequest::Filter(Shard::ALL)))),
        "{step:?}"
    );

    let step = own.read(&mut comparison, &own.exchanged(0));
    assert!(matches!(step, Ok(ComparisonStep::Send(ComparisonRequest::Sums(_)))), "{step:?}");

    assert!(!exchange_of(own.read(&mut comparison, &differs).unwrap()).asked.symbols.is_empty());
}

#[test]
fn a_peer_that_stays_unclear_is_downloaded_from() {
    let mut own = Side::with(1..=20);
    let PeerSummary { sums, sketch } = Side::with(5..=30).summary();
    let unclear = compared(Compared::Unclear { sums, sketch });

    let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());
    let is_download = [(); 4]
        .map(|()| matches!(own.read(&mut comparison, &unclear), Ok(ComparisonStep::Download)));
    assert_eq!(is_download, [false, false, false, true]);
}

#[test]
fn a_peer_that_does_not_understand_the_sums_is_downloaded_from() {
    for response in [Vec::new(), frames(|out| put_frame(out, kind::VECTOR, |_| {}))] {
        let mut own = Side::with(1..=20);
        let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());

        let step = own.read(&mut comparison, &response);
        assert!(matches!(step, Ok(ComparisonStep::Download)), "{step:?}");
    }
}

#[test]
fn invalid_answers_to_an_exchange_lead_to_trees() {
    let peer = Side::with(3..=23);
    let unasked_symbols = [peer.first_symbols(5), peer.exchanged(1)].concat();
    let without_entries = peer.exchanged(3);
    let nothing_served = peer.exchanged(0);

    for response in [unasked_symbols, without_entries, nothing_served] {
        let (mut own, _, mut comparison, _) = exchanging();

        let step = own.read(&mut comparison, &response);
        assert!(matches!(step, Ok(ComparisonStep::FallBack(Method::Merkle))), "{step:?}");
    }
}

#[test]
fn an_exchange_without_its_end_is_malformed_and_one_with_a_tree_is_abandoned() {
    let (mut own, _, mut comparison, _) = exchanging();
    assert_eq!(own.read(&mut comparison, &[]).err(), Some(DecodeError::Truncated("exchange")));

    let unknown = comparison.on_frame(kind::VECTOR, &[], &mut own.state());
    assert!(matches!(unknown, Ok(Reading::UnknownFrame)), "{unknown:?}");

    let step = own.read(&mut comparison, &tree_page(&Page::default()));
    assert!(matches!(step, Ok(ComparisonStep::Abandon)), "{step:?}");
}

#[test]
fn an_invalid_tree_or_one_that_is_never_ready_leads_to_a_download() {
    let mut own = Side::with(1..=20);

    let (mut comparison, _) = Comparison::by_trees(&mut own.state());
    let step = own.read(&mut comparison, &tree_page(&Page { handled: 9, items: Vec::new() }));
    assert!(matches!(step, Ok(ComparisonStep::FallBack(Method::Digest))), "{step:?}");

    let (mut comparison, _) = Comparison::by_trees(&mut own.state());
    let not_ready = tree_page(&Page::default());
    for _ in 1..SYNC_REQUESTS_MAX {
        assert!(matches!(own.read(&mut comparison, &not_ready), Ok(ComparisonStep::Wait(_))));
        comparison.resume(&mut own.state());
    }

    let step = own.read(&mut comparison, &not_ready);
    assert!(matches!(step, Ok(ComparisonStep::FallBack(Method::Digest))), "{step:?}");
}

#[test]
fn symbols_cannot_prolong_the_last_turn() {
    let mut own = Side::with(1..=20);
    let (mut comparison, _) = Comparison::of_remainder(&mut own.state());

    let step = own.read(&mut comparison, &own.first_symbols(5));
    assert!(matches!(step, Ok(ComparisonStep::Download)), "{step:?}");
}

#[test]
fn a_peer_that_claims_countless_entries_gets_a_limited_number_of_filters() {
    let mut own = Side { config: Config::lan(), ..Side::with(1..=20) };
    let gap = Entry { dot: Dot { origin: NodeId::from_u128(2), seq: 5 }, ..entry(21) };
    own.store.receive(Entry { group: (5, 1), ..gap }, false, &mut |_| {});
    let differs = Compared::Differs { sums: Sums::default(), count: u64::MAX, differing: 9 };

    let (mut comparison, _) = Comparison::by_sums(None, &mut own.state());
    own.read(&mut comparison, &compared(differs)).unwrap();

    let ComparisonStage::Filters(parts) = &comparison.stage else {
        panic!("{:?}", comparison.stage)
    };
    assert!(parts.len() < SYNC_REQUESTS_MAX as usize, "{} filters", parts.len());
}

/// Any answer that a peer could give, whether or not it fits the request.
fn random_response(rng: &mut Rng, peer: &Side) -> Vec<u8> {
    let PeerSummary { sums, sketch } = peer.summary();
    let count = rng.below(40);

    let mut response = match rng.below(7) {
        0 => compared(Compared::Unclear { sums, sketch }),
        1 => compared(Compared::Differs { sums, count: rng.u64() >> count, differing: count }),
        2 => peer.first_symbols(count),
        3 => [peer.first_symbols(count), peer.exchanged(rng.index(4))].concat(),
        4 => peer.exchanged(rng.index(4)),
        5 => tree_page(&Page { handled: rng.index(2), items: Vec::new() }),
        _ => {
            let noise = |_| Symbol::read(&mut Reader::new(&rng.bytes32()[..SYMBOL_BYTES])).unwrap();
            let symbols = (0..count).map(noise).collect();
            frames(|out| Symbols { part: Shard::ALL, from: 0, symbols }.put(out))
        }
    };

    if rng.chance(0.2) {
        response.truncate(rng.index(response.len()));
    }
    response
}

#[test]
fn random_responses_end_a_comparison_without_a_panic() {
    let mut own = Side::with(1..=20);
    let peer = Side::with(3..=23);

    for seed in 0..2000 {
        let mut rng = Rng::from_u64(seed);
        let (mut comparison, _) = match seed % 2 {
            0 => Comparison::by_sums(None, &mut own.state()),
            _ => Comparison::by_trees(&mut own.state()),
        };

        let has_ended =
            (0..50).any(|_| match own.read(&mut comparison, &random_response(&mut rng, &peer)) {
                Ok(ComparisonStep::Send(_)) => false,
                Ok(ComparisonStep::Wait(_)) => {
                    !matches!(comparison.resume(&mut own.state()), ComparisonStep::Send(_))
                }
                _ => true,
            });
        assert!(has_ended, "seed {seed}");
    }
}
