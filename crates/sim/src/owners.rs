//! Follows what the programs on all hosts were told, and finds two that would own the same things.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::Time;
use tidings_proto::io::{Ownership, Status};

use crate::world::World;

#[derive(Debug, Default)]
pub struct Owners {
    /// For each host, the start of the last process that has been told more than `undecided`.
    decided: BTreeMap<usize, Time>,
    holders: BTreeSet<usize>,
}

impl Owners {
    /// Reads all nodes. `undecided` counts as holding, except as the first word of a process.
    pub fn observe(&mut self, world: &World) {
        self.holders.clear();
        for host in world.members().filter(|&host| !world.is_paused(host)) {
            let told = world.view(host).take_over();
            let process = world.hosts[host].started;
            if told.may_hold || told.owning != Ownership::Undecided {
                self.decided.insert(host, process);
            }
            if told.owning != Ownership::No && self.decided.get(&host) == Some(&process) {
                self.holders.insert(host);
            }
        }
    }

    pub fn holders(&self) -> &BTreeSet<usize> {
        &self.holders
    }

    /// Compares all pairs, and describes one in which a node may take over from a holder.
    pub fn conflict(&self, world: &World) -> Option<String> {
        let holders = Vec::from_iter(self.holders.iter().map(|&host| (host, world.id(host))));
        world.members().filter(|&host| !world.is_paused(host)).find_map(|host| {
            let view = world.view(host);
            let told = view.take_over();
            if told.free.is_empty() && view.failed() == 0 {
                return None;
            }
            if told.owning == Ownership::No && !told.free.is_empty() {
                return Some(format!("n{host} says no, and names members as free"));
            }

            let is_taken = |name: &str| {
                let has_failed =
                    view.member(name).is_some_and(|lost| lost.status == Status::Failed);
                told.owning == Ownership::Yes && has_failed
                    || told.free.iter().any(|free| free.name == name)
            };
            let mut missed = holders.iter().filter(|&&(_, id)| !view.is_live(id));
            let (holder, _) = missed.find(|&&(holder, _)| is_taken(world.name(holder)))?;
            Some(format!("n{host} takes over from n{holder}, which still holds"))
        })
    }
}
