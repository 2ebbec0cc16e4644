//! The faults of a history. They overlap, and each ends by itself.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::cluster::{Cluster, NAMES};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    Machine(Mishap),
    CrashOfAllVoters,
    Partition,
    OneWayLinks,
    Loss,
    VoterChange,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mishap {
    Crash,
    Stop,
    Wipe,
    Pause,
    StalledDisk,
    FullDisk,
}

/// Those that are listed twice are twice as likely.
const FAULTS: [Fault; 14] = [
    Fault::Machine(Mishap::Crash),
    Fault::Machine(Mishap::Crash),
    Fault::Machine(Mishap::Stop),
    Fault::Machine(Mishap::Wipe),
    Fault::Machine(Mishap::Pause),
    Fault::Machine(Mishap::Pause),
    Fault::Machine(Mishap::StalledDisk),
    Fault::Machine(Mishap::FullDisk),
    Fault::CrashOfAllVoters,
    Fault::Partition,
    Fault::Partition,
    Fault::Loss,
    Fault::VoterChange,
    Fault::VoterChange,
];

/// A fault waits until the earlier one on the same thing has ended.
pub(crate) struct Stage {
    cluster: Arc<Cluster>,
    pub(crate) machines: [Mutex<()>; NAMES.len()],
    partition: Mutex<()>,
    loss: Mutex<()>,
}

/// The kinds take turns in this place, so that even a few seeds have all of them.
pub(crate) fn last_of(seed: u64) -> Fault {
    FAULTS[seed as usize % FAULTS.len()]
}

/// Returns when all faults have ended.
pub(crate) async fn happen(cluster: &Arc<Cluster>, last: Fault) {
    let stage = Stage::new(cluster);
    let (mut rng, mut running, mut has_wiped) = (cluster.rng(), JoinSet::new(), false);
    // Most histories are short, because many short ones find more than a few long ones.
    let count = if rng.chance(0.03) { 12 } else { 3 };
    for number in 0..count {
        // Some follow so closely that they hit an election or a change of voters.
        let gap = if number == 0 || rng.chance(0.3) { 50 } else { 1200 };
        sleep(millis(&mut rng, gap)).await;
        let mut fault = if number + 1 == count { last } else { FAULTS[rng.index(FAULTS.len())] };
        // A second wipe could take the majority for good.
        if fault == Fault::Machine(Mishap::Wipe) && std::mem::replace(&mut has_wiped, true) {
            fault = Fault::Partition;
        }
        running.spawn(stage.clone().play(fault, cluster.rng()));
    }
    running.join_all().await;
    cluster.trace("all faults have ended");
}

impl Stage {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> Arc<Stage> {
        let (machines, partition, loss) = Default::default();
        Arc::new(Stage { cluster: cluster.clone(), machines, partition, loss })
    }

    pub(crate) async fn play(self: Arc<Self>, fault: Fault, mut rng: Rng) {
        let (cluster, network) = (&self.cluster, &self.cluster.network);
        let victim = self.victim(fault, &mut rng);
        // Too short for an election, long enough for one, or for the end of a session.
        let length = match rng.below(20) {
            0..7 => millis(&mut rng, 400),
            7..19 => SECOND + millis(&mut rng, 800),
            _ => 3 * SECOND + millis(&mut rng, 4000),
        };
        match fault {
            Fault::Machine(mishap) => {
                let _busy = self.machines[victim].lock().await;
                self.begin(&format!("{mishap:?} of {}", NAMES[victim]), length, &mut rng).await;
                self.befall(victim, mishap, length).await;
            }
            Fault::CrashOfAllVoters => self.crash_all(length.min(SECOND), &mut rng).await,
            Fault::Partition => {
                let _busy = self.partition.lock().await;
                let side = (0..cluster.size()).filter(|&it| it == victim || rng.chance(0.25));
                let side: Vec<_> = side.map(|machine| NAMES[machine]).collect();
                self.begin(&format!("partition of {side:?}"), length, &mut rng).await;
                cluster.count("partitions", 1);
                network.partition(side);
                self.last(length).await;
                network.heal();
            }
            Fault::OneWayLinks => self.cut_links(victim, length, &mut rng).await,
            Fault::Loss => {
                let _busy = self.loss.lock().await;
                self.begin("loss and delay", length, &mut rng).await;
                cluster.count("lossy periods", 1);
                network.set_loss(0.3 * rng.unit());
                network.set_delay(MILLISECOND..=MILLISECOND + millis(&mut rng, 100));
                sleep(length).await;
                network.set_loss(0.0);
                network.set_delay(MILLISECOND..=3 * MILLISECOND);
            }
            Fault::VoterChange => self.change_voters(victim, &mut rng).await,
        }
        cluster.trace(&format!("end of {fault:?}"));
    }

