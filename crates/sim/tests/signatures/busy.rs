//! A signed change arrives soon, however often its document or others change.

use std::ops::Range;
use std::time::Duration;

use tidings_proto::base::policy::{ACL, SERVICES};
use tidings_sim::network::Latency;
use tidings_sim::setup::noise;
use tidings_sim::{World, WorldConfig};

use super::cluster::{add_member, durable, has, key_of, write};
use super::scheme;

const CHANGE_INTERVAL: Duration = Duration::from_millis(50);
/// A real request takes four round trips of 70 ms with its handshake, and a simulated one two.
const ONE_WAY: Duration = Duration::from_millis(70);
const SOON: Duration = Duration::from_secs(3);

/// A cluster in which some members change their document twenty times a second.
struct BusyCluster {
    world: World,
    load: Load,
    changes: usize,
}

#[derive(Clone)]
struct Load {
    authors: Range<usize>,
    keyspace: &'static str,
    keys: usize,
    value_bytes: usize,
}

const FLAPPING: Load = Load { authors: 0..1, keyspace: SERVICES, keys: 120, value_bytes: 150 };

#[test]
fn a_delete_in_a_document_that_keeps_changing_reaches_all_within_three_seconds() {
    for keyspace in [SERVICES, ACL] {
        for (seed, members) in [(0, 2), (1, 3), (2, 5), (3, 30)] {
            let mut cluster = BusyCluster::start(seed, members, Load { keyspace, ..FLAPPING });
            for _ in 0..3 {
                let took = cluster.time_of_a_delete(0, keyspace);
                assert!(took <= SOON, "{took:?} in {keyspace} among {members}");
            }
        }
    }
}

#[test]
fn busy_documents_do_not_hold_up_a_calm_one() {
    let mut cluster = BusyCluster::start(4, 14, Load { authors: 0..12, ..FLAPPING });
    cluster.fill(0, ACL);

    let took = cluster.time_of_a_delete(0, ACL);
    assert!(took <= SOON, "{took:?}");
}

#[test]
fn a_relay_that_falls_silent_does_not_hold_up_a_document() {
    let mut cluster = BusyCluster::start(5, 12, FLAPPING);
    for relay in 9..12 {
        cluster.world.pause(relay);
        let took = cluster.time_of_a_delete(0, SERVICES);
        assert!(took <= SOON, "{took:?}");
    }
}

#[test]
fn a_newcomer_gets_a_document_that_is_rewritten_faster_than_it_travels() {
    let mut cluster = BusyCluster::start(6, 1, Load { keys: 60, value_bytes: 15_000, ..FLAPPING });
    cluster.world.net.conditions.stream_bytes_per_second = 100_000;

    let newcomer = add_member(&mut cluster.world, &durable());
    let key = key_of(&cluster.world, 0, SERVICES, "0");
    let took = cluster.run_until(|world| has(world, newcomer, SERVICES, &key));

    // The bytes alone take nine seconds.
    assert!(took <= Duration::from_secs(14), "{took:?}");
}

#[test]
fn a_newcomer_can_offer_services_while_its_peers_keep_pushing() {
    let mut cluster = BusyCluster::start(7, 3, Load { authors: 0..3, ..FLAPPING });
    let newcomer = add_member(&mut cluster.world, &durable());
    cluster.run_for(Duration::from_secs(6));

    let took = cluster.time_of_a_delete(newcomer, SERVICES);
    assert!(took <= SOON, "{took:?}");
}

impl BusyCluster {
    fn start(seed: u64, members: usize, load: Load) -> BusyCluster {
        scheme::reset(None);
        let mut world = World::new(seed, WorldConfig::default());
        world.net.conditions.latency = Latency::Constant(ONE_WAY);
        for _ in 0..members {
            add_member(&mut world, &durable());
        }
        world.run_for(Duration::from_secs(15));

        let mut cluster = BusyCluster { world, load: load.clone(), changes: 0 };
        load.authors.for_each(|author| cluster.fill(author, load.keyspace));
        cluster.run_for(Duration::from_secs(4));
        cluster
    }

    fn fill(&mut self, author: usize, keyspace: &str) {
        for number in 0..self.load.keys {
            let value = noise(number as u64, self.load.value_bytes);
            self.write(author, keyspace, &number.to_string(), Some(value));
        }
    }

    /// Writes a key, and deletes it once all have it. Returns how long the last member still had it.
    fn time_of_a_delete(&mut self, author: usize, keyspace: &str) -> Duration {
        let key = key_of(&self.world, author, keyspace, "watched");
        let running = Vec::from_iter(self.world.up().filter(|&host| !self.world.is_paused(host)));

        self.write(author, keyspace, "watched", Some(vec![1]));
        let written =
            self.run_until(|world| running.iter().all(|&host| has(world, host, keyspace, &key)));
        assert!(written <= SOON, "the write took {written:?}");

        self.write(author, keyspace, "watched", None);
        self.run_until(|world| !running.iter().any(|&host| has(world, host, keyspace, &key)))
    }

    fn run_for(&mut self, span: Duration) {
        let end = self.world.now() + span;
        self.run_until(|world| world.now() >= end);
    }

    fn run_until(&mut self, is_done: impl Fn(&World) -> bool) -> Duration {
        let began = self.world.now();
        while !is_done(&self.world) {
            assert!(self.world.now().since(began) < Duration::from_secs(25), "it does not arrive");

            self.changes += 1;
            let name = (self.changes * 7 % self.load.keys).to_string();
            for author in self.load.authors.clone() {
                let value = noise(self.changes as u64, self.load.value_bytes);
                self.write(author, self.load.keyspace, &name, Some(value));
            }
            self.world.run_for(CHANGE_INTERVAL);
        }
        self.world.now().since(began)
    }

    fn write(&mut self, author: usize, keyspace: &str, name: &str, value: Option<Vec<u8>>) {
        write(&mut self.world, author, (keyspace, name), value);
    }
}
