//! What the start of one member costs, and that of a whole cluster after a power cut. A *list* is
//! as many member records as the cluster has members.

mod odd_hosts;
mod wiped_seeds;

use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, Stats};
use tidings_sim::network::{Conditions, Latency};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

const SEEDS: [usize; 3] = [0, 1, 2];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Signatures {
    Off,
    Required,
}

/// What a host does that has no process.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Absence {
    Refuses,
    Silent,
}

#[derive(Clone, Copy, Debug)]
struct PowerCut {
    seed: u64,
    members: usize,
    /// The first so many hosts stay down. The seeds are the first three.
    dead: usize,
    absence: Absence,
    /// The others start at random moments within this time.
    window: Duration,
    signatures: Signatures,
    /// How long each process takes for an input.
    service: Duration,
}

#[derive(Debug)]
struct Cost {
    /// From the last start until all are ready.
    ready_after: Duration,
    /// From the last start until all list each other too.
    complete_after: Duration,
    bootstraps: u64,
    /// The dead hosts whose ids are below all that run.
    dead_below: usize,
    lists_received_mean: f64,
    lists_received_max: f64,
    lists_sent_max: f64,
    requests_mean: f64,
    requests_served_max: u64,
}

/// Members with data directories that remember each other, and have a key.
fn cluster(seed: u64, members: usize, signatures: Signatures) -> World {
    let mut world = World::new(seed, WorldConfig { checks: false, ..WorldConfig::default() });
    for number in 0..members {
        let host = world.place(&format!("n{number}"), Config { durable: true, ..Config::lan() });
        if signatures == Signatures::Required {
            world.certify(host, &[]);
        }
    }
    (0..members).for_each(|host| world.set_join(host, &SEEDS));

    world.start_converged(&Vec::from_iter(0..members));
    world.store_members();
    world.run_for(ms(50));
    world.set(0, "key", "value");
    world.run_for(ms(1500));
    world
}

fn is_ready(world: &World, host: usize) -> bool {
    world.view(host).synced()
}

impl PowerCut {
    fn of(members: usize) -> PowerCut {
        PowerCut {
            seed: 0,
            members,
            dead: 0,
            absence: Absence::Refuses,
            window: Duration::ZERO,
            signatures: Signatures::Off,
            service: Duration::ZERO,
        }
    }

    fn run(self) -> Cost {
        let mut world = cluster(self.seed, self.members, self.signatures);
        (0..self.members).for_each(|host| world.crash(host));
        world.run_for(ms(100));

        let served_before = Vec::from_iter((0..self.members).map(|host| world.traffic(host)));
        self.start_all(&mut world);

        let last_start = world.now();
        let limit = Duration::from_secs(400);
        let ready_after = world
            .run_while(limit, ms(10), |world| !world.up().all(|host| is_ready(world, host)))
            .unwrap_or_else(|| panic!("{self:?}: not all are ready"));
        world
            .run_while(limit, ms(10), |world| !world.all_see_alive(self.members - self.dead))
            .unwrap_or_else(|| panic!("{self:?}: they are not one cluster"));
        let complete_after = world.now().since(last_start);

        // Comparisons that follow a join count too.
        world.run_for(ms(3000));
        let served = |host| (world.traffic(host) - served_before[host]).requests_served;
        let each = |count: fn(&Stats) -> u64| {
            Vec::from_iter(world.up().map(|host| count(world.node(host).stats())))
        };
        let mean = |counts: &[u64]| counts.iter().sum::<u64>() as f64 / counts.len() as f64;
        let most = |counts: &[u64]| *counts.iter().max().expect("some member runs") as f64;
        let list = self.members as f64;

        let lowest = world.up().map(|host| world.id(host)).min().expect("some member runs");
        Cost {
            dead_below: (0..self.dead).filter(|&host| world.id(host) < lowest).count(),
            ready_after,
            complete_after,
            bootstraps: each(|stats| stats.bootstraps).iter().sum(),
            lists_received_mean: mean(&each(|stats| stats.sync_records_received)) / list,
            lists_received_max: most(&each(|stats| stats.sync_records_received)) / list,
            lists_sent_max: most(&each(|stats| stats.sync_records_sent)) / list,
            requests_mean: mean(&each(|stats| stats.requests_sent)),
            requests_served_max: world.up().map(served).max().expect("some member runs"),
        }
    }

