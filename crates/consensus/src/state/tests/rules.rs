//! Consul's rules and those of prefixes, one example each.

use super::*;
use crate::limits::{DELETIONS_MAX, LOCK_DELAY_MAX};

fn with_sessions(delay_s: u64, behavior: Behavior) -> State {
    let mut state = State::with(&[""]);
    (1..=2).for_each(|session| drop(state.next(create(session, delay_s, behavior)).unwrap()));
    state
}

#[test]
fn an_index_is_the_base_plus_the_position() {
    let mut state = State::with(&[""]);
    state.apply(40, TERM, None).unwrap();
    state.done(&[set("k", "1")]);
    state.done(&[set("k", "2")]);
    let entry = state.entry("k");
    assert_eq!((entry.create_index, entry.modify_index), (BASE + 41, BASE + 42));
    assert_eq!((state.prefixes_position(), state.sessions_index()), (2, BASE));
}

#[test]
fn an_identical_write_keeps_the_index_and_wakes_nobody() {
    let mut state = State::with(&[""]);
    let first = state.done(&[set("k", "v")]);
    state.take_changes();
    assert_eq!(state.done(&[set("k", "v")]), first);
    assert!(state.take_changes().keys.is_empty());
    state.done(&[Operation::Set { key: bytes("k"), value: bytes("v"), flags: u64::MAX }]);
    assert_eq!(state.entry("k").modify_index, state.index());
}

#[test]
fn a_lock_survives_writes_and_a_second_acquisition_but_no_deletion() {
    let mut state = with_sessions(15, Behavior::Release);
    state.done(&[lock("k", 1)]);
    let holder = Some(Holder { session: id(1), token: state.index() });
    state.done(&[set("k", "anybody")]);
    state.done(&[lock("k", 1)]);
    assert_eq!((state.entry("k").holder, state.entry("k").lock_index), (holder, 1));
    let refused = state.fails(&[lock("k", 2), unlock("k", 2), lock("k", 3)]);
    assert_eq!(refused, [(0, Failure::Held), (1, Failure::NotHeld), (2, Failure::UnknownSession)]);

    state.done(&[unlock("k", 1)]);
    state.done(&[lock("k", 2)]);
    assert_eq!(state.entry("k").lock_index, 2);
    state.done(&[delete("k")]);
    state.done(&[lock("k", 1)]);
    assert_eq!(state.entry("k").lock_index, 1);
    assert_eq!(state.entry("k").holder.unwrap().token, state.index());
}

#[test]
fn deleting_a_missing_key_with_cas_succeeds() {
    let mut state = State::with(&[""]);
    let delete = [Operation::DeleteCas { key: bytes("k"), index: 5 }];
    assert!(state.done(&delete).is_empty());
    state.done(&[set("k", "v")]);
    let current = state.index();
    assert_eq!(state.fails(&delete), [(0, Failure::Index { current })]);
}

#[test]
fn a_failed_transaction_lists_all_failures_and_changes_nothing() {
    let mut state = State::with(&[""]);
    state.done(&[set("a", "1")]);
    let before = state.all_entries();
    let get = Operation::Get { key: bytes("a") };
    let absent = Operation::CheckNotExists { key: bytes("b") };
    let failed = state.fails(&[delete_tree(""), get, set("b", "2"), absent]);
    assert_eq!(failed, [(1, Failure::Missing), (3, Failure::Exists)]);
    assert_eq!(state.all_entries(), before);
}

#[test]
fn a_lock_delay_survives_deletion_and_ends_only_in_the_term_that_decided_it() {
    let mut state = with_sessions(3600, Behavior::Delete);
    state.done(&[lock("k", 1)]);
    state.next(Command::ExpireSession { id: id(1), term: TERM + 1 }).unwrap();
    assert!(state.session(id(1)).is_some());
    state.next(Command::ExpireSession { id: id(1), term: TERM }).unwrap();
    let began = state.index();
    assert!(state.names().is_empty());
    assert_eq!(state.delays().collect::<Vec<_>>(), [(began, LOCK_DELAY_MAX)]);

    state.done(&[set("k", "v"), delete("k"), lock("other", 2)]);
    state.next(Command::EndDelay { began, term: TERM + 1 }).unwrap();
    assert_eq!(state.fails(&[lock("k", 2)]), [(0, Failure::Delayed)]);
    state.next(Command::EndDelay { began, term: TERM }).unwrap();
    state.done(&[lock("k", 2)]);
}

#[test]
fn no_delay_follows_a_release_or_a_session_without_one() {
    let mut state = with_sessions(15, Behavior::Release);
    state.next(create(3, 0, Behavior::Release)).unwrap();
    state.done(&[lock("a", 1), unlock("a", 1), lock("b", 3)]);
    state.next(destroy(1)).unwrap();
    state.next(destroy(3)).unwrap();
    assert_eq!((state.delays().count(), state.entry("b").modify_index), (0, state.index()));
    state.done(&[lock("a", 2), lock("b", 2)]);
}

