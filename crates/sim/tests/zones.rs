//! With `peer_choice = zoned`, updates mostly stay within a zone. This saves bytes between zones
//! without delaying updates, and no member becomes indispensable.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::policy::{Mode, Policy};
use tidings_proto::config::{PeerChoice, ProbeOrder};
use tidings_proto::io::Command;
use tidings_sim::network::Latency;
use tidings_sim::region::Regions;
use tidings_sim::setup::gossiping;
use tidings_sim::setup::{settle, spread};
use tidings_sim::statistics::percentile;
use tidings_sim::{Topic, World, WorldConfig};
use tidings_sweep::sized;

fn secs(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Settings with countable rounds, without immediate sending.
fn by_rounds(peer_choice: PeerChoice) -> Config {
    Config { peer_choice, fanout: 3, eager_fanout: 3, batch: ms(200), ..gossiping() }
}

/// Creates zones of these sizes. The world counts the bytes between them.
fn zones(seed: u64, sizes: &[usize], config: &Config) -> World {
    let of = || (0u16..).zip(sizes).flat_map(|(zone, &size)| vec![zone; size]);
    let config_of_world = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = World::new(seed, config_of_world);
    let none = |_, _| Latency::Constant(Duration::ZERO);
    world.net.regions = Some(Regions::new(sizes.len(), of().collect(), none));
    for (host, zone) in of().enumerate() {
        world.place(&format!("n{host}"), config.clone());
        world.set_tags_at_start(host, &[("zone".to_owned(), format!("z{zone}"))]);
    }
    world.start_converged(&(0..of().count()).collect::<Vec<_>>());
    world.run_for(secs(2));
    world
}

fn far(world: &World) -> f64 {
    (0..world.len()).map(|h| world.traffic(h).bytes_far).sum::<u64>() as f64
}

/// The cost of a few writes.
struct Costs {
    /// Bytes between zones per write, beyond those of an idle cluster.
    far: f64,
    /// The seconds until each member had each write.
    took: Vec<f64>,
}

fn measure(sizes: &[usize], config: &Config, mode: Mode, writes: usize) -> Costs {
    let [mut world, mut idle] = [0, 1].map(|_| zones(7, sizes, config));
    let n = world.len();
    for world in [&mut world, &mut idle] {
        let policy = Policy { mode, ..Policy::default() };
        world.command(0, Command::Declare { keyspace: "kv".to_owned(), policy });
        world.run_for(secs(20));
    }
    let (before, idle_before) = (far(&world), far(&idle));
    let mut took = Vec::new();
    for i in 0..writes {
        let topic = Topic::key("kv", format!("key{i}").as_bytes());
        world.track(topic.clone());
        world.set(i * 31 % n, format!("key{i}"), vec![b'v'; 200]);
        took.extend(spread(&mut world, &topic, n, secs(60)));
        world.run_for(secs(6));
        let passed = world.now().since(idle.now());
        idle.run_for(passed);
    }
    took.sort_by(f64::total_cmp);
    let far = (far(&world) - before) - (far(&idle) - idle_before);
    Costs { far: far / writes as f64, took }
}

/// Zones need at most a fifth of the bytes between them, and at most two more rounds until 99 % of
/// the members have an update.
#[test]
fn few_bytes_leave_a_zone_and_updates_are_hardly_later() {
    let (even, uneven) = ([40; 5], [110, 45, 25, 15, 4, 1]);
    let tick = 0.2;
    for (name, sizes) in [("even", &even[..]), ("uneven", &uneven)].into_iter().take(sized(1, 2, 2))
    {
        for mode in [Mode::Push, Mode::Pull, Mode::PushPull] {
            let round = if mode == Mode::Pull { 1.0 } else { tick };
            // With either order, the share for pulls varies by seed between 0.18 and 0.21.
            let config = |choice| Config { probe_order: ProbeOrder::Random, ..by_rounds(choice) };
            let run = |choice| measure(sizes, &config(choice), mode, 6);
            let (uniform, zoned) = (run(PeerChoice::Uniform), run(PeerChoice::Zoned));
            let p99 = |costs: &Costs| percentile(&costs.took, 0.99) / round;
            let share = zoned.far / uniform.far.max(1.0);
            println!(
                "{name}, {mode:?}: {:.0} and {:.0} bytes between zones a write, {share:.3}; p99 {:.1} and {:.1} rounds",
                uniform.far,
                zoned.far,
                p99(&uniform),
                p99(&zoned),
            );
            assert!(p99(&zoned) <= p99(&uniform) + 2.0, "{name}, {mode:?}");
            // Pull traffic is so small that acks with a different fingerprint count, and nodes in
            // tiny zones pull from other zones.
            let bar = if name == "uneven" && mode == Mode::Pull { 0.25 } else { 0.2 };
            assert!(share <= bar, "{name}, {mode:?}: {share}");
        }
    }
}

/// If nearly every member is its own zone, zones are no better and no worse than a uniform choice.
#[test]
fn tiny_zones_get_updates_as_with_uniform_choice() {
    for size in [1, 2, 3] {
        let sizes = vec![size; 60 / size];
        let run = |choice| measure(&sizes, &by_rounds(choice), Mode::Push, 4);
        let (uniform, zoned) = (run(PeerChoice::Uniform), run(PeerChoice::Zoned));
        let p99 = |costs: &Costs| percentile(&costs.took, 0.99) / 0.2;
        let share = zoned.far / uniform.far;
        println!("zones of {size}: {share:.2}; p99 {:.1} and {:.1}", p99(&uniform), p99(&zoned));
        assert!(p99(&zoned) <= p99(&uniform) + 2.0 && share <= 1.1, "zones of {size}");
    }
}

/// Updates cross zones whichever members die, because no fixed members connect them.
#[test]
fn no_single_member_connects_the_zones() {
    let config = by_rounds(PeerChoice::Zoned);
    for dead in 0..20 {
        let mut world = zones(dead as u64, &[5, 5, 5, 5], &config);
        world.crash(dead);
        let topic = Topic::key("kv", b"k");
        world.track(topic.clone());
        world.set((dead + 3) % 20, "k", "v");
        let took = spread(&mut world, &topic, 19, secs(20));
        assert!(took[18] <= 8.0 * 0.2, "without {dead}: {took:?}");
    }
    let mut world = zones(9, &[25, 25], &config);
    let before: Vec<u64> = (0..50).map(|h| world.node(h).stats().bytes_gossip).collect();
    let carried: Vec<u64> = (0..50).map(|h| world.traffic(h).bytes_far).collect();
    for i in 0..100 {
        world.set(i * 7 % 50, format!("key{i}"), vec![b'v'; 200]);
        world.run_for(secs(2));
    }
    let sent = (0..50).map(|h| world.node(h).stats().bytes_gossip - before[h]).sum::<u64>() / 50;
    let far: Vec<u64> = (0..50).map(|h| world.traffic(h).bytes_far - carried[h]).collect();
    let mean = far.iter().sum::<u64>() / 50;
    println!(
        "a member sends {sent} bytes; to the other zone {mean}, {:?} to {:?}",
        far.iter().min(),
        far.iter().max()
    );
    assert!(far.iter().all(|&bytes| bytes > mean / 2 && bytes < mean * 2), "{far:?}");
}

/// A zone that was cut off rejoins. It needs few syncs with other zones, for a short time.
#[test]
fn a_zone_catches_up_in_few_syncs_with_others() {
    let heal = |peer_choice| {
        let config = Config { peer_choice, ..Config::lan() };
        let mut world = zones(3, &[40, 40, 40], &config);
        world.split_off(0..40);
        for i in 0..30 {
            world.set(i * 4, format!("key{i}"), vec![b'v'; 200]);
            world.run_for(ms(500));
        }
        world.run_for(secs(30));
        world.net.heal();
        let before = far(&world);
        let differs =
            |w: &World| (1..120).any(|h| w.view(h).fingerprints() != w.view(0).fingerprints());
        let took = world.run_while(secs(60), ms(50), differs).expect("all are equal in a minute");
        (took.as_secs_f64(), (far(&world) - before) / 120.0)
    };
    let (uniform, zoned) = (heal(PeerChoice::Uniform), heal(PeerChoice::Zoned));
    println!(
        "equal after {:.1} and {:.1} s; bytes between zones a member {:.0} and {:.0}",
        uniform.0, zoned.0, uniform.1, zoned.1
    );
    assert!(zoned.0 <= uniform.0 + 2.0 && zoned.1 <= uniform.1, "{uniform:?} {zoned:?}");
}

/// A zone that is not in the list is refused with its name, and nothing else changes.
#[test]
fn an_unknown_zone_is_refused_by_name() {
    let config = Config { zones: "z0,z1".parse().expect("two zones"), ..Config::lan() };
    let mut world = zones(1, &[3, 3], &config);
    for (zone, expected) in [
        ("mars", "tag \"zone\": expected one of z0,z1, not \"mars\""),
        ("", "tag \"zone\": expected a zone of 1 to 128 bytes, not \"\""),
    ] {
        let set = vec![("zone".to_owned(), zone.to_owned())];
        let refused = world.command(0, Command::SetTags { set, unset: Vec::new() });
        let Some(Err(error)) = world.reply_to(refused) else { panic!("{zone:?} was taken") };
        assert_eq!(error.to_string(), expected);
    }
    let set = vec![("zone".to_owned(), "z1".to_owned())];
    let moved = world.command(0, Command::SetTags { set, unset: Vec::new() });
    assert!(matches!(world.reply_to(moved), Some(Ok(_))));
    for bad in ["a,,b", "a,a", ",", " a", "a,"] {
        assert!(bad.parse::<tidings_proto::config::Zones>().is_err(), "{bad:?}");
    }
    settle(&mut world, secs(10));
}
