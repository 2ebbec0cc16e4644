//! The broadcast tree delivers each event to all members with hardly more copies than members, even
//! with packet loss and failures, and no slower than the trees of other systems.

use std::time::Duration;

use tidings_proto::Config;
use tidings_sim::network::Latency;
use tidings_sim::observe::Topic;
use tidings_sim::region::{Regions, fibre_delay};
use tidings_sim::setup::gossiping;
use tidings_sim::statistics::percentile;
use tidings_sim::{Conditions, World, WorldConfig};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn world_config(latency: Latency, loss: f64) -> WorldConfig {
    let conditions = Conditions { latency, loss, ..Conditions::lan() };
    WorldConfig { conditions, checks: false, ..WorldConfig::default() }
}

fn lan() -> Latency {
    Conditions::lan().latency
}

fn total(world: &World, of: fn(&tidings_proto::io::Stats) -> u64) -> u64 {
    world.up().map(|h| of(world.node(h).stats())).sum()
}

/// The cost of several events in a row.
#[derive(Debug)]
struct Costs {
    /// Event packets sent per member that did not have the event yet.
    copies: f64,
    /// The milliseconds from the sender to each member, for all events.
    took: Vec<f64>,
    /// The milliseconds until the last member had the event, for each event.
    last: Vec<f64>,
}

impl Costs {
    fn p99(&self) -> f64 {
        percentile(&self.took, 0.99)
    }

    fn slowest(&self) -> f64 {
        self.last.iter().copied().fold(0.0, f64::max)
    }

    fn mean_last(&self) -> f64 {
        self.last.iter().sum::<f64>() / self.last.len() as f64
    }
}

/// Sends events from changing members, and waits until all running members have each.
fn measure(world: &mut World, events: usize, sender: impl Fn(usize) -> usize) -> Costs {
    let before = total(world, |s| s.event_updates_sent);
    let nodes = world.up().count();
    let mut costs = Costs { copies: 0.0, took: Vec::new(), last: Vec::new() };
    for event in 0..events {
        let name = format!("e{event}");
        let topic = Topic::User { name: name.clone() };
        world.track(topic.clone());
        world.emit(sender(event), &name, &[7; 500]);
        let missing = |w: &World| w.seen().spread(&topic).is_none_or(|s| s.reached.len() < nodes);
        let all = world.run_while(Duration::from_secs(30), ms(20), missing);
        let spread = world.untrack(&topic);
        assert!(all.is_some(), "{name} reached {} of {nodes}", spread.reached.len());
        let took = spread.reached.values().map(|at| at.since(spread.since).as_secs_f64() * 1e3);
        let took: Vec<f64> = took.collect();
        costs.last.push(took.iter().copied().fold(0.0, f64::max));
        costs.took.extend(took);
        world.run_for(ms(1000));
    }
    let sent = total(world, |s| s.event_updates_sent) - before;
    costs.copies = sent as f64 / (events * (nodes - 1)) as f64;
    costs.took.sort_by(f64::total_cmp);
    costs
}

fn row(name: &str, world: &World, costs: &Costs) {
    let [again, moved, given_up] = [
        total(world, |s| s.branches_retransmitted),
        total(world, |s| s.branches_moved),
        total(world, |s| s.branches_given_up),
    ];
    println!(
        "{name}: {:.3} copies a member, p99 {:.0} ms, last {:.0} ms (mean {:.0}); again {again}, \
         moved {moved}, given up {given_up}, sessions {}, twice {}",
        costs.copies,
        costs.p99(),
        costs.slowest(),
        costs.mean_last(),
        total(world, |s| s.state_syncs),
        total(world, |s| s.events_duplicate),
    );
}

#[test]
fn a_thousand_members_get_one_copy_each() {
    for (name, config) in [("tree", Config::lan()), ("gossip", gossiping())] {
        let mut world = World::converged(1, world_config(lan(), 0.0), 1000, &config);
        world.run_for(ms(3000));
        let costs = measure(&mut world, 6, |event| event * 157 % 1000);
        row(name, &world, &costs);
        if name == "tree" {
            assert!(costs.copies <= 1.05, "{} copies", costs.copies);
            assert!(costs.slowest() <= 10.0, "{} ms", costs.slowest());
            assert_eq!(total(&world, |s| s.branches_retransmitted), 0, "nothing is sent again");
        }
    }
}

#[test]
fn lost_packets_are_sent_again_until_all_have_it() {
    for (loss, most) in [(0.1, 1.5), (0.3, 3.0)] {
        let mut world = World::converged(2, world_config(lan(), loss), 300, &Config::lan());
        world.run_for(ms(3000));
        let costs = measure(&mut world, 8, |event| event * 71 % 300);
        row(&format!("loss {loss}"), &world, &costs);
        assert!(costs.copies <= most, "{} copies", costs.copies);
    }
}

#[test]
fn dead_members_are_bypassed_within_two_rounds() {
    let config = Config::lan();
    let silent = WorldConfig { unreachable: false, ..world_config(lan(), 0.0) };
    for (name, world_config) in [("refused", world_config(lan(), 0.0)), ("silent", silent)] {
        let (mut slowest, mut moved) = (0.0_f64, 0);
        for seed in 0..8 {
            let mut world = World::converged(seed, world_config.clone(), 100, &config);
            world.run_for(ms(2000));
            for dead in [20, 41, 62, 83, 99] {
                world.crash(dead);
            }
            let costs = measure(&mut world, 1, |_| seed as usize);
            row(name, &world, &costs);
            slowest = slowest.max(costs.slowest());
            moved += total(&world, |s| s.branches_moved);
        }
        assert!(moved > 0, "no inner member died");
        assert!(slowest <= 2.0 * config.tick.as_secs_f64() * 1e3, "{name}: {slowest} ms");
    }
}

