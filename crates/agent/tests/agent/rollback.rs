//! Rolls the directories of real agents back in place while other members are down, between kills,
//! partitions and changes of address. Every write that some disk held just after each rollback
//! survives unless a later one replaced it, counters have all such increments, and no deleted key
//! returns.
//!
//! `SEED=n` draws other faults. `SOAK=1` goes on for 15 minutes, with new faults each time.

mod ledger;

use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use rustix::process::{Pid, WaitOptions, waitpid};
use tidings_sweep::{sized, soak};

use self::ledger::{Held, Ledger, State, Write};
use crate::history::clock;
use crate::network::{in_a_network, rules};
use crate::support::{Agent, Dice, PATIENCE, random_seed, run, say, tidings};

const AGENTS: usize = 4;
const INCREMENTS_PER_COUNTER: usize = 60;
/// Short, so that deletes are garbage-collected between the faults.
const GC_INTERVAL: &str = "1s";

#[test]
fn what_any_disk_holds_after_a_rollback_survives_and_nothing_deleted_returns() {
    in_a_network(|| {
        let soak = soak();
        let seed = std::env::var("SEED").map(|text| text.parse().expect("SEED is a number"));
        let seed = seed.unwrap_or(if soak { random_seed() } else { 1 });
        let home = tempfile::Builder::new().prefix("tidings-rollback-").tempdir().unwrap().keep();
        say(&format!("rollback: SEED={seed}; logs and directories: {}", home.display()));
        let (mut cluster, began) = (Cluster::new(&home, seed), Instant::now());
        cluster.heal_and_check();
        loop {
            cluster.roll_back_unnoticed();
            cluster.heal_and_check();
            (0..sized(3, 12, 12)).for_each(|_| cluster.random_fault());
            cluster.heal_and_check();
            if !soak || began.elapsed() > Duration::from_secs(15 * 60) {
                break;
            }
        }
        say(&format!("rollback: {} writes, {} rollbacks", cluster.acknowledged, cluster.rollbacks));
        assert!(cluster.acknowledged > 0);
        drop(cluster);
        fs::remove_dir_all(&home).unwrap();
    });
}

/// One of the agents, through all its lives.
#[derive(Default)]
struct Seat {
    agent: Option<Agent>,
    moves: usize,
    held: Held,
    /// What the saved image of its directory holds.
    image: Option<Held>,
}

struct Cluster {
    home: PathBuf,
    dice: Dice,
    seats: [Seat; AGENTS],
    ledger: Ledger,
    acknowledged: usize,
    increments: usize,
    rollbacks: usize,
}

impl Cluster {
    fn new(home: &Path, seed: u64) -> Cluster {
        let (home, dice, (seats, ledger)) = (home.to_owned(), Dice::new(seed), Default::default());
        Cluster { home, dice, seats, ledger, acknowledged: 0, increments: 0, rollbacks: 0 }
    }

    /// Only one member has the latest writes of an agent. It is down while that agent goes back to
    /// its image and writes again.
    fn roll_back_unnoticed(&mut self) {
        let victim = self.dice.below(AGENTS);
        let witness = (victim + 1 + self.dice.below(AGENTS - 1)) % AGENTS;
        let others = || (0..AGENTS).filter(move |at| ![victim, witness].contains(at));
        self.write(victim, 10);
        self.save_image(victim);
        others().for_each(|at| self.kill(at));
        self.write(victim, 20);
        sleep(self.dice.millis(1000, 2000));
        self.kill(witness);
        self.roll_back(victim);
        others().chain([victim]).for_each(|at| self.start(at));
        self.seats[victim].agent.as_ref().unwrap().wait_until_ready();
        self.write(victim, 30);
        sleep(self.dice.millis(0, 4000));
    }

