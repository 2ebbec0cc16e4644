//! A value that one task changes and others wait for.

use std::pin::pin;
use std::sync::Mutex;

use tokio::sync::Notify;

use crate::mutex::locked;

/// Unlike a `watch` channel, it wakes its readers in the order in which they wait, so a run on a
/// test network repeats.
#[derive(Debug, Default)]
pub(super) struct Shown<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Shown<T> {
    pub(super) fn new(value: T) -> Shown<T> {
        Shown { value: Mutex::new(value), changed: Notify::new() }
    }

    pub(super) fn read<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&locked(&self.value))
    }

    pub(super) fn get(&self) -> T
    where
        T: Clone,
    {
        self.read(T::clone)
    }

    /// Wakes nobody if the value stays the same.
    pub(super) fn set(&self, new: T)
    where
        T: PartialEq,
    {
        if self.read(|old| *old != new) {
            self.change(|value| *value = new);
        }
    }

    pub(super) fn change(&self, change: impl FnOnce(&mut T)) {
        change(&mut locked(&self.value));
        self.changed.notify_waiters();
    }

    /// Waits until `look` finds something, now or after a change.
    pub(super) async fn wait<R>(&self, mut look: impl FnMut(&T) -> Option<R>) -> R {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            if let Some(found) = self.read(&mut look) {
                return found;
            }
            changed.await;
        }
    }

    pub(super) async fn until(&self, mut is_met: impl FnMut(&T) -> bool) {
        self.wait(|value| is_met(value).then_some(())).await;
    }
}
