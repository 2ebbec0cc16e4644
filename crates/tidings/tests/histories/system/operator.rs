//! The operator, who sees only the public status, and uses only the commands that it names.

use std::time::Duration;

use tidings::Node;
use tidings::store::{Change, MemberStatus, RingError};
use tidings_proto::base::rng::Rng;
use tokio::time::{Instant, sleep};

use super::world::{World, names};
use crate::cluster::NAMES;
use crate::history::agreement;

impl World {
    /// The voters and the members of the ring are often different hosts.
    pub(super) async fn found(&self, rng: &mut Rng) {
        let (node, voters) = (self.console(), names(&self.some_servers(3, rng)));
        while node.consensus().init(voters.clone(), false).await.is_err() {
            sleep(PAUSE).await;
        }
        let members = self.some_servers(if rng.chance(0.7) { 3 } else { 4 }, rng);
        while node.ring().offers().await.unwrap().len() < self.servers().len() {
            sleep(PAUSE).await;
        }
        self.change_ring(self.servers()[0], &members, false).await;
        self.record().backup = node.consensus().backup().await.unwrap();
        self.mend_ring().await;
    }

    /// Returns when all voters work and agree. It recovers the log only if the status and the
    /// faults both call for that.
    pub(super) async fn mend_log(&self, rng: &mut Rng) {
        let mut since = Instant::now();
        while agreement(&self.cluster).await.is_none() || !self.know_one_log() {
            // Only a node that remembers more than the restored voters can name their rollback.
            let (node, asked) = (self.console(), self.cluster.remaining());
            let asked = self.cluster.node(asked[rng.index(asked.len())]).expect("all machines run");
            let status = asked.strong().status().await;
            self.cluster.trace(&format!("the log is not well yet: {status:?}"));
            let is_lost = |name: &str| self.cluster.is_lost(self.cluster.machine(name));
            let has_leader = status.as_ref().is_ok_and(|status| status.leader.is_some());
            if has_leader && self.cluster.voters().iter().any(|voter| is_lost(&voter.name)) {
                let outcome = node.strong().set_voters(names(&self.some_servers(3, rng))).await;
                self.cluster.trace(&format!("a change of the voters gives {outcome:?}"));
            }
            let advice = status.map_or_else(|error| Some(error.to_string()), |it| it.remedy);
            let is_advised = advice.is_some_and(|advice| advice.contains("consensus recover"));
            let is_due = is_advised && since.elapsed() > PATIENCE;
            if is_due && self.record().round().may_need_recovery() {
                self.recover(has_leader, rng).await;
                since = Instant::now();
            }
            sleep(PAUSE).await;
        }
    }

    /// From the most advanced survivor, or from the old backup if the refusal asks for one.
    pub(super) async fn recover(&self, is_forced: bool, rng: &mut Rng) {
        let (node, began) = (self.console(), self.cluster.tick());
        let file = loop {
            match node.consensus().salvage().await {
                Ok((_, file)) => break file,
                Err(error) if error.to_string().contains("--from") => {
                    self.cluster.count("recoveries from a backup", 1);
                    break self.record().backup.clone();
                }
                Err(error) => self.cluster.trace(&format!("the salvage has failed: {error}")),
            }
            sleep(PAUSE).await;
        };
        let voters = names(&self.some_servers(3, rng));
        for attempt in 0.. {
            let is_forced = is_forced || attempt > 0;
            match node.consensus().recover(voters.clone(), file.clone(), is_forced).await {
                Ok(_) => break,
                Err(error) => self.cluster.trace(&format!("the recovery has failed: {error}")),
            }
            sleep(PAUSE).await;
        }
        self.cluster.trace(&format!("the log is recovered on {voters:?}"));
        self.cluster.count("recoveries", 1);
        let ended = self.cluster.tick();
        self.record().round().recoveries.push(began..ended);
    }

