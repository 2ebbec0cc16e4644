//! A crash and a return cost few bytes along the broadcast tree, and are known as soon as by gossip.

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Stats, Status};
use tidings_sim::setup::gossiping;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{sized, soak};

const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);

fn cluster(seed: u64, members: usize, config: &Config) -> World {
    let unchecked = WorldConfig { checks: false, ..WorldConfig::default() };
    let mut world = World::converged(seed, unchecked, members, config);
    world.run_for(SECOND * 5);
    world
}

fn total(world: &World, counter: fn(&Stats) -> u64) -> u64 {
    world.up().map(|host| counter(world.node(host).stats())).sum()
}

fn bytes_sent(world: &World) -> u64 {
    let traffic = (0..world.len()).map(|host| world.traffic(host));
    traffic.map(|sent| sent.bytes_sent + sent.stream_bytes_sent).sum()
}

fn bring_back(world: &mut World, host: usize) {
    let seed = (host + 1) % world.len();
    world.set_join(host, &[seed]);
    world.start(host);
}

/// The bytes that a member sends per second while, in each minute, so many members crash and as many
/// return.
fn bytes_per_second(members: usize, crashes: usize, config: &Config) -> f64 {
    let mut world = cluster(1, members, config);
    let pause = MINUTE / crashes as u32 / 2;
    let victim = |turn: usize| turn * 7 % members;
    // So many are down at a time that each is declared failed before it returns.
    let down = crashes.div_ceil(4);
    for turn in 0..down {
        world.crash(victim(turn));
        world.run_for(pause * 2);
    }

    let before = bytes_sent(&world);
    for turn in 0..crashes * 2 {
        world.crash(victim(turn + down));
        world.run_for(pause);
        bring_back(&mut world, victim(turn));
        world.run_for(pause);
    }
    let rate = (bytes_sent(&world) - before) as f64 / members as f64 / 120.0;

    let each = |counter| total(&world, counter) as f64 / (members * crashes * 2) as f64;
    println!(
        "{members} members, {}, disks: {}: {rate:.0} B/s. For each crash: {:.1} accusations, \
         {:.1} records and verdicts, {:.0} B of updates, {:.0} B of syncs",
        config.broadcast,
        config.durable,
        each(|stats| stats.accusations_sent),
        each(|stats| stats.member_updates_sent),
        each(|stats| stats.bytes_gossip),
        each(|stats| stats.stream_bytes_sent),
    );
    assert!(world.all_see_alive(members - down));
    rate
}

#[test]
fn the_tree_halves_the_traffic_of_a_cluster_whose_members_crash_and_return() {
    let sizes: &[_] = if soak() { &[(1000, 10), (3000, 30)] } else { &[(200, 10)] };
    for &(members, crashes) in sizes {
        for durable in [true, false].into_iter().take(sized(1, 2, 2)) {
            let [tree, gossip] = [Config::lan(), gossiping()]
                .map(|config| bytes_per_second(members, crashes, &Config { durable, ..config }));
            assert!(tree <= gossip / 2.0, "{tree} against {gossip}");
        }
    }
}

/// What else is wrong while a member crashes and returns.
#[derive(Clone, Copy, Debug)]
enum Trouble {
    None,
    /// A tenth of the packets is lost.
    Loss,
    /// One link in fifty is cut.
    CutLinks,
    /// Three other members are frozen, and nobody knows it yet.
    FrozenRelays,
}

const MEMBERS: usize = 60;
const VICTIM: usize = 0;

impl Trouble {
    fn begin(self, world: &mut World, rng: &mut Rng) {
        match self {
            Trouble::None => {}
            Trouble::Loss => (0..MEMBERS).for_each(|host| world.net.set_host_loss(host, 0.1, 0.0)),
            Trouble::CutLinks => {
                for from in 1..MEMBERS {
                    (1..from).filter(|_| rng.chance(0.02)).for_each(|to| world.net.cut(from, to));
                }
            }
            Trouble::FrozenRelays => (10..13).for_each(|host| world.pause(host)),
        }
    }
}

fn seconds_until(world: &mut World, status: Status) -> f64 {
    let lists = |world: &World, host: usize| {
        world.view(host).member("n0").is_some_and(|victim| victim.status == status)
    };
    let is_behind =
        |world: &World| world.up().any(|host| !world.is_paused(host) && !lists(world, host));
    world.run_while(MINUTE, SECOND / 200, is_behind).expect("all learn of it").as_secs_f64()
}

/// The mean seconds until all members know of a crash, and until all know of the return.
fn mean_seconds(trouble: Trouble, config: &Config) -> [f64; 2] {
    let (mut crashes, mut returns) = (Vec::new(), Vec::new());
    // With loss, a few slow returns decide the mean, which then varies by more than the tolerance.
    let trials = if soak() || matches!(trouble, Trouble::Loss) { 500 } else { 30 };
    for seed in 0..trials {
        let mut world = cluster(seed, MEMBERS, config);
        trouble.begin(&mut world, &mut Rng::from_u64(seed));
        world.crash(VICTIM);
        crashes.push(seconds_until(&mut world, Status::Failed));

        world.run_for(SECOND * 3);
        bring_back(&mut world, VICTIM);
        returns.push(seconds_until(&mut world, Status::Alive));
    }

    [("crash", crashes), ("return", returns)].map(|(change, times)| {
        let mean = times.iter().sum::<f64>() / times.len() as f64;
        let longest = times.iter().copied().fold(0.0, f64::max);
        println!("{trouble:?}, {}, {change}: {mean:.3} s, at most {longest:.3}", config.broadcast);
        mean
    })
}

#[test]
fn the_tree_reports_a_crash_and_a_return_as_soon_as_gossip() {
    let troubles = [Trouble::None, Trouble::Loss, Trouble::CutLinks, Trouble::FrozenRelays];
    let times = troubles.map(|trouble| {
        (trouble, mean_seconds(trouble, &Config::lan()), mean_seconds(trouble, &gossiping()))
    });

    for (trouble, [crash, back], [gossiped_crash, gossiped_back]) in times {
        assert!(crash <= gossiped_crash + 0.05, "{trouble:?}: {crash} against {gossiped_crash}");
        assert!(back <= gossiped_back + 0.05, "{trouble:?}: {back} against {gossiped_back}");
    }
}

#[test]
fn a_relay_that_swallows_its_packets_hides_neither_a_crash_nor_a_return() {
    let mut world = cluster(3, MEMBERS, &Config::lan());
    (1..MEMBERS).step_by(3).for_each(|host| world.drop_tree_packets_of(host));

    for _ in 0..5 {
        world.crash(VICTIM);
        assert!(seconds_until(&mut world, Status::Failed) < 5.0);
        bring_back(&mut world, VICTIM);
        assert!(seconds_until(&mut world, Status::Alive) < 5.0);
        world.run_for(MINUTE);
    }
}

#[test]
fn a_join_reaches_all_at_once_even_if_the_newcomer_has_the_place_of_a_relay() {
    for seed in 0..100 {
        let mut world = cluster(seed, MEMBERS, &Config::lan());
        world.add_node_with("newcomer", Config::lan(), &[], &[1]);
        world.run_for(SECOND / 10);
        assert!(world.all_see_alive(MEMBERS + 1), "seed {seed}");
    }
}
