//! Answers what operators ask about the replicated state.

use std::sync::Arc;

use crate::base::shares;
use crate::base::time::Time;
use crate::config::Config;
use crate::dissemination::events::RECENT_MAX;
use crate::io::{Conflict, UserEvent};
use crate::limits;
use crate::node::env::Usage;
use crate::node::replica::Replica;
use crate::node::replica::collecting::CONFIRMED_MAX;
use crate::node::replica::events::user_event;
use crate::state::groups::STAGED_MAX;

impl Replica {
    pub(crate) fn is_hot(&self, keyspace: &str) -> bool {
        self.pulling.is_hot(keyspace)
    }

    pub(crate) fn tombstones_ahead(&self) -> usize {
        self.store.deletes_after(self.clock.last())
    }

    pub(crate) fn conflicts(&self) -> impl Iterator<Item = Arc<Conflict>> {
        self.conflicts.listed().cloned()
    }

    pub(crate) fn user_events(&self) -> Vec<Arc<UserEvent>> {
        self.events.after(|_| 0).map(|event| Arc::new(user_event(event))).collect()
    }

    /// All 128 bits of the fingerprint.
    pub(crate) fn wide_fingerprint(&self) -> u128 {
        self.store.fingerprint().0.wrapping_add(self.events.fingerprint().0)
    }

    /// When an entry or an event last changed.
    pub(crate) fn changed(&self) -> Time {
        self.scheduler.changed()
    }

    pub(crate) fn usage(&self, config: &Config) -> Vec<Usage> {
        let (waiting, kept, recent) = self.events.counts();
        let (store, most) = (&self.store, config.limits);
        let rooms = 1 + store.keyspaces().count() - store.held_keyspaces();
        let pending_max = limits::PENDING_WRITES_MAX + limits::PENDING_RESERVE;
        vec![
            Usage::of("hot keys", self.interests.hot.counts().0, limits::HOT_KEYS_MAX),
            Usage::of("waiting readers", self.readers.waiting(), limits::READERS_WAITING_MAX),
            Usage::of("entries held back", store.held_back(), limits::HELD_MAX),
            Usage::of("announcements", self.fetches.waiting(), 2 * limits::ANNOUNCEMENTS_MAX),
            Usage::of("cursors", self.cursors.count(), limits::CURSORS_MAX),
            Usage::of("entries", store.counts().1, 2 * most.entries * rooms),
            Usage::of("keyspaces", store.live_keyspaces(), most.keyspaces),
            Usage::of("writers", store.vector().len(), most.writers),
            Usage::of("prepared collections", self.gc.confirmed(), CONFIRMED_MAX),
            Usage::of("dropped writers", store.dropped_writers(), limits::PRUNED_MAX),
            Usage::of("conflicts", self.conflicts.listed().len(), limits::CONFLICTS_MAX),
            Usage::of("staged entries", store.staged(), STAGED_MAX),
            Usage::of("writes under way", self.writes.in_flight(), pending_max),
            Usage::of("flags reported", self.flags.counts().0, limits::FLAGS_MAX),
            Usage::of("stages watched", self.flags.counts().1, limits::STAGES_WATCHED_MAX),
            Usage::of("event senders", self.events.origins(), limits::EVENT_ORIGINS_MAX),
            Usage::of("events waiting", waiting, 9 * limits::EVENTS_WAITING_MAX),
            Usage::of("events kept", kept, limits::EVENTS_KEPT_MAX),
            Usage::of("bytes of events", self.events.kept_bytes(), shares::EVENTS.bytes()),
            Usage::of(
                "incomplete events",
                self.incomplete_events.count(),
                limits::EVENTS_INCOMPLETE_MAX,
            ),
            Usage::of("bytes to emit", self.emitter.waiting_bytes, limits::EMITS_WAITING_BYTES_MAX),
            Usage::of("recent events", recent, RECENT_MAX),
        ]
    }
}
