//! Random histories of sets with partitions, power failures and garbage collection, compared with
//! a model: an element stays exactly if no node that had seen it has removed it.
//!
//! `SEED=n` runs one history and prints its steps.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_proto::Config;
use tidings_proto::base::operation::{Kind, Operation};
use tidings_proto::base::rng::Rng;
use tidings_proto::io::{Command, CommandId};
use tidings_sim::setup::joined;
use tidings_sim::{World, WorldConfig};
use tidings_sweep::sized;

const KEYS: [&str; 2] = ["a", "b"];

#[test]
fn no_element_is_lost_and_no_removed_element_returns() {
    let seeds = match std::env::var("SEED") {
        Ok(seed) => seed.parse().map(|seed| seed..seed + 1).expect("SEED is a number"),
        Err(_) => 0..sized(40, 300, 10_000),
    };
    let print = seeds.end - seeds.start == 1;
    let run = |seed| History::new(seed, print).run().err().map(|why| format!("SEED={seed}: {why}"));
    let failures: Vec<String> = seeds.filter_map(run).collect();
    assert!(failures.is_empty(), "{} failed:\n{}", failures.len(), failures.join("\n"));
}

struct History {
    world: World,
    rng: Rng,
    print: bool,
    /// Every element is inserted once.
    inserts: Vec<(CommandId, String)>,
    /// Each removal, with an element that its node had seen.
    removals: Vec<(CommandId, String)>,
}

impl History {
    fn new(seed: u64, print: bool) -> History {
        let mut rng = Rng::from_u64(seed);
        let gc_interval = Duration::from_secs(2);
        let config = Config { durable: true, gc_interval, ..Config::local() };
        let mut world = joined(seed, WorldConfig::default(), 2 + rng.index(4), &config);
        world.net.conditions.loss = [0.0, 0.0, 0.1][rng.index(3)];
        History { world, rng, print, inserts: Vec::new(), removals: Vec::new() }
    }

    fn run(mut self) -> Result<(), String> {
        for _ in 0..5 + self.rng.index(30) {
            self.step();
            // The longest pause is enough to collect tombstones on both sides of a partition.
            let most = [5, 500, 15_000][self.rng.index(3)];
            self.world.run_for(Duration::from_millis(10 + self.rng.below(most)));
            self.world.check_running()?;
        }
        self.world.net.heal();
        self.world.net.clear_faults();
        self.world.run_for(Duration::from_secs(60));
        self.world.check_quiet()?;
        self.matches_model()
    }

    fn step(&mut self) {
        let hosts = 0..self.world.len();
        let some: Vec<usize> = hosts.filter(|_| self.rng.chance(0.5)).collect();
        match self.rng.below(10) {
            0 | 1 => {
                self.log(format!("split off {some:?}"));
                self.world.net.heal();
                self.world.split_off(some);
            }
            2 => {
                self.log("heal".to_owned());
                self.world.net.heal();
            }
            3 => {
                self.log(format!("restart {some:?}"));
                some.iter().for_each(|&host| self.world.crash(host));
                some.iter().for_each(|&host| self.world.restart(host));
            }
            _ => {
                let key = KEYS[self.rng.index(KEYS.len())];
                for host in some {
                    self.write(host, key);
                    // One write may arrive while the next one waits for the disk.
                    self.world.run_for(Duration::from_micros(self.rng.below(4000)));
                }
            }
        }
    }

    fn write(&mut self, host: usize, key: &str) {
        let mut seen = self.elements(host, key);
        if seen.is_empty() || self.rng.chance(0.5) {
            // Gossip sends deltas for large sets, and announces those that exceed a packet.
            let padding = " ".repeat([0, 0, 0, 700][self.rng.index(4)]);
            let element = format!("{key}{}{padding}", self.inserts.len());
            self.log(format!("n{host} inserts {}", element.trim()));
            let command = self.update(host, key, Operation::Insert(element.clone().into()));
            return self.inserts.push((command, element));
        }
        let operation = if self.rng.chance(0.7) {
            Operation::Clear
        } else {
            seen = vec![seen.swap_remove(self.rng.index(seen.len()))];
            Operation::Remove(seen[0].clone().into())
        };
        let names: Vec<&str> = seen.iter().map(|element| element.trim()).collect();
        self.log(format!("n{host} removes {names:?}"));
        let command = self.update(host, key, operation);
        self.removals.extend(seen.into_iter().map(|element| (command, element)));
    }

    fn matches_model(&self) -> Result<(), String> {
        let acknowledged = |writes: &[(CommandId, String)]| -> BTreeSet<String> {
            let succeeded = |command| self.world.reply_to(command).expect("a reply").is_ok();
            writes.iter().filter(|write| succeeded(write.0)).map(|write| write.1.clone()).collect()
        };
        let expected = &acknowledged(&self.inserts) - &acknowledged(&self.removals);
        let found = KEYS.iter().flat_map(|key| self.elements(0, key)).collect();
        match expected.symmetric_difference(&found).next() {
            None => Ok(()),
            Some(element) if found.contains(element) => Err(format!("{} is back", element.trim())),
            Some(element) => Err(format!("{} is lost", element.trim())),
        }
    }

    fn update(&mut self, host: usize, key: &str, operation: Operation) -> CommandId {
        let (keyspace, key) = ("kv".to_owned(), key.into());
        self.world.command(host, Command::Update { keyspace, key, kind: Kind::Set, operation })
    }

    fn elements(&self, host: usize, key: &str) -> Vec<String> {
        let set = self.world.entry(host, key).and_then(|entry| entry.merged);
        let elements = set.iter().flat_map(|set| set.elements());
        elements.map(|element| String::from_utf8_lossy(element).into_owned()).collect()
    }

    fn log(&self, step: String) {
        if self.print {
            println!("{:>7} ms  {step}", self.world.now().as_millis());
        }
    }
}
