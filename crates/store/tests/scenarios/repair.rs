//! What hints, read repair and Merkle repair each contribute. `make results-store` writes the page.

use std::fmt::Write;

use tidings_store::Config;
use tidings_store::io::Operation;

use crate::clients::READ_ONE;
use crate::world::{World, ms};
use crate::{bytes, text};

#[derive(Clone, Copy, PartialEq)]
enum Outage {
    CutOff,
    HintsLost,
    Restart,
}

#[derive(Debug, Default)]
struct Figures {
    /// `None` if the owners still differ at the end.
    seconds: Option<f64>,
    /// At the return, after five seconds, and at the end.
    stale_copies: [usize; 3],
    stale_reads: usize,
    bytes: u64,
}

const SECONDS: usize = 60;

fn variants() -> [(&'static str, Config); 5] {
    let with = |hints, read_repair, merkle_repair| Config {
        hints,
        read_repair,
        merkle_repair,
        ..Config::default()
    };
    [
        ("all three", with(true, true, true)),
        ("no hints", with(false, true, true)),
        ("no read repair", with(true, false, true)),
        ("no Merkle repair", with(true, true, false)),
        ("none", with(false, false, false)),
    ]
}

/// Node 0 misses a write of every key. `reads` of each kind follow in every tenth of a second.
fn measure(seed: u64, config: Config, outage: Outage, keys: usize, reads: usize) -> Figures {
    let (mut world, new) = (World::cluster(seed, config, 5, 0), "n".repeat(100));
    let keys: Vec<_> = (0..keys).map(|number| format!("key{number}")).collect();
    keys.iter().for_each(|key| drop(world.set(1, key, &"o".repeat(100)).unwrap()));
    world.run(ms(100));
    if outage == Outage::Restart {
        world.crash(0);
    } else {
        world.isolate(&[0]);
    }
    for (number, key) in keys.iter().enumerate() {
        world.set(1 + number % 4, key, &new).unwrap();
    }
    world.run(ms(5000));
    for node in (1..5).filter(|_| outage == Outage::HintsLost) {
        world.crash(node);
        world.start(node);
    }
    let pause = ms(5000) + world.upto(ms(30_000));
    world.run(pause);
    world.start(0);
    world.reconnect();
    let mut stale: Vec<_> =
        keys.iter().filter(|it| world.owners(it.as_bytes()).contains(&0)).collect();
    let (start, sent, mut figures) = (world.now, world.bytes_sent, Figures::default());
    figures.stale_copies[0] = stale.len();
    for tenth in 1..=10 * SECONDS {
        for _ in 0..reads {
            let [first, second] = [(); 2].map(|()| &keys[world.rng.index(keys.len())]);
            let node = world.rng.index(5);
            let entry = world.request(node, first, Operation::Get, READ_ONE).unwrap().entry;
            figures.stale_reads += usize::from(entry.map(|it| it.value) != text(&new));
            assert_eq!(world.get(node, second), Ok(text(&new)));
        }
        world.run((start + ms(100 * tenth as u64)).since(world.now));
        stale.retain(|key| {
            world.store(0).record(&bytes(key)).unwrap().unwrap().value() != text(&new)
        });
        figures.stale_copies[if tenth <= 50 { 1 } else { 2 }] = stale.len();
        figures.seconds = figures.seconds.or(stale.is_empty().then_some(tenth as f64 / 10.0));
    }
    Figures { bytes: world.bytes_sent - sent, ..figures }
}

#[test]
fn each_kind_of_repair_contributes() {
    let run = |variant: usize, outage| measure(1, variants()[variant].1.clone(), outage, 400, 1);
    let (all, no_hints) = (run(0, Outage::CutOff), run(1, Outage::CutOff));
    assert!(all.seconds.unwrap() < 2.0 && no_hints.seconds > all.seconds, "{all:?} {no_hints:?}");
    let [all, no_merkle, none] = [0, 3, 4].map(|variant| run(variant, Outage::HintsLost));
    assert!(all.seconds.is_some() && no_merkle.seconds.is_none());
    assert!(no_merkle.stale_copies[2] < none.stale_copies[2]);
    assert_eq!(none.stale_copies[2], none.stale_copies[0]);
}

#[test]
#[ignore = "writes tests/results/store-repair.md"]
fn write_the_page() {
    let mut page = INTRODUCTION.replace("VERSION", env!("CARGO_PKG_VERSION"));
    for (outage, title) in [
        (Outage::CutOff, "The owner was cut off"),
        (
            Outage::HintsLost,
            "The owner was cut off, and the others restarted, which loses their hints",
        ),
        (Outage::Restart, "The owner was stopped, and starts again"),
    ] {
        write!(page, "\n## {title}\n\n{HEAD}").unwrap();
        for (name, config) in variants() {
            let runs = [1, 2, 3, 4, 5].map(|seed| measure(seed, config.clone(), outage, 2000, 5));
            let mean = |of: &dyn Fn(&Figures) -> f64| runs.iter().map(of).sum::<f64>() / 5.0;
            let seconds = match runs.iter().map(|it| it.seconds).sum::<Option<f64>>() {
                Some(sum) => format!("{:.1} s", sum / 5.0),
                None => format!("over {SECONDS} s"),
            };
            let [first, soon, last] = [0, 1, 2].map(|at| mean(&|it| it.stale_copies[at] as f64));
            let (reads, kb) =
                (mean(&|it| it.stale_reads as f64), mean(&|it| it.bytes as f64 / 1e3));
            writeln!(
                page,
                "| {name} | {seconds} | {first:.0} | {soon:.0} | {last:.0} | {reads:.0} | {kb:.0} |"
            )
            .unwrap();
        }
    }
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/results/store-repair.md");
    std::fs::write(path, page).unwrap();
}

const INTRODUCTION: &str = "# What each kind of repair contributes

Written by `make results-store`, with Tidings VERSION, from simulated stores in virtual time, so the hardware does not matter. Each figure is the mean
of five seeds. [The store's rules](../../design/store.md#repair) describe the three kinds of repair.

Five members with default settings hold 2,000 keys with values of 100 bytes, in three copies. A packet takes up to 2 ms, and a commit
up to 3 ms. One member misses a write of every key, and then returns. For the next 60 s, random members get 50 reads a second at R = 1
and 50 strict ones, for random keys. No strict read is stale in any run. Only strict reads cause read repair, because a read at R = 1
sees one copy. The bytes are those of all packets of the store in the 60 s, including the reads.
";

const HEAD: &str = "\
| repair | owners equal after | stale copies at first | after 5 s | after 60 s | stale reads of 3,000 at R = 1 | kB sent |
|---|--:|--:|--:|--:|--:|--:|
";
