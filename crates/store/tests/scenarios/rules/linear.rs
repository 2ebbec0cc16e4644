//! Ordered commands are linearizable, up to a rollback of which its owner does not know.

use crate::history::{History, moment};

pub(super) fn check(history: &History) -> impl Iterator<Item = String> {
    let until = history.rollback.filter(|_| !history.knows_rollback).map_or(i64::MAX, moment);
    (0..=history.ledger.group).filter_map(move |group| history.ledger.judge(group, until).err())
}
