//! Tests the reads of people who look around.

use super::*;
use crate::limits::{BROWSE_STEP_MAX, HEAD_BYTES_MAX, OPERATIONS_MAX};
use tidings_proto::wire::record::Wire;

fn names(browsed: &Browsed) -> Vec<&str> {
    browsed.items.iter().map(|item| str::from_utf8(&item.key).unwrap()).collect()
}

fn matches(from: &[u8], search: &str) -> Pick {
    Pick::Matches { from: from.into(), limit: 10, search: search.to_owned() }
}

#[test]
fn a_folder_is_listed_once_even_if_several_prefixes_share_it() {
    let mut state = State::with(&["a/x", "a/y", "a0", "b"]);
    let long = "v".repeat(1000);
    state.done(&["a/x/1", "a/x/2", "a/y", "a0", "b/", "b/Ü"].map(|key| set(key, &long)));
    let list = |prefix: &str, from, limit| {
        state.browse(prefix.as_bytes(), &Pick::Children { from: bytes(from), limit })
    };
    assert_eq!(names(&list("", "", 9)), ["a/", "a0", "b/"]);
    assert_eq!(names(&list("a/", "", 9)), ["a/x/", "a/y"]);
    assert_eq!(names(&list("b/", "", 9)), ["b/", "b/Ü"]);
    let one = list("", "a0", 1);
    assert_eq!((names(&one), &one.next), (vec!["a0"], &Some(bytes("b/"))));
    assert_eq!((one.items[0].bytes, one.items[0].head.len()), (Some(1000), HEAD_BYTES_MAX));
    assert_eq!(Browsed::decode(&one.encode()), Ok(one));
    assert_eq!(names(&state.browse(b"", &matches(b"", "ü"))), ["b/Ü"]);
    assert_eq!(names(&state.browse(b"", &Pick::Named(vec![bytes("a"), bytes("a0")]))), ["a0"]);
}

#[test]
fn long_reads_go_in_steps_that_leave_nothing_out() {
    let mut state = State::with(&[""]);
    let keys: Vec<_> = (0..BROWSE_STEP_MAX).map(|n| lock(&format!("k{n}"), 1)).collect();
    for session in [1, 2, 3] {
        state.next(create(session, 0, Behavior::Release)).unwrap();
    }
    keys.chunks(OPERATIONS_MAX).for_each(|some| drop(state.done(some)));
    state.done(&[lock("last", 3)]);

    let first = state.browse(b"", &matches(b"", "LAST"));
    assert!(first.items.is_empty());
    let second = state.browse(b"", &matches(&first.next.unwrap(), "LAST"));
    assert_eq!((names(&second), &second.next), (vec!["last"], &None));

    let locks =
        |from, search: &str| state.locks(&LockSearch { from, limit: 2, search: search.into() });
    let first = locks(id(0), "");
    assert_eq!((first.locks_total, first.next), (BROWSE_STEP_MAX as u64, Some(id(2))));
    assert_eq!(Vec::from_iter(first.locks.iter().map(|it| &*it.key)), [b"k0", b"k1"]);
    let totals = |search| Some(locks(id(2), search)).map(|it| (it.sessions_total, it.locks_total));
    let searches = ["JOB", "las", "0202-", "nothing"];
    assert_eq!(searches.map(totals), [(2, 1), (1, 1), (1, 0), (0, 0)].map(Some));
}
