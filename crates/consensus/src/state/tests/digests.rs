//! The digests with which voters compare their keys.

use super::*;

#[test]
fn a_digest_is_the_same_in_every_release_and_after_a_snapshot() {
    let mut state = State::with(&[""]);
    state.done(&[set("k", "v"), set("gone", "v")]);
    state.done(&[delete("gone")]);
    assert_eq!(state.digests(), [(BASE + 4, 0x99df_5f31_a17f_93b0)]);
    assert_eq!(State::decode(&state.encode()).unwrap().digests(), state.digests());
}

#[test]
fn states_at_different_indexes_have_a_common_checkpoint_that_shows_an_old_difference() {
    let checkpoint = |first, writes| {
        let mut state = State::with(&[""]);
        state.done(&[set("first", first)]);
        for _ in 0..writes {
            state.done(&[set("busy", "v")]);
        }
        state.digests()[0]
    };
    let (own, same, other) = (checkpoint("a", 1100), checkpoint("a", 1200), checkpoint("b", 1200));
    assert_eq!(own, same);
    assert!(own.0 == other.0 && own.1 != other.1);
}
