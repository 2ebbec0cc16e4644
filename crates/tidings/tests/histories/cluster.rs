//! The nodes of one history on the test network, and the record of what happens to them.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tidings::testing::Network;
use tidings::{Builder, Node};
use tidings_consensus::Consensus;
use tidings_consensus::model::Voter;
use tidings_consensus::raft::{Location, MemoryDisk};
use tidings_proto::base::rng::Rng;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::history::History;
use crate::model::Event;

/// The first machine is a plain node, and the others can be voters.
pub(crate) const NAMES: [&str; 6] = ["plain", "a", "b", "c", "d", "e"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Planted {
    Nothing,
    StaleReads,
    MissingFlush,
}

/// Adds to the settings of the node on a machine.
pub(crate) type Describe = Box<dyn Fn(usize, Builder) -> Builder + Send + Sync>;

pub(crate) struct Cluster {
    pub(crate) network: Network,
    describe: Describe,
    planted: Planted,
    snapshot_entries: u64,
    disks: Arc<Mutex<Vec<MemoryDisk>>>,
    began: Instant,
    /// Makes all waiting clients send a request now.
    hurry: Notify,
    state: Mutex<State>,
}

struct State {
    rng: Rng,
    nodes: Vec<Option<Node>>,
    history: History,
    clock: i64,
    /// The terms in which a leader was seen.
    led: BTreeSet<u64>,
    /// All that were ever seen as voters.
    voters: BTreeSet<Voter>,
    /// The machines that never start again.
    lost: BTreeSet<usize>,
    is_over: bool,
}

impl Cluster {
    /// Three voters and a spare, or sometimes five voters.
    pub(crate) async fn found(seed: u64, planted: Planted) -> Arc<Cluster> {
        let mut rng = Rng::from_u64(seed);
        let (machines, voters) = if rng.chance(0.2) { (6, 5) } else { (5, 3) };
        let cluster = Cluster::new(rng, machines, planted, Box::new(|_, node| node)).await;
        let voters = NAMES[1..=voters].iter().map(|name| name.to_string()).collect();
        cluster.consensus(0).unwrap().init(voters, false).await.unwrap();
        // Only now, because a cluster that forgets its founding gives no answers to check.
        if planted == Planted::MissingFlush {
            sleep(Duration::from_millis(100)).await;
            cluster.disks.lock().unwrap().iter().for_each(MemoryDisk::skip_flushes);
        }
        cluster
    }

    /// Nodes that have met, and have no log yet.
    pub(crate) async fn new(
        mut rng: Rng,
        machines: usize,
        planted: Planted,
        describe: Describe,
    ) -> Arc<Cluster> {
        let cluster = Cluster {
            network: Network::seeded(rng.u64()),
            describe,
            planted,
            snapshot_entries: 3 + rng.below(16),
            disks: Arc::default(),
            began: Instant::now(),
            hurry: Notify::new(),
            state: Mutex::new(State {
                rng,
                nodes: vec![None; machines],
                history: History::default(),
                clock: 0,
                led: BTreeSet::new(),
                voters: BTreeSet::new(),
                lost: BTreeSet::new(),
                is_over: false,
            }),
        };
        for machine in 0..machines {
            cluster.start(machine).await;
        }
        sleep(Duration::from_millis(300)).await;
        Arc::new(cluster)
    }

    pub(crate) async fn start(&self, machine: usize) {
        let mut node = self.network.node(NAMES[machine]).data_dir("data").strong("/");
        if machine > 0 {
            node = node.voter();
        }
        let (planted, snapshot_entries) = (self.planted, self.snapshot_entries);
        let disks = self.disks.clone();
        let node = node.tune_consensus(move |settings| {
            settings.snapshot_entries = snapshot_entries;
            settings.replace_after = Duration::from_secs(1);
            settings.replace_left_after = Duration::from_secs(1);
            settings.stale_reads = planted == Planted::StaleReads;
            if let Some(Location::Memory(disk)) = &settings.voter {
                disks.lock().unwrap().push(disk.clone());
            }
        });
        let node = (self.describe)(machine, node);
        // A node that has no data needs another one to join.
        while !self.is_lost(machine) {
            match node.clone().start().await {
                Ok(node) => return self.state().nodes[machine] = Some(node),
                Err(error) => self.trace(&format!("{} does not start: {error}", NAMES[machine])),
            }
            sleep(Duration::from_millis(500)).await;
        }
    }

    /// Takes a node out of use. The caller ends it.
    pub(crate) fn remove(&self, machine: usize) -> Option<Node> {
        let node = self.state().nodes[machine].take()?;
        let installed = node.consensus().counters().voter.map_or(0, |it| it.snapshots_installed);
        self.count("snapshots installed", installed);
        Some(node)
    }

    pub(crate) fn end(&self) -> History {
        self.voters();
        for (machine, name) in NAMES.iter().enumerate().take(self.size()) {
            let _node = self.remove(machine);
            self.network.crash(name);
        }
        let (led, voters) = {
            let state = self.state();
            (state.led.len(), state.voters.clone())
        };
        let names: BTreeSet<_> = voters.iter().map(|voter| &voter.name).collect();
        self.count("virtual milliseconds", self.began.elapsed().as_millis() as u64);
        self.count("elections", led.saturating_sub(1) as u64);
        self.count("voters replaced", (voters.len() - names.len()) as u64);
        std::mem::take(&mut self.state().history)
    }

    pub(crate) fn size(&self) -> usize {
        self.state().nodes.len()
    }

    pub(crate) fn machine(&self, name: &str) -> usize {
        NAMES.iter().position(|it| *it == name).unwrap()
    }

    /// `None` while no node runs on the machine.
    pub(crate) fn consensus(&self, machine: usize) -> Option<Consensus> {
        Some(self.state().nodes[machine].as_ref()?.consensus().clone())
    }

    pub(crate) fn node(&self, machine: usize) -> Option<Node> {
        self.state().nodes[machine].clone()
    }

    pub(crate) fn lose(&self, machine: usize) {
        self.state().lost.insert(machine);
    }

    pub(crate) fn is_lost(&self, machine: usize) -> bool {
        self.state().lost.contains(&machine)
    }

    /// The machines that are not lost.
    pub(crate) fn remaining(&self) -> Vec<usize> {
        (0..self.size()).filter(|&machine| !self.is_lost(machine)).collect()
    }

    pub(crate) fn has_voted(&self, machine: usize) -> bool {
        self.voters();
        // During a change, a new voter counts before any node lists it.
        let runs_voter = self.consensus(machine).is_some_and(|it| it.counters().voter.is_some());
        runs_voter || self.state().voters.iter().any(|voter| voter.name == NAMES[machine])
    }

    /// The machine that leads in the highest term.
    pub(crate) fn leader(&self) -> Option<usize> {
        let counters = |machine| Some((self.consensus(machine)?.counters().voter?, machine));
        let leaders = (1..self.size()).filter_map(counters).filter(|(voter, _)| voter.leads);
        let (term, machine) = leaders.map(|(voter, machine)| (voter.term, machine)).max()?;
        self.state().led.insert(term);
        Some(machine)
    }

    /// As the best informed node knows them.
    pub(crate) fn voters(&self) -> Vec<Voter> {
        let known = (0..self.size()).filter_map(|machine| self.consensus(machine)?.directory());
        let voters = known.max_by_key(|it| it.position).map_or(Vec::new(), |it| it.voters);
        self.state().voters.extend(voters.clone());
        voters
    }

    pub(crate) fn rng(&self) -> Rng {
        Rng::from_u64(self.state().rng.u64())
    }

    /// Microseconds of virtual time, made unique.
    pub(crate) fn tick(&self) -> i64 {
        let mut state = self.state();
        state.clock = (state.clock + 1).max(self.began.elapsed().as_micros() as i64);
        state.clock
    }

    pub(crate) fn record(&self, event: Event) {
        self.state().history.events.push(event);
    }

    pub(crate) fn count(&self, what: &'static str, times: u64) {
        if times > 0 {
            *self.state().history.tally.entry(what).or_default() += times;
        }
    }

    /// Lets a client wait between two requests. Returns false when it shall stop.
    pub(crate) async fn pause_client(&self, pause: Duration) -> bool {
        if !self.state().is_over {
            let _ = timeout(pause, self.hurry.notified()).await;
        }
        !self.state().is_over
    }

    pub(crate) fn hurry_clients(&self) {
        self.hurry.notify_waiters();
    }

    pub(crate) fn admit_clients(&self) {
        self.state().is_over = false;
    }

    pub(crate) fn dismiss_clients(&self) {
        self.state().is_over = true;
        self.hurry_clients();
    }

    pub(crate) fn trace(&self, what: &str) {
        if std::env::var_os("FAULTS").is_none() {
            return;
        }
        eprintln!("{}: {what}", self.began.elapsed().as_micros());
        for (machine, name) in NAMES.iter().enumerate().take(self.size()) {
            let Some(node) = self.consensus(machine) else { continue };
            let voters = node.directory().into_iter().flat_map(|it| it.voters);
            let voters: Vec<_> =
                voters.map(|it| format!("{}:{:.4}", it.name, it.id.to_string())).collect();
            let raft = node.counters().voter.map(|it| {
                let role = if it.leads { "leads" } else { "follows" };
                format!("{role} in term {}, applied {} of {}", it.term, it.applied, it.last)
            });
            eprintln!("    {name} knows {voters:?} {}", raft.unwrap_or_default());
            let store = self.node(machine).and_then(|node| node.store().report());
            store.inspect(|report| eprintln!("        {report:?}"));
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }
}
