//! Traces that a refactoring must not change.
//!
//! `golden.txt` contains the trace hashes of random scenarios and of some eventful runs. A trace
//! hash covers every input and output of every node, so a pure refactoring changes none of them.
//! After a change of behaviour, `REWRITE=1 cargo test -p tidings-sim --test sim golden` writes the new
//! hashes.

use std::collections::BTreeMap;
use std::path::Path;

use tidings_sim::setup::mixed_workload;
use tidings_sim::swarm::{Workload, run};
use tidings_sim::trace::Text;
use tidings_sim::work::Work;

/// A line of the file: the kind of run, and its seed.
#[derive(Clone, Copy)]
enum Run {
    Random { workload: Workload, seed: u64 },
    Eventful { seed: u64 },
}

impl Run {
    fn name(self) -> String {
        match self {
            Run::Random { workload, seed } => format!("{workload} seed {seed}"),
            Run::Eventful { seed } => format!("eventful seed {seed}"),
        }
    }

    fn trace_hash(self) -> u128 {
        match self {
            Run::Random { workload, seed } => match run(workload, seed, Text::Off) {
                Ok(passed) => passed.trace,
                Err(broken) => panic!("{broken}"),
            },
            Run::Eventful { seed } => mixed_workload(seed).trace_hash(),
        }
    }
}

#[test]
fn every_trace_is_the_one_on_file() {
    let seeds = [(Workload::Network, 30), (Workload::Restarts, 20), (Workload::Overload, 2)];
    let random = seeds
        .into_iter()
        .flat_map(|(workload, seeds)| (0..seeds).map(move |seed| Run::Random { workload, seed }));
    let runs: Vec<Run> = random.chain((1..=5).map(|seed| Run::Eventful { seed })).collect();
    let hashes = Work::quiet(0).map("traces", &runs, |run| run.trace_hash());
    let lines = runs.iter().zip(hashes).map(|(run, hash)| {
        let hash = hash.expect("nothing stops the work");
        format!("{}: {hash:032x}\n", run.name())
    });
    let actual: String = lines.collect();

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden.txt");
    if std::env::var_os("REWRITE").is_some() {
        std::fs::write(&path, &actual).expect("the file can be written");
        return;
    }
    let expected = std::fs::read_to_string(&path).expect("a readable file");
    let known: BTreeMap<&str, &str> =
        expected.lines().filter_map(|line| line.split_once(": ")).collect();
    let changed: Vec<&str> = actual
        .lines()
        .filter_map(|line| line.split_once(": "))
        .filter(|(name, hash)| known.get(name) != Some(hash))
        .map(|(name, _)| name)
        .collect();
    assert!(
        actual == expected,
        "{} of {} traces changed: {changed:?}. A refactoring must not change any; after a change \
         of behaviour, REWRITE=1 writes the new hashes",
        changed.len(),
        runs.len()
    );
}
