//! A node that has just started accuses nobody who is merely slow, and fetches the members once.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::network::{Conditions, Latency};
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const SECOND: Duration = Duration::from_secs(1);
const NEWCOMER: usize = 700;

fn just_started(seed: u64, members: usize) -> World {
    let mut world = World::new(seed, WorldConfig::default());
    for number in 0..members {
        let host = world.place(&format!("n{number}"), Config::lan());
        world.set_join(host, &[0]);
        world.start(host);
    }
    world.run_while(5 * SECOND, SECOND / 10, |world| !world.all_see_alive(members)).unwrap();
    world
}

/// How long the first member takes to find that the last one has failed.
fn time_to_verdict(world: &mut World) -> Duration {
    world.run_while(90 * SECOND, SECOND / 10, |world| world.view(0).failed() == 0).unwrap()
}

/// Signed members, whose list has several pages, and a further one that has yet to start.
fn large_cluster() -> World {
    let mut world = World::new(1, WorldConfig { checks: false, ..WorldConfig::default() });
    for host in 0..=NEWCOMER {
        world.place(&format!("n{host}"), Config { durable: host == NEWCOMER, ..Config::lan() });
        world.certify(host, &[]);
    }
    world.start_converged(&Vec::from_iter(0..NEWCOMER));
    world.run_for(5 * SECOND);

    world.set_join(NEWCOMER, &[0]);
    world
}

fn await_sync(world: &mut World) {
    world.run_while(60 * SECOND, SECOND / 4, |world| !world.view(NEWCOMER).synced()).unwrap();
}

#[test]
fn a_slow_member_is_suspected_only_after_a_clear_view() {
    for seed in seeds(sized(3, 10, 100)) {
        let mut world = just_started(seed, 5);
        let suspicions = [(); 2].map(|()| {
            world.pause(4);
            world.run_for(4 * SECOND);
            world.resume(4);
            world.run_for(20 * SECOND);
            world.node(4).stats().refutations_own
        });
        assert_eq!(suspicions, [0, 1], "seed {seed}");
    }
}

#[test]
fn a_dead_host_is_found_at_once_and_a_frozen_process_after_the_warm_up() {
    for seed in seeds(sized(3, 10, 100)) {
        let mut world = just_started(seed, 2);
        world.split_off([1]);
        assert!(time_to_verdict(&mut world) < 10 * SECOND, "seed {seed}");

        let mut world = just_started(seed, 2);
        world.pause(1);
        let took = time_to_verdict(&mut world);
        assert!((30 * SECOND..60 * SECOND).contains(&took), "seed {seed}: {took:?}");
    }
}

#[test]
fn the_warm_up_lasts_as_long_as_the_node_lacks_cpu_time() {
    for seed in seeds(sized(3, 10, 100)) {
        let mut world = just_started(seed, 2);
        world.pause(1);
        for _ in 0..200 {
            world.pause(0);
            world.run_for(SECOND * 2 / 5);
            world.resume(0);
            world.run_for(SECOND / 20);
        }
        assert_eq!(world.node(0).stats().suspicions, 0, "seed {seed}");
        assert!(time_to_verdict(&mut world) < 80 * SECOND, "seed {seed}");
    }
}

#[test]
fn a_busy_seed_is_asked_seldom_and_is_joined_once_it_answers() {
    let mut world = just_started(1, 1);
    world.pause(0);
    let newcomer = world.place("newcomer", Config::lan());
    world.set_join(newcomer, &[0]);
    world.start(newcomer);
    world.run_for(80 * SECOND);
    assert_eq!(world.node(newcomer).stats().requests_sent, 3);

    world.resume(0);
    world.run_while(5 * SECOND, SECOND / 10, |world| !world.view(newcomer).synced()).unwrap();
}

#[test]
fn a_frozen_seed_is_joined_soon_after_its_restart() {
    for frozen in (20..80).step_by(7) {
        let mut world = just_started(1, 1);
        world.pause(0);
        let newcomer = world.place("newcomer", Config::lan());
        world.set_join(newcomer, &[0]);
        world.start(newcomer);
        world.run_for(frozen * SECOND);

        world.crash(0);
        world.run_for(3 * SECOND);
        world.restart(0);
        let took = world.run_while(3 * SECOND, SECOND / 10, |it| !it.view(newcomer).synced());
        assert!(took.is_some(), "frozen for {frozen} s");
    }
}

#[test]
fn a_newcomer_fetches_the_list_once_and_sends_none_of_it_back() {
    let mut world = large_cluster();
    let distant = Conditions { latency: Latency::Constant(SECOND / 3), ..Conditions::lan() };
    world.net.set_link(0, NEWCOMER, distant);
    world.start(NEWCOMER);
    await_sync(&mut world);

    let stats = world.node(NEWCOMER).stats();
    let records = (stats.sync_records_received as usize, stats.sync_records_sent);
    assert!(records.0 < NEWCOMER + 20 && records.1 < 20, "received and sent: {records:?}");
}

#[test]
fn a_member_that_restarts_behind_a_slow_link_proposes_no_removals() {
    let mut world = large_cluster();
    world.start(NEWCOMER);
    world.run_for(10 * SECOND);
    world.crash(NEWCOMER);

    world.net.narrow.limit(NEWCOMER, 32_000);
    let before = world.traffic(NEWCOMER).datagrams_sent;
    world.restart(NEWCOMER);
    await_sync(&mut world);

    let sent = world.traffic(NEWCOMER).datagrams_sent - before;
    assert!(sent < 200, "{sent}");
}