/// The setup of iroh-gossip's simulator and its results: 1,000 nodes, 10 to 100 ms, no loss. With
/// random senders it sends 0.67 redundant copies per receiver and takes 840 ms; with one sender
/// 0.08 copies and 497 ms.
#[test]
fn no_worse_than_iroh_gossip_in_its_own_scenario() {
    let latency = Latency::Uniform(ms(10), ms(100));
    let mut world = World::converged(3, world_config(latency, 0.0), 1000, &Config::wan());
    world.run_for(ms(20_000));
    for (name, too_many, last, step) in [("random", 0.67, 840.0, 157), ("single", 0.08, 497.0, 0)] {
        let costs = measure(&mut world, 5, |event| event * step % 1000);
        row(name, &world, &costs);
        assert!(costs.copies - 1.0 <= too_many, "{name} senders: {} copies", costs.copies);
        assert!(costs.slowest() <= last, "{name} senders: {} ms", costs.slowest());
    }
}

/// The places in corrosion's simulator, and how many of 200 nodes are in each.
const PLACES: [(&str, f64, f64, usize); 19] = [
    ("ams", 52.37, 4.90, 12),
    ("arn", 59.33, 18.07, 1),
    ("bom", 19.08, 72.88, 1),
    ("cdg", 48.86, 2.35, 8),
    ("dfw", 32.78, -96.80, 24),
    ("ewr", 40.73, -74.17, 11),
    ("fra", 50.11, 8.68, 16),
    ("gru", -23.55, -46.63, 5),
    ("iad", 39.04, -77.49, 20),
    ("jnb", -26.20, 28.05, 1),
    ("lax", 34.05, -118.24, 14),
    ("lhr", 51.51, -0.13, 3),
    ("mex", 19.43, -99.13, 2),
    ("nrt", 35.68, 139.69, 3),
    ("ord", 41.88, -87.63, 25),
    ("sin", 1.35, 103.82, 9),
    ("sjc", 37.34, -121.89, 31),
    ("syd", -33.87, 151.21, 9),
    ("yyz", 43.65, -79.38, 5),
];

/// The one-way delay in microseconds: half of 4 ms plus one millisecond per 75 km.
fn one_way(a: usize, b: usize) -> Duration {
    let at = |p: usize| (PLACES[p].1, PLACES[p].2);
    if a == b { Duration::from_micros(500) } else { ms(2) + fibre_delay(at(a), at(b), 4.0 / 3.0) }
}

/// The place of each of the 200 nodes.
fn homes() -> Vec<u16> {
    let each = (0..PLACES.len()).flat_map(|place| vec![place as u16; PLACES[place].3]);
    each.collect()
}

fn far_and_wide(config: &Config, zones: bool) -> World {
    let homes = homes();
    let within = one_way(0, 0);
    let mut world = World::new(4, world_config(Latency::Constant(within), 0.0));
    world.net.regions = Some(Regions::new(PLACES.len(), homes.clone(), |a, b| {
        let least = one_way(a, b) - within;
        Latency::Uniform(least, least.mul_f64(1.15))
    }));
    for (host, &home) in homes.iter().enumerate() {
        world.place(&format!("n{host}"), config.clone());
        if zones {
            let zone = PLACES[usize::from(home)].0.to_owned();
            world.set_tags_at_start(host, &[("zone".to_owned(), zone)]);
        }
    }
    world.start_converged(&(0..homes.len()).collect::<Vec<_>>());
    world.run_for(ms(20_000));
    world
}

/// The setup of corrosion's simulator and its results: 200 nodes in 19 places, with round trips of
/// 4 ms plus one per 75 km. Its gossip sends 26.2 duplicates per message, with 584 ms at the 99th
/// percentile; its tree 3.5 to 4.8 duplicates, with 198 ms.
#[test]
fn no_worse_than_corrosion_in_its_own_scenario() {
    let homes = homes();
    let mut ways: Vec<f64> = homes
        .iter()
        .flat_map(|&a| homes.iter().map(move |&b| one_way(a.into(), b.into()).as_secs_f64() * 1e3))
        .collect();
    ways.sort_by(f64::total_cmp);
    println!("the straight way: p99 {:.0} ms", percentile(&ways, 0.99));
    // The tree follows zones, not round trips. Without them it crosses the world several times.
    for (name, zones, p99) in [("zones", true, 198.0), ("no zones", false, 584.0 / 2.0)] {
        let mut world = far_and_wide(&Config::wan(), zones);
        if !zones {
            world.run_for(ms(1_200_000)); // until each node knows the location of most others
        }
        // Corrosion's nodes know their round trips from the start. Ours learn them.
        measure(&mut world, 20, |event| event * 11 % 200);
        let costs = measure(&mut world, 40, |event| event * 37 % 200);
        row(name, &world, &costs);
        let duplicates = (costs.copies - 1.0) * 199.0;
        println!("{name}: {duplicates:.2} duplicates a message");
        assert!(duplicates <= 3.5, "{duplicates} duplicates a message");
        assert!(costs.p99() <= p99, "{} ms", costs.p99());
    }
}
