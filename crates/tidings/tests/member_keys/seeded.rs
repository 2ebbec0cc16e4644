//! Members write their keys during random cuts, restarts and wrong clocks. Each reader must always
//! have a state that one run really had, and no earlier one than before.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tidings::member_keys::MemberKeyWatch;
use tidings::testing::Network;
use tidings::{Builder, Config, Node};
use tidings_proto::base::rng::Rng;
use tidings_sweep::{seeds, sized};
use tokio::task::JoinHandle;
use tokio::time::sleep;

const NAMES: [&str; 5] = ["a", "b", "c", "d", "e"];

/// Each key with the number of the write that has set it. No two writes have the same number.
type Keys = BTreeMap<Vec<u8>, u64>;

/// What the writers have done, by their own account.
#[derive(Default)]
struct History {
    /// For each write, the process that has made it.
    writers: Vec<usize>,
    /// For each process, a hash of its keys after each write.
    states: Vec<Vec<u64>>,
}

impl History {
    /// The first position from `earliest` on at which this process had exactly these keys.
    fn find(&self, process: usize, earliest: usize, keys: &Keys) -> Option<usize> {
        let hash = hash_of(keys);
        let later = self.states[process][earliest..].iter().position(|&state| state == hash)?;
        Some(earliest + later)
    }
}

struct Process {
    number: usize,
    node: Node,
    keys: Keys,
    reader: JoinHandle<()>,
    /// The keys of each name, as its watch has reported them.
    read: Arc<Mutex<BTreeMap<String, Keys>>>,
}

struct Scenario<'a> {
    network: &'a Network,
    builder: &'a dyn Fn(&str) -> Builder,
    rng: Rng,
    history: Arc<Mutex<History>>,
    processes: BTreeMap<&'static str, Process>,
}

fn hash_of(keys: &Keys) -> u64 {
    let mut hasher = DefaultHasher::new();
    keys.hash(&mut hasher);
    hasher.finish()
}

async fn check_reads(
    mut watch: MemberKeyWatch,
    history: Arc<Mutex<History>>,
    read: Arc<Mutex<BTreeMap<String, Keys>>>,
) {
    let mut positions = BTreeMap::<(usize, u64), usize>::new();
    while let Some(changes) = watch.next().await {
        let mut read = read.lock().unwrap();
        let mut runs = BTreeMap::new();
        for change in changes {
            runs.insert(change.member.name.clone(), change.member.run);
            let keys = read.entry(change.member.name.clone()).or_default();
            match change.value {
                Some(value) => keys.insert(change.key, u64::from_le_bytes(value.as_chunks().0[0])),
                None => keys.remove(&change.key),
            };
        }

        let history = history.lock().unwrap();
        for (name, run) in runs {
            let Some(&write) = read[&name].values().next() else { continue };
            let writer = history.writers[write as usize];
            let position = positions.entry((writer, run)).or_default();

            let found = history.find(writer, *position, &read[&name]);
            *position = found.unwrap_or_else(|| panic!("the keys of {name} are mixed or older"));
        }
    }
}

