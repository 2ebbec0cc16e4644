//! The long lists that a voter has made lately, so that it makes each once for each change.
//!
//! A list is checked against the state before each use, so it is never older than a new one.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings_proto::base::shares;

use super::SessionScope;
use crate::model::{Entry, List, Listed, Scope, Session};
use crate::state::State;

pub(super) struct Listings {
    keys: Recent<Scope, Entry>,
    sessions: Recent<SessionScope, Session>,
}

struct Recent<S, T>(BTreeMap<S, Made<T>>);

struct Made<T> {
    list: List<T>,
    /// The index that its readers get.
    index: u64,
    /// The index of the last state that is known to have these items.
    checked: u64,
    /// It was read since the last sweep.
    is_used: bool,
}

impl Listings {
    pub(super) fn new() -> Listings {
        Listings { keys: Recent(BTreeMap::new()), sessions: Recent(BTreeMap::new()) }
    }

    /// With the index of the scope.
    pub(super) fn keys(&mut self, state: &State, scope: &Scope) -> (List<Entry>, u64) {
        self.keys.get(scope, state.index(), || (state.entries(scope), state.index_of(scope)))
    }

    pub(super) fn sessions(&mut self, state: &State, scope: &SessionScope) -> (List<Session>, u64) {
        let index = state.index_of_sessions(scope);
        let find = || match scope {
            SessionScope::All => state.sessions().cloned().collect(),
            SessionScope::One(id) => state.session(*id).into_iter().cloned().collect(),
            SessionScope::Node(node) => state.sessions_of(node).cloned().collect(),
        };
        self.sessions.get(scope, state.index(), || (find(), index))
    }

    /// Drops the lists that nobody has read since the last call. They may hold deleted values.
    pub(super) fn sweep(&mut self) {
        self.keys.0.retain(|_, made| std::mem::take(&mut made.is_used));
        self.sessions.0.retain(|_, made| std::mem::take(&mut made.is_used));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.0.is_empty() && self.sessions.0.is_empty()
    }
}

impl<S: Clone + Ord, T: Listed> Recent<S, T> {
    /// `now` is the index of the state in which `find` looks.
    fn get(
        &mut self,
        scope: &S,
        now: u64,
        find: impl FnOnce() -> (Vec<Arc<T>>, u64),
    ) -> (List<T>, u64) {
        if let Some(made) = self.0.get_mut(scope).filter(|made| made.checked == now) {
            made.is_used = true;
            return (made.list.clone(), made.index);
        }

        // After a write to other keys, the list stays the same one, which agents have already.
        let (items, index) = find();
        let is_same =
            |list: &List<T>| list.iter().map(Arc::as_ptr).eq(items.iter().map(Arc::as_ptr));
        let before = self.0.remove(scope).map(|made| made.list).filter(is_same);
        let list = before.unwrap_or_else(|| items.into());

        if list.is_long() {
            self.make_room_for(&list);
            let made = Made { list: list.clone(), index, checked: now, is_used: true };
            self.0.insert(scope.clone(), made);
        }
        (list, index)
    }

    fn make_room_for(&mut self, list: &List<T>) {
        let counted = |list: &List<T>| list.weight().min(shares::STRONG_LISTS.bytes() / 4);
        let mut kept: usize = self.0.values().map(|made| counted(&made.list)).sum();

        while kept + counted(list) > shares::STRONG_LISTS.bytes() {
            let oldest = self.0.iter().min_by_key(|(_, made)| (made.is_used, made.checked));
            let (scope, made) = oldest.expect("a single list has room");
            kept -= counted(&made.list);

            let scope = scope.clone();
            self.0.remove(&scope);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::tests::{delete, set, tree};

    #[test]
    fn a_list_lasts_until_its_own_keys_change_or_nobody_reads_it() {
        let mut state = State::with(&[""]);
        let mut listings = Listings::new();
        state.done(&[set("a/long", &"v".repeat(20_000))]);
        let mut last = listings.keys(&state, &tree("a/")).0;

        let writes = [set("b", "1"), set("a/1", "1"), set("a/1", "2"), delete("a/1"), delete("b")];
        for (write, stays) in writes.into_iter().zip([true, false, false, false, true]) {
            state.done(&[write]);
            listings.sweep();
            let (list, index) = listings.keys(&state, &tree("a/"));
            assert!(*list == state.entries(&tree("a/")));
            assert_eq!((list.id() == last.id(), index), (stays, state.index_of(&tree("a/"))));
            last = list;
        }

        listings.sweep();
        listings.sweep();
        assert!(listings.is_empty());
    }

    #[test]
    fn the_weight_of_the_lists_is_bounded() {
        let mut state = State::with(&[""]);
        let mut listings = Listings::new();
        state.done(&[set(&"k".repeat(100), &"v".repeat(500_000))]);

        let lists = (0..100).map(|length| listings.keys(&state, &tree(&"k".repeat(length))).0);
        let weight = lists.map(|list| list.weight()).max().unwrap();
        assert_eq!(listings.keys.0.len(), shares::STRONG_LISTS.bytes() / weight);
    }
}
