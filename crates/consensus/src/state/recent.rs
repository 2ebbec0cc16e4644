//! The keys of the latest changes, which show whether a blocking read has missed one.

use std::collections::VecDeque;

use crate::limits::RECENT_MAX;
use crate::model::{Bytes, Scope};

#[derive(Clone, Debug)]
pub(super) struct Recent {
    /// Each with its index, the latest last.
    keys: VecDeque<(u64, Bytes)>,
    /// All changes after this index are here.
    horizon: u64,
}

impl Recent {
    pub(super) fn after(horizon: u64) -> Recent {
        Recent { keys: VecDeque::new(), horizon }
    }

    pub(super) fn push(&mut self, index: u64, key: Bytes) {
        if self.keys.len() == RECENT_MAX
            && let Some((forgotten, _)) = self.keys.pop_front()
        {
            self.horizon = forgotten;
        }
        self.keys.push_back((index, key));
    }

    /// Whether a key in the scope has changed after this index; `None` if that is forgotten.
    pub(super) fn touched(&self, scope: &Scope, index: u64) -> Option<bool> {
        let mut later = self.keys.iter().rev().take_while(|(at, _)| *at > index);
        (index >= self.horizon).then(|| later.any(|(_, key)| scope.contains(key)))
    }
}
