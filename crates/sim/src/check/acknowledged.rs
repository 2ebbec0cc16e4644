//! Rule 2: no acknowledged write is lost unless all replicas that held it are destroyed. The rule
//! follows the events of each node to know which nodes hold a write. A crash removes what was not
//! on disk.

use std::collections::BTreeMap;

use tidings_proto::Time;
use tidings_proto::base::clocks::Dot;
use tidings_proto::io::Event;
use tidings_proto::state::store::Store;

use crate::observe::{Observed, Written};
use crate::world::World;

/// The hosts that hold each write.
#[derive(Debug, Default)]
pub(super) struct Holders {
    held: BTreeMap<Dot, BTreeMap<usize, Durability>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// The node reported to the user that the write is on disk.
    Promised,
    /// The write is in memory, and perhaps on disk.
    Kept,
}

impl Holders {
    pub(super) fn acknowledged(
        &mut self,
        host: usize,
        durable: bool,
        dots: &[Dot],
        seen: &Observed,
    ) {
        let copy = if durable { Durability::Promised } else { Durability::Kept };
        for dot in dots.iter().filter(|dot| seen.written.contains_key(dot)) {
            self.held.entry(*dot).or_default().insert(host, copy);
        }
    }

    pub(super) fn event(&mut self, host: usize, event: &Event) {
        if let Event::Key { dot, .. } = event {
            self.held.entry(*dot).or_default().entry(host).or_insert(Durability::Kept);
        }
    }

    /// `disk` is the state that survived the crash, if the host has a disk.
    pub(super) fn crashed(&mut self, host: usize, disk: Option<&Store>) {
        for (dot, holders) in &mut self.held {
            let on_disk = |copy: &Durability| {
                disk.is_some_and(|d| *copy == Durability::Promised || d.vector().covers(*dot))
            };
            if !holders.get(&host).is_some_and(on_disk) {
                holders.remove(&host);
            }
        }
    }

    pub(super) fn destroyed(&mut self, host: usize) {
        for holders in self.held.values_mut() {
            holders.remove(&host);
        }
    }

    pub(super) fn rolled_back(&mut self, host: usize, disk: &Store) {
        for (dot, holders) in &mut self.held {
            if !disk.vector().covers(*dot) {
                holders.remove(&host);
            }
        }
    }

    /// Whether any host holds this write, or held it when it was garbage-collected. A member
    /// without a disk takes data with it that no other member has.
    pub(super) fn is_held(&self, dot: &Dot) -> bool {
        self.held.get(dot).is_some_and(|holders| !holders.is_empty())
    }

    /// Checks that a member that left has handed over its data: if it was the only holder of a
    /// write, some member that it could reach must have this write or a newer one of the same key.
    pub(super) fn handed_over(
        &self,
        world: &World,
        host: usize,
        since: Time,
    ) -> Result<(), String> {
        let heir = |&other: &usize| {
            other != host
                && world.cluster(other) == world.cluster(host)
                && world.view(other).synced()
                && world.view(host).member_by_id(world.id(other)).is_some()
                && world.were_reachable(other, host, since)
        };
        let heirs: Vec<usize> = world.members().filter(heir).collect();
        if heirs.is_empty() {
            return Ok(());
        }
        let alone =
            |holders: &BTreeMap<usize, Durability>| holders.keys().all(|&holder| holder == host);
        let mut lost = 0;
        for (dot, _) in self.held.iter().filter(|(_, h)| !h.is_empty() && alone(h)) {
            let Some(written) = world.seen().written.get(dot) else { continue };
            let (place, clock) =
                ((&*written.keyspace, &*written.key), (written.timestamp, dot.origin));
            // No member needs to hold a delete that was garbage-collected, or the value that it
            // deleted.
            let collected = match written.value {
                None => world.view(host).entry(place.0, place.1).is_none_or(|e| e.dot != *dot),
                Some(_) => world.seen().deleted_after(place, clock),
            };
            if collected {
                continue;
            }
            let beats = |&other: &usize| {
                let entry = world.view(other).entry(place.0, place.1);
                entry.is_some_and(|e| e.merged.is_some() || (e.timestamp, e.dot.origin) >= clock)
            };
            lost += usize::from(!heirs.iter().any(beats));
        }
        let name = world.name(host);
        match lost {
            0 => Ok(()),
            _ => Err(format!(
                "rule 2: {name} left with {lost} acknowledged writes that no other member has"
            )),
        }
    }

