//! Hands the keys that have changed to one reader, which keeps its own copy of them.
//!
//! The loop adds the changes of each input before it sends any reply, so the copy can show every
//! write that has completed. Only the last state of a key waits here, so a slow reader loses nothing.
//! The entries of services can be many and are seldom read as keys, so they come only on request.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};

use tidings_proto::View;
use tidings_proto::base::policy::{POLICIES, SERVICES};
use tidings_proto::io::{Alarm, Event, Output};
use tidings_proto::node::EntryView;
use tokio::sync::Notify;

use super::Handle;
use crate::errors::Stopped;
use crate::mutex::locked;

/// The reader's side. This exists for the agent, so any release may change it.
#[derive(Debug)]
pub struct KeyChanges(pub(crate) Handle);

/// What has changed since the reader looked last.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    /// By keyspace and key. `None`, or an entry without a value: the key is gone.
    pub entries: BTreeMap<(Arc<str>, Arc<[u8]>), Option<EntryView>>,
    /// Whether these are all keys, so that every other one is gone.
    pub complete: bool,
    /// The keyspaces that count their reads, if they may have changed.
    pub counting: Option<BTreeSet<String>>,
}

/// The loop's side. It does nothing until the reader has started.
#[derive(Debug, Default)]
pub(crate) struct ChangeQueue {
    waiting: OnceLock<Mutex<Option<ChangedKeys>>>,
    arrived: Notify,
    has_services: AtomicBool,
}

impl KeyChanges {
    /// Begins with all keys, apart from the entries of services.
    pub async fn start(&self) -> Result<(), Stopped> {
        let mirror = Arc::clone(&self.0.shared().mirror);
        let start = move |view: &View<'_>, _: &_| {
            mirror.keys.waiting.get_or_init(Mutex::default);
            mirror.keys.restart(view);
        };
        self.0.query(start).await
    }

    /// Makes sure that the changes cover this keyspace from now on.
    pub async fn include(&self, keyspace: &str) -> Result<(), Stopped> {
        if self.0.shared().mirror.keys.includes(keyspace) {
            return Ok(());
        }
        let mirror = Arc::clone(&self.0.shared().mirror);
        self.0.query(move |view: &View<'_>, _: &_| mirror.keys.add_services(view)).await
    }

    /// Takes the changes, if there are any. This never waits for the node's task.
    pub fn take(&self) -> Option<ChangedKeys> {
        locked(self.0.shared().mirror.keys.waiting.get()?).take()
    }

    /// Waits until there may be changes to take.
    pub async fn arrived(&self) {
        self.0.shared().mirror.keys.arrived.notified().await;
    }
}

impl ChangeQueue {
    /// Adds all keys, because the reader has started or the core was replaced.
    pub(crate) fn restart(&self, view: &View<'_>) {
        let Some(waiting) = self.waiting.get() else { return };
        let mut entries = BTreeMap::new();
        for name in view.keyspaces().into_iter().filter(|name| self.includes(name)) {
            entries.extend(entries_of(view, name));
        }
        let all = ChangedKeys { entries, complete: true, counting: Some(counting(view)) };
        *locked(waiting) = Some(all);
        self.arrived.notify_one();
    }

    /// Adds the changes of one input at once, so that the reader sees groups whole.
    pub(crate) fn update(&self, view: &View<'_>, outputs: &[Output]) {
        let Some(waiting) = self.waiting.get() else { return };
        let mut keys =
            outputs.iter().filter_map(changed_key).filter(|it| self.includes(it.0)).peekable();
        if keys.peek().is_none() {
            return;
        }
        let mut waiting = locked(waiting);
        let (changed, mut declared) = (waiting.get_or_insert_default(), false);
        for (keyspace, key) in keys {
            changed.entries.insert((keyspace.clone(), key.clone()), view.entry(keyspace, key));
            declared |= **keyspace == *POLICIES;
        }
        if declared {
            changed.counting = Some(counting(view));
        }
        drop(waiting);
        self.arrived.notify_one();
    }

    fn includes(&self, keyspace: &str) -> bool {
        keyspace != SERVICES || self.has_services.load(Ordering::Acquire)
    }

    fn add_services(&self, view: &View<'_>) {
        let Some(waiting) = self.waiting.get().filter(|_| !self.includes(SERVICES)) else { return };
        locked(waiting).get_or_insert_default().entries.extend(entries_of(view, SERVICES.into()));
        self.has_services.store(true, Ordering::Release);
        self.arrived.notify_one();
    }
}

fn entries_of(view: &View<'_>, name: Arc<str>) -> Vec<((Arc<str>, Arc<[u8]>), Option<EntryView>)> {
    let named = |entry: EntryView| ((name.clone(), entry.key.clone()), Some(entry));
    view.entries(&name, b"").map(named).collect()
}

pub(super) fn changed_key(output: &Output) -> Option<(&Arc<str>, &Arc<[u8]>)> {
    match output {
        Output::Event(
            Event::Key { keyspace, key, .. } | Event::Alarm(Alarm::BitRotMended { keyspace, key }),
        ) => Some((keyspace, key)),
        _ => None,
    }
}

fn counting(view: &View<'_>) -> BTreeSet<String> {
    let names = view.policies().into_iter().map(|(name, _)| name);
    names.filter(|name| view.counts_reads(name)).collect()
}
