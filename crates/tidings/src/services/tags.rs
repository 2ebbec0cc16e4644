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
        let mut changed = BTreeMap::<_, BTreeSet<&str>>::new();
        let registrations = changes.iter().filter(|change| change.concerns_registration());
        for (instance, is_new) in registrations.flat_map(Change::steps) {
            let step = |count: &mut usize| *count = if is_new { *count + 1 } else { *count - 1 };
            let name = Arc::<str>::from(instance.service.name());
            let (instances, tags) = self.counts.entry(name.clone()).or_default();
            step(instances);
            instance.service.tags().for_each(|tag| step(tags.entry(tag.to_owned()).or_default()));
            changed.entry(name).or_default().extend(instance.service.tags());
        }
        self.names.send_if_modified(|names| {
            for (name, touched) in changed {
                let (instances, tags) = self.counts.get_mut(&name).expect("counted above");
                let is_known = names.tags.contains_key(&name);
                if *instances == 0 {
                    self.counts.remove(&name);
                    if is_known {
                        renewed(names, index).remove(&name);
                    }
                    continue;
                }
                if !is_known {
                    renewed(names, index).insert(name.clone(), BTreeSet::new());
                }

                for tag in touched {
                    let is_used = tags[tag] > 0;
                    if !is_used {
                        tags.remove(tag);
                    }
                    if is_used != names.tags[&name].contains(tag) {
                        let shown = renewed(names, index).get_mut(&name).expect("inserted above");
                        if is_used {
                            shown.insert(tag.to_owned());
                        } else {
                            shown.remove(tag);
                        }
                    }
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
