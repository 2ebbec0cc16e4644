//! The course of a history. In each round, clients work while faults happen, then the operator mends
//! the cluster, and then every key is read.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::base::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::clients::Act;
use super::disasters::Disaster;
use super::operator::PAUSE;
use super::strong::{self, Round};
use super::world::World;
use super::{ordered, rules};
use crate::client::Client;
use crate::history::{Failure, History, in_virtual_time, within};

/// What the cluster has not achieved in time.
type Reached = Result<(), &'static str>;

/// The default has random faults, and plants none in the product.
#[derive(Clone, Copy, Default)]
pub(super) struct Plot {
    pub(super) planted: Option<tidings_store::Fault>,
    /// A planted fault in the settings.
    pub(super) all_sides_own: bool,
    /// The faults of a history with one round.
    pub(super) script: Option<&'static [Disaster]>,
}

pub(super) fn run(seed: u64, plot: Plot) -> Result<History, Failure> {
    let ((mut history, record, reached), panic) = in_virtual_time(async {
        let world = World::start(seed, plot).await;
        let owners = tokio::spawn(world.clone().watch_owners());
        let reached = world.play_rounds(seed, plot.script).await;
        owners.abort();
        world.note_stamps();
        world.cluster.count("tombstones collected", world.collected());
        let record = std::mem::take(&mut *world.record());
        (world.cluster.end(), record, reached)
    });
    let mut excuses = BTreeSet::new();
    record.two_owners.clone().map_or(Ok(()), |nodes| Err(Failure::TwoOwners(nodes)))?;
    rules::check(&record, &mut excuses)?;
    ordered::check(&record, &mut history.tally, &mut excuses)?;
    strong::check(&record.rounds, &mut history, &mut excuses).map_err(Failure::Violation)?;
    panic.map_or(Ok(()), |panic| Err(Failure::Panic(panic)))?;
    reached.map_err(Failure::Stuck)?;
    history.tally.extend(excuses.iter().map(|excuse| (excuse.label(), 1)));
    history
        .tally
        .insert(if excuses.is_empty() { "seeds without excuse" } else { "seeds excused" }, 1);
    Ok(history)
}

impl World {
    async fn play_rounds(self: &Arc<Self>, seed: u64, script: Option<&[Disaster]>) -> Reached {
        let mut rng = self.cluster.rng();
        within("is founded", self.found(&mut rng)).await?;
        self.latest_ring();
        for _ in 0..FIRST_KEYS {
            let (key, act) = (self.new_key(&mut rng), self.new_value(&mut rng));
            self.request(rng.index(self.cluster.size()), key, act).await;
        }
        if let Some(script) = script {
            let round = timeout(SCRIPT_TIME, self.play_round(self.suffer_only(script), &mut rng));
            return round.await.map_err(|_| "recovers from the script")?;
        }
        self.play_round(self.suffer(seed), &mut rng).await?;
        let is_recovered = !self.record().round().recoveries.is_empty();
        if rng.chance(if is_recovered { 0.3 } else { 0.1 }) {
            // That takes a minute, so few histories wait for it.
            if is_recovered && rng.chance(0.3) {
                within("grants locks again", self.until_locks_are_granted()).await?;
            }
            self.play_round(self.suffer(rng.u64()), &mut rng).await?;
        }
        Ok(())
    }

    async fn play_round(
        self: &Arc<Self>,
        faults: impl Future<Output = ()>,
        rng: &mut Rng,
    ) -> Reached {
        let cluster = &self.cluster;
        let group = self.begin_round();
        let (mut strong, mut store) = (JoinSet::new(), JoinSet::new());
        for machine in cluster.remaining() {
            strong.spawn(Client::new(cluster, machine, group).work());
            store.spawn(self.clone().use_store(machine, cluster.rng()));
            store.spawn(self.clone().use_order(machine, cluster.rng()));
        }
        let snapshots = tokio::spawn(self.clone().take_snapshots(cluster.rng()));
        within("ends its faults", faults).await?;
        snapshots.abort();
        cluster.dismiss_clients();
        let strong = within("answers all strong requests", strong.join_all()).await?;

        within("has voters that all work and agree", self.mend_log(rng)).await?;
        if self.record().round().wants_recovery {
            within("recovers its log", self.recover(true, rng)).await?;
            within("agrees on the recovered log", self.mend_log(rng)).await?;
        }
        within("has a ring whose members are all ready", self.mend_ring()).await?;
        self.record().dismisses_clients = true;
        within("answers all requests to the store", store.join_all()).await?;
        within("has owners that agree, without tombstones", self.settle()).await?;
        within("lists its conflicts", self.note_conflicts()).await?;
        within("serves every key, and through every node", self.read_all(rng)).await?;
        within("serves ordered commands", self.end_groups(rng)).await?;
        let finishing = strong.into_iter().map(Client::finish).collect::<JoinSet<_>>();
        within("accepts strong writes through every node", finishing.join_all()).await.map(drop)
    }

    /// Returns the group of strong keys for this round.
    fn begin_round(&self) -> u32 {
        self.cluster.admit_clients();
        let mut record = self.record();
        record.dismisses_clients = false;
        record.conflicts = None;
        let withholds_locks = record.rounds.last().is_some_and(Round::ends_withholding_locks);
        record.rounds.push(Round { withholds_locks, ..Round::default() });
        record.rounds.len() as u32 - 1
    }

    async fn settle(&self) {
        loop {
            self.mend_ring().await;
            let Some(flaw) = self.unsettled() else { return };
            self.cluster.trace(&format!("the owners do not agree yet: {flaw}"));
        }
    }

    async fn note_conflicts(&self) {
        loop {
            if let Some(keys) = self.conflicts().await {
                self.cluster.count("seeds with a conflict", (!keys.is_empty()).into());
                return self.record().conflicts = Some(keys);
            }
            sleep(PAUSE).await;
        }
    }

    async fn read_all(&self, rng: &mut Rng) {
        let (machines, keys) = (self.cluster.remaining(), self.record().keys.len());
        for key in 0..keys {
            while !self.request(machines[rng.index(machines.len())], key, Act::Get).await {
                sleep(PAUSE).await;
            }
        }
        let key = self.new_key(rng);
        for machine in machines {
            while !self.request(machine, key, self.new_value(rng)).await {
                sleep(PAUSE).await;
            }
        }
    }

    async fn until_locks_are_granted(&self) {
        let strong = self.console().strong();
        while !strong.status().await.is_ok_and(|status| !status.withholds_locks) {
            sleep(Duration::from_secs(5)).await;
        }
        self.record().round().has_waited_for_locks = true;
    }
}

/// Waiting for a cluster that is stuck takes real time too.
const SCRIPT_TIME: Duration = Duration::from_secs(60);
/// Written before the first snapshot.
const FIRST_KEYS: usize = 10;
