//! Keeps the latest user events in the order of their firing.

use std::collections::VecDeque;
use std::sync::Arc;

use tidings::watch::UserEvent;
use tokio::time::Instant;

use super::EventFilter;

/// User events kept, as many as in Consul.
const EVENTS_MAX: usize = 256;

/// A user event that was meant for this node.
#[derive(Debug)]
pub struct Listed {
    pub event: UserEvent,
    pub filter: EventFilter,
    pub arrived: Instant,
}

#[derive(Default)]
pub(super) struct EventList {
    events: VecDeque<Arc<Listed>>,
    /// So many at the end have not been read yet.
    unread: usize,
}

impl EventList {
    /// A sync brings events sender by sender, so a late one passes those that were fired after it.
    /// It passes none that was read: Consul's watches look only behind the last event that they know.
    pub(super) fn add(&mut self, new: Listed) {
        let is_later = |it: &&Arc<Listed>| {
            it.event.born > new.event.born && it.event.origin != new.event.origin
        };
        let passed = self.events.iter().rev().take(self.unread).take_while(is_later).count();
        self.events.insert(self.events.len() - passed, Arc::new(new));
        self.unread += 1;

        if self.events.len() > EVENTS_MAX {
            self.events.pop_front();
        }
    }

    pub(super) fn read(&mut self) -> Vec<Arc<Listed>> {
        self.unread = 0;
        self.events.iter().cloned().collect()
    }
}
