//! The instances by the name of their service, and the names with their tags. Each change costs
//! about the same however many services and instances there are.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;

use super::instance::{Instance, Listing, Names};

/// An instance before and after a change.
pub(super) struct Change {
    pub(super) old: Option<Arc<Instance>>,
    pub(super) new: Option<Arc<Instance>>,
}

/// One listing for each service that has instances or readers.
#[derive(Debug)]
pub(super) struct Topics {
    any_case: bool,
    listings: BTreeMap<Box<str>, watch::Sender<Arc<Listing>>>,
    /// The index of services that this node does not remember.
    floor: u64,
    /// Topics opened since those without instances and readers were removed.
    opened: usize,
}

/// Counts instances, to know when a name or a tag appears or disappears.
#[derive(Debug)]
pub(super) struct Tags {
    /// The instances of each service, and those that have each tag.
    counts: BTreeMap<Arc<str>, (usize, BTreeMap<String, usize>)>,
    names: watch::Sender<Arc<Names>>,
}

impl Change {
    /// The old instance with false, and then the new one with true.
    fn steps(&self) -> impl Iterator<Item = (&Arc<Instance>, bool)> {
        self.old.iter().map(|old| (old, false)).chain(self.new.iter().map(|new| (new, true)))
    }
}

impl Topics {
    pub(super) fn exact() -> Topics {
        Topics { any_case: false, listings: BTreeMap::new(), floor: 1, opened: 0 }
    }

    /// Names that differ only in their letter case share a listing.
    pub(super) fn any_case() -> Topics {
        Topics { any_case: true, ..Topics::exact() }
    }

    pub(super) fn listing(&self, name: &str) -> Arc<Listing> {
        match self.listings.get(&*self.key(name)) {
            Some(listing) => listing.borrow().clone(),
            None => self.empty(),
        }
    }

    pub(super) fn follow(&mut self, name: &str) -> watch::Receiver<Arc<Listing>> {
        self.open(&self.key(name)).subscribe()
    }

    /// Shows the changes to the readers of their services.
    pub(super) fn apply(&mut self, changes: &[Change], index: u64) {
        let mut by_name: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (instance, is_new) in changes.iter().flat_map(Change::steps) {
            by_name.entry(self.key(&instance.service.name)).or_default().push((instance, is_new));
        }
        let order = if self.any_case { order_in_any_case } else { order };
        for (name, steps) in by_name {
            self.open(&name).send_modify(|listing| {
                let listing = Arc::make_mut(listing);
                listing.index = index;
                for (instance, is_new) in steps {
                    match (listing.instances.binary_search_by(|it| order(it, instance)), is_new) {
                        (Err(at), true) => listing.instances.insert(at, instance.clone()),
                        (Ok(at), false) => drop(listing.instances.remove(at)),
                        _ => unreachable!("the listing of {name:?} has missed a change"),
                    }
                }
            });
        }
    }

    /// Ends all waiting readers.
    pub(super) fn close(&mut self) {
        self.listings.clear();
    }

    fn key<'a>(&self, name: &'a str) -> Cow<'a, str> {
        let is_lower = || name.bytes().all(|byte| byte.is_ascii() && !byte.is_ascii_uppercase());
        if !self.any_case || is_lower() { name.into() } else { name.to_lowercase().into() }
    }

    fn empty(&self) -> Arc<Listing> {
        Arc::new(Listing { index: self.floor, instances: Vec::new() })
    }

    fn open(&mut self, key: &str) -> &watch::Sender<Arc<Listing>> {
        if !self.listings.contains_key(key) {
            self.opened += 1;
            if self.opened > TOPICS_OPENED_MAX {
                self.remove_unused();
            }
            self.listings.insert(key.into(), watch::Sender::new(self.empty()));
        }
        &self.listings[key]
    }

    /// Removes services without instances that nobody waits for.
    fn remove_unused(&mut self) {
        let floor = &mut self.floor;
        self.listings.retain(|_, listing| {
            let used = !listing.borrow().instances.is_empty() || listing.receiver_count() > 0;
            if !used {
                *floor = (*floor).max(listing.borrow().index);
            }
            used
        });
        self.opened = 0;
    }
}

impl Default for Tags {
    fn default() -> Tags {
        let names = Arc::new(Names { index: 1, tags: BTreeMap::new() });
        Tags { counts: BTreeMap::new(), names: watch::Sender::new(names) }
    }
}

impl Tags {
    pub(super) fn follow(&self) -> watch::Receiver<Arc<Names>> {
        self.names.subscribe()
    }

    pub(super) fn apply(&mut self, changes: &[Change], index: u64) {
        let mut changed = BTreeSet::new();
        for (instance, is_new) in changes.iter().flat_map(Change::steps) {
            let step = |count: &mut usize| *count = if is_new { *count + 1 } else { *count - 1 };
            let name = Arc::<str>::from(&*instance.service.name);
            let (instances, tags) = self.counts.entry(name.clone()).or_default();
            step(instances);
            instance.service.tags.iter().for_each(|tag| step(tags.entry(tag.clone()).or_default()));
            changed.insert(name);
        }
        self.names.send_if_modified(|names| {
            for name in changed {
                let (instances, tags) = self.counts.get_mut(&name).expect("counted above");
                tags.retain(|_, count| *count > 0);
                let known = names.tags.get(&name);
                if *instances == 0 {
                    self.counts.remove(&name);
                    if known.is_some() {
                        renewed(names, index).remove(&name);
                    }
                } else if known.is_none_or(|known| !known.iter().eq(tags.keys())) {
                    renewed(names, index).insert(name, tags.keys().cloned().collect());
                }
            }
            names.index == index
        });
    }
}

/// The tags to change. They are copied only if a reader still holds them.
fn renewed(names: &mut Arc<Names>, index: u64) -> &mut BTreeMap<Arc<str>, BTreeSet<String>> {
    let names = Arc::make_mut(names);
    names.index = index;
    &mut names.tags
}

/// By node and id. Two nodes can have the same name for a while.
fn order(a: &Instance, b: &Instance) -> Ordering {
    (&a.host.name, &a.service.id, a.host.id).cmp(&(&b.host.name, &b.service.id, b.host.id))
}

/// The order of Consul.
fn order_in_any_case(a: &Instance, b: &Instance) -> Ordering {
    let lower = |byte: u8| byte.to_ascii_lowercase();
    let compare = |a: &str, b: &str| a.bytes().map(lower).cmp(b.bytes().map(lower));
    let by_node = compare(&a.host.name, &b.host.name);
    by_node.then_with(|| compare(&a.service.id, &b.service.id)).then_with(|| order(a, b))
}

/// Names that readers can open before those that nobody offers are removed.
const TOPICS_OPENED_MAX: usize = 1024;
