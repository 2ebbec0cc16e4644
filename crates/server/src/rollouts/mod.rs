//! Stops the stage of a flag when the service that it names fails on the selected members.
//!
//! Every agent follows every such stage, because the one that began it may be gone.

mod failures;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tidings::flags::{Flag, Share};
use tidings::services::{Health, PackedInstance};
use tidings_proto::base::hash::HashKey;
use tidings_proto::limits::FLAG_REASON_BYTES_MAX;
use tokio::time::sleep;

use self::failures::{Canary, Excess, Failures, State};
use crate::agent::AgentState;
use crate::checks::is_maintenance;

/// Limits the work for a large service that changes all the time.
const PAUSE: Duration = Duration::from_millis(50);

/// The stages that this agent follows, each with the number of its failed members.
#[derive(Default)]
pub struct Rollouts(Mutex<BTreeMap<Rollout, usize>>);

/// A running stage that names a service.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Rollout {
    flag: String,
    stage: (u64, u64),
    service: String,
}

impl Rollouts {
    pub fn failed(&self, flag: &Flag) -> Option<usize> {
        self.0.lock().get(&Rollout::of(flag)?).copied()
    }
}

/// The instances of the share's service on the members that it selects.
pub fn canaries(agent: &AgentState, flag: &str, share: &Share) -> Vec<Arc<PackedInstance>> {
    let Some(service) = &share.service else { return Vec::new() };
    let key = HashKey::for_cluster(&agent.about.cluster);
    let listing = agent.catalog.packed(service);
    let selected = listing.instances.iter().filter(|instance| {
        let host = &instance.host;
        let zone = host.tags.get("zone").map(String::as_str);
        host.external.is_none() && share.includes(&key, flag.as_bytes(), &host.name, zone)
    });
    selected.cloned().collect()
}

/// Ends with the node.
pub async fn follow_all(agent: Arc<AgentState>, rollouts: Arc<Rollouts>) {
    let mut changes = agent.journal.flag_changes();
    // The query returns after the node has published the flags.
    while let Ok(period) = agent.node.query(|view, _| view.config().probe_period).await {
        for rollout in agent.node.flags().list().iter().filter_map(|flag| Rollout::of(flag)) {
            let mut followed = rollouts.0.lock();
            if !followed.contains_key(&rollout) {
                followed.insert(rollout.clone(), 0);
                tokio::spawn(rollout.follow(Arc::clone(&agent), Arc::clone(&rollouts), period));
            }
        }
        tokio::select! {
            _ = changes.changed() => {}
            _ = agent.node.stopped() => return,
        }
    }
}

impl Rollout {
    fn of(flag: &Flag) -> Option<Rollout> {
        let stage = flag.stage.as_ref().filter(|stage| stage.stops.is_empty())?;
        let service = stage.share.service.clone()?;
        Some(Rollout { flag: flag.name.clone(), stage: stage.id, service })
    }

    /// `None` once the stage has ended or was stopped.
    fn share(&self, agent: &AgentState) -> Option<Share> {
        let flag = agent.node.flags().get(&self.flag)?;
        let stage = flag.stage.as_ref().filter(|_| Rollout::of(&flag).as_ref() == Some(self))?;
        Some(stage.share.clone())
    }

    async fn follow(self, agent: Arc<AgentState>, rollouts: Arc<Rollouts>, probe_period: Duration) {
        let mut flags = agent.journal.flag_changes();
        let mut instances = agent.catalog.follow_index(&self.service);
        let mut failures = Failures::default();
        while let Some(share) = self.share(&agent) {
            let selected = canaries(&agent, &self.flag, &share);
            let excess = failures.observe(&Vec::from_iter(selected.iter().map(canary)), &share);
            rollouts.0.lock().insert(self.clone(), failures.count());

            let next = async {
                match excess {
                    Some(excess) => self.stop(&agent, &excess, &selected, probe_period).await,
                    None => tokio::select! {
                        _ = flags.changed() => {}
                        _ = instances.changed() => {}
                    },
                }
                sleep(PAUSE).await;
            };
            tokio::select! {
                () = next => {}
                _ = agent.node.stopped() => break,
            }
        }
        rollouts.0.lock().remove(&self);
    }

    /// The failed member stops the stage at once, and so does one other in case that one is dead.
    /// The rest wait for different times, so that not every agent writes a stop.
    async fn stop(
        &self,
        agent: &AgentState,
        Excess { last, failed, all }: &Excess,
        selected: &[Arc<PackedInstance>],
        probe_period: Duration,
    ) {
        let me = agent.node.name();
        let deputy = selected.iter().find(|instance| instance.host.alive);
        if last != me && deputy.is_none_or(|instance| instance.host.name != me) {
            let drawn = f64::from(blake3::hash(me.as_bytes()).as_bytes()[0]) / 255.0;
            sleep(probe_period.mul_f64(0.2 + 0.8 * drawn)).await;
        }
        if self.share(agent).is_none() {
            return;
        }

        let mut reason =
            format!("{} failed on {failed} of {all} members, last {last}", self.service);
        reason.truncate(reason.floor_char_boundary(FLAG_REASON_BYTES_MAX));
        if let Err(error) = agent.node.flags().stop(&self.flag, reason).await {
            tracing::warn!("cannot stop the stage of the flag {:?}: {error}", self.flag);
            sleep(10 * probe_period).await;
        }
    }
}

fn canary(instance: &Arc<PackedInstance>) -> Canary<'_> {
    let of_host = instance.host.checks.iter().map(|check| check.id.as_str());
    let mut checks = instance.service.results().map(|(id, _)| id).chain(of_host);
    let state = match instance.health {
        Health::Passing => State::Passing,
        _ if checks.any(is_maintenance) => State::InMaintenance,
        Health::Warning => State::Warning,
        _ => State::Critical,
    };
    Canary { member: &instance.host.name, id: instance.id(), state }
}
