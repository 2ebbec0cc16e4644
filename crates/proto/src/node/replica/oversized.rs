//! Reports values that concurrent writes have taken beyond the limit of a single write.

use std::sync::Arc;

use crate::io::Alarm;
use crate::node::replica::ReplicaCx;
use crate::state::store::EntrySlot;

impl ReplicaCx<'_> {
    /// Names one oversized value. The next one follows when that has shrunk.
    pub(crate) fn report_oversized(&mut self) {
        let store = &self.replica.store;
        let entry_in = |&slot: &EntrySlot| &store.kept(slot).entry;
        let Some(entry) = store.census().oversized.first().map(entry_in) else { return };

        self.env.alarm(Alarm::ValueOversized {
            keyspace: Arc::clone(&entry.keyspace),
            key: Arc::clone(&entry.key),
            bytes: entry.value_bytes(),
        });
    }
}