    fn start_all(self, world: &mut World) {
        let mut rng = Rng::from_u64(self.seed);
        let moment = |host| (world.now() + self.window.mul_f64(rng.unit()), host);
        let mut starts = Vec::from_iter((self.dead..self.members).map(moment));
        starts.sort();

        for (at, host) in starts {
            world.run_until(at);
            world.restart(host);
            world.set_service_time(host, self.service);
            if self.absence == Absence::Silent {
                world.split_off(Vec::from_iter((0..self.members).filter(|&it| !world.is_up(it))));
            }
        }
    }
}

const BOTH: [Signatures; 2] = [Signatures::Off, Signatures::Required];

fn lists_received(world: &World, host: usize) -> f64 {
    world.node(host).stats().sync_records_received as f64 / world.len() as f64
}

#[test]
fn a_newcomer_and_a_member_that_restarts_each_receive_one_list() {
    for (members, signatures) in [4, 11, 83].into_iter().flat_map(|it| BOTH.map(|how| (it, how))) {
        let mut world = cluster(members as u64, members, signatures);

        let newcomer = world.place("new", Config { durable: true, ..Config::lan() });
        if signatures == Signatures::Required {
            world.certify(newcomer, &[]);
        }
        world.set_join(newcomer, &SEEDS);
        world.start(newcomer);
        world.run_for(ms(5000));

        world.crash(3);
        world.restart(3);
        world.run_for(ms(5000));

        for host in [newcomer, 3] {
            let lists = lists_received(&world, host);
            assert!(is_ready(&world, host) && world.all_see_alive(members + 1));
            assert!((1.0..=1.5).contains(&lists), "{lists} lists of {members}, {signatures:?}");
        }
    }
}

#[test]
fn after_a_power_cut_each_member_receives_three_lists_at_most_and_asks_little() {
    let windows = [Duration::ZERO, ms(37), ms(2300)];
    for seed in seeds(sized(6, 36, 600)) {
        let cut = PowerCut {
            seed,
            window: windows[seed as usize % 3],
            signatures: BOTH[seed as usize / 3 % 2],
            service: Duration::from_micros([0, 0, 1700][seed as usize / 6 % 3]),
            ..PowerCut::of([5, 13, 47, 80][Rng::from_u64(seed).index(4)])
        };

        let cost = cut.run();
        assert!(
            cost.lists_received_mean <= 3.0 && cost.lists_sent_max <= 30.0,
            "{cut:?}: {cost:?}"
        );

        // Slow members wait longer, so a few of them repair their lists. Each host that is still
        // down costs a refused request.
        let lists = if cut.service.is_zero() { 3.0 } else { 4.0 };
        let requests = if (cut.service + cut.window).is_zero() { 30.0 } else { 40.0 };
        assert!(cost.lists_received_max <= lists, "{cut:?}: {cost:?}");
        assert!(cost.requests_mean <= requests, "{cut:?}: {cost:?}");
    }
}

#[test]
fn after_a_power_cut_of_a_large_fleet_no_member_sends_many_lists() {
    let members = sized(150, 1000, 1000);
    let cost = PowerCut::of(members).run();
    println!("{cost:#?}");

    assert!(cost.lists_sent_max <= 30.0 && cost.lists_received_mean <= 1.5, "{cost:?}");
    assert!(cost.complete_after <= ms(1270), "{cost:?}");
    // The seeds and the lowest member hear from everybody, but only once.
    assert!(cost.requests_served_max <= members as u64 + 50, "{cost:?}");
}

/// Release 0.7 takes at least 0.27 s. It waits for silent hosts too, until 3.77 s, and 3 s longer for
/// each eight of them that come before the lowest id that runs.
#[test]
fn the_last_member_is_ready_at_most_a_second_later_than_with_the_previous_release() {
    use Absence::{Refuses, Silent};

    let cases = [
        (5, 0, Refuses),
        (5, 2, Silent),
        (8, 3, Silent),
        (60, 0, Refuses),
        (100, 90, Refuses),
        (100, 90, Silent),
    ];
    for seed in seeds(sized(2, 20, 200)) {
        for (members, dead, absence) in cases {
            let signatures = BOTH[seed as usize % 2];
            let cut = PowerCut { seed, dead, absence, signatures, ..PowerCut::of(members) };
            let cost = cut.run();

            let before = match absence {
                Refuses => ms(270),
                Silent => ms(3770 + 3000 * (cost.dead_below as u64 / 8)),
            };
            assert!(cost.ready_after <= before + ms(1000), "{cut:?}: {cost:?}");
        }
    }
}

