//! Makes a check with a TTL critical when its service has not reported for too long. One task
//! watches all these checks, because a task for each would take more memory than the check.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::services::Health;
use tokio::runtime::Handle;
use tokio::sync::Notify;
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout};

use super::clock::Clock;
use super::state::State;
use super::{Probe, Registrar};

/// When each check expires, by [`Clock::elapsed`], with its id.
#[derive(Debug, Default)]
pub(super) struct Deadlines {
    all: BTreeSet<(Duration, Box<str>)>,
    /// Wakes the task when another deadline is the first.
    moved: Arc<Notify>,
    /// The runtime that reads the reports of services.
    port: Option<Handle>,
}

/// A port that takes longer to respond was stalled.
const STALL_MIN: Duration = Duration::from_millis(100);
/// After a stall, it gets so long for the reports that have waited.
const CATCHING_UP: Duration = Duration::from_secs(1);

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

    /// While this runtime is stalled, no check expires, because its report may be waiting there.
    pub fn expect_reports_on(&self, port: Handle) {
        self.state().deadlines_mut().port = Some(port);
    }

    fn time_to_first(&self) -> Option<Duration> {
        Some(self.state().deadlines().first()?.0.saturating_sub(self.clock.elapsed()))
    }

    async fn expire_due(self: Arc<Registrar>) {
        let now = self.clock.elapsed();
        let port = self.state().deadlines().port.clone();
        if let Some(port) = port {
            hear_out(&port).await;
        }

        while self.expire_first(now) {
            yield_now().await;
        }
    }

    /// Fails the first check if it was due by that time, and returns whether it was.
    fn expire_first(self: &Arc<Registrar>, time: Duration) -> bool {
        let mut state = self.state();
        let due = state.deadlines().first().filter(|(at, _)| *at <= time);
        let Some(id) = due.map(|(_, id)| id.to_owned()) else { return false };

        let ttl = ttl_of(&state, &id).expect("only a check with a TTL has a deadline");
        let output = format!("the service did not report within {ttl:?} (TTL expired)");
        state.set_deadline(&id, None);
        self.count(&mut state, &id, Health::Critical, output);
        true
    }
}

/// Runs until the agent ends.
async fn run(registrar: Weak<Registrar>, clock: Arc<Clock>, moved: Arc<Notify>) {
    let mut running = None;
    while let Some(left) = registrar.upgrade().map(|registrar| registrar.time_to_first()) {
        running = left.map(|_| running.unwrap_or_else(|| clock.run()));
        match left {
            Some(Duration::ZERO) => {
                let Some(registrar) = registrar.upgrade() else { return };
                registrar.expire_due().await;
            }
            Some(left) => drop(timeout(left, moved.notified()).await), // either way, look again
            None => moved.notified().await,
        }
    }
}

/// Waits until the port has read the reports that have reached it so far.
async fn hear_out(port: &Handle) {
    let asked = Instant::now();

    // Its timers run only after it has looked at its sockets.
    let has_responded = port.spawn(async { sleep(Duration::from_millis(5)).await }).await.is_ok();
    if has_responded && asked.elapsed() >= STALL_MIN {
        sleep(CATCHING_UP).await;
    }
}

fn ttl_of(state: &State, id: &str) -> Option<Duration> {
    match state.checks().get(id)?.definition.probe {
        Probe::Ttl(ttl) => Some(ttl),
        _ => None,
    }
}
