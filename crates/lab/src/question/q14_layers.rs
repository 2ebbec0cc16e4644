//! Question 14: how Cassandra, Consul and others use gossip, and whether detection and membership
//! can be configured separately.

use std::collections::BTreeMap;

use tidings_proto::{Config, NodeId, Time};
use tidings_sim::network::{Conditions, Latency};
use tidings_sim::work::Work;
use tidings_sim::world::WorldConfig;

use super::cluster::{idle_cluster, ms, secs};
use super::{Question, exactly, row, table};
use crate::report::table::{Table, Tolerance};

pub(super) const QUESTION: Question = Question { number: 14, run };

const NODES: usize = 40;
const VICTIM: usize = 11;

fn run(work: &Work<'_>) -> Table {
    let lan = Config::lan();
    let cases = [
        lan.clone(),
        Config { seed_every: 3, member_retention: secs(600), recontacts: 9, ..lan.clone() },
        Config { pause_tolerated: secs(2), ..lan.clone() },
        Config { probe_period: secs(2), ..lan },
    ];
    let found = work.map("question 14", &cases, |config| detect(work.seed, config));
    let found: Vec<Detected> = found.into_iter().flatten().collect();
    let mut rows = Vec::new();
    if let [first, membership, pause, probe] = &found[..] {
        let figures = first.figures().len() as f64;
        rows = vec![
            row(
                "measurements of the detector that were compared",
                figures,
                Tolerance::AtLeast(NODES as f64),
            ),
            row("changed by membership's settings", first.changed(membership), exactly(0.0)),
            row(
                "changed by the tolerated pause",
                first.changed(pause),
                Tolerance::AtLeast(NODES as f64 / 2.0),
            ),
            row(
                "changed by the probe period",
                first.changed(probe),
                Tolerance::AtLeast(NODES as f64 / 2.0),
            ),
        ];
    }
    table("Detection is independent of membership settings", NOTES, rows)
}

const NOTES: &[&str] = &[
    "The core with 40 members, of which one falls silent. Compared are the probes, acks, \
     suspicions and accusations of every member, and the times of the verdicts. Different \
     membership settings: seeds every 3 rounds instead of 10, garbage collection after 600 s \
     instead of 72 h, 9 recontacts per period instead of 3.",
    "Some systems are wrongly said to gossip. etcd uses only Raft. In Kubernetes, kubelets write \
     leases to the API server. Dynamo of 2007 gossips membership, but DynamoDB does not. Cassandra \
     gossips only the version of its schema, not the schema.",
];

/// What the detectors of all members did.
struct Detected {
    /// By member: probes, acks, suspicions, accusations.
    counters: Vec<[u64; 4]>,
    verdicts: BTreeMap<(usize, NodeId), Time>,
}

impl Detected {
    fn figures(&self) -> Vec<u64> {
        let verdicts = self.verdicts.values().map(|at| at.0);
        self.counters.iter().flatten().copied().chain(verdicts).collect()
    }

    fn changed(&self, other: &Detected) -> f64 {
        let (mine, theirs) = (self.figures(), other.figures());
        let differ = mine.iter().zip(&theirs).filter(|(a, b)| a != b).count();
        (differ + mine.len().abs_diff(theirs.len())) as f64
    }
}

fn detect(seed: u64, config: &Config) -> Detected {
    // Constant latency, so that one more packet does not change the delays of all others.
    let conditions = Conditions { latency: Latency::Constant(ms(1)), ..Conditions::lan() };
    let weather = WorldConfig { conditions, ..WorldConfig::default() };
    let mut world = idle_cluster(seed, weather, NODES, config);
    world.split_off([VICTIM]);
    // Stops at the verdict, because later events belong to membership.
    world.run_for(secs(12));
    let counters = world.up().filter(|&h| h != VICTIM).map(|h| {
        let s = world.node(h).stats();
        // Contacts to failed members belong to membership.
        [s.probes_sent - s.recontacts, s.probes_acked, s.suspicions, s.accusations_sent]
    });
    let verdicts = world.seen().first_failed.iter().filter(|((o, _), _)| *o != VICTIM);
    Detected { counters: counters.collect(), verdicts: verdicts.map(|(k, t)| (*k, *t)).collect() }
}