#[test]
fn with_all_seeds_down_exactly_one_cluster_bootstraps() {
    for seed in seeds(sized(20, 300, 1000)) {
        let mut rng = Rng::from_u64(seed);
        let members = 5 + rng.index(56);
        let cut = PowerCut {
            seed,
            dead: SEEDS.len() + rng.index(members - SEEDS.len() - 1),
            absence: [Absence::Refuses, Absence::Silent][rng.index(2)],
            window: ms([0, 7, 310, 2900, 13_000][rng.index(5)]),
            signatures: BOTH[rng.index(2)],
            ..PowerCut::of(members)
        };

        assert_eq!(cut.run().bootstraps, 1, "{cut:?}");
    }
}

#[test]
fn the_restart_of_a_member_costs_the_others_no_transaction() {
    for signatures in BOTH {
        let mut world = cluster(1, 7, signatures);
        let restart = |world: &mut World, host| {
            world.stop_on_purpose(host);
            world.run_for(ms(if host == 0 { 0 } else { 20_000 }));
            world.restart(host);
            world.run_for(ms(20_000));
        };

        // The first process of a converged world has not read its disk.
        restart(&mut world, 0);
        let before = world.disk(0).transactions();
        world.crash(3);
        world.restart(3);
        world.run_for(ms(20_000));
        assert_eq!(world.disk(0).transactions(), before, "{signatures:?}");

        // A new tag has to be stored, because lookups use it while the member is missing.
        world.set_tags_at_start(3, &[("zone".to_owned(), "b".to_owned())]);
        restart(&mut world, 3);
        let has_zone = |value: &[u8]| value.windows(6).any(|bytes| bytes == b"zone\x01b");
        assert!(world.disk(0).pairs().iter().any(|(_, value)| has_zone(value)));
    }
}

/// The leave deletes the member from all disks, so its return has to be stored again.
#[test]
fn a_member_that_has_left_and_returned_is_remembered_after_a_power_cut() {
    let mut world =
        joined(1, WorldConfig::default(), 4, &Config { durable: true, ..Config::lan() });
    world.command(3, Command::Leave);
    world.run_for(ms(5000));
    world.crash(3);
    world.restart(3);
    world.run_for(ms(5000));

    (0..4).for_each(|host| world.crash(host));
    (0..3).for_each(|host| world.restart(host));
    world.run_for(ms(30_000));
    assert!(world.up().all(|host| world.view(host).counts() == (3, 1, 0)));
}

/// The new node knows only its seed, which was down during the last write.
#[test]
fn a_new_node_with_the_lowest_id_bootstraps_with_the_data_of_the_members() {
    let mut bootstraps = 0;
    for seed in seeds(60) {
        let mut world = cluster(seed, 5, Signatures::Off);
        world.crash(0);
        world.set(1, "late", "value");
        world.run_for(ms(1500));
        (1..5).for_each(|host| world.crash(host));

        let newcomer = world.place("new", Config { durable: true, ..Config::lan() });
        world.set_join(newcomer, &[0]);
        (0..=newcomer).for_each(|host| world.start(host));

        let took = world.run_while(ms(5000), ms(1), |world| {
            let mut ready = world.up().filter(|&host| is_ready(world, host));
            assert!(ready.all(|host| world.get(host, "late").is_some()), "seed {seed}");
            !world.up().all(|host| is_ready(world, host))
        });
        assert!(took.is_some(), "seed {seed}");
        bootstraps += world.node(newcomer).stats().bootstraps;
    }
    assert!(bootstraps >= 3, "the new node has had the lowest id only {bootstraps} times");
}

/// The tree may choose the newcomer as a relay, before it knows the sender of the packet. In a cluster
/// that spans regions, the retransmission then comes long after the join.
#[test]
fn all_members_soon_know_a_newcomer_that_only_one_has_admitted() {
    for seed in seeds(40) {
        let mut world = cluster(seed, 23, Signatures::Off);
        world.net.conditions.latency = Latency::Constant(ms(31));
        world.run_for(ms(20_000));

        let newcomer = world.place("new", Config::lan());
        for near in SEEDS {
            world.net.set_link(near, newcomer, Conditions::lan());
            world.net.set_link(newcomer, near, Conditions::lan());
        }
        world.set_join(newcomer, &SEEDS);
        world.start(newcomer);

        let took = world.run_while(ms(10_000), ms(10), |world| !world.all_see_alive(24));
        assert!(took.is_some_and(|took| took <= ms(700)), "seed {seed}: {took:?}");
    }
}
