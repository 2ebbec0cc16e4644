//! Keeps the agent's prepared queries beside the external services, so that signatures and snapshots
//! cover them. This exists for the agent, so any release may change it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// All prepared queries of a cluster.
#[derive(Clone, Debug, Default)]
pub struct StoredQueries {
    /// That of the last change on this node.
    pub index: u64,
    /// Only the agent reads the values.
    pub by_id: BTreeMap<Arc<[u8]>, Arc<[u8]>>,
    /// The indexes and IDs of the last changes, the oldest first.
    recent: VecDeque<(u64, Arc<[u8]>)>,
    /// The index of the last change that is no longer among them.
    forgotten: u64,
}

impl StoredQueries {
    /// The IDs that have changed after this index. `None` if that is too long ago.
    pub fn changed_since(&self, index: u64) -> Option<impl Iterator<Item = &Arc<[u8]>>> {
        let later = self.recent.iter().rev().take_while(move |(changed, _)| *changed > index);
        (index >= self.forgotten).then(|| later.map(|(_, id)| id))
    }

    /// Makes these changes under one index, which is `earliest` or the next one.
    pub(in crate::services) fn apply(&mut self, changes: QueryChanges, earliest: u64) {
        self.index = earliest.max(self.index + 1);
        for (id, value) in changes {
            self.recent.push_back((self.index, Arc::clone(&id)));
            match value {
                Some(value) => self.by_id.insert(id, value),
                None => self.by_id.remove(&id),
            };

            if self.recent.len() > RECENT_MAX
                && let Some((index, _)) = self.recent.pop_front()
            {
                self.forgotten = index;
            }
        }
    }
}

/// IDs with their new values; `None` deletes.
pub(in crate::services) type QueryChanges = Vec<(Arc<[u8]>, Option<Arc<[u8]>>)>;

pub(super) fn key(id: &[u8]) -> Vec<u8> {
    [PREFIX, id].concat()
}

/// Every key of an external node has a tab. A key without one can therefore hold a query.
pub(super) fn id_in(key: &[u8]) -> Option<&[u8]> {
    key.strip_prefix(PREFIX).filter(|id| !id.contains(&b'\t'))
}

const PREFIX: &[u8] = b"query/";
/// A reader that is further behind compares all queries.
const RECENT_MAX: usize = 256;
