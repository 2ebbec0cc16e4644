//! Rule 15: an hour after the last delete, no node holds a tombstone, even if some nodes are away.
//! Tombstones with a timestamp ahead of the clock are an exception. They must stay until the clock
//! has passed it; otherwise a later write would lose against a copy that some node still has.

use std::time::Duration;

use crate::world::World;

/// Runs a world without new deletes until all tombstones are garbage-collected. Calls `meanwhile`
/// before each step of length `every`.
pub fn deletes_are_collected(
    world: &mut World,
    within: Duration,
    every: Duration,
    meanwhile: &mut dyn FnMut(&mut World),
) -> Result<Duration, String> {
    let start = world.now();
    loop {
        let holds = |&host: &usize| due(world, host) > 0;
        let Some(host) = world.members().find(holds) else { return Ok(world.now().since(start)) };
        if world.now().since(start) >= within {
            let (view, name) = (world.view(host), world.name(host));
            let (count, waits) = (due(world, host), view.members_blocking_gc());
            let joining = world.members().filter(|&host| world.view(host).joining()).count();
            let given_up: u64 =
                world.members().map(|host| world.node(host).stats().gc_passes_abandoned).sum();
            return Err(format!(
                "rule 15: {name} holds {count} tombstones {within:?} after the last delete, waits for \
                 {waits:?}; {joining} members join, {given_up} passes were given up"
            ));
        }
        meanwhile(world);
        world.run_for(every);
    }
}

/// The number of tombstones at a host that no exception covers.
fn due(world: &World, host: usize) -> usize {
    let view = world.view(host);
    view.tombstones() - view.tombstones_ahead()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use tidings_proto::Config;

    /// Breaks the rule: garbage collection is turned off.
    #[test]
    fn a_tombstone_that_stays_is_found() {
        let secs = Duration::from_secs;
        for (gc_interval, gone) in [(2, true), (0, false)] {
            let config = Config { gc_interval: secs(gc_interval), ..Config::local() };
            let mut world = joined(1, WorldConfig::default(), 3, &config);
            world.delete(1, "k");
            world.run_for(secs(1));
            let found = deletes_are_collected(&mut world, secs(60), secs(1), &mut |_| {});
            assert_eq!(found.is_ok(), gone, "{found:?}");
            assert!(gone || found.unwrap_err().starts_with("rule 15: n0 holds 1 tombstones"));
        }
    }
}