#[test]
fn a_closing_prefix_hides_its_keys_but_not_those_of_an_older_one_within() {
    let mut state = State::with(&["a/old/"]);
    assert_eq!(state.refuses(&[set("a/k", "")]), Error::NotStrong { key: "a/k".into() });
    state.next(close("a/")).unwrap();
    state.next(Command::Import { entries: vec![imported("a/k", 0)] }).unwrap();
    let imported_at = state.index();
    let closing = Error::NotOpen { prefix: "a/".into() };
    assert_eq!(state.refuses(&[set("a/k", "")]), closing);
    assert_eq!(state.refuses(&[delete_tree("")]), closing);
    state.done(&[set("a/old/k", "")]);
    assert_eq!(state.names(), ["a/old/k"]);

    let mut cancelled = state.clone();
    cancelled.next(Command::CancelPrefix { prefix: bytes("a/") }).unwrap();
    assert_eq!(cancelled.key_count(), 1);
    assert!(matches!(cancelled.next(open("a/")), Err(Error::Conflict { .. })));

    let seen = state.index();
    state.next(open("a/")).unwrap();
    assert_eq!(state.names(), ["a/k", "a/old/k"]);
    assert!(state.changed_since(&tree("a/"), seen) && state.changed_since(&one("a/k"), seen));
    assert!(!state.changed_since(&one("a/k"), imported_at), "its readers would never wait");
}

#[test]
fn after_a_recovery_keys_keep_their_indexes_and_locks_are_withheld() {
    let mut state = State::new(BASE);
    state.next(close("")).unwrap();
    state.next(Command::Import { entries: vec![imported("k", 17)] }).unwrap();
    let withhold = Some(Duration::from_secs(90));
    state.next(Command::OpenPrefix { prefix: bytes(""), withhold }).unwrap();
    let began = state.index();
    assert_eq!(state.delays().collect::<Vec<_>>(), [(began, Duration::from_secs(90))]);
    assert_eq!(state.entry("k"), imported("k", 17));

    state.next(create(1, 0, Behavior::Release)).unwrap();
    assert!(state.withholds_locks());
    assert_eq!(state.fails(&[lock("new", 1)]), [(0, Failure::Delayed)]);
    state.next(Command::EndDelay { began, term: TERM }).unwrap();
    state.done(&[lock("new", 1)]);
}

#[test]
fn the_writes_and_deletions_of_a_busy_folder_change_no_other_index() {
    let mut state = State::with(&[""]);
    let before = state.index();
    state.done(&[set("quiet/k", ""), set("quiet/gone", "")]);
    state.done(&[delete("quiet/gone")]);
    let seen = state.index();
    for round in 0..2 {
        let key = |n| format!("busy/{round}/{n}");
        (0..=DELETIONS_MAX).for_each(|n| drop(state.done(&[set(&key(n), "")])));
        state.done(&[delete_tree("busy/")]);
    }
    for state in [State::decode(&state.encode()).unwrap(), state] {
        let indexes = [tree("quiet/"), one("quiet/gone"), one("missing"), tree("busy/")];
        assert_eq!(indexes.map(|it| state.index_of(&it)), [seen, seen, before, state.index()]);
        assert!(state.changed_since(&tree("quiet/"), seen - 1));
        assert!(!state.changed_since(&tree("quiet/"), seen));
        assert!(!state.changed_since(&one("missing"), seen));
        assert!(!state.changed_since(&one("quiet/k"), seen));
        assert!(state.changed_since(&tree("busy/"), state.index() - 1));
        assert!(state.changed_since(&one("quiet/k"), state.index() + 1));
    }
}

#[test]
fn only_the_log_can_write() {
    let refused = State::with(&[""]).evaluate(&[delete("k")]);
    assert!(matches!(refused, Err(Error::Invalid { .. })), "{refused:?}");
}

#[test]
fn a_ring_replaces_only_the_one_that_it_names_and_outlasts_a_snapshot() {
    let ring = |epoch| DecidedRing { epoch, encoded: b"ring"[..].into() };
    let mut state = State::with(&[""]);
    for (after, epoch, has) in [(1, 2, 0), (0, 1, 1), (0, 2, 1), (1, 1, 1), (1, 5, 5)] {
        let outcome = state.next(Command::DecideRing { after, ring: ring(epoch) });
        assert_eq!(outcome, Ok(Outcome::Ring((has > 0).then(|| ring(has)))));
    }
    assert!(state.all_entries().is_empty());
    assert_eq!(State::decode(&state.encode()).unwrap().ring(), Some(&ring(5)));
}
