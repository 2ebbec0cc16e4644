//! No single host holds up the start of the others. The simulator has no keyrings, so the tests of
//! the library try a host with another key.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_sim::World;
use tidings_sim::network::Transport;
use tidings_sweep::{seeds, sized};

use super::{BOTH, Signatures, cluster, is_ready, ms};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Oddity {
    AnotherCluster,
    /// From so long after the first start on.
    NoTcp(Duration),
    /// It takes so long for each input.
    Slow(Duration),
}

fn by_id(world: &World) -> Vec<usize> {
    let mut hosts = Vec::from_iter(world.up());
    hosts.sort_by_key(|&host| world.id(host));
    hosts
}

fn block_tcp(world: &mut World, odd: usize) {
    (0..world.len()).for_each(|other| world.net.block(odd, other, Transport::Stream));
}

/// Returns how long the healthy members take after the last start, and how many bootstrap.
fn start_with(oddity: Oddity, seed: u64, rng: &mut Rng) -> (Option<Duration>, u64) {
    let members = [3, 5, 5, 12, 31][rng.index(5)];
    let mut world = cluster(seed, members, BOTH[rng.index(2)]);
    let mut healthy = by_id(&world);
    // All wait for the lowest id, and that waits for the next ones.
    let odd = healthy.remove([0, 0, 1, rng.index(members)][rng.index(4)]);

    (0..members).for_each(|host| world.crash(host));
    if members > 3 && rng.chance(0.5) {
        world.split_off([healthy.remove(rng.index(healthy.len()))]);
    }
    if oddity == Oddity::AnotherCluster {
        world.lose_disk(odd);
        world.reconfigure(odd, Config { cluster: "another".to_owned(), ..Config::lan() });
        world.set_join(odd, &[]);
    }

    let window = ms([0, 40, 1900][rng.index(3)]);
    let mut steps = Vec::from_iter(
        healthy
            .iter()
            .chain([&odd])
            .map(|&host| (world.now() + window.mul_f64(rng.unit()), Some(host))),
    );
    if let Oddity::NoTcp(after) = oddity {
        steps.push((world.now() + after, None));
    }
    steps.sort();

    let mut last_start = world.now();
    for (at, host) in steps {
        world.run_until(at);
        let Some(host) = host else {
            block_tcp(&mut world, odd);
            continue;
        };
        world.restart(host);
        last_start = at;
        if let (Oddity::Slow(service), true) = (oddity, host == odd) {
            world.set_service_time(odd, service);
        }
    }

    let is_waiting = |world: &World| !healthy.iter().all(|&host| is_ready(world, host));
    let took = world.run_while(ms(90_000), ms(50), is_waiting);
    let bootstraps = healthy.iter().map(|&host| world.node(host).stats().bootstraps).sum();
    assert!(healthy.iter().all(|&host| world.get(host, "key").is_some()), "seed {seed}");
    (took.map(|_| world.now().since(last_start)), bootstraps)
}

#[test]
fn with_one_odd_host_all_healthy_members_are_ready_within_twenty_seconds() {
    let mut late = Vec::new();
    let (mut longest, mut most) = (Duration::ZERO, 0);
    for seed in seeds(sized(45, 300, 3000)) {
        let mut rng = Rng::from_u64(seed);
        let oddity = match seed % 5 {
            0 => Oddity::AnotherCluster,
            1 | 2 => Oddity::NoTcp(ms([3, 400, 3900][rng.index(3)]).mul_f64(rng.unit())),
            _ => Oddity::Slow(ms([40, 130, 300, 1100][rng.index(4)])),
        };

        let (took, bootstraps) = start_with(oddity, seed, &mut rng);
        late.extend(took.is_none_or(|took| took > ms(20_000)).then_some((seed, oddity, took)));
        (longest, most) = (longest.max(took.unwrap_or_default()), most.max(bootstraps));
    }
    println!("the longest start has taken {longest:?}, and at most {most} have bootstrapped");
    assert_eq!(late, []);
}

/// Each member knows only a few others, so a bootstrap of each would begin with most hosts failed.
#[test]
fn the_next_member_bootstraps_in_place_of_a_lowest_one_without_tcp() {
    for seed in seeds(sized(2, 10, 100)) {
        let mut world = cluster(seed, 40, Signatures::Off);
        let hosts = by_id(&world);
        hosts.iter().for_each(|&host| world.crash(host));
        world.split_off([hosts[3]]);
        hosts.iter().filter(|&&host| host != hosts[3]).for_each(|&host| world.restart(host));
        world.run_for(ms(1000));
        block_tcp(&mut world, hosts[0]);

        let healthy = Vec::from_iter(world.up().filter(|&host| host != hosts[0]));
        world.run_while(ms(20_000), ms(10), |it| !healthy.iter().all(|&host| is_ready(it, host)));
        for &host in &healthy {
            assert!(is_ready(&world, host) && world.view(host).alive() >= 38, "seed {seed}");
            let expected = u64::from(host == hosts[1]);
            assert!(world.node(host).stats().bootstraps <= expected, "seed {seed}");
        }
    }
}

#[test]
fn halves_that_have_started_apart_meet_as_soon_as_running_ones() {
    for seed in seeds(sized(4, 20, 200)) {
        let mut world = cluster(seed, 15, BOTH[seed as usize % 2]);
        (0..15).for_each(|host| world.crash(host));
        world.split_off(3..9);
        (3..15).for_each(|host| world.restart(host));
        world.run_for(ms(6100));
        assert!(world.up().all(|host| is_ready(&world, host) && world.view(host).alive() == 6));

        world.net.heal();
        let took = world.run_while(ms(60_000), ms(50), |world| !world.all_see_alive(12));
        assert!(took.is_some_and(|took| took <= ms(4000)), "seed {seed}: {took:?}");
    }
}
