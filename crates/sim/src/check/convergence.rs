//! Rule 6: after the last fault, the states of all live members converge within the bound that
//! `tidings plan` prints, and stay equal.

use std::time::Duration;

use crate::check::ProbeLoop;
use crate::check::equal::equal_fingerprints;
use crate::world::World;

/// How long the nodes took to converge, and the bound.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ConvergenceTime {
    pub took: Duration,
    pub bound: Duration,
}

impl ConvergenceTime {
    /// The share of the bound that was needed.
    pub fn share(&self) -> f64 {
        self.took.as_secs_f64() / self.bound.as_secs_f64().max(1e-9)
    }
}

/// Runs a world without faults until all nodes have been equal for `stable_for`, and checks after
/// each `every`. Meanwhile it checks the rules that hold at any moment.
pub fn converges(
    world: &mut World,
    bound: Duration,
    every: Duration,
    stable_for: Duration,
) -> Result<ConvergenceTime, String> {
    let (start, mut probing) = (world.now(), ProbeLoop::default());
    let mut equal_since = None;
    loop {
        probing.check(world)?;
        let now = world.now();
        // Comparing all entries is expensive. Between the first and the last such comparison, it is
        // enough that the fingerprints stay equal.
        let in_between = equal_since.is_some_and(|since| now.since(since) < stable_for);
        if appears_converged(world) && (in_between || world.check_quiet().is_ok()) {
            let since = *equal_since.get_or_insert(now);
            if now.since(since) >= stable_for {
                return Ok(ConvergenceTime { took: since.since(start), bound });
            }
        } else {
            equal_since = None;
        }
        if equal_since.is_none() && now.since(start) > bound {
            return Err(unequal(world, bound));
        }
        world.run_for(every);
    }
}

fn appears_converged(world: &World) -> bool {
    world.all_see_own_cluster() && equal_fingerprints(world)
}

/// Describes what is still wrong at the end.
fn unequal(world: &World, bound: Duration) -> String {
    if let Err(found) = world.check_quiet() {
        let rule = found.split(':').next().unwrap_or_default();
        // Different states are expected here until the bound. Violations of all other rules count.
        if rule != "rule 1" {
            return found;
        }
        return format!("rule 6: not equal within {bound:?}: {found}");
    }
    let counts: Vec<_> = world.members().map(|h| world.view(h).counts()).collect();
    let live = world.members().count();
    format!("rule 6: not equal within {bound:?}: {live} live, seen as {counts:?}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::joined;
    use crate::world::WorldConfig;
    use tidings_proto::Config;

    /// Breaks the rule: a partition that does not heal.
    #[test]
    fn a_world_that_does_not_become_equal_is_found() {
        let ms = Duration::from_millis;
        let mut world = joined(1, WorldConfig::default(), 4, &Config::local());
        world.set(3, "k", "v");
        let healed = converges(&mut world, ms(5000), ms(50), ms(1000)).expect("all is well");
        assert!(healed.took > Duration::ZERO && healed.share() < 0.5, "{healed:?}");
        world.split_off([0]);
        let found = converges(&mut world, ms(30_000), ms(50), ms(15_000)).unwrap_err();
        assert!(found.starts_with("rule 6: not equal within 30s"), "{found}");
    }
}