impl Scenario<'_> {
    async fn restart(&mut self, name: &'static str) {
        if let Some(process) = self.processes.remove(name) {
            self.network.crash(name);
            process.reader.await.expect("all reads were in order");
            if self.rng.chance(0.3) {
                self.network.erase_disk(name);
            }
        }

        let mut config = Config::lan();
        config.member_retention = Duration::from_secs([15, 3600][self.rng.index(2)]);
        let builder = (self.builder)(name).config(config).data_dir("data");
        let node = builder.join(NAMES.map(|seed| format!("{seed}:7946"))).start().await.unwrap();

        let read = Arc::default();
        let watch = node.member_keys().watch("");
        let reader = tokio::spawn(check_reads(watch, self.history.clone(), Arc::clone(&read)));

        let mut history = self.history.lock().unwrap();
        let number = history.states.len();
        history.states.push(Vec::new());
        self.processes.insert(name, Process { number, node, keys: Keys::new(), reader, read });
    }

    async fn write(&mut self, name: &str) {
        let process = self.processes.get_mut(name).unwrap();
        let key = format!("shard/{}", self.rng.below(100)).into_bytes();
        let number = self.history.lock().unwrap().writers.len() as u64;

        // From a part of one datagram to more than the sixteen that a change may have.
        let words = [1, 1, 1, 10, 10, 300, 3000][self.rng.index(7)];
        let value = self.rng.chance(0.8).then(|| number.to_le_bytes().repeat(words));
        match value {
            Some(_) => process.keys.insert(key.clone(), number),
            None => process.keys.remove(&key),
        };

        self.history.lock().unwrap().writers.push(process.number);
        self.history.lock().unwrap().states[process.number].push(hash_of(&process.keys));
        process.node.member_keys().write([(key, value)]).await.unwrap();
    }

    async fn step(&mut self) {
        let name = NAMES[self.rng.index(NAMES.len())];
        let other = NAMES[self.rng.index(NAMES.len())];
        match self.rng.below(8) {
            0 => self.network.partition([name, other]),
            1 if name != other => self.network.cut_link(name, other),
            2 => self.network.heal(),
            3 | 4 => self.restart(name).await,
            5 => self.network.set_clock_error(name, self.rng.below(120_000) as i64 - 60_000),
            _ => {}
        }

        for _ in 0..self.rng.below(12) {
            let writer = if self.rng.chance(0.7) { name } else { other };
            self.write(writer).await;
            sleep(Duration::from_millis(self.rng.below(20))).await;
        }
        sleep(Duration::from_millis([0, 50, 1000, 3000, 15_000][self.rng.index(5)])).await;
    }

    fn has_converged(&self) -> bool {
        self.processes.values().all(|reader| {
            let mut read = reader.read.lock().unwrap();
            let mut writers = self.processes.iter();
            writers.all(|(&name, writer)| *read.entry(name.into()).or_default() == writer.keys)
        })
    }
}

pub(crate) async fn run_scenario(seed: u64, network: &Network, builder: &dyn Fn(&str) -> Builder) {
    println!("to replay: SEEDS={seed}..{}", seed + 1);
    let mut rng = Rng::from_u64(seed);
    network.set_loss([0.0, 0.01, 0.1][rng.index(3)]);
    network.set_delay(Duration::from_millis(1)..=Duration::from_millis([2, 35][rng.index(2)]));

    let (history, processes) = Default::default();
    let mut scenario = Scenario { network, builder, rng, history, processes };
    for name in NAMES {
        scenario.restart(name).await;
    }
    for _ in 0..20 {
        scenario.step().await;
    }

    network.heal();
    for _ in 0..300 {
        if !scenario.has_converged() {
            sleep(Duration::from_secs(1)).await;
        }
    }
    assert!(scenario.has_converged(), "seed {seed}: some reader lacks the latest keys");

    for process in scenario.processes.into_values() {
        process.node.stop().await;
        process.reader.await.expect("all reads were in order");
    }
}

#[tokio::test(start_paused = true)]
async fn no_reader_sees_keys_out_of_order_or_those_of_two_runs_mixed() {
    for seed in seeds(sized(3, 12, 2000)) {
        let network = Network::seeded(seed);
        run_scenario(seed, &network, &|name| network.node(name)).await;
    }
}

#[test]
fn the_history_refuses_a_skipped_write_a_step_back_and_a_mix_of_two_runs() {
    let keys = |writes: &[u64]| Keys::from_iter(writes.iter().map(|&at| (vec![at as u8], at)));
    let first_run = vec![hash_of(&keys(&[0])), hash_of(&keys(&[0, 1]))];
    let second_run = vec![hash_of(&keys(&[2]))];
    let history = History { writers: vec![0, 0, 1], states: vec![first_run, second_run] };

    assert_eq!(history.find(0, 0, &keys(&[0, 1])), Some(1));
    assert_eq!(history.find(0, 0, &keys(&[1])), None);
    assert_eq!(history.find(0, 1, &keys(&[0])), None);
    assert_eq!(history.find(0, 0, &keys(&[0, 1, 2])), None);
}
