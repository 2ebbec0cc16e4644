//! Rule 8: no input makes a node exceed its limits or stops its probes. (A panic ends the whole
//! run.)

use std::collections::BTreeMap;

use tidings_proto::Time;
use tidings_proto::io::Member;
use tidings_proto::limits::WRITES_PER_COMMAND_MAX;
use tidings_proto::node::Usage;

use crate::world::World;

/// Checks that all data structures of running nodes are within their limits. In a run without
/// forged packets they must also be plausible: no more members than ever started, no more writers
/// than processes explain, and no more keys than were written.
pub fn within_limits(world: &World, honest: bool) -> Result<(), String> {
    let all = |n: usize| if honest { n } else { usize::MAX };
    let started = all(world.checker.identities_started());
    let writers = all(world.checker.writers_max(world.up().count()));
    let written = all(world.commands as usize * WRITES_PER_COMMAND_MAX);
    for host in world.up() {
        for holding in world.view(host).usage() {
            if let Some(found) = check_usage(&holding, started, writers, written) {
                return Err(format!("rule 8: {} holds {found}", world.name(host)));
            }
        }
    }
    Ok(())
}

fn check_usage(holding: &Usage, started: usize, writers: usize, written: usize) -> Option<String> {
    let explained = match holding.what {
        "members" | "removed members" | "suspicions" | "evidence" | "cursors" | "event senders" => {
            started
        }
        "writers" => writers,
        "entries" | "staged entries" | "writes under way" => written,
        _ => holding.max,
    };
    let max = explained.min(holding.max);
    (holding.count > max).then(|| format!("{} {}: expected {max}", holding.count, holding.what))
}

/// Checks that running nodes keep probing.
#[derive(Debug, Default)]
pub struct ProbeLoop {
    probe_counts: BTreeMap<usize, ProbeCount>,
}

#[derive(Debug)]
struct ProbeCount {
    life: u64,
    sent: u64,
    since: Time,
    /// The worst local health since then.
    health: u32,
}

impl ProbeLoop {
    /// Call this regularly while no process is stopped or slow. A node with a live peer must send a
    /// probe every period, stretched by its local health.
    pub fn check(&mut self, world: &World) -> Result<(), String> {
        for host in world.up() {
            let (view, sent) = (world.view(host), world.node(host).stats().probes_sent);
            let health = view.local_health();
            let look = ProbeCount { life: world.life(host), sent, since: world.now(), health };
            let last = self.probe_counts.entry(host).or_insert(look);
            let can_be_probed =
                |member: Member| member.status.is_live() && member.addr != world.addr(host);
            let idle = !view.members().any(can_be_probed) || view.left() || world.is_paused(host);
            if last.life != world.life(host) || last.sent != sent || idle {
                *last = ProbeCount { life: world.life(host), sent, since: world.now(), health };
                continue;
            }
            last.health = last.health.max(health);
            // Allow a few more periods: the health may have been worse between two checks, and a
            // node skips a turn if an older identity has its own address.
            let most = view.config().probe_period * (last.health + 4);
            let silent = world.now().since(last.since);
            if silent > most {
                return Err(format!(
                    "rule 8: {} has not probed for {silent:?} at health {}: expected {most:?}",
                    world.name(host),
                    last.health
                ));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use std::time::Duration;
    use tidings_proto::Config;

    #[test]
    fn a_list_that_is_too_long_is_found() {
        let of = |what, count| Usage { what, count, max: 64 };
        assert_eq!(check_usage(&of("requests under way", 64), 3, 5, 9), None);
        assert!(check_usage(&of("requests under way", 65), 3, 5, 9).is_some());
        let found = check_usage(&of("members", 4), 3, 5, 9).expect("more than ever were");
        assert_eq!(found, "4 members: expected 3");
        assert_eq!(check_usage(&of("writers", 5), 3, 5, 9), None);
        assert!(check_usage(&of("writers", 6), 3, 5, 9).is_some());
        assert!(check_usage(&of("entries", 10), 3, 5, 9).is_some());
        let world = joined(1, WorldConfig::default(), 3, &Config::local());
        assert_eq!(within_limits(&world, true), Ok(()));
    }

    /// Breaks the rule: a node is stopped, but the check does not know it.
    #[test]
    fn a_probe_loop_that_stands_still_is_found() {
        let mut world = joined(1, WorldConfig::default(), 3, &Config::local());
        let mut probing = ProbeLoop::default();
        for _ in 0..100 {
            world.run_for(Duration::from_millis(100));
            assert_eq!(probing.check(&world), Ok(()));
        }
        world.set_service_time(1, Duration::from_secs(3600));
        let mut found = Ok(());
        for _ in 0..100 {
            world.run_for(Duration::from_millis(100));
            found = found.and_then(|()| probing.check(&world));
        }
        assert!(found.unwrap_err().starts_with("rule 8: n1 has not probed for"));
    }
}
