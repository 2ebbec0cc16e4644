//! What takes the room of this agent, for its status, its verdict and its metrics.

use std::collections::BTreeMap;

use tidings_proto::View;
use tidings_proto::base::limited::MEMORY;
use tidings_proto::base::policy::SERVICES;
use tidings_proto::state::room::Occupancy;

use crate::api::keyspace::KeyspaceUsage;
use crate::api::status::MemoryLimits;
use crate::verdict::facts::{Crowding, Room};

pub fn usage(view: &View<'_>) -> BTreeMap<String, KeyspaceUsage> {
    let mut uses = view.keyspace_uses();
    // Registrations share the limit of these entries, and can take most of it.
    if let Some(services) = uses.get_mut(SERVICES) {
        services.memory += view.registered_memory();
    }
    uses.into_iter().map(|(name, usage)| (name.to_string(), usage.into())).collect()
}

pub fn memory(view: &View<'_>) -> Option<MemoryLimits> {
    view.memory_budget().map(|budget| MemoryLimits {
        limit_bytes: budget.process.limit,
        used_bytes: budget.process.used,
        entries_limit_bytes: budget.for_clients(),
    })
}

pub(super) fn facts(view: &View<'_>) -> Room {
    let near = view.occupancies().filter(|(_, limit)| is_near(limit.used, limit.max));
    let (of_memory, of_state) = near.partition(|(_, limit)| limit.what == MEMORY);
    let process = view.memory_budget().map(|budget| budget.process);
    Room {
        state: fullest(view, of_state),
        memory: fullest(view, of_memory),
        process: process.filter(|process| is_near(process.used, process.limit)),
        refused_tags: view.refused_tags(),
    }
}

fn is_near(used: usize, max: usize) -> bool {
    used >= max - max / 5
}

/// Of the keyspaces that share a limit, the first one is named.
fn fullest(view: &View<'_>, limits: Vec<(&str, Occupancy)>) -> Option<Crowding> {
    let percent =
        |(_, limit): &(&str, Occupancy)| limit.used as u64 * 100 / limit.max.max(1) as u64;
    let (keyspace, limit) = limits.into_iter().rev().max_by_key(percent)?;
    Some(Crowding { limit, keyspace: keyspace.to_owned(), usage: usage(view).remove(keyspace)? })
}
