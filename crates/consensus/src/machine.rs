//! The state as the tasks of a voter share it, and the reads that wait for it to change.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use crate::model::Scope;
use crate::state::State;

#[derive(Debug)]
pub struct Machine {
    state: Mutex<State>,
    waiting: Mutex<Waiting>,
}

#[derive(Debug, Default)]
struct Waiting {
    scopes: BTreeMap<Scope, Arc<Notify>>,
    /// When there are this many scopes, those for which nobody waits any more are removed.
    sweep_at: usize,
    /// Sessions, lock delays or prefixes.
    others: Arc<Notify>,
}

impl Machine {
    pub fn new(state: State) -> Machine {
        Machine { state: Mutex::new(state), waiting: Mutex::default() }
    }

    pub fn read<R>(&self, read: impl FnOnce(&State) -> R) -> R {
        read(&locked(&self.state))
    }

    /// Applies entries, and then wakes the reads that they concern.
    pub fn change<R>(&self, apply: impl FnOnce(&mut State) -> R) -> R {
        let (result, changes) = {
            let mut state = locked(&self.state);
            (apply(&mut state), state.take_changes())
        };
        let mut waiting = locked(&self.waiting);
        if changes.sessions || changes.prefixes {
            waiting.others.notify_waiters();
        }
        if changes.prefixes {
            waiting.wake_all(); // imported keys have become visible
        }
        changes.keys.iter().for_each(|key| waiting.wake(key));
        result
    }

    /// Installs a snapshot. Returns the old state, because freeing a large one takes long.
    pub fn replace(&self, state: State) -> State {
        let old = std::mem::replace(&mut *locked(&self.state), state);
        let mut waiting = locked(&self.waiting);
        waiting.others.notify_waiters();
        waiting.wake_all();
        old
    }

    /// Completes when a key in the scope may have changed since this call.
    pub(crate) fn next_change(&self, scope: &Scope) -> OwnedNotified {
        let mut waiting = locked(&self.waiting);
        if waiting.scopes.len() >= waiting.sweep_at {
            waiting.scopes.retain(|_, notify| Arc::strong_count(notify) > 1);
            waiting.sweep_at = 2 * waiting.scopes.len() + 64;
        }
        waiting.scopes.entry(scope.clone()).or_default().clone().notified_owned()
    }

    /// Completes when sessions, lock delays or prefixes may have changed since this call.
    pub(crate) fn next_other_change(&self) -> OwnedNotified {
        locked(&self.waiting).others.clone().notified_owned()
    }
}

impl Waiting {
    /// Visits only scopes that may contain the key: from the key down through its prefixes.
    fn wake(&mut self, key: &Arc<[u8]>) {
        let mut upto = Scope { key: key.clone(), is_prefix: true };
        while let Some((scope, _)) = self.scopes.range(..=&upto).next_back() {
            let scope = scope.clone();
            let shared = scope.key.iter().zip(key.iter()).take_while(|(a, b)| a == b).count();
            if scope.contains(key) {
                self.scopes.remove(&scope).iter().for_each(|notify| notify.notify_waiters());
                continue;
            }
            // A single key that is a prefix of this one cannot contain it; go on below it.
            let length =
                if shared == scope.key.len() { shared.checked_sub(1) } else { Some(shared) };
            let Some(length) = length else { return };
            upto.key = key[..length].into();
        }
    }

    fn wake_all(&mut self) {
        std::mem::take(&mut self.scopes).values().for_each(|notify| notify.notify_waiters());
    }
}

/// No code that holds one of these locks leaves its data half changed.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