    /// The leader half of the time. A wipe always hits a voter.
    fn victim(&self, fault: Fault, rng: &mut Rng) -> usize {
        let (leader, voters) = (self.cluster.leader(), self.cluster.voters());
        match leader.filter(|_| rng.chance(0.5)) {
            Some(leader) => leader,
            None if fault == Fault::Machine(Mishap::Wipe) && !voters.is_empty() => {
                self.cluster.machine(&voters[rng.index(voters.len())].name)
            }
            None => rng.index(self.cluster.size()),
        }
    }

    /// Returns while requests are under way.
    pub(crate) async fn begin(&self, what: &str, length: Duration, rng: &mut Rng) {
        self.cluster.hurry_clients();
        sleep(millis(rng, 12)).await;
        self.cluster.trace(&format!("{what} for {length:?}"));
    }

    /// At the end, those who were cut off are furthest behind. So they get requests then.
    async fn last(&self, length: Duration) {
        sleep(length).await;
        self.cluster.hurry_clients();
        sleep(MILLISECOND).await;
    }

    async fn befall(&self, machine: usize, mishap: Mishap, length: Duration) {
        let (cluster, network, name) = (&self.cluster, &self.cluster.network, NAMES[machine]);
        if cluster.is_lost(machine) {
            return;
        }
        let ends = matches!(mishap, Mishap::Crash | Mishap::Stop | Mishap::Wipe);
        let node = if ends { cluster.remove(machine) } else { None };
        let (what, ()) = match mishap {
            Mishap::Crash => ("crashes", network.crash(name)),
            Mishap::Stop => ("stops", node.as_ref().unwrap().stop().await),
            Mishap::Wipe => ("wipes", network.erase_disk(name)),
            Mishap::Pause => ("pauses", network.pause(name)),
            Mishap::StalledDisk => ("stalled disks", network.stall_disk(name)),
            Mishap::FullDisk => ("full disks", network.fill_disk(name)),
        };
        cluster.count(what, 1);
        drop(node);
        self.last(length).await;
        network.resume(name);
        network.repair_disk(name);
        if ends {
            cluster.start(machine).await;
        }
    }

    /// Some machines do not hear the victim, or it does not hear them.
    async fn cut_links(&self, victim: usize, length: Duration, rng: &mut Rng) {
        let _busy = self.partition.lock().await;
        let is_deaf = rng.chance(0.5);
        let others = (0..self.cluster.size()).filter(|&it| it != victim && rng.chance(0.6));
        let link = |other| if is_deaf { [other, victim] } else { [victim, other] };
        let links: Vec<_> = others.map(|other| link(other).map(|end| NAMES[end])).collect();
        self.begin(&format!("cut of the links {links:?}"), length, rng).await;
        self.cluster.count("one-way links", links.len() as u64);
        links.iter().for_each(|[from, to]| self.cluster.network.cut_link(from, to));
        self.last(length).await;
        self.cluster.network.heal();
    }

    async fn crash_all(&self, length: Duration, rng: &mut Rng) {
        let (cluster, mut busy) = (&self.cluster, Vec::new());
        for machine in &self.machines[1..] {
            busy.push(machine.lock().await);
        }
        self.begin("crash of all voters", length, rng).await;
        cluster.count("crashes of all voters", 1);
        let mut restarts = JoinSet::new();
        for (machine, name) in NAMES.iter().enumerate().take(cluster.size()).skip(1) {
            let _node = cluster.remove(machine);
            cluster.network.crash(name);
            let (cluster, down) = (cluster.clone(), length.mul_f64(rng.unit()));
            restarts.spawn(async move {
                sleep(down).await;
                cluster.start(machine).await;
            });
        }
        restarts.join_all().await;
    }

    /// Asks a node for three or more voters. Other faults may make that fail half way.
    async fn change_voters(&self, machine: usize, rng: &mut Rng) {
        let mut names: Vec<_> =
            NAMES[1..self.cluster.size()].iter().map(|it| it.to_string()).collect();
        rng.shuffle(&mut names);
        names.truncate(if rng.chance(0.7) { 3 } else { 5 });
        names.sort();
        self.begin(&format!("change of the voters to {names:?}"), Duration::ZERO, rng).await;
        let is_new = !self.cluster.voters().iter().map(|voter| &voter.name).eq(&names);
        let Some(node) = self.cluster.consensus(machine) else { return };
        match node.set_voters(names).await {
            Ok(_) => self.cluster.count("voter changes", u64::from(is_new)),
            Err(error) => self.cluster.trace(&format!("the change has failed: {error}")),
        }
    }
}

pub(crate) fn millis(rng: &mut Rng, below: u64) -> Duration {
    Duration::from_millis(rng.below(below))
}

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
