//! What a node knows about the log: its directory, and which keys are strong.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::Notify;
use tokio::sync::futures::OwnedNotified;

use super::Place;
use crate::machine::locked;
use crate::model::{Bytes, Directory, LogId, Scope};
use tidings_proto::wire::record::{DecodeError, Decoded, Wire};

pub(super) struct Knowledge {
    pub(super) configured: Vec<Bytes>,
    directory: Mutex<Option<Arc<Directory>>>,
    /// Spares every request the lock in a cluster without consensus.
    has_directory: AtomicBool,
    changed: Arc<Notify>,
}

/// What became of a directory that a node has heard of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Heard {
    Newer,
    /// It is not newer, or its log has been replaced.
    Known,
    /// It is that of another log, which the node refuses.
    Foreign,
}

impl Knowledge {
    pub(super) fn new(configured: Vec<Bytes>) -> Knowledge {
        let (directory, has_directory, changed) = Default::default();
        Knowledge { configured, directory, has_directory, changed }
    }

    pub(super) fn directory(&self) -> Option<Arc<Directory>> {
        self.has_directory.load(Ordering::SeqCst).then(|| locked(&self.directory).clone())?
    }

    /// A node keeps the first log that it hears of, until a recovery replaces that.
    pub(super) fn hear(&self, new: &Directory) -> Heard {
        let mut directory = locked(&self.directory);
        let heard = compare(directory.as_deref(), new);
        if heard == Heard::Newer {
            *directory = Some(Arc::new(new.clone()));
            self.has_directory.store(true, Ordering::SeqCst);
            self.changed.notify_waiters();
        }
        heard
    }

    /// What [`Knowledge::hear`] would return.
    pub(super) fn compare(&self, new: &Directory) -> Heard {
        compare(self.directory().as_deref(), new)
    }

    /// Completes when the directory has changed since this call.
    pub(super) fn next_change(&self) -> OwnedNotified {
        self.changed.clone().notified_owned()
    }

    pub(super) fn is_replaced(&self, log: LogId) -> bool {
        self.directory().is_some_and(|known| known.founding.predecessors.contains(&log))
    }

    pub(super) fn place(&self, key: &[u8], is_prefix: bool) -> Place {
        let directory = self.directory();
        let mut place = Place::Gossip;
        for prefix in self.prefixes(&directory) {
            if key.starts_with(prefix) {
                return Place::Strong;
            }
            if is_prefix && prefix.starts_with(key) {
                place = Place::Both;
            }
        }
        place
    }

    /// What must be under open prefixes for a read of this scope to leave nothing out.
    pub(super) fn needs(&self, scope: &Scope) -> Vec<Bytes> {
        if self.place(&scope.key, scope.is_prefix) != Place::Both {
            return vec![scope.key.clone()];
        }
        self.prefixes(&self.directory()).filter(|prefix| scope.contains(prefix)).cloned().collect()
    }

    /// The shortest strong prefix of a key.
    pub(super) fn prefix_of(&self, key: &[u8]) -> Option<Bytes> {
        self.prefixes(&self.directory()).filter(|prefix| key.starts_with(prefix)).min().cloned()
    }

    pub(super) fn prefixes<'a>(
        &'a self,
        directory: &'a Option<Arc<Directory>>,
    ) -> impl Iterator<Item = &'a Bytes> {
        let listed = directory.iter().flat_map(|directory| &directory.prefixes);
        let inherited = directory.iter().flat_map(|directory| &directory.founding.inherited);
        self.configured.iter().chain(inherited).chain(listed.map(|prefix| &prefix.bytes))
    }
}

fn compare(old: Option<&Directory>, new: &Directory) -> Heard {
    let Some(old) = old else { return Heard::Newer };
    let same = new.founding.log == old.founding.log;
    if same && new.position <= old.position || old.founding.predecessors.contains(&new.founding.log)
    {
        Heard::Known
    } else if same || new.founding.predecessors.contains(&old.founding.log) {
        Heard::Newer
    } else {
        Heard::Foreign
    }
}

/// Whether the log has lost a change that a node knew of before the leader confirmed its directory.
pub(super) fn shows_rollback(known: &Directory, confirmed: &Directory) -> bool {
    known.founding.log == confirmed.founding.log
        && known.position >= confirmed.position
        && known != confirmed
}

