//! Keys with a TTL across restarts with wrong clocks. `SEEDS=17..18` replays a random scenario.

use std::collections::BTreeMap;
use std::time::Duration;

use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::Command;
use tidings_proto::{Config, Time};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::{seeds, sized};

const HOUR_MS: i64 = 3_600_000;
/// How much later than its writer a replica may expire a key.
const LATE: Duration = Duration::from_secs(3);

fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn config() -> Config {
    Config { durable: true, gc_interval: secs(2), ..Config::lan() }
}

fn cluster_with_key(members: usize, ttl: Duration) -> World {
    let mut world = joined(1, WorldConfig::default(), members, &config());
    world.set_for(0, "key", "value", ttl);
    world.run_for(secs(2));
    world
}

/// The clock is corrected a second after the start.
fn start_with_skew(world: &mut World, host: usize, skew_ms: i64) {
    world.clock_mut(host).step_wall(skew_ms);
    world.restart(host);
    world.run_for(secs(1));
    world.clock_mut(host).step_wall(-skew_ms);
}

/// Garbage collection waits for a failed member, but not for one that has left.
fn leave(world: &mut World, host: usize) {
    world.command(host, Command::Leave);
    world.run_for(secs(3));
    if world.is_up(host) {
        world.crash(host);
    }
}

fn holders(world: &World) -> Vec<usize> {
    world.up().filter(|&host| world.get(host, "key").is_some()).collect()
}

#[test]
fn a_key_survives_a_start_with_a_fast_clock_and_the_resyncs_of_all_others() {
    let mut world = cluster_with_key(3, secs(300));
    let expiry = world.now() + secs(298);
    world.crash(2);
    start_with_skew(&mut world, 2, 2 * HOUR_MS);
    world.run_for(secs(3));
    assert_eq!(holders(&world), [0, 1, 2]);

    for host in [0, 1] {
        leave(&mut world, host);
        world.delete(2, "other");
        world.run_for(secs(30));
        world.restart(host);
        world.run_for(secs(20));
        assert!(world.node(host).stats().resyncs > 0, "n{host} has missed a collection");
    }

    world.run_until(expiry - secs(1));
    assert_eq!(holders(&world), [0, 1, 2]);
    world.run_for(LATE);
    assert_eq!(holders(&world), [0; 0]);
}

#[test]
fn many_keys_get_their_ttls_within_the_rate_limits() {
    let batches = sized(30, 100, 1000);
    let mut world = joined(1, WorldConfig::default(), 2, &config());
    for batch in 0..batches {
        let write = |number| (format!("{batch}/{number:0100}").into_bytes(), Some(vec![1]));
        let writes = (0..64).map(write).collect();
        let lifetime = Some(secs(3600));
        world.command(
            0,
            Command::WriteWith { keyspace: "kv".into(), writes, lifetime, client_flags: 0 },
        );
        world.run_for(secs(1));
    }

    world.crash(1);
    start_with_skew(&mut world, 1, 2 * HOUR_MS);
    world.run_for(secs(5));

    assert_eq!(world.view(1).entry_counts().0, 64 * batches);
    assert_eq!(world.node(0).stats().drop_limited, 0);
}

#[test]
fn a_hidden_key_counts_as_held_in_a_resync() {
    let mut world = cluster_with_key(3, secs(3600));
    (0..3).for_each(|host| world.crash(host));
    start_with_skew(&mut world, 0, 2 * HOUR_MS);
    start_with_skew(&mut world, 1, 2 * HOUR_MS);
    world.run_for(secs(30));
    world.delete(0, "other");
    world.force_leave_failed(0);
    world.run_for(secs(60));
    assert_eq!(holders(&world), [0; 0]);

    world.restart(2);
    world.run_for(secs(30));

    assert!(world.node(2).stats().resyncs > 0, "n2 has missed a collection");
    assert_eq!(holders(&world), [2]);
}

#[test]
fn an_expired_key_that_was_a_counter_does_not_beat_a_later_write() {
    let mut world = joined(1, WorldConfig::default(), 2, &config());
    let operation = Operation::Add(1);
    let kind = Kind::Counter;
    world.command(0, Command::Update { keyspace: "kv".into(), key: "key".into(), kind, operation });
    world.run_for(secs(1));
    world.delete(0, "key");
    world.set_for(0, "key", "old", secs(200));
    world.run_for(secs(1));
    let dot = world.entry(1, "key").expect("it has arrived").dot;
    assert_eq!(world.view(1).generation("kv", b"key", dot), Some(1));

    // The stored remainder of n0 ends long before that of n1.
    (0..2).for_each(|host| world.crash(host));
    world.restart(0);
    world.run_for(secs(150));
    world.restart(1);
    world.run_for(secs(80));

    world.set(0, "key", "new");
    world.run_for(secs(20));
    assert!((0..2).all(|host| world.get(host, "key").as_deref() == Some(b"new")));
}

