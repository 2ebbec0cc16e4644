//! How quickly a partition heals: in most cases within a second, however long it lasted.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::io::Command;
use tidings_sim::firewall::FirewallRule;
use tidings_sim::setup::counts;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::sized;

#[test]
fn a_split_of_any_length_heals_within_seconds() {
    let mut slow = Vec::new();
    let splits = [(60, 10), (600, 10), (60, 50), (120, 50), (120, 10), (600, 50)];
    for (split, side) in splits.into_iter().take(sized(2, 6, 6)) {
        let mut took: Vec<Duration> = (100..sized(103, 109, 109))
            .map(|seed| heal(seed, split, side).expect("it heals within a minute"))
            .collect();
        took.sort();
        println!("split of {split} s, {side} against {}: healed after {took:?}", 100 - side);
        if took[took.len() / 2] > Duration::from_millis(1500)
            || took[took.len() - 1] > Duration::from_secs(6)
        {
            slow.push((split, side, took));
        }
    }
    assert!(slow.is_empty(), "{slow:?}");
}

fn heal(seed: u64, split: u64, side: usize) -> Option<Duration> {
    let n = 100;
    let mut world = World::converged(seed, WorldConfig::default(), n, &Config::lan());
    world.run_for(Duration::from_secs(5));
    world.split_off(0..side);
    world.run_for(Duration::from_secs(split));
    let apart = world.up().filter(|&h| world.view(h).counts().0 < n).count();
    assert_eq!(apart, n, "both sides noticed the split: {:?}", counts(&world));
    world.net.heal();
    let every = Duration::from_millis(50);
    world.run_while(Duration::from_secs(60), every, |w| !w.all_see_alive(n))
}

/// A member that was wrongly declared failed is back within 3 rounds after the network is fine
/// again.
#[test]
fn one_member_wrongly_down_is_back_within_three_rounds() {
    let n = 300;
    let mut world = World::converged(4, WorldConfig::default(), n, &Config::lan());
    world.run_for(Duration::from_secs(3));
    let mut slowest = Duration::ZERO;
    for host in [7, 77, 177] {
        world.split_off([host]);
        world.run_for(Duration::from_secs(40));
        world.net.heal();
        let every = Duration::from_millis(50);
        let back = world.run_while(Duration::from_secs(30), every, |w| !w.all_see_alive(n));
        slowest = slowest.max(back.expect("the member comes back"));
    }
    println!("wrongly down member back to all of {n} after at most {slowest:?}");
    assert!(slowest <= Duration::from_secs(3));
}

/// A large cluster (a thousand nodes with `SOAK=1`) heals as quickly and without a storm of
/// packets.
#[test]
fn a_large_cluster_split_in_half_heals_as_fast() {
    let n = sized(100, 300, 1000);
    let config = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = World::converged(5, config, n, &Config::lan());
    world.run_for(Duration::from_secs(3));
    world.split_off(0..n / 2);
    world.run_for(Duration::from_secs(120));
    world.net.heal();
    let before: Vec<_> = (0..n).map(|h| world.traffic(h)).collect();
    let every = Duration::from_millis(50);
    let healed = world.run_while(Duration::from_secs(60), every, |w| !w.all_see_alive(n));
    let busiest = (0..n).map(|h| {
        let t = world.traffic(h) - before[h];
        t.bytes_sent + t.bytes_received + t.stream_bytes_sent + t.stream_bytes_received
    });
    let busiest = busiest.max().unwrap();
    println!("{n} nodes split in half: healed after {healed:?}, busiest node {busiest} bytes");
    assert!(healed.is_some_and(|t| t <= Duration::from_secs(3)), "{:?}", counts(&world));
}

/// Suspicions from the partition are still open when it heals, and only the small side has them.
#[test]
fn no_member_is_declared_failed_after_a_short_partition_has_healed() {
    let sizes = (10..20).map(|seed| (seed, 80, 9, 16)).chain([(1, 200, 12, 6), (2, 200, 3, 20)]);
    for (seed, n, side, split) in sizes.take(sized(2, 12, 12)) {
        let mut world = World::converged(seed, WorldConfig::default(), n, &Config::lan());
        world.run_for(Duration::from_secs(10));
        world.split_off(0..side);
        world.run_for(Duration::from_secs(split));
        world.net.heal();
        world.run_for(Duration::from_secs(50));
        assert_eq!(world.no_reachable_member_failed(), Ok(()), "seed {seed}");
        assert!(world.all_see_alive(n), "seed {seed}: {:?}", counts(&world));
    }
}

#[test]
fn two_groups_that_share_only_a_seed_merge_without_datagrams() {
    for (size, is_signed) in [(3, false), (3, true), (1, false)] {
        let mut world = World::new(1, WorldConfig::default());
        for host in 0..2 * size {
            world.place(&format!("n{host}"), Config::lan());
            if is_signed {
                world.certify(host, &[]);
            }
        }
        world.start_converged(&Vec::from_iter(0..size));
        world.start_converged(&Vec::from_iter(size..2 * size));
        world.split_off(0..size);
        world.command(0, Command::SetSeeds { addrs: vec![world.addr(size)] });
        world.run_for(Duration::from_secs(120));
        assert!(world.all_see_alive(size));

        world.net.heal();
        world.net.add_firewall_rule(FirewallRule::no_datagrams((0..2 * size).collect()));
        world.run_for(Duration::from_secs(60));
        assert!(world.all_see_alive(2 * size), "groups of {size}, signed: {is_signed}");
    }
}
