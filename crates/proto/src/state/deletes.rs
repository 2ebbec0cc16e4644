//! Remembers who has deleted keys lately, because a tombstone tells that only until it is collected.

use std::collections::VecDeque;
use std::sync::Arc;

use super::entry::Entry;
use crate::base::clocks::{Dot, Hlc};
use crate::base::context::ShortDot;
use crate::limits::{DELETED_KEY_BYTES_MAX, DELETES_MAX};

/// A delete that this node has applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecentDelete {
    keyspace: Arc<str>,
    key: Arc<[u8]>,
    pub dot: Dot,
    pub timestamp: Hlc,
    /// The name of its member, if that was known. The member itself may be forgotten by now.
    pub member: Option<Box<str>>,
}

/// The last deletes, oldest first.
#[derive(Debug, Default)]
pub struct RecentDeletes {
    list: VecDeque<RecentDelete>,
    key_bytes: usize,
}

impl RecentDeletes {
    /// Notes an entry without a value that has won.
    pub fn note(&mut self, entry: &Entry, member: Option<Box<str>>) {
        assert!(!entry.is_live(), "only deletes are noted");
        // Services that come and go would push the deletes of users out.
        let is_internal = entry.keyspace.starts_with('.');
        // A member that folds a deleted value has not deleted it.
        let last_fold = entry.merged.as_ref().and_then(|merged| merged.last_fold());
        if is_internal || last_fold == Some(ShortDot::from(entry.dot)) {
            return;
        }

        self.key_bytes += entry.key.len();
        while self.list.len() >= DELETES_MAX || self.key_bytes > DELETED_KEY_BYTES_MAX {
            let oldest = self.list.pop_front().expect("one key is within the limits");
            self.key_bytes -= oldest.key.len();
        }

        self.list.push_back(RecentDelete {
            keyspace: Arc::clone(&entry.keyspace),
            key: Arc::clone(&entry.key),
            dot: entry.dot,
            timestamp: entry.timestamp,
            member,
        });
    }

    /// The last deletes of a key, newest first.
    pub fn of(&self, keyspace: &str, key: &[u8]) -> Vec<RecentDelete> {
        let matches = |delete: &&RecentDelete| *delete.key == *key && *delete.keyspace == *keyspace;
        let mut found = Vec::from_iter(self.list.iter().rev().filter(matches));

        // A delete wins again if it is merged with more, or returns after its collection.
        found.dedup_by_key(|delete| delete.dot);
        found.into_iter().take(SHOWN_MAX).cloned().collect()
    }
}

const SHOWN_MAX: usize = 10;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::id::NodeId;

    fn tombstone(keyspace: &str, key: &[u8], seq: u64) -> Entry {
        Entry {
            keyspace: keyspace.into(),
            key: key.into(),
            value: None,
            merged: None,
            timestamp: Hlc(seq),
            dot: Dot { origin: NodeId::from_u128(1), seq },
            group: (seq, 1),
            superseded: Default::default(),
            fields: Default::default(),
        }
    }

    #[test]
    fn the_oldest_deletes_give_way_at_either_limit_but_not_to_services() {
        for (width, room) in [(8, DELETES_MAX), (512, DELETED_KEY_BYTES_MAX / 512)] {
            let key = |number: usize| format!("{number:width$}").into_bytes();
            let mut deletes = RecentDeletes::default();
            for number in 0..=room {
                deletes.note(&tombstone("kv", &key(number), 1), None);
                deletes.note(&tombstone(".services", &key(number), 1), None);
            }

            assert_eq!([0, 1, room].map(|number| deletes.of("kv", &key(number)).len()), [0, 1, 1]);
        }
    }

    #[test]
    fn each_delete_of_a_key_is_shown_once_and_the_newest_first() {
        let mut deletes = RecentDeletes::default();
        for (keyspace, seq) in [("kv", 1), ("kv", 2), ("other", 3), ("kv", 2)] {
            deletes.note(&tombstone(keyspace, b"k", seq), None);
        }

        assert!(deletes.of("kv", b"k").iter().map(|delete| delete.dot.seq).eq([2, 1]));
    }
}
