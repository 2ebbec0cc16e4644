//! Remembers which services have changed lately, so that the publisher compares only those.

use std::collections::VecDeque;

#[derive(Clone, Debug, Default)]
pub(super) struct Recent {
    /// The number of changes so far.
    pub(super) revision: u64,
    /// The ids that the last revisions have changed, the oldest first.
    ids: VecDeque<String>,
}

impl Recent {
    pub(super) fn note(&mut self, id: &str) {
        if self.ids.len() == RECENT_MAX {
            self.ids.pop_front();
        }
        self.ids.push_back(id.to_owned());
        self.revision += 1;
    }

    pub(super) fn note_all(&mut self) {
        self.ids.clear();
        self.revision += 1;
    }

    /// The ids that have changed after this revision. `None` if any may have.
    pub(super) fn since(&self, revision: u64) -> Option<impl Iterator<Item = &String>> {
        let count = usize::try_from(self.revision - revision).ok()?;
        Some(self.ids.range(self.ids.len().checked_sub(count)?..))
    }
}

/// Changes that are remembered. If the publisher is further behind, it compares all offers.
pub(super) const RECENT_MAX: usize = 256;