    pub(super) fn hold(&self, world: &World) -> Result<(), String> {
        for (dot, written) in &world.seen().written {
            // A process that has lost its name ends, and without a disk its data goes with it.
            let is_gone = |&host: &usize| {
                world.is_up(host) && world.view(host).left() && !world.is_durable(host)
            };
            if self.held.get(dot).is_none_or(|holders| holders.keys().all(is_gone)) {
                continue;
            }
            let cluster = world.cluster(written.host);
            // Readers of a keyspace that has become signed no longer see its entries.
            let shows = |&host: &usize| !world.view(host).is_signed(&written.keyspace);
            for host in world.members().filter(|&h| world.cluster(h) == cluster).filter(shows) {
                if !is_explained(world, host, *dot, written) {
                    return Err(format!(
                        "rule 2: acknowledged {dot:?} of key {} is not at {}",
                        String::from_utf8_lossy(&written.key),
                        world.name(host)
                    ));
                }
            }
        }
        Ok(())
    }
}

/// Whether a host shows this write or what has replaced it. That a node reports a conflict or a
/// delete is no excuse, unless the clients' writes can have caused it.
fn is_explained(world: &World, host: usize, dot: Dot, written: &Written) -> bool {
    let (seen, attempts) = (world.seen(), &world.checker.attempts);
    let place = (written.keyspace.as_str(), written.key.as_slice());
    let clock = (written.timestamp, dot.origin);
    // Deletes are garbage-collected eventually, and a concurrent write may outlive a delete.
    let is_deleted = || attempts.may_be_empty(place) && seen.deleted_after(place, clock);
    // A write that loses in spite of its timestamp must be listed as a conflict.
    let is_listed = seen.discarded.contains(&dot);
    let is_replaced = match world.view(host).entry(place.0, place.1) {
        // A merging value wins over one that does not merge.
        Some(entry) if entry.merged.is_some() || (entry.timestamp, entry.dot.origin) >= clock => {
            true
        }
        // So does a value that has replaced a deleted merging one, whatever its timestamp.
        Some(entry) => is_listed && attempts.may_succeed(place, entry.dot, dot),
        // The merging value also wins if it was deleted meanwhile.
        None => {
            is_listed
                && attempts.may_be_outranked(place, dot)
                && attempts.may_be_empty(place)
                && seen.cleared.contains(&(place.0.to_owned(), place.1.to_vec()))
        }
    };
    is_replaced || written.value.is_none() || is_deleted()
}

#[cfg(test)]
mod tests {
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    /// Breaks the rule: the only disk with an acknowledged write is emptied.
    #[test]
    fn a_lost_durable_write_is_found() {
        let config = Config { durable: true, ..Config::local() };
        let mut world = joined(1, WorldConfig::default(), 3, &config);
        world.split_off([0]);
        world.set(0, "k", "v");
        world.run_for(Duration::from_millis(100));
        assert_eq!(world.acknowledged_writes_hold().unwrap_err().split(':').next(), Some("rule 2"));
        let empty = world.disk_mut(1).snapshot();
        world.crash(0);
        world.disk_mut(0).roll_back(empty);
        world.net.heal();
        world.restart(0);
        world.run_for(Duration::from_secs(20));
        let found = world.acknowledged_writes_hold().unwrap_err();
        assert!(found.starts_with("rule 2: acknowledged"), "{found}");
    }

    /// Breaks the rule: n0 acknowledges a write, drops it, and calls that a conflict.
    #[test]
    fn a_conflict_that_no_client_has_caused_excuses_nothing() {
        let mut world = joined(1, WorldConfig::default(), 2, &Config::local());
        world.add(0, "k", 1);
        world.delete(0, "k");
        world.set(0, "k", "in the second generation");
        world.run_for(Duration::from_secs(1));
        assert_eq!(world.acknowledged_writes_hold(), Ok(()));
        world.split_off([0]);
        world.set(0, "k", "lost at n1");
        let dot = world.entry(0, "k").expect("a value").dot;
        world.seen.discarded.insert(dot);
        let found = world.acknowledged_writes_hold().unwrap_err();
        assert!(found.ends_with("of key k is not at n1"), "{found}");
    }

    /// Breaks the rule: n1 lacks a write, and reports a delete that no client has asked for.
    #[test]
    fn a_delete_that_no_client_has_made_excuses_nothing() {
        let mut world = joined(1, WorldConfig::default(), 2, &Config::local());
        world.split_off([0]);
        world.set(0, "k", "v");
        let delete = crate::check::faulty_events::key("k", None, 1, 1, u64::MAX);
        world.seen.see(1, world.now, &delete, false);
        let found = world.acknowledged_writes_hold().unwrap_err();
        assert!(found.ends_with("of key k is not at n1"), "{found}");
    }

    /// Without a disk, the write was never promised to survive a crash.
    #[test]
    fn a_write_that_no_host_holds_is_not_required() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        world.split_off([0]);
        world.set(0, "k", "v");
        world.crash(0);
        assert_eq!(world.acknowledged_writes_hold(), Ok(()));
    }
}
