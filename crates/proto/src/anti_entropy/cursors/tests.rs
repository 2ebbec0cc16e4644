//! Tests the cursors alone.

use super::*;

const A: NodeId = NodeId([1; 16]);
const B: NodeId = NodeId([2; 16]);

fn at(cursor: u64) -> SyncPosition {
    SyncPosition { boot: 7, cursor }
}

fn second(seconds: u64) -> Time {
    Time::from_millis(seconds * 1000)
}

/// Cursors that have skipped a refused entry of `A` at second 1,000.
fn after_refusal(refusal: EntryRefusal) -> SyncCursors {
    let mut cursors = SyncCursors::default();
    cursors.on_refused(refusal, second(1000));
    cursors.on_skipped(A, at(50));
    cursors.on_examined(99);
    cursors
}

#[test]
fn a_download_begins_where_the_last_one_from_that_peer_has_ended() {
    let mut cursors = SyncCursors::default();
    assert_eq!(cursors.start_of(A), SyncPosition::START);

    cursors.on_page_stored(A, at(10), StoreRoom::Available);
    cursors.on_last_page();
    cursors.on_finished(A, at(20));

    assert_eq!([A, B].map(|peer| cursors.start_of(peer)), [at(20), SyncPosition::START]);
    assert_eq!(cursors.interrupted_peer(), None);
    assert!(cursors.has_finished(A, 7) && !cursors.has_finished(A, 8));

    cursors.on_member_removed(A);
    assert_eq!(cursors.start_of(A), SyncPosition::START);
}

#[test]
fn an_interrupted_download_is_retried_once_for_each_page() {
    let mut cursors = SyncCursors::default();
    cursors.on_finished(A, at(5));

    for page in [10, 20] {
        cursors.on_page_stored(A, at(page), StoreRoom::Available);
        assert_eq!(cursors.interrupted_peer(), Some(A));

        cursors.on_retry();
        assert_eq!(cursors.interrupted_peer(), None);
        assert_eq!([A, B].map(|peer| cursors.start_of(peer)), [at(page), SyncPosition::START]);
    }
}

#[test]
fn a_full_store_sets_no_bookmark() {
    let mut cursors = SyncCursors::default();
    cursors.on_page_stored(A, at(10), StoreRoom::Exhausted);
    assert_eq!(cursors.start_of(A), SyncPosition::START);
}

#[test]
fn a_cursor_beyond_a_refused_entry_forbids_the_vector_and_overrules_the_bookmark() {
    let mut cursors = SyncCursors::default();
    cursors.on_page_stored(A, at(10), StoreRoom::Available);
    cursors.on_refused(EntryRefusal::NoRoom, second(1));
    cursors.on_skipped(A, at(50));

    assert_eq!(cursors.start_of(A), at(50));
    assert!(!cursors.may_take_over(A) && cursors.may_take_over(B));
}

#[test]
fn refusals_last_as_long_as_the_store_is_full() {
    let mut cursors = after_refusal(EntryRefusal::NoRoom);

    cursors.review_refusals(StoreRoom::Exhausted, second(9000));
    assert!(cursors.has_refusals() && cursors.was_examined(99));
    assert_eq!(cursors.start_of(A), at(50));

    cursors.review_refusals(StoreRoom::Available, second(9001));
    assert!(!cursors.has_refusals() && !cursors.was_examined(99) && cursors.may_take_over(A));
    assert_eq!(cursors.start_of(A), SyncPosition::START, "the refused entries are read again");
}

#[test]
fn new_room_brings_at_most_one_retry_in_a_minute() {
    let mut cursors = after_refusal(EntryRefusal::NoRoom);
    cursors.review_refusals(StoreRoom::Available, second(1001));
    cursors.on_refused(EntryRefusal::NoRoom, second(1002));

    cursors.review_refusals(StoreRoom::Available, second(1060));
    assert!(cursors.has_refusals());

    cursors.review_refusals(StoreRoom::Available, second(1061));
    assert!(!cursors.has_refusals());
}

#[test]
fn room_does_not_hasten_the_retry_of_an_entry_from_the_future() {
    let mut cursors = after_refusal(EntryRefusal::FromTheFuture);

    cursors.review_refusals(StoreRoom::Available, second(1299));
    assert!(cursors.has_refusals() && !cursors.are_essentials_due(second(1299)));

    cursors.review_refusals(StoreRoom::Available, second(1300));
    assert!(!cursors.has_refusals());
}

#[test]
fn the_delays_of_essentials_add_up() {
    let mut cursors = after_refusal(EntryRefusal::NoRoom);
    assert!(cursors.are_essentials_due(second(1000)));

    cursors.delay_essentials(Duration::from_secs(10), second(1000));
    cursors.delay_essentials(Duration::from_secs(5), second(1001));
    assert!(!cursors.are_essentials_due(second(1014)) && cursors.are_essentials_due(second(1015)));
}

#[test]
fn a_node_without_refusals_passes_over_no_peer() {
    let mut cursors = SyncCursors::default();
    cursors.on_examined(99);
    assert!(!cursors.was_examined(99));
}

#[test]
fn no_cursor_beyond_a_refused_entry_outlives_its_mark() {
    let peer = |number: usize| NodeId::from_u128(number as u128 + 1);
    let mut cursors = SyncCursors::default();
    cursors.on_refused(EntryRefusal::NoRoom, second(1));

    for number in 0..2 * CURSORS_MAX {
        cursors.on_skipped(peer(number), at(50));
        if number > 0 && number % 2 == 0 {
            cursors.on_member_removed(peer(number));
        }
    }

    for number in 0..2 * CURSORS_MAX {
        let has_cursor = cursors.start_of(peer(number)) != SyncPosition::START;
        assert!(!has_cursor || !cursors.may_take_over(peer(number)), "peer {number}");
    }
    assert!(cursors.count() > 0);
}
