//! Which keys of a cold disk are in memory, and how long the others take.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidings_store::io::{Cold, Fetch, Input, Visitor};
use tidings_store::{Bytes, Disk};

use super::{Changes, Event, MemoryDisk, World};

#[derive(Clone, Default)]
pub(crate) struct Cache(Arc<Mutex<State>>);

pub(super) struct CachedDisk {
    pub(super) disk: MemoryDisk,
    pub(super) cache: Cache,
}

#[derive(Default)]
struct State {
    /// That of a fetch. Without one, everything is in memory.
    delay: Option<Range<Duration>>,
    keys: BTreeSet<Bytes>,
    /// It lasts only while the store handles the end of its fetch.
    page: Option<Range<Bytes>>,
    stalls: Vec<Bytes>,
}

/// A page with a limit of time ends after so many keys.
const HURRIED_KEYS: usize = 3;

impl Cache {
    pub(crate) fn make_cold(&self, delay: Range<Duration>) {
        self.state().delay = Some(delay);
    }

    pub(crate) fn clear(&self) {
        self.state().keys.clear();
    }

    /// The keys that were read without a fetch. With a real disk, each holds up the whole node.
    pub(crate) fn take_stalls(&self) -> Vec<Bytes> {
        std::mem::take(&mut self.state().stalls)
    }

    pub(super) fn commit(&self, changes: &Changes) {
        let mut state = self.state();
        if state.delay.is_some() {
            state.keys.extend(changes.iter().map(|(key, _)| key.clone()));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap()
    }
}

impl World {
    pub(super) fn begin_fetches(&mut self, node: usize, fetches: Vec<Fetch>) {
        let life = self.machines[node].life;
        let delay = self.machines[node].cache.state().delay.clone().expect("the disk is cold");
        for fetch in fetches {
            let delay = delay.start + self.upto(delay.end.saturating_sub(delay.start));
            self.schedule(delay, node, Event::Fetched { life, fetch });
        }
    }

    pub(super) fn end_fetch(&mut self, node: usize, fetch: Fetch) {
        let cache = self.machines[node].cache.clone();
        match fetch.clone() {
            Fetch::Key(key) => _ = cache.state().keys.insert(key),
            Fetch::Page { start, end, keys, patience, .. } => {
                let keys = if patience == Duration::MAX { keys } else { HURRIED_KEYS };
                let disk = self.disk(node);
                let content = disk.content();
                let last = content.range(start.clone()..end.clone()).nth(keys);
                let end = last.map_or(end, |(key, _)| [key, &[0][..]].concat().into());
                cache.state().page = Some(start..end);
            }
        }
        self.input(node, Input::Fetched(fetch));
        cache.state().page = None;
    }
}

impl Disk for CachedDisk {
    fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        if !self.is_in_memory(key) {
            let mut state = self.cache.state();
            state.stalls.push(key.into());
            state.keys.insert(key.into());
        }
        self.disk.get(key)
    }

    fn get_all(&mut self, keys: &[&[u8]], visit: &mut Visitor<'_>) -> io::Result<()> {
        for (place, key) in keys.iter().enumerate() {
            if self.is_in_memory(key) {
                visit(place, self.disk.get(key)?.as_deref());
            }
        }
        Ok(())
    }

    fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        if self.cold() == Cold::Nothing {
            return self.disk.scan(start, end, visit);
        }

        let mut last = None;
        self.disk.scan(start, end, &mut |key, value| {
            last = (!visit(key, value)).then(|| Bytes::from(key));
            last.is_none()
        })?;
        if self.fetched_until(start).is_none_or(|until| *until < *last.as_deref().unwrap_or(end)) {
            self.cache.state().stalls.push(start.into());
        }
        Ok(())
    }

    fn cold(&self) -> Cold {
        if self.cache.state().delay.is_some() { Cold::PagesAndKeys } else { Cold::Nothing }
    }

    fn is_in_memory(&mut self, key: &[u8]) -> bool {
        let state = self.cache.state();
        state.delay.is_none() || state.keys.contains(key)
    }

    fn fetched_until(&self, start: &[u8]) -> Option<Bytes> {
        let page = self.cache.state().page.clone()?;
        (*page.start <= *start && *start < *page.end).then_some(page.end)
    }
}
