//! Members that keep freezing together stay out of the lookups, and cost the others little.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::config::SplitPolicy;
use tidings_sim::World;
use tidings_sweep::{seeds, sized};

use crate::bad_links::{alarms, cluster, offered};

const FREEZE: Duration = Duration::from_secs(17);
const MOMENT: Duration = Duration::from_millis(300);

/// Freezes the first members once. Returns the share of another one's lookups that offer them.
fn freeze(world: &mut World, members: usize, then_run: Duration) -> f64 {
    (0..members).for_each(|host| world.pause(host));
    let share = offered(world, FREEZE, members..members + 1, 0..members);
    (0..members).for_each(|host| world.resume(host));
    world.run_for(then_run);
    share
}

fn bytes_sent(world: &World) -> u64 {
    let traffic = world.up().map(|host| world.traffic(host));
    traffic.map(|traffic| traffic.bytes_sent + traffic.stream_bytes_sent).sum()
}

#[test]
fn two_that_freeze_together_stay_out_from_their_third_return() {
    let cases = [
        (SplitPolicy::None, MOMENT, 6),
        (SplitPolicy::None, Duration::from_secs(10), 8),
        (SplitPolicy::KeepMajority, MOMENT, 8),
    ];
    for seed in seeds(sized(2, 4, 100)) {
        for (split_policy, gap, alive_between) in cases {
            let mut world = cluster(seed, &[8], &Config { split_policy, ..Config::lan() });
            let shares = [(); 7].map(|()| freeze(&mut world, 2, gap));
            let case = format!("seed {seed}, {split_policy}, {gap:?}: {shares:?}");
            assert!(shares[2] > 0.0 && shares[3..].iter().all(|&share| share <= 0.0), "{case}");
            assert_eq!(world.view(2).members().filter(|member| member.suppressed).count(), 2);
            assert_eq!(world.view(2).alive(), alive_between, "{case}");
            assert!(alarms(&world, 2..8).iter().all(|text| !text.contains("advertise")), "{case}");

            world.run_for(Duration::from_secs(6));
            assert!(world.all_see_alive(8), "{case}");
            world.run_for(Duration::from_secs(30));
            assert!(offered(&mut world, MOMENT, 0..8, 0..8) >= 1.0, "{case}");
        }
    }
}

#[test]
fn later_freezes_cost_a_fraction_of_the_first() {
    let members = sized(30, 30, 100);
    for seed in seeds(2) {
        let mut world = cluster(seed, &[members], &Config::lan());
        let costs = [(); 8].map(|()| {
            let before = bytes_sent(&world);
            freeze(&mut world, members * 3 / 10, MOMENT);
            bytes_sent(&world) - before
        });
        assert!(costs[5..].iter().sum::<u64>() < costs[0], "seed {seed}: {costs:?}");
    }
}

#[test]
fn freezes_that_cause_only_suspicions_are_damped_from_the_fourth() {
    for seed in seeds(2) {
        let mut world = cluster(seed, &[30], &Config::lan());
        let rounds = [(); 8].map(|()| {
            let before = bytes_sent(&world);
            (0..9).for_each(|host| world.pause(host));
            world.run_for(Duration::from_secs(10));
            (0..9).for_each(|host| world.resume(host));
            world.run_for(Duration::from_millis(100));
            (world.view(29).failed(), bytes_sent(&world) - before)
        });
        let (failed, costs) = (rounds.map(|it| it.0), rounds.map(|it| it.1));
        assert!(failed == [0, 0, 0, 0, 9, 9, 9, 9], "seed {seed}: {failed:?}");
        assert!(costs[6] + costs[7] < costs[0], "seed {seed}: {costs:?}");

        world.run_for(Duration::from_secs(6));
        assert!(world.all_see_alive(30), "seed {seed}");
    }
}

#[test]
fn no_member_fails_if_all_keep_freezing() {
    const MEMBERS: usize = 20;
    for seed in seeds(sized(2, 4, 100)) {
        // Each member runs for one second of ten, in turn or together.
        for shifts in [1, 10] {
            let mut world = cluster(seed, &[MEMBERS], &Config::lan());
            (0..MEMBERS).for_each(|host| world.pause(host));
            for second in 0..120 {
                // Half of them recover a little earlier, and begin to accuse the others.
                let starved = if second < 100 { 0..MEMBERS } else { 0..MEMBERS / 2 };
                if second == 100 {
                    (starved.end..MEMBERS).for_each(|host| world.resume(host));
                }

                let running = starved.filter(|host| host % shifts == second % 10);
                running.clone().for_each(|host| world.resume(host));
                world.run_for(Duration::from_secs(1));
                running.for_each(|host| world.pause(host));
            }

            (0..MEMBERS / 2).for_each(|host| world.resume(host));
            world.run_for(Duration::from_secs(30));
            let failed = &world.seen().first_failed;
            assert!(failed.is_empty(), "seed {seed}, {shifts} shifts: {failed:?}");
        }
    }
}
