//! Many updates at once cost less than their keys and values, and a lone one does not wait for them.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::Stats;
use tidings_proto::limits::SUPERSEDED_MAX;
use tidings_sim::setup::{joined, noise};
use tidings_sim::{Conditions, World, WorldConfig};
use tidings_sweep::{seeds, sized};

const SECOND: Duration = Duration::from_secs(1);

fn unchecked() -> WorldConfig {
    WorldConfig { checks: false, ..WorldConfig::default() }
}

fn total(world: &World, counter: fn(&Stats) -> u64) -> u64 {
    world.up().map(|host| counter(world.node(host).stats())).sum()
}

fn bytes_sent(world: &World) -> u64 {
    let traffic = world.up().map(|host| world.traffic(host));
    traffic.map(|traffic| traffic.bytes_sent + traffic.stream_bytes_sent).sum()
}

/// Lets each member rewrite its keys, which all must have soon. Returns the bytes that this has
/// cost for each byte of a key or value that was delivered.
fn rewrite(world: &mut World, keys: usize, rng: &mut Rng) -> f64 {
    let before = bytes_sent(world);
    let mut written = Vec::new();
    for host in 0..world.len() {
        for number in 0..keys {
            let key = format!("node-{host}/key-{number:04}");
            let offset = rng.index(1_000_000);
            let value =
                format!(r#"{{"state":"serving","offset":{offset},"region":"eu-central-1"}}"#);
            world.set(host, &key, &value);
            written.push((key, value.into_bytes()));
        }
    }

    world.run_for(SECOND / 2);
    for (key, value) in &written {
        assert!(world.up().all(|host| world.get(host, key).as_ref() == Some(value)), "{key}");
    }

    let plain: usize = written.iter().map(|(key, value)| key.len() + value.len()).sum();
    (bytes_sent(world) - before) as f64 / (plain * (world.len() - 1)) as f64
}

/// The cost of a round in which each entry names as many replaced writes as it can.
fn steady_cost(world: &mut World, keys: usize) -> f64 {
    let rng = &mut Rng::from_u64(1);
    for _ in 0..SUPERSEDED_MAX {
        rewrite(world, keys, rng);
    }
    rewrite(world, keys, rng)
}

#[test]
fn rewritten_json_costs_less_than_half_of_its_size() {
    let mut world = joined(1, unchecked(), 10, &Config::lan());
    let cost = steady_cost(&mut world, sized(50, 100, 1000));

    println!("{cost:.3} bytes for each byte");
    assert!(cost < 0.45, "{cost}");
    assert_eq!(total(&world, |stats| stats.branches_untracked), 0, "no queue overflows");
}

#[test]
fn without_compression_entries_still_share_what_they_have_in_common() {
    let config = Config { compression: false, ..Config::lan() };
    let cost = steady_cost(&mut joined(2, unchecked(), 3, &config), 200);

    assert!((1.0..1.5).contains(&cost), "{cost}");
}

#[test]
fn a_lone_update_leaves_at_once_after_a_burst() {
    let mut world = joined(4, WorldConfig::default(), 3, &Config::lan());
    rewrite(&mut world, 200, &mut Rng::from_u64(1));

    world.set(0, "lone", "v");
    world.run_for(Config::lan().batch / 3);
    assert!(world.up().all(|host| world.get(host, "lone").is_some()));
}

/// A link expects too much of its next packet whenever noise follows values that compress well.
#[test]
fn the_tree_alone_delivers_changing_kinds_of_values_despite_loss_and_within_its_datagrams() {
    for seed in seeds(sized(2, 6, 300)) {
        let rng = &mut Rng::from_u64(seed);
        let conditions = Conditions { loss: 0.05, ..Conditions::lan() };
        let config = Config { anti_entropy: false, ..Config::lan() };
        let mut world =
            World::converged(seed, WorldConfig { conditions, ..unchecked() }, 9, &config);
        world.run_for(20 * SECOND);

        let mut values = Vec::new();
        for run in 0..10 {
            let bytes = rng.index(900);
            for _ in 0..rng.index(150) {
                let value = if run % 2 == 0 { vec![b'a'; bytes] } else { noise(rng.u64(), bytes) };
                world.set(0, values.len().to_string(), &value);
                values.push(Some(value));
            }
        }
        world.run_for(5 * SECOND);

        assert!(total(&world, |stats| stats.branches_retransmitted) > 0, "seed {seed}");
        for host in world.up() {
            let held =
                Vec::from_iter((0..values.len()).map(|key| world.get(host, key.to_string())));
            assert!(held == values, "seed {seed}, host {host}");
            assert!(world.largest_datagram(host) <= config.datagram_bytes, "seed {seed}");
        }
    }
}
