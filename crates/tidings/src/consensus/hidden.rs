//! Finds gossip keys under open strong prefixes, which an older or unconfigured node has written.
//!
//! An import leaves such keys too, until it has deleted them in their order. So a key is reported
//! only if it is the first of its prefix at two looks in a row.

use std::time::Duration;

use tidings_consensus::model::{Bytes, Prefix};
use tidings_proto::View;
use tidings_proto::base::policy::DEFAULT_KEYSPACE;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct HiddenKeys {
    /// `None` while nothing suggests that there are any.
    pub(super) due: Option<Instant>,
    /// The first key of each prefix at the last look.
    seen: Vec<Bytes>,
}

impl HiddenKeys {
    /// A prefix may have opened, or a key under one was written.
    pub(super) fn suspect(&mut self) {
        self.due.get_or_insert_with(|| Instant::now() + LOOK_INTERVAL);
    }

    /// Returns a key to report.
    pub(super) fn look(&mut self, view: &View<'_>, prefixes: &[Prefix]) -> Option<Bytes> {
        let first = |prefix: &Prefix| view.entries(DEFAULT_KEYSPACE, &prefix.bytes).next();
        let found = prefixes.iter().filter(|prefix| prefix.open).filter_map(first);
        let before = std::mem::replace(&mut self.seen, found.map(|entry| entry.key).collect());
        self.due = (!self.seen.is_empty()).then(|| Instant::now() + LOOK_INTERVAL);
        self.seen.iter().find(|key| before.contains(key)).cloned()
    }
}

const LOOK_INTERVAL: Duration = Duration::from_secs(30);