/// A directory as gossip spreads it and nodes store it.
pub(super) fn to_record(directory: &Directory) -> Vec<u8> {
    let mut record = vec![RECORD_VERSION];
    directory.put(&mut record);
    record
}

pub(super) fn from_record(record: &[u8]) -> Decoded<Directory> {
    match record.split_first() {
        Some((&RECORD_VERSION, directory)) => Directory::decode(directory),
        _ => Err(DecodeError::Invalid("the version")),
    }
}

/// A prefix as users write it.
pub(super) fn shown(prefix: &[u8]) -> String {
    if prefix.is_empty() { "/".to_owned() } else { String::from_utf8_lossy(prefix).into_owned() }
}

const RECORD_VERSION: u8 = 1;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Founding, Prefix, Voter, VoterId};

    fn directory(log: u64, predecessors: &[u64], position: u64, prefix: &str) -> Directory {
        let voters = vec![Voter { name: "a".to_owned(), id: VoterId(7) }];
        let predecessors = predecessors.iter().copied().map(LogId).collect();
        Directory {
            founding: Founding {
                log: LogId(log),
                base: 300,
                voters: voters.clone(),
                predecessors,
                inherited: Vec::new(),
            },
            position,
            voters,
            prefixes: vec![Prefix { bytes: prefix.as_bytes().into(), open: true }],
        }
    }

    #[test]
    fn a_node_keeps_its_first_log_until_a_successor_replaces_it() {
        let knowledge = Knowledge::new(Vec::new());
        for (heard, expected) in [
            (directory(1, &[], 5, "a/"), Heard::Newer),
            (directory(1, &[], 4, "old/"), Heard::Known),
            (directory(2, &[], 9, "foreign/"), Heard::Foreign),
            (directory(3, &[1], 0, "b/"), Heard::Newer),
            (directory(1, &[], 99, "abandoned/"), Heard::Known),
        ] {
            assert_eq!(knowledge.hear(&heard), expected, "{heard:?}");
        }
        assert_eq!(*knowledge.directory().unwrap(), directory(3, &[1], 0, "b/"));
        assert!(knowledge.is_replaced(LogId(1)) && !knowledge.is_replaced(LogId(2)));
    }

    #[test]
    fn configured_and_learned_prefixes_both_count() {
        let knowledge = Knowledge::new(vec![b"app/locks/"[..].into()]);
        assert_eq!(knowledge.place(b"app/locks/x", false), Place::Strong);
        assert_eq!(knowledge.place(b"app/votes/x", false), Place::Gossip);
        knowledge.hear(&directory(1, &[], 1, "app/votes/"));
        assert_eq!(knowledge.place(b"app/votes/x", false), Place::Strong);
        assert_eq!(knowledge.place(b"app/", false), Place::Gossip);
        assert_eq!(knowledge.place(b"app/", true), Place::Both);
        assert_eq!(knowledge.needs(&Scope { key: b"app/"[..].into(), is_prefix: true }).len(), 2);
    }

    #[test]
    fn keys_stay_strong_while_a_recovery_has_not_added_their_prefix() {
        let knowledge = Knowledge::new(Vec::new());
        let mut successor = Directory { prefixes: Vec::new(), ..directory(2, &[1], 0, "") };
        successor.founding.inherited.push(b"locks/"[..].into());
        knowledge.hear(&successor);
        assert_eq!(knowledge.place(b"locks/x", false), Place::Strong);
    }

    #[test]
    fn a_record_of_format_1_stays_readable() {
        let record = b"\x01\x2c\x18\x01\0\0\0\0\0\0\0\xac\x02\x01\x0a\x01a\x07\0\0\0\0\0\0\0\0\0\x05\x01\x0a\x01a\x07\0\0\0\0\0\0\0\x01\x04\x02a/\x01";
        assert_eq!(to_record(&directory(1, &[], 5, "a/")), record);
        assert_eq!(from_record(record), Ok(directory(1, &[], 5, "a/")));
        assert!(from_record(&[&[2], &record[1..]].concat()).is_err());
    }
}
