//! Locks a mutex of the standard library.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Ignores poisoning, because a panic elsewhere cannot leave a queue half changed.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
