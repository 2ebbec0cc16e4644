//! Makes a flush look instant to the other clients of its agent: they see no old key, and the flush
//! deletes nothing that they write.
//!
//! 1. A command that names its keys deletes them first, once for each flush.
//! 2. The flush skips those keys.
//! 3. Any other command, such as a script or `SCAN`, waits for the end of the flush.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use tidings::store::Store;
use tidings_store::Bytes;
use tidings_store::access::Login;
use tidings_store::io::{Command, Level, Operation};
use tidings_store::key::{Database, Key};
use tokio::sync::{OnceCell, RwLock, RwLockWriteGuard, Semaphore};

use super::errors::Outcome;

/// Beyond so many keys, a command with a new one waits for the end of the flush.
const KEYS_MAX: usize = 65_536;
/// A command deletes so many of its keys at once.
const DELETES_AT_ONCE: usize = 64;

/// The flushes that run at this agent.
#[derive(Default)]
pub(super) struct Flushes(Mutex<Vec<Arc<RunningFlush>>>);

pub(super) struct RunningFlush {
    /// `None` for all.
    database: Option<Database>,
    pub(super) level: Level,
    /// That of the flush, because the user of a command may not be allowed to delete.
    login: Option<Login>,
    /// The keys of commands. A cell is set once its key is deleted.
    named: Mutex<BTreeMap<(Database, Bytes), Arc<OnceCell<()>>>>,
    /// The flush and the commands take turns, or one could delete what follows the other's delete.
    turn: RwLock<()>,
    /// It has no permits, and is closed at the end.
    end: Semaphore,
}

/// The flush ends when this is dropped.
pub(super) struct FlushGuard<'a> {
    flushes: &'a Flushes,
    pub(super) flush: Arc<RunningFlush>,
}

impl Flushes {
    pub(super) fn begin(
        &self,
        database: Option<Database>,
        level: Level,
        login: Option<Login>,
    ) -> FlushGuard<'_> {
        let (named, turn, end) = (Mutex::default(), RwLock::default(), Semaphore::new(0));
        let flush = Arc::new(RunningFlush { database, level, login, named, turn, end });
        lock(&self.0).push(Arc::clone(&flush));
        FlushGuard { flushes: self, flush }
    }

    pub(super) fn running(&self) -> Vec<Arc<RunningFlush>> {
        lock(&self.0).clone()
    }
}

impl RunningFlush {
    pub(super) fn covers(&self, database: Database) -> bool {
        self.database.is_none_or(|wanted| wanted == database)
    }

    /// Step 1.
    pub(super) async fn delete_first(&self, store: &Store, keys: &[Key]) -> Outcome {
        for keys in keys.chunks(DELETES_AT_ONCE) {
            let Some(cells) = self.cells_of(keys) else {
                self.ended().await;
                break;
            };

            let _turn = self.turn.read().await;
            if self.end.is_closed() {
                break;
            }
            let deletes = keys.iter().zip(&cells);
            let deletes =
                deletes.map(|(key, cell)| cell.get_or_try_init(|| self.delete(store, key)));
            join_all(deletes).await.into_iter().try_for_each(|deleted| deleted.map(drop))?;
        }
        Ok(())
    }

    /// Step 2. The flush asks this, deletes and ends only while it has the turn.
    pub(super) fn has_deleted(&self, key: &Key) -> bool {
        lock(&self.named).get(&place(key)).is_some_and(|cell| cell.initialized())
    }

    pub(super) async fn take_turn(&self) -> RwLockWriteGuard<'_, ()> {
        self.turn.write().await
    }

    /// Step 3.
    pub(super) async fn ended(&self) {
        assert!(self.end.acquire().await.is_err(), "it has no permits");
    }

    /// `None` if there is no room for them.
    fn cells_of(&self, keys: &[Key]) -> Option<Vec<Arc<OnceCell<()>>>> {
        let mut named = lock(&self.named);
        let has_room = named.len() < KEYS_MAX;
        has_room
            .then(|| keys.iter().map(|key| named.entry(place(key)).or_default().clone()).collect())
    }

    async fn delete(&self, store: &Store, key: &Key) -> Outcome {
        let delete =
            Command::Key { key: key.clone(), operation: Operation::Delete, level: self.level };
        store.send_as(|| self.login.clone(), delete).await?;
        Ok(())
    }
}

impl Drop for FlushGuard<'_> {
    fn drop(&mut self) {
        self.flush.end.close();
        lock(&self.flushes.0).retain(|flush| !Arc::ptr_eq(flush, &self.flush));
    }
}

fn place(key: &Key) -> (Database, Bytes) {
    (key.database, key.bytes.clone())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
