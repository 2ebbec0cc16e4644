//! The names of all services with their tags. Each change costs about the same however many
//! services and instances there are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::watch;

use super::instance::Names;
use super::topics::Change;

/// Counts instances, to know when a name or a tag appears or disappears.
#[derive(Debug)]
pub(super) struct Tags {
    /// The instances of each service, and those that have each tag.
    counts: BTreeMap<Arc<str>, (usize, BTreeMap<String, usize>)>,
    names: watch::Sender<Arc<Names>>,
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
            let name = Arc::<str>::from(instance.service.name());
            let (instances, tags) = self.counts.entry(name.clone()).or_default();
            step(instances);
            instance.service.tags().for_each(|tag| step(tags.entry(tag.to_owned()).or_default()));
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
