//! Keeps results that depend on the whole catalog, and updates them with what has changed.

use std::any::{Any, TypeId};
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidings::Members;
use tidings::services::change_log::{Cursor, Followed, Missed};
use tidings::services::{Catalog, PackedInstance};

use crate::server::work::Meter;

/// A result to which each instance contributes a part, whatever the other instances are.
pub(crate) trait Incremental: Default + Send + 'static {
    type Part;
    const FOLLOWED: Followed;

    fn add(&mut self, instance: &Arc<PackedInstance>, part: Self::Part);
    fn remove(&mut self, instance: &Arc<PackedInstance>, part: Self::Part);
    /// About how many elements it holds.
    fn weight(&self) -> usize;
}

/// The results by their type and key. A key must name all that the result depends on besides the
/// catalog, including the rights of the caller.
#[derive(Default)]
pub(crate) struct Materialized {
    results: Mutex<Results>,
    /// Held during [`Materialized::of_instances_in_turn`].
    turn: Mutex<()>,
}

#[derive(Default)]
struct Results {
    /// Each with its weight.
    all: HashMap<(TypeId, String), (Box<dyn Any + Send>, usize)>,
    weight: usize,
}

struct OfInstances<T> {
    cursor: Cursor,
    result: T,
}

struct OfNodes<T> {
    nodes_index: u64,
    members: Members,
    selected: Arc<Selected<T>>,
}

/// What a lookup has selected from all nodes.
pub(crate) struct Selected<T> {
    pub(crate) elements: Vec<T>,
    /// Whether ACLs have removed a node.
    pub(crate) is_filtered: bool,
}

/// Beyond this, all results are dropped, and the next request for each reads the whole catalog.
const WEIGHT_MAX: usize = 128 << 10;
/// A larger result is not kept. To render it costs about as much as to read the catalog.
const RESULT_WEIGHT_MAX: usize = WEIGHT_MAX / 4;
/// An element weighs as much as so many bytes of a key, or places in a list of members.
const SMALL_ITEMS_PER_ELEMENT: usize = 16;
/// The steps to reach an instance.
const VISITING_STEPS: usize = 20;

impl Materialized {
    /// Brings a result up to date, and reads it. `None` if the meter has ended the job.
    pub(crate) fn of_instances<T: Incremental, R>(
        &self,
        key: &str,
        catalog: &Catalog,
        meter: &Meter,
        part_of: impl Fn(&PackedInstance) -> T::Part,
        read: impl FnOnce(&T) -> R,
    ) -> Option<R> {
        let mut kept = self.take::<OfInstances<T>>(key);
        let (missed, cursor) = catalog.missed(T::FOLLOWED, kept.as_ref().map(|kept| kept.cursor));
        let updated = match missed {
            Missed::Snapshot(listings) => {
                kept = None;
                let count = listings.iter().map(|listing| listing.instances.len()).sum();
                let instances = listings.iter().flat_map(|listing| &listing.instances);
                parts_of(instances, count, meter, &part_of).map(|parts| {
                    let mut result = T::default();
                    parts.into_iter().for_each(|(instance, part)| result.add(instance, part));
                    result
                })
            }
            Missed::Changes(changes) => {
                let steps = || changes.iter().flat_map(|change| change.steps());
                let instances = steps().map(|(instance, _)| instance);
                parts_of(instances, 2 * changes.len(), meter, &part_of).map(|parts| {
                    let mut result = kept.take().expect("it had the cursor").result;
                    for ((instance, part), (_, is_new)) in parts.into_iter().zip(steps()) {
                        if is_new {
                            result.add(instance, part);
                        } else {
                            result.remove(instance, part);
                        }
                    }
                    result
                })
            }
        };

        let found = updated.as_ref().map(read);
        // Without an update, the earlier result goes back, because the job begins again in a lane.
        if let Some(latest) = updated.map(|result| OfInstances { cursor, result }).or(kept) {
            let weight = latest.result.weight();
            self.put(key, latest, weight);
        }
        found
    }

    /// The same without a limit on the work. Callers wait for each other, or all but the first of
    /// those that one change wakes would read the whole catalog.
    pub(crate) fn of_instances_in_turn<T: Incremental, R>(
        &self,
        key: &str,
        catalog: &Catalog,
        part_of: impl Fn(&PackedInstance) -> T::Part,
        read: impl FnOnce(&T) -> R,
    ) -> R {
        let _turn = self.turn.lock();
        let found = self.of_instances(key, catalog, &Meter::generous(), part_of, read);
        found.expect("this meter ends no job")
    }

    /// Calls `select` only if a node has changed. `None` if the meter has ended the job.
    pub(crate) fn of_nodes<T: Send + Sync + 'static>(
        &self,
        key: &str,
        catalog: &Catalog,
        members: Members,
        meter: &Meter,
        select: impl FnOnce(&Members) -> Selected<T>,
    ) -> Option<Arc<Selected<T>>> {
        // It is read first, so a change during the selection makes the result outdated.
        let nodes_index = catalog.nodes_index();
        let is_current =
            |kept: &OfNodes<T>| kept.nodes_index == nodes_index && kept.members == members;

        let selected = match self.take::<OfNodes<T>>(key).filter(is_current) {
            Some(kept) => kept.selected,
            None => {
                let selected = Arc::new(select(&members));
                meter.allows(0).then_some(selected)?
            }
        };

        let weight = selected.elements.len() + members.len() / SMALL_ITEMS_PER_ELEMENT;
        self.put(key, OfNodes { nodes_index, members, selected: Arc::clone(&selected) }, weight);
        Some(selected)
    }

    /// No lock is held while a result is updated. A second job for the same key makes its own.
    fn take<V: Any>(&self, key: &str) -> Option<V> {
        let mut results = self.results.lock();
        let (value, weight) = results.all.remove(&(TypeId::of::<V>(), key.to_owned()))?;
        results.weight -= weight;
        Some(*value.downcast().expect("its type is part of the key"))
    }

    fn put<V: Any + Send>(&self, key: &str, value: V, weight: usize) {
        let weight = weight + key.len().div_ceil(SMALL_ITEMS_PER_ELEMENT);
        if weight > RESULT_WEIGHT_MAX {
            return;
        }

        let mut results = self.results.lock();
        if results.weight + weight > WEIGHT_MAX {
            *results = Results::default();
        }

        let key = (TypeId::of::<V>(), key.to_owned());
        let replaced = results.all.insert(key, (Box::new(value), weight));
        results.weight += weight;
        results.weight -= replaced.map_or(0, |(_, weight)| weight);
    }
}

/// All parts or none, because a filter admits nothing once the meter has ended the job.
fn parts_of<'a, P>(
    instances: impl Iterator<Item = &'a Arc<PackedInstance>>,
    count: usize,
    meter: &Meter,
    part_of: impl Fn(&PackedInstance) -> P,
) -> Option<Vec<(&'a Arc<PackedInstance>, P)>> {
    // With this estimate, a large catalog goes straight to the right lane.
    meter.allows(count * VISITING_STEPS).then_some(())?;

    let reached = instances.take_while(|_| meter.allows(0));
    let parts = reached.map(|instance| (instance, part_of(instance))).collect();
    meter.allows(0).then_some(parts)
}
