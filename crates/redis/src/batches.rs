//! Decides which transactions may span several slots, although they are atomic only within each.
//!
//! Cache libraries send their batches in `MULTI`. Such a transaction is one `MSET`, `DEL` or `MGET`
//! in other words: no key depends on another, and a repetition does no harm.

use std::collections::BTreeSet;

use tidings_store::transaction::{Action, If};

use super::jobs::Part;

#[derive(Clone, Copy, PartialEq)]
enum Batch {
    Sets,
    Deletes,
    Reads,
}

/// The parts of each slot have to come in their order.
pub(super) fn is_batch<'a>(parts: impl Iterator<Item = &'a Part>) -> bool {
    let mut set = BTreeSet::new();
    let mut kinds = parts.map(|part| {
        let Part::Step(key, action) = part else { return None };
        let name = (key.database, &key.bytes);
        match action {
            Action::Set { only: If::Always, gets: false, .. } => {
                set.insert(name);
                Some(Batch::Sets)
            }
            Action::Expire { gets: false, .. } => set.contains(&name).then_some(Batch::Sets),
            Action::Delete { only: If::Always, gets: false } => Some(Batch::Deletes),
            _ => (!action.writes()).then_some(Batch::Reads),
        }
    });
    kinds.next().flatten().is_some_and(|first| kinds.all(|kind| kind == Some(first)))
}
