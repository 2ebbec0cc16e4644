//! A conflict has a cause: a write without a strict acknowledgement, a lost write, or a change of the
//! ring, after which a former owner can have an old shadow.

use tidings_store::Bytes;
use tidings_store::io::Operation;

use crate::history::{Call, History};

pub(super) fn check(history: &History) -> impl Iterator<Item = String> {
    let has_lost = history.rollback.is_some() || history.has_damaged || history.has_wiped;
    let is_doubtful = |call: &Call| {
        let is_ordered = call.is_strict() && call.done().is_some();
        call.operation != Operation::Get && !is_ordered && !call.was_refused()
    };
    let has_cause = move |key: Bytes| {
        let mut calls = history.calls.values();
        let has_doubtful_write = calls.any(|it| it.key == key && is_doubtful(it))
            || history.ledger.has_unknown_write(&key);
        has_lost || history.has_changed_ring || has_doubtful_write
    };
    let unexplained = history.conflicts.iter().filter(move |&key| !has_cause(key.clone()));
    unexplained.map(|key| format!("{} has a conflict without a cause", key.escape_ascii()))
}
