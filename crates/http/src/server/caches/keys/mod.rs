//! The copy of all keys that HTTP reads, with their indexes. It shares keys and values with the
//! node, and no reader ever waits for the node's task or delays it.

mod deleted;
mod hashes;
mod table;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use parking_lot::{Mutex, MutexGuard};
use tidings::kv::KeyChanges;
use tidings::{Node, Stopped};

pub(crate) use self::hashes::key_digest;
pub(crate) use self::table::{Listing, Scope, Table, folder_of};

pub(crate) struct Keys {
    changes: KeyChanges,
    table: Mutex<Table>,
}

impl Keys {
    /// Every index is higher than `index_base`.
    pub(crate) fn new(node: Node, index_base: u64, hashes_indexes: bool) -> Keys {
        let mut table = Table::new(index_base);
        table.key_digests = hashes_indexes.then(Default::default);
        Keys { changes: KeyChanges::new(node), table: Mutex::new(table) }
    }

    /// Copies the keys. Call it before the first read.
    pub(crate) async fn start(&self) -> Result<(), Stopped> {
        self.changes.start().await
    }

    /// Call this before a read of a keyspace that the client has chosen. That of the services is
    /// copied only once somebody reads it.
    pub(crate) async fn include(&self, keyspace: &str) -> Result<(), Stopped> {
        self.changes.include(keyspace).await
    }

    /// Applies changes as they arrive, which wakes the queries that wait for them.
    pub(crate) async fn follow(&self) {
        loop {
            self.changes.arrived().await;
            drop(self.now());
        }
    }

    /// The keys, with every change that the node has applied.
    pub(crate) fn now(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        if let Some(changed) = self.changes.take() {
            let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
            table.apply(changed, now.as_micros() as u64);
        }
        table
    }
}
