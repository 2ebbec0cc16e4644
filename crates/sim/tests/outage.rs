//! When a third of the members is cut off, both sides learn it soon, and healing is cheap.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::MemberChange;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::soak;

const STEP: Duration = Duration::from_millis(100);

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

/// What a node has sent on average, without the headers of the network.
fn bytes_sent(world: &World) -> u64 {
    let of = |host| world.traffic(host).bytes_sent + world.traffic(host).stream_bytes_sent;
    (0..world.len()).map(of).sum::<u64>() / world.len() as u64
}

/// A cluster whose first third has just been cut off.
fn cut(seed: u64, n: usize) -> World {
    let mut world = World::converged(seed, WorldConfig::default(), n, &Config::lan());
    world.run_for(secs(3));
    world.split_off(0..n / 3);
    world
}

/// Returns the time until all are listed as alive.
fn heal(world: &mut World) -> Duration {
    world.net.heal();
    let hosts = 0..world.len();
    let is_split = |world: &World| hosts.clone().any(|it| world.view(it).alive() < world.len());
    world.run_while(secs(10), STEP, is_split).expect("it heals within 10 s")
}

#[test]
fn both_sides_of_a_cut_are_right_within_thirty_seconds_and_heal_cheaply() {
    let n = if soak() { 1000 } else { 150 };
    let mut world = cut(1, n);
    let start = world.now();
    let [large, small] = [n / 3..n, 0..n / 3].map(|side| {
        let is_wrong = |world: &World| side.clone().any(|it| world.view(it).alive() != side.len());
        world.run_while(secs(40), STEP, is_wrong);
        world.now().since(start)
    });
    println!("{n} nodes: the large side is right after {large:?}, the small one after {small:?}");
    assert!(small <= secs(30), "{small:?}");
    world.run_for(secs(40) - small);

    let (bytes, verdicts) = (bytes_sent(&world), world.seen().counts.of(MemberChange::Failed));
    let healed = heal(&mut world);
    world.run_for(secs(20) - healed);
    let bytes = bytes_sent(&world) - bytes;
    println!("all are alive after {healed:?}, and each has sent {bytes} bytes in 20 s");
    assert_eq!(world.seen().counts.of(MemberChange::Failed), verdicts);
    assert!(bytes <= if soak() { 236_000 } else { 40_000 }, "{bytes}");
}

/// A sync brings the verdicts of the other side, with enough accusers to avoid a member.
#[test]
fn evidence_from_a_cut_leaves_nobody_out_of_lookups() {
    let mut world = cut(2, 60);
    world.run_for(secs(30));
    world.net.heal();
    let uses_all = |world: &World| world.up().all(|it| world.view(it).avoided().is_empty());
    assert_eq!(world.run_while(secs(10), STEP / 10, uses_all), None);
    assert!(world.up().all(|it| world.view(it).alive() == 60));
}

#[test]
fn a_cut_that_ends_early_fails_nobody_on_the_own_side() {
    for seconds in [4, 7, 10, 13] {
        let mut world = cut(seconds, 60);
        world.run_for(secs(seconds));
        heal(&mut world);
        world.run_for(secs(40));
        assert!(world.up().all(|it| world.view(it).alive() == 60), "{seconds} s");
        let is_small = |id| (0..20).any(|host| world.id(host) == id);
        let mut verdicts = world.seen().first_failed.keys();
        assert!(verdicts.all(|&(by, id)| (by < 20) != is_small(id)), "{seconds} s");
    }
}
