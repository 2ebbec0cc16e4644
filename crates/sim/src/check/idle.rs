//! Rule 14: a minute after the last fault, an idle cluster only sends probes and an occasional ping
//! to a seed, but no syncs.

use std::time::Duration;

use crate::world::World;

/// The limit on payload per node and probe period: a ping and an ack, and as much again for seeds
/// and addresses that do not answer.
const BYTES_MAX: f64 = 400.0;

/// Runs an idle world for this many probe periods and checks what each node sent.
pub fn becomes_idle(world: &mut World, periods: u32) -> Result<(), String> {
    let hosts: Vec<usize> = world.members().collect();
    let Some(&first) = hosts.first() else { return Ok(()) };
    let before: Vec<_> = hosts.iter().map(|&host| (world.life(host), sent(world, host))).collect();
    let span: Duration = world.view(first).config().probe_period * periods;
    world.run_for(span);
    for (&host, (life, before)) in hosts.iter().zip(before) {
        if !world.is_up(host) || world.life(host) != life {
            continue;
        }
        let each = (sent(world, host) - before) as f64 / f64::from(periods);
        if each > BYTES_MAX {
            return Err(format!(
                "rule 14: {} sends {each:.0} bytes per probe period when idle: expected {BYTES_MAX}",
                world.name(host)
            ));
        }
    }
    Ok(())
}

fn sent(world: &World, host: usize) -> u64 {
    let traffic = world.traffic(host);
    traffic.bytes_sent + traffic.stream_bytes_sent
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::{joined, noise};
    use crate::world::WorldConfig;
    use tidings_proto::Config;

    /// Breaks the rule: the cluster is not idle.
    #[test]
    fn a_cluster_that_does_not_become_idle_is_found() {
        let mut world = joined(1, WorldConfig::default(), 4, &Config::local());
        world.run_for(Duration::from_secs(60));
        assert_eq!(becomes_idle(&mut world, 20), Ok(()));
        for i in 0..100 {
            world.set(1, format!("k{i}"), noise(i, 500));
        }
        let found = becomes_idle(&mut world, 20).unwrap_err();
        assert!(found.starts_with("rule 14: n"), "{found}");
    }
}
