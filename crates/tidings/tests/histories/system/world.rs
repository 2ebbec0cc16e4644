//! The cluster of one history, and the record of its requests and faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidings::config::SplitPolicy;
use tidings::signatures::Signatures;
use tidings::testing::Snapshot;
use tidings::{Builder, Config};
use tidings_proto::base::rng::Rng;
use tidings_store::record::Stamp;
use tidings_store::ring::Ring;

use super::certificates::Credentials;
use super::clients::Request;
use super::copies::Blow;
use super::linear::Ledger;
use super::rounds::Plot;
use super::strong::Round;
use crate::cluster::{Cluster, NAMES, Planted};
use crate::faults::Stage;

pub(super) struct World {
    pub(super) cluster: Arc<Cluster>,
    pub(super) stage: Arc<Stage>,
    pub(super) credentials: Arc<Credentials>,
    /// One expiry of certificates waits for the other.
    pub(super) expiry: tokio::sync::Mutex<()>,
    /// A planted fault: the programs own without asking their nodes.
    pub(super) all_sides_own: bool,
    record: Mutex<Record>,
}

/// Times are those of [`Cluster::tick`].
#[derive(Default)]
pub(super) struct Record {
    /// The keys of the store that clients have chosen so far.
    pub(super) keys: Vec<String>,
    pub(super) requests: Vec<Request>,
    /// The last value that a client has chosen. Each is written once.
    pub(super) value: u64,
    /// The latest timestamp that each value has had on any disk.
    pub(super) stamps: BTreeMap<u64, Stamp>,
    /// For each key, the timestamps of the tombstones that any disk has removed.
    pub(super) collected: BTreeMap<String, BTreeSet<Stamp>>,
    pub(super) ledger: Ledger,
    /// The first group of the ledger after each round, and when that round ended.
    pub(super) mended: Vec<(usize, i64)>,
    pub(super) blows: Vec<Blow>,
    pub(super) clocks: Vec<WrongClock>,
    /// What has happened to the log, for each round so far.
    pub(super) rounds: Vec<Round>,
    /// Of all machines, at each of some moments.
    pub(super) snapshots: Vec<Vec<Snapshot>>,
    /// The last result of `World::latest_ring`.
    pub(super) ring: Option<Arc<Ring>>,
    /// Of the log, from before the first fault.
    pub(super) backup: Vec<u8>,
    /// Whether the members of the store take each start for a restore.
    pub(super) assumes_restores: bool,
    /// The keys whose conflict the store reports, from when the owners agree to the end of the round.
    pub(super) conflicts: Option<BTreeSet<usize>>,
    pub(super) dismisses_clients: bool,
    /// The first nodes on different sides that have both owned.
    pub(super) two_owners: Option<String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct WrongClock {
    pub(super) machine: usize,
    pub(super) ahead_ms: i64,
    pub(super) from: i64,
    pub(super) until: i64,
}

const MODES: [(Signatures, &str); 3] = [
    (Signatures::Off, "signatures off"),
    (Signatures::Warn, "signatures warn"),
    (Signatures::Require, "signatures required"),
];

impl World {
    /// One plain node, and four or five that can vote and keep keys.
    pub(super) async fn start(seed: u64, Plot { planted, all_sides_own, .. }: Plot) -> Arc<World> {
        let mut rng = Rng::from_u64(seed);
        let machines = if rng.chance(0.3) { 6 } else { 5 };
        let (mode, label) = MODES[seed as usize % MODES.len()];
        let credentials = Arc::new(Credentials::new(mode, &mut rng));
        let (files, mut gossip) = (credentials.clone(), Config::lan());
        gossip.split_policy =
            if all_sides_own { SplitPolicy::None } else { SplitPolicy::KeepMajority };
        let assumes_restores = Rng::from_u64(!seed).chance(0.5);
        let describe = move |machine: usize, node: Builder| {
            let node = if machine > 0 { node.store() } else { node };
            let node = if assumes_restores { node.store_assume_restored() } else { node };
            let node = node.tune_store(move |config| {
                config.upkeep = UPKEEP;
                config.gathering = Duration::ZERO;
                config.fault = planted;
            });
            files.equip(machine, node.config(gossip.clone()))
        };
        let cluster = Cluster::new(rng, machines, Planted::Nothing, Box::new(describe)).await;
        cluster.count(label, 1);
        cluster.count("seeds that assume restores", assumes_restores.into());

        let mut record = Record { assumes_restores, ..Record::default() };
        record.ledger.has_scripts = seed >= FIRST_WITH_SCRIPTS;
        Arc::new(World {
            all_sides_own,
            stage: Stage::new(&cluster),
            cluster,
            credentials,
            expiry: Default::default(),
            record: Mutex::new(record),
        })
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        self.record.lock().unwrap()
    }

    /// The remaining machines that can vote and keep keys.
    pub(super) fn servers(&self) -> Vec<usize> {
        self.cluster.remaining().into_iter().filter(|&machine| machine > 0).collect()
    }

    /// So many of the servers, or all, in the order of their names.
    pub(super) fn some_servers(&self, count: usize, rng: &mut Rng) -> Vec<usize> {
        let mut servers = self.servers();
        rng.shuffle(&mut servers);
        servers.truncate(count);
        servers.sort_unstable();
        servers
    }
}

impl Record {
    pub(super) fn round(&mut self) -> &mut Round {
        self.rounds.last_mut().expect("a round has begun")
    }
}

pub(super) fn names(machines: &[usize]) -> Vec<String> {
    machines.iter().map(|&machine| NAMES[machine].to_owned()).collect()
}

/// The wall clock at the beginning of a history.
pub(super) const FIRST_WALL_MS: i64 = 1_893_456_000_000;
/// Short, so that tombstones are collected between the faults.
const UPKEEP: Duration = Duration::from_millis(1200);

/// From this seed on, clients also send the commands of scripts.
pub(super) const FIRST_WITH_SCRIPTS: u64 = 10_000;