    /// Returns when no change is under way, and all members are ready.
    pub(super) async fn mend_ring(&self) {
        loop {
            sleep(PAUSE).await;
            let Ok(status) = self.console().ring().status().await else { continue };
            let is_ready = |member: &MemberStatus| {
                member.report.as_ref().is_ok_and(|it| it.is_ready && it.to_copy == 0)
            };
            if status.step.is_none() && status.members.iter().all(is_ready) && self.know_one_ring()
            {
                return;
            }
            self.cluster.trace(&format!("the ring is not well yet: {status:?}"));
            if status.impasse.is_some() || status.members.iter().any(|it| it.report.is_err()) {
                let staying = status.members.iter().filter(|member| !member.is_leaving);
                let staying = staying.map(|member| self.cluster.machine(&member.name));
                let mut members: Vec<_> = staying.filter(|&it| !self.cluster.is_lost(it)).collect();
                let spares = self.servers().into_iter().filter(|it| !members.contains(it));
                members
                    .extend(spares.take(3_usize.saturating_sub(members.len())).collect::<Vec<_>>());
                let console = self.servers()[0];
                if self.change_ring(console, &members, false).await {
                    self.change_ring(console, &members, true).await;
                }
            }
        }
    }

    /// Asks for a ring of these members. Returns whether the answer names `--force`.
    pub(super) async fn change_ring(&self, at: usize, members: &[usize], is_forced: bool) -> bool {
        let Some(ring) = self.cluster.node(at).map(|node| node.ring()) else { return false };
        let (current, offers) = (ring.current(), ring.offers().await.unwrap_or_default());
        // A node that has lost its ring would plan a second one.
        if current.is_none() && self.record().ring.is_some() {
            return false;
        }
        let known = || current.iter().flat_map(|it| it.members()).chain(&offers);
        let is_wanted = |name: &str| members.iter().any(|&it| NAMES[it] == name);
        let unwanted = known().filter(|member| !is_wanted(&member.name));
        let change = Change::new();
        let change = unwanted.fold(change, |change, member| change.remove(&*member.name));
        let outcome = match ring.plan(change.force(is_forced)).await {
            // The rules count on three owners.
            Ok(plan) if plan.members.iter().filter(|it| it.partitions_after > 0).count() < 3 => {
                return false;
            }
            Ok(plan) if plan.is_empty() => return false,
            Ok(plan) => ring.commit(&plan).await,
            Err(error) => Err(error),
        };
        let members = names(members);
        self.cluster.trace(&format!("a ring of {members:?}, forced {is_forced}: {outcome:?}"));
        if outcome.is_ok() && current.is_some() {
            let is_recovered = self.record().rounds.iter().any(|it| !it.recoveries.is_empty());
            self.cluster.count("ring changes", 1);
            self.cluster.count("ring changes after a recovery", is_recovered.into());
            self.cluster.count("forced commits", is_forced.into());
        }
        let names_force = |error: &RingError| error.to_string().contains("--force");
        outcome.as_ref().is_err_and(names_force)
    }

    /// The node through which the operator works while no fault is under way.
    pub(super) fn console(&self) -> Node {
        self.cluster.node(self.servers()[0]).expect("all remaining machines run")
    }

    fn know_one_log(&self) -> bool {
        self.agree_on(|node| Some(node.consensus().directory()?.founding.log))
    }

    fn know_one_ring(&self) -> bool {
        self.agree_on(|node| node.ring().current())
    }

    fn agree_on<T: PartialEq>(&self, known: impl Fn(Node) -> Option<T>) -> bool {
        let nodes = self.cluster.remaining().into_iter().map(|it| known(self.cluster.node(it)?));
        let all: Vec<_> = nodes.collect();
        all.iter().all(|it| it.is_some() && *it == all[0])
    }
}

/// Between two looks at the status.
pub(super) const PAUSE: Duration = Duration::from_millis(300);
/// How long the operator waits for an election.
const PATIENCE: Duration = Duration::from_secs(6);
