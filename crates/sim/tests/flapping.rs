//! Damping of members that restart again and again: they cause fewer updates, all nodes still agree
//! on them, and updates about other members are not delayed.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::setup::{counts, joined, settle};
use tidings_sim::{World, WorldConfig};

const NODES: usize = 20;
const FLAPPER: usize = 5;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn config() -> Config {
    Config { flap_half_life: secs(300), ..Config::lan() }
}

fn cluster(seed: u64, config: &Config) -> World {
    joined(seed, WorldConfig::default(), NODES, config)
}

/// The member dies, is declared failed, and restarts.
fn flap(world: &mut World) {
    world.crash(FLAPPER);
    world.run_for(secs(12));
    world.restart(FLAPPER);
    world.run_for(secs(8));
}

fn restart_quickly(world: &mut World) {
    for _ in 0..60 {
        world.crash(FLAPPER);
        world.restart(FLAPPER);
        world.run_for(secs(1));
    }
}

/// The number of other nodes at which the member is suppressed.
fn suppressed_at(world: &World) -> usize {
    let name = world.name(FLAPPER);
    let of = |host: usize| world.view(host).members().any(|m| m.suppressed && m.name == name);
    (0..NODES).filter(|&host| host != FLAPPER && of(host)).count()
}

fn updates_sent(world: &World) -> u64 {
    let others = (0..NODES).filter(|&host| host != FLAPPER);
    others
        .map(|h| world.node(h).stats().member_updates_sent + world.node(h).stats().accusations_sent)
        .sum()
}

/// How long it takes until all other nodes know that this host is dead.
fn detection(world: &mut World, host: usize) -> Duration {
    let (alive, since) = (world.up().count(), world.now());
    world.crash(host);
    while !world.all_see_alive(alive - 1) {
        world.run_for(ms(20));
        assert!(world.now().since(since) < secs(120), "{:?}", counts(world));
    }
    world.now().since(since)
}

/// After three restarts within the half-life, all nodes suppress the member. Each reports that
/// once, sends fewer updates about the member, and all agree on its state.
#[test]
fn updates_about_a_member_are_damped_after_three_restarts() {
    let mut world = cluster(1, &config());
    flap(&mut world);
    flap(&mut world);
    assert_eq!(suppressed_at(&world), 0, "two are what an upgrade takes");
    flap(&mut world);
    assert_eq!(suppressed_at(&world), NODES - 1);
    let before = updates_sent(&world);
    restart_quickly(&mut world);
    let damped = updates_sent(&world) - before;
    let took = settle(&mut world, secs(60));
    assert_eq!(world.node(1).stats().flaps_suppressed, 1, "it is said once");

    let mut undamped = cluster(1, &Config { flap_half_life: Duration::ZERO, ..Config::lan() });
    (0..3).for_each(|_| flap(&mut undamped));
    let before = updates_sent(&undamped);
    restart_quickly(&mut undamped);
    let undamped_count = updates_sent(&undamped) - before;
    println!("sixty lives: {damped} gossip, {undamped_count} undamped; equal after {took:?}");
    // Only the returns are limited, and each departure is gossiped as usual.
    assert!(damped * 4 <= undamped_count * 3, "{damped} {undamped_count}");
    assert_eq!(suppressed_at(&undamped), 0);
}

#[test]
fn a_flapping_member_is_held_back_after_each_return_and_a_cut_is_no_flap() {
    let held_back = |world: &World| Vec::from_iter(world.view(0).held_back());
    let mut world = cluster(4, &config());
    for _ in 0..4 {
        world.split_off(10..NODES);
        world.run_for(secs(30));
        world.net.heal();
        settle(&mut world, secs(60));
    }
    assert!(world.view(0).members().all(|member| !member.suppressed));

    (0..4).for_each(|_| flap(&mut world));
    assert!(held_back(&world).contains(&world.id(FLAPPER)));
    world.run_for(secs(30));
    assert_eq!(held_back(&world), []);
}

/// The suppression ends by itself, at most two half-lives after the last restart.
#[test]
fn damping_ends_without_further_restarts() {
    let mut world = cluster(2, &config());
    (0..4).for_each(|_| flap(&mut world));
    assert_eq!(suppressed_at(&world), NODES - 1);
    world.run_for(secs(640));
    assert_eq!(suppressed_at(&world), 0);
    settle(&mut world, secs(10));
}

/// The failure of another member is detected as quickly as before, and so is that of the flapping one.
#[test]
fn damping_delays_no_failure() {
    let mut calm = cluster(3, &config());
    calm.run_for(secs(80));
    let three = |w: &mut World| [7, 9, 14].map(|h| detection(w, h)).iter().sum::<Duration>() / 3;
    let usual = three(&mut calm);
    let mut world = cluster(3, &config());
    (0..4).for_each(|_| flap(&mut world));
    assert_eq!(suppressed_at(&world), NODES - 1);
    let found = three(&mut world);
    let own = detection(&mut world, FLAPPER);
    println!(
        "another is found dead in {found:?} (usually {usual:?}), the suppressed one in {own:?}"
    );
    assert!(found <= usual + secs(2), "{found:?} {usual:?}");
    assert!(own <= secs(4), "{own:?}");
}