    fn random_fault(&mut self) {
        let at = self.dice.below(AGENTS);
        match self.dice.below(8) {
            0 => self.kill(at),
            1 | 2 => self.start(at),
            3 => {
                let side = self.dice.below(1 << AGENTS);
                self.partition(side);
            }
            4 => {
                self.kill(at);
                self.seats[at].moves += 1;
                self.start(at);
            }
            5 | 6 if self.seats[at].image.is_some() => {
                self.roll_back(at);
                self.start(at);
            }
            _ => self.save_image(at),
        }
        (0..AGENTS).for_each(|at| self.write(at, 4));
        sleep(self.dice.millis(0, 1000));
    }

    fn write(&mut self, at: usize, count: usize) {
        // The faults of a seed do not depend on which agents are ready.
        let mut dice = Dice::new(self.dice.roll());
        let ready = self.seats[at].agent.as_ref().filter(|it| it.get("/readyz").status == 200);
        let Some(agent) = ready else { return };
        for _ in 0..count {
            let write = [Write::Put, Write::Put, Write::Delete, Write::Add][dice.below(4)];
            // The range of keys moves on, so that later writes do not hide a loss.
            let key = match write {
                Write::Add => format!("sum{}", self.increments / INCREMENTS_PER_COUNTER),
                _ => format!("key{}", self.acknowledged / 4 + dice.below(40)),
            };
            self.increments += usize::from(write == Write::Add);
            let number =
                self.ledger.add(&key, write, format!("n{at} {}", clock(SystemTime::now())));
            let (method, body) = match write {
                Write::Put => ("PUT", number.to_string()),
                Write::Delete => ("DELETE", String::new()),
                Write::Add => ("PATCH", format!(r#"{{"do":"add","with":{}}}"#, 1_u64 << number)),
            };
            let answer =
                agent.request(method, &format!("/v1/tidings/kv/kv/{key}"), body.as_bytes());
            self.note(&format!("n{at} {method} {key} #{number}: {}", answer.text()));
            assert!(matches!(answer.status, 200 | 503), "{method} {key}: {}", answer.text());
            if answer.status == 200 {
                self.acknowledged += 1;
                self.seats[at].held.add(&key, write, number);
            }
            sleep(Duration::from_millis(2)); // the next write has a later timestamp
        }
    }

    fn start(&mut self, at: usize) {
        if self.seats[at].agent.is_some() {
            return;
        }
        let address =
            |at: usize| format!("127.{}.0.{}:7946", 11 + at, 1 + self.seats[at].moves % 250);
        self.note(&format!("n{at} starts at {}", address(at)));
        let mut flags = vec!["--bind".to_owned(), address(at)];
        flags.extend((0..AGENTS).map(|seed| format!("--join={}", address(seed))));
        flags.push(format!("--data-dir={}", self.path(at, "data").display()));
        flags.push(format!("--die-with-parent={}", std::process::id()));
        let mut command = tidings();
        command.env("TIDINGS_GOSSIP_GC_INTERVAL", GC_INTERVAL);
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        self.seats[at].agent = Some(Agent::start_by(command, &format!("n{at}"), &flags));
    }

    fn kill(&mut self, at: usize) {
        if let Some(mut agent) = self.seats[at].agent.take() {
            self.note(&format!("n{at} is killed"));
            agent.kill();
            append(&self.path(at, "log"), &agent.log());
        }
    }

    /// Separates the agents whose bit is set from the others.
    fn partition(&self, side: usize) {
        self.note(&format!("partition {side:04b}"));
        let pairs = (0..AGENTS).flat_map(|a| (0..AGENTS).map(move |b| (a, b)));
        let cut: Vec<String> = pairs
            .filter(|(a, b)| (side >> a ^ side >> b) & 1 == 1)
            .map(|(a, b)| {
                format!("ip saddr 127.{}.0.0/16 ip daddr 127.{}.0.0/16 drop", 11 + a, 11 + b)
            })
            .collect();
        rules(&cut.iter().map(String::as_str).collect::<Vec<_>>());
    }

    fn save_image(&mut self, at: usize) {
        self.note(&format!("n{at} saves an image"));
        self.inspect(at, "image");
        self.seats[at].image = Some(self.seats[at].held.clone());
    }

    fn roll_back(&mut self, at: usize) {
        self.kill(at);
        self.note(&format!("n{at} is rolled back"));
        overwrite(&self.path(at, "image"), &self.path(at, "data"));
        self.seats[at].held = self.seats[at].image.clone().expect("an image");
        self.rollbacks += 1;
        (0..AGENTS).for_each(|at| self.inspect(at, "copy"));
    }

    /// Copies a directory as a snapshot of its disk would, and learns what it holds.
    fn inspect(&mut self, at: usize, name: &str) {
        let (agent, copy) = (&self.seats[at].agent, self.path(at, name));
        if let Some(agent) = agent {
            agent.signal("STOP");
            waitpid(Some(Pid::from_child(&agent.process)), WaitOptions::UNTRACED).unwrap();
        }
        overwrite(&self.path(at, "data"), &copy);
        agent.iter().for_each(|agent| agent.signal("CONT"));
        let saved = run(&["kv", "backup", "-", "--data-dir", copy.to_str().unwrap()]);
        assert!(saved.status.success(), "{}", String::from_utf8_lossy(&saved.stderr));
        self.seats[at].held.observe(&State::of(&saved.stdout), &self.ledger);
    }

    fn heal_and_check(&mut self) {
        self.partition(0);
        (0..AGENTS).for_each(|at| self.start(at));
        let deadline = Instant::now() + 3 * PATIENCE;
        let state = loop {
            match self.common_state() {
                Ok(state) => break state,
                Err(why) => assert!(Instant::now() < deadline, "the agents never agree: {why}"),
            }
            sleep(Duration::from_millis(200));
        };
        self.note("all agree");
        for at in 0..AGENTS {
            let found = self.ledger.violations(&self.seats[at].held, &state);
            assert!(found.is_empty(), "by what the disk of n{at} held:\n{}", found.join("\n"));
            self.inspect(at, "copy");
        }
    }

    fn common_state(&self) -> Result<State, String> {
        let agents = || self.seats.iter().flat_map(|seat| &seat.agent);
        let fingerprints = |it: &Agent| it.get("/v1/tidings/status").json()["fingerprints"].take();
        let fingerprints: Vec<_> = agents().map(fingerprints).collect();
        if fingerprints.iter().any(|other| *other != fingerprints[0]) {
            let members: Vec<_> = agents().map(Agent::statuses).collect();
            return Err(format!("{fingerprints:?}, {members:?}"));
        }
        let saved: Vec<_> = agents().map(|agent| agent.get("/v1/tidings/snapshot")).collect();
        match saved.iter().position(|it| it.status != 200 || it.body != saved[0].body) {
            Some(at) => {
                Err(format!("n{at} has other data, or is not synced: {}", saved[at].status))
            }
            None => Ok(State::of(&saved[0].body)),
        }
    }

    fn path(&self, at: usize, name: &str) -> PathBuf {
        self.home.join(format!("n{at}.{name}"))
    }

    fn note(&self, text: &str) {
        append(&self.home.join("history"), &format!("{} {text}", clock(SystemTime::now())));
    }
}

/// Saves the logs, also after a failure.
impl Drop for Cluster {
    fn drop(&mut self) {
        (0..AGENTS).for_each(|at| self.kill(at));
    }
}

fn append(file: &Path, text: &str) {
    writeln!(File::options().create(true).append(true).open(file).unwrap(), "{text}").unwrap();
}

/// Existing files keep their inodes, so nothing shows that they were replaced.
fn overwrite(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in fs::read_dir(from).unwrap().map(Result::unwrap) {
        fs::copy(file.path(), to.join(file.file_name())).unwrap();
    }
}
