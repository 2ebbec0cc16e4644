//! What readers see of the files: the cache, the fetched ranges, and behind them the tree.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, RwLock};
use std::time::Instant;

use fjall::AbstractTree;

use tidings_proto::base::shares;

use super::cache::Cache;
use super::engine::Engine;
use super::excerpt::Excerpt;
use super::fetched::Fetched;
use super::named;
use super::pace::Pace;
use super::tree::Tree;
use crate::Bytes;
use crate::io::{Cold, Fetch, notes};

pub(super) struct Shared {
    view: Mutex<View>,
    pub(super) pace: Pace,
    /// Whether one page can take many reads of the disk.
    is_large: AtomicBool,
    /// Each fetch shares it while it uses the files.
    in_use: RwLock<()>,
}

pub(super) struct View {
    /// `None` once the files are closed.
    pub(super) engine: Option<Arc<Engine>>,
    pub(super) recent: Cache,
    pub(super) fetched: Fetched,
}

/// Smaller tables stay in the cache of blocks.
const LARGE_BYTES: u64 = 1 << 20;

impl Shared {
    pub(super) fn new(engine: &Arc<Engine>) -> Shared {
        let recent = Cache::new(shares::RECENT_RECORDS.bytes());
        let view = View { engine: Some(Arc::clone(engine)), recent, fetched: Fetched::default() };
        let shared = Shared {
            view: Mutex::new(view),
            pace: Pace::new(),
            is_large: AtomicBool::new(false),
            in_use: RwLock::new(()),
        };
        shared.look(&engine.tree);
        shared
    }

    pub(super) fn view(&self) -> MutexGuard<'_, View> {
        self.view.lock().expect("no reader or writer has panicked")
    }

    /// Pages do not follow the pace, because the first slow one would already take seconds.
    pub(super) fn cold(&self) -> Cold {
        if self.pace.is_slow() {
            Cold::PagesAndKeys
        } else if self.is_large.load(Ordering::Relaxed) {
            Cold::Pages
        } else {
            Cold::Nothing
        }
    }

    /// Call it about once a second.
    pub(super) fn look(&self, tree: &Tree) {
        self.is_large.store(tree.inner().disk_space() > LARGE_BYTES, Ordering::Relaxed);
        self.view().fetched.expire();
    }

    /// Waits for the running fetches. Otherwise a salvage could begin while fjall has the files.
    pub(super) fn close(&self) {
        let engine = self.view().engine.take();
        engine.inspect(|engine| engine.close());
        drop(self.in_use.write());
    }

    /// An error is not returned: the read that follows meets it again, and reports it.
    pub(super) fn fetch(&self, fetch: &Fetch) {
        self.fetch_with(fetch, |engine| self.read_excerpt(engine, fetch));
    }

    pub(super) fn fetch_with(
        &self,
        fetch: &Fetch,
        read: impl FnOnce(&Engine) -> io::Result<Excerpt>,
    ) {
        let _in_use = self.in_use.read();
        let Some(engine) = self.view().engine.clone() else { return };
        let id = self.view().fetched.begin(range_of(fetch));
        let read = checked(&engine, || read(&engine)).ok();

        let mut view = self.view();
        let Some(excerpt) = view.fetched.end(id, read) else { return };
        if let Fetch::Key(key) = fetch {
            view.remember(key, excerpt.get(key).as_deref());
            if view.has(key) {
                return;
            }
        }
        view.fetched.keep(excerpt);
    }

    pub(super) fn read_excerpt(&self, engine: &Engine, fetch: &Fetch) -> io::Result<Excerpt> {
        let mut excerpt = Excerpt::new(range_of(fetch));
        let Fetch::Page { start, end, keys, bytes, patience } = fetch else {
            let key = excerpt.range.start.clone();
            if let Some(value) = self.pace.measure(|| engine.tree.get(&key))? {
                excerpt.push(&key, &value);
            }
            return Ok(excerpt);
        };

        let began = Instant::now();
        let mut keys_taken = 0;
        let mut bytes_taken = 0;
        engine.tree.scan(start, end, &mut |key, value| {
            // One more key is taken, because a reader learns from it where its next page begins.
            let is_late = keys_taken > 0 && began.elapsed() > *patience;
            let is_last =
                keys_taken >= *keys || bytes_taken >= *bytes || is_late || engine.is_closing();

            keys_taken += 1;
            bytes_taken += key.len() + value.len();
            excerpt.push(key, value);
            if is_last {
                excerpt.range.end = after(key);
            }
            !is_last
        })?;
        Ok(excerpt)
    }
}

impl View {
    pub(super) fn has(&mut self, key: &[u8]) -> bool {
        self.recent.get(key, self.recent.hash(key)).is_some() || self.fetched.around(key).is_some()
    }

    /// The lock is held throughout, so that an old value cannot replace that of a commit.
    pub(super) fn load(&mut self, key: &[u8], pace: &Pace) -> io::Result<Option<Bytes>> {
        let value = self.read(|tree| match self.fetched.around(key) {
            Some(excerpt) => Ok(excerpt.get(key)),
            None => pace.measure(|| tree.get(key)),
        })?;
        self.remember(key, value.as_deref());
        Ok(value)
    }

    pub(super) fn scan(
        &self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        self.read(|tree| {
            let Some(excerpt) = self.fetched.around(start) else {
                return tree.scan(start, end, visit);
            };
            let goes_on =
                excerpt.entries_from(start).all(|(key, value)| key < end && visit(key, value));
            if goes_on { tree.scan(&excerpt.range.end, end, visit) } else { Ok(()) }
        })
    }

    /// Follows changes that the tree has.
    pub(super) fn commit(&mut self, changes: &[(Bytes, Option<Bytes>)]) {
        changes.iter().for_each(|(key, value)| self.remember(key, value.as_deref()));
        self.fetched.commit(changes);
    }

    /// Pending batches, the ledger and the index would only displace records.
    fn remember(&mut self, key: &[u8], value: Option<&[u8]>) {
        if ![notes::PENDING, notes::LEDGER, notes::INDEX].iter().any(|kind| key.starts_with(kind)) {
            self.recent.set(key, value);
        }
    }

    fn read<T>(&self, action: impl FnOnce(&Tree) -> io::Result<T>) -> io::Result<T> {
        let Some(engine) = &self.engine else {
            return Err(io::Error::other("the files of the store are being opened again"));
        };
        checked(engine, || action(&engine.tree))
    }
}

fn checked<T>(engine: &Engine, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    engine.check_trusted().and_then(|()| read()).map_err(|error| {
        engine.note(&error);
        named(engine.directory.path(), &error)
    })
}

fn range_of(fetch: &Fetch) -> Range<Bytes> {
    match fetch {
        Fetch::Key(key) => key.clone()..after(key),
        Fetch::Page { start, end, .. } => start.clone()..end.clone(),
    }
}

/// The next possible key.
fn after(key: &[u8]) -> Bytes {
    [key, &[0]].concat().into()
}
