//! The files of a store in memory. A commit takes a moment, and a crash loses one that has not ended.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::ops::Bound;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings_consensus::raft::Gate;
use tidings_store::{Bytes, Disk};
use tokio::time::sleep;

use super::disk::Condition;
use super::machine::Machine;
use crate::mutex::locked;

/// What was committed.
#[derive(Clone, Default)]
pub(crate) struct Pairs(pub(super) Arc<Mutex<Content>>);

#[derive(Clone, Default)]
pub(super) struct Content {
    pub(super) pairs: BTreeMap<Bytes, Bytes>,
    /// All that each key has been, the oldest first. `None` is its removal.
    #[cfg(feature = "_trials")]
    pub(super) versions: BTreeMap<Bytes, Vec<Option<Bytes>>>,
}

pub(crate) struct Writer {
    pairs: Pairs,
    condition: Arc<Mutex<Condition>>,
    gate: Gate,
}

impl Machine {
    /// The files of the store in this data directory, for a node that starts.
    pub(crate) fn store_disk(&self, dir: &Path) -> (Pairs, Writer) {
        let gate = self.gate();
        let machine = &mut self.network.lock().machines[self.at];
        let pairs = machine.store_disks.entry(dir.to_owned()).or_default().clone();
        (pairs.clone(), Writer { pairs, condition: machine.disk_condition.clone(), gate })
    }
}

impl Writer {
    pub(crate) async fn commit(&self, changes: Vec<(Bytes, Option<Bytes>)>) -> io::Result<()> {
        sleep(COMMIT_TIME).await;
        while *locked(&self.condition) == Condition::Stalled {
            sleep(STALL_PAUSE).await;
        }
        poll_fn(|cx| (self.gate)(cx)).await;
        if *locked(&self.condition) == Condition::Full {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut content = locked(&self.pairs.0);
        changes.into_iter().for_each(|(key, value)| content.set(key, value));
        Ok(())
    }
}

impl Content {
    pub(super) fn set(&mut self, key: Bytes, value: Option<Bytes>) {
        #[cfg(feature = "_trials")]
        self.versions.entry(key.clone()).or_default().push(value.clone());
        match value {
            Some(value) => self.pairs.insert(key, value),
            None => self.pairs.remove(&key),
        };
    }
}

impl Disk for Pairs {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        Ok(locked(&self.0).pairs.get(key).cloned())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let span = (Bound::Included(start), Bound::Excluded(end.max(start)));
        locked(&self.0).pairs.range::<[u8], _>(span).all(|(key, value)| visit(key, value));
        Ok(())
    }
}

const COMMIT_TIME: Duration = Duration::from_millis(1);
const STALL_PAUSE: Duration = Duration::from_millis(100);
