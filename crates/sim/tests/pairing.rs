//! Paired probes reach every member in every period, and never do worse than random ones.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::config::ProbeOrder;
use tidings_sim::setup::load;
use tidings_sim::statistics::percentile;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::sized;

const PERIOD: Duration = Duration::from_secs(1);
/// With random targets, a member misses a period with probability 1/e. The rest allows for chance.
const RANDOM_SHARE: std::ops::Range<f64> = 0.34..0.39;

fn paired() -> Config {
    Config { probe_order: ProbeOrder::Paired, ..Config::lan() }
}

fn random() -> Config {
    Config { probe_order: ProbeOrder::Random, ..Config::lan() }
}

fn cluster(config: &Config) -> World {
    World::converged(1, WorldConfig::default(), 50, config)
}

/// The share of periods in which a member of an idle cluster gets no ping.
pub(crate) fn unprobed_share(mut world: World) -> f64 {
    let acks = |world: &World| -> Vec<u64> {
        let of = |h| world.traffic(h).datagrams_sent - world.node(h).stats().probes_sent;
        world.up().map(of).collect()
    };
    world.run_for(PERIOD * 2);
    let (periods, mut unprobed) = (200, 0);
    for _ in 0..periods {
        let before = acks(&world);
        world.run_for(PERIOD);
        unprobed += acks(&world).iter().zip(&before).filter(|(now, then)| now == then).count();
    }
    unprobed as f64 / (periods * world.len()) as f64
}

#[test]
fn every_member_is_probed_in_every_period() {
    assert_eq!(unprobed_share(cluster(&paired())), 0.0);
    let share = unprobed_share(cluster(&random()));
    assert!(RANDOM_SHARE.contains(&share), "{share}");
}

#[test]
fn wrong_clocks_are_no_worse_than_random_targets() {
    for (error_ms, most) in [(20, 0.03), (3_000, RANDOM_SHARE.end), (86_400_000, RANDOM_SHARE.end)]
    {
        let (mut world, mut rng) = (cluster(&paired()), Rng::from_u64(error_ms));
        for host in 0..world.len() {
            world.clock_mut(host).step_wall(rng.below(2 * error_ms) as i64 - error_ms as i64);
        }
        let share = unprobed_share(world);
        println!("clocks off by up to {error_ms} ms: {share:.3} unprobed");
        assert!(share <= most, "{error_ms} ms: {share}");
    }
}

#[test]
fn clocks_that_stand_are_no_worse_than_random_targets() {
    let mut world = cluster(&paired());
    let now = world.now();
    (0..world.len()).for_each(|host| world.clock_mut(host).set_drift(now, -1_000_000));
    let share = unprobed_share(world);
    assert!(RANDOM_SHARE.contains(&share), "{share}");
}

/// Some members choose at random.
#[test]
fn each_member_that_pairs_its_probes_leaves_fewer_unprobed() {
    let shares = [45, 25, 5].map(|unpaired| {
        let mut world = cluster(&paired());
        (0..unpaired).for_each(|host| world.configure(host, random()).unwrap());
        unprobed_share(world)
    });
    println!("45, 25 and 5 of 50 choose at random: {shares:.3?} unprobed");
    assert!(shares[0] < RANDOM_SHARE.end && shares.is_sorted_by(|a, b| a > b), "{shares:?}");
}

/// The seconds from a kill until every other member has declared the victim failed.
fn until_all_know(seed: u64, n: usize, config: &Config) -> f64 {
    let unwatched = WorldConfig { checks: false, ..WorldConfig::default() };
    let (mut world, mut rng) = (World::converged(seed, unwatched, n, config), Rng::from_u64(seed));
    world.run_for(PERIOD * 2 + PERIOD.mul_f64(rng.unit()));
    world.crash(rng.index(n));
    let is_news = |world: &World| world.seen().first_failed.len() < n - 1;
    let took = world.run_while(PERIOD * 30, Duration::from_millis(10), is_news);
    took.expect("all know within 30 s").as_secs_f64()
}

#[test]
fn all_know_of_a_killed_process_within_two_and_a_half_seconds() {
    let sizes: &[_] = sized(&[(100, 40)][..], &[(100, 200)], &[(100, 1500), (1000, 300)]);
    for &(n, clusters) in sizes {
        let [paired, random] = [paired(), random()].map(|config| {
            let times: Vec<_> =
                (0..clusters).map(|seed| until_all_know(seed, n, &config)).collect();
            let figures = [0.5, 0.99, 1.0].map(|share| percentile(&times, share));
            println!("{n} nodes, {}: median, p99 and worst {figures:.2?} s", config.probe_order);
            figures[1]
        });
        assert!(paired <= 2.5 && paired < random, "{n} nodes: {paired} s and {random} s");
    }
}

#[test]
fn pairing_adds_no_traffic() {
    let [(datagrams, bytes), (random_datagrams, random_bytes)] =
        [paired(), random()].map(|it| load(&mut cluster(&it), PERIOD * 60));
    assert!(datagrams <= random_datagrams * 1.01 && bytes <= random_bytes * 1.01, "{bytes}");
}
