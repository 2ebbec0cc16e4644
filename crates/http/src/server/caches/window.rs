//! Reads the user events that the node still has, once for all who ask at the same time.

use std::sync::{Arc, Weak};
use std::time::Duration;

use tidings::Stopped;
use tidings::watch::UserEvent;
use tidings_proto::Time;
use tidings_server::agent::AgentState;
use tidings_server::journal::EventFilter;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The events for this agent as they were fired, oldest first.
pub(crate) struct Window {
    pub(crate) events: Vec<Arc<UserEvent>>,
    /// When they were read, by the clock of the node and by that of the runtime.
    read: (Time, Instant),
}

/// The last window while somebody holds it, with the number of a change that it includes.
#[derive(Default)]
pub(crate) struct Windows(Mutex<(u64, Weak<Window>)>);

impl Window {
    pub(crate) async fn read(agent: &AgentState) -> Result<Window, Stopped> {
        let (mut events, now) = agent.node.query(|view, _| (view.events(), view.now())).await?;
        let read = (now.mono, Instant::now());
        if events.iter().any(|event| EventFilter::fired_name(&event.name) != event.name) {
            let journal = Arc::clone(&agent.journal);
            let admit = move || events.iter().filter_map(|it| Some(journal.admit(it)?.1)).collect();
            events = tidings::threads::run(admit).await;
        }
        events.sort_by_key(|event| (event.timestamp, event.origin, event.seq));
        Ok(Window { events, read })
    }

    pub(crate) fn age(&self, event: &UserEvent) -> Duration {
        self.read.0.since(event.born) + self.read.1.elapsed()
    }
}

impl Windows {
    /// A window from after the change with this number.
    pub(crate) async fn after(&self, agent: &AgentState, seq: u64) -> Result<Arc<Window>, Stopped> {
        let mut last = self.0.lock().await;
        if let Some(window) = last.1.upgrade().filter(|_| last.0 >= seq) {
            return Ok(window);
        }
        let window = Arc::new(Window::read(agent).await?);
        *last = (seq, Arc::downgrade(&window));
        Ok(window)
    }
}