#[test]
fn a_lone_node_shows_a_hidden_key_after_a_start_with_the_right_clock() {
    let mut world = cluster_with_key(1, secs(600));
    world.crash(0);
    world.clock_mut(0).step_wall(2 * HOUR_MS);
    world.restart(0);
    world.run_for(secs(200));
    assert_eq!(holders(&world), [0; 0]);
    assert_eq!(world.view(0).hidden_keys("kv", b"k").len(), 1, "for a recursive delete");

    world.crash(0);
    world.clock_mut(0).step_wall(-2 * HOUR_MS);
    world.restart(0);

    world.run_for(secs(397));
    assert_eq!(holders(&world), [0]);
    world.run_for(LATE);
    assert_eq!(holders(&world), [0; 0]);
}

#[test]
fn a_node_that_keeps_restarting_frees_an_expired_key() {
    let mut world = cluster_with_key(1, secs(600));
    for _ in 0..8 {
        world.crash(0);
        world.restart(0);
        world.run_for(secs(150));
    }

    assert_eq!(world.view(0).entry_counts(), (0, 0));
}

#[test]
fn a_newcomer_does_not_see_an_expired_key_that_a_slow_clock_shows() {
    let mut world = cluster_with_key(1, secs(100));
    world.crash(0);
    world.run_for(secs(200));
    start_with_skew(&mut world, 0, -HOUR_MS);

    let newcomer = world.add_node("newcomer", config());
    world.join(newcomer, &[0]);
    world.run_for(secs(10));

    assert!(world.view(newcomer).synced());
    assert_eq!(holders(&world), [0]);
}

#[test]
fn random_restarts_with_clock_steps_keep_just_the_live_keys() {
    let mut resyncs = 0;
    for seed in seeds(sized(10, 100, 5000)) {
        let mut rng = Rng::from_u64(seed);
        let world = joined(seed, WorldConfig::default(), 3 + rng.index(3), &config());
        let mut scenario = Scenario { world, rng, expiries: BTreeMap::new() };

        for round in 0..4 {
            scenario.restart_some();
            assert_eq!(scenario.wrong_key(), None, "seed {seed}, round {round}");
            assert_eq!(scenario.world.check_running(), Ok(()), "seed {seed}, round {round}");
        }

        let world = &scenario.world;
        resyncs += world.up().map(|host| world.node(host).stats().resyncs).sum::<u64>();
    }
    assert!(resyncs > 0, "no member has missed a collection");
}

struct Scenario {
    world: World,
    rng: Rng,
    /// By the clients' history and the true time. A deleted key has the time of its delete.
    expiries: BTreeMap<String, Time>,
}

impl Scenario {
    /// One member keeps running, but the others may meet each other first.
    fn restart_some(&mut self) {
        let mut hosts = Vec::from_iter(self.world.up());
        self.rng.shuffle(&mut hosts);
        let survivor = hosts.pop().expect("there are three or more");
        hosts.truncate(1 + self.rng.index(hosts.len()));

        // A clock can also be wrong while it stores the keys.
        let skew_ms = self.skew_ms();
        self.world.clock_mut(hosts[0]).step_wall(skew_ms);
        self.write(survivor, 6);
        let stop = if self.rng.chance(0.7) { leave } else { World::crash };
        hosts.iter().for_each(|&host| stop(&mut self.world, host));
        self.world.clock_mut(hosts[0]).step_wall(-skew_ms);

        self.write(survivor, 3);
        self.world.run_for(secs(self.rng.below(40)));
        if self.rng.chance(0.4) {
            self.world.split_off([survivor]);
        }

        for host in hosts {
            let skew_ms = self.skew_ms();
            start_with_skew(&mut self.world, host, skew_ms);
            self.world.run_for(secs(self.rng.below(10)));
        }
        self.world.net.heal();
        self.world.run_for(secs(60));
    }

    fn skew_ms(&mut self) -> i64 {
        let size = [0, 30_000, 2 * HOUR_MS, 24 * HOUR_MS][self.rng.index(4)];
        if self.rng.chance(0.5) { size } else { -size }
    }

    fn write(&mut self, host: usize, count: usize) {
        for _ in 0..count {
            let key = format!("k{}", self.rng.below(16));
            let ttl = secs(if self.rng.chance(0.3) { 0 } else { 5 + self.rng.below(400) });
            let command = if ttl.is_zero() {
                self.world.delete(host, &key)
            } else {
                self.world.set_for(host, &key, "value", ttl)
            };
            self.expiries.insert(key, self.world.now() + ttl);

            self.world.run_for(Duration::from_millis(400));
            let reply = self.world.reply_to(command);
            assert!(matches!(reply, Some(Ok(_))), "{reply:?}");
        }
    }

    fn wrong_key(&self) -> Option<String> {
        let now = self.world.now();
        for host in self.world.up() {
            for (key, &expiry) in &self.expiries {
                match self.world.get(host, key) {
                    None if now < expiry => return Some(format!("n{host} lacks {key}")),
                    Some(_) if now > expiry + LATE => return Some(format!("n{host} keeps {key}")),
                    _ => {}
                }
            }
        }
        None
    }
}
