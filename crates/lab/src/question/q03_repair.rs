//! Question 3: dissemination and anti-entropy, each with the other turned off.

use tidings_proto::Config;
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, secs, spread};
use super::{Question, row, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 3, run };

const NODES: usize = 40;
const AWAY: usize = 7;
const KEYS: usize = 20;

fn run(work: &Work<'_>) -> Table {
    let lan = Config::lan();
    let cases = [
        ("both", lan.clone(), Tolerance::AtMost(1.0), Tolerance::AtMost(0.0)),
        (
            "dissemination alone",
            Config { anti_entropy: false, ..lan.clone() },
            Tolerance::AtMost(1.0),
            Tolerance::AtLeast(KEYS as f64),
        ),
        (
            "anti-entropy alone",
            Config { gossip: false, ..lan },
            Tolerance::AtMost(15.0),
            Tolerance::AtMost(0.0),
        ),
    ];
    let measured = work.map("question 3", &cases, |(_, config, ..)| measure(work.seed, config));
    let mut rows = Vec::new();
    for ((name, _, speed, lacks), found) in cases.iter().zip(measured) {
        let Some((seconds, lacking)) = found else { continue };
        rows.push(row(
            format!("{name}: seconds until all {NODES} members have a new key"),
            seconds,
            *speed,
        ));
        let what = format!("{name}: keys missing on a member that was away, of {KEYS}");
        rows.push(row(what, lacking, *lacks));
    }
    table(
        "Dissemination and anti-entropy compared",
        &["The core with one of the two mechanisms turned off. One member of 40 is cut off for 4 \
           s, while 20 keys are written elsewhere, and is checked 20 s after its return. This is \
           too short for a failure verdict, so only the fingerprints show the difference."],
        rows,
    )
}

fn measure(seed: u64, config: &Config) -> (f64, f64) {
    let mut world = idle_cluster(seed, WorldConfig::default(), NODES, config);
    let took = spread(&mut world, 0, "fresh", secs(30));
    world.split_off([AWAY]);
    for i in 0..KEYS {
        world.set(1 + i % 5, format!("k{i}"), "v");
    }
    world.run_for(secs(4));
    world.net.heal();
    world.run_for(secs(20));
    let lacks = (0..KEYS).filter(|i| world.get(AWAY, format!("k{i}")).is_none()).count();
    (took[NODES - 1], lacks as f64)
}
