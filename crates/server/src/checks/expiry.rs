//! Makes a check with a TTL critical when its service has not reported for too long. One task
//! watches all these checks, because a task for each would take more memory than the check.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::services::Health;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::timeout;

use super::clock::Clock;
use super::state::State;
use super::{Probe, Registrar};

/// When each check expires, by [`Clock::elapsed`], with its id.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    all: BTreeSet<(Duration, Box<str>)>,
    /// Wakes the task when another deadline is the first.
    moved: Arc<Notify>,
}

impl Deadlines {
    pub(super) fn replace(&mut self, id: &str, old: Option<Duration>, new: Option<Duration>) {
        let before = self.first().map(|(at, _)| at);
        if let Some(old) = old {
            self.all.remove(&(old, id.into()));
        }
        self.all.extend(new.map(|at| (at, id.into())));
        if self.first().map(|(at, _)| at) != before {
            self.moved.notify_one();
        }
    }

    fn first(&self) -> Option<(Duration, &str)> {
        self.all.first().map(|(at, id)| (*at, &**id))
    }
}

impl Registrar {
    pub(super) fn start_expiry(self: &Arc<Registrar>) {
        let moved = self.state().deadlines().moved.clone();
        self.runners.spawn(run(Arc::downgrade(self), self.clock.clone(), moved));
    }

    /// Gives a check its whole TTL from now on, if it has one.
    pub(super) fn renew_ttl(&self, state: &mut State, id: &str) {
        if let Some(ttl) = ttl_of(state, id) {
            state.set_deadline(id, Some(self.clock.elapsed().saturating_add(ttl)));
        }
    }

    /// Fails the first check if it is due. Returns the time that it had left, if there is one.
    fn expire_first(self: &Arc<Registrar>) -> Option<Duration> {
        let mut state = self.state();
        let (at, id) = state.deadlines().first()?;
        let left = at.saturating_sub(self.clock.elapsed());
        if left.is_zero() {
            let id = id.to_owned();
            let ttl = ttl_of(&state, &id).expect("only a check with a TTL has a deadline");
            let output = format!("the service did not report within {ttl:?} (TTL expired)");
            state.set_deadline(&id, None);
            self.count(&mut state, &id, Health::Critical, output);
        }
        Some(left)
    }
}

/// Runs until the agent ends.
async fn run(registrar: Weak<Registrar>, clock: Arc<Clock>, moved: Arc<Notify>) {
    let mut running = None;
    while let Some(left) = registrar.upgrade().map(|registrar| registrar.expire_first()) {
        running = left.map(|_| running.unwrap_or_else(|| clock.run()));
        match left {
            Some(Duration::ZERO) => yield_now().await,
            Some(left) => drop(timeout(left, moved.notified()).await), // either way, look again
            None => moved.notified().await,
        }
    }
}

fn ttl_of(state: &State, id: &str) -> Option<Duration> {
    match state.checks().get(id)?.definition.probe {
        Probe::Ttl(ttl) => Some(ttl),
        _ => None,
    }
}
