//! Collects the status of the log from its voters, and the counters of this node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

use super::messages::{Answer, Copy, Hello, Request};
use super::times::{LEASE_BEATS, VOTER_SILENCE_BEATS};
use super::{Counters, Shared, VoterCounters, remedy};
use crate::Error;
use crate::cluster::Health;
use crate::model::{Directory, Loss, Role, Status, Voter, VoterId, VoterStatus, VoterTrouble};

/// `None` for a member that does not answer.
pub(super) type Greeted = (String, Option<Arc<Hello>>);

impl Shared {
    pub(super) async fn status(&self, patience: Duration) -> Result<Status, Error> {
        let before = self.knowledge.directory();
        let mut hellos = self.greet_voters(patience).await?;
        let relays = self.greet_unreached(&mut hellos, patience / 8).await?;
        let directory = self.directory()?;
        let copies = hellos.iter().filter_map(|(name, hello)| {
            let copy = hello.as_ref()?.copy.as_ref()?;
            (copy.founding.log == directory.founding.log).then_some((name, copy))
        });
        let best = copies.max_by_key(|(_, copy)| (copy.leads, copy.term, copy.applied));
        let leader = best.filter(|(_, copy)| copy.leads);
        let of_best = |field: fn(&Copy) -> u64| best.map_or(0, |(_, copy)| field(copy));
        let mut voters: Vec<VoterStatus> =
            hellos.iter().flat_map(|greeted| rows(&directory, leader, greeted)).collect();
        voters.sort_by(|a, b| a.voter.name.cmp(&b.voter.name));
        let hanging = hanging_disks(&hellos);
        let unwritable = without_disks(&voters, &hanging);
        for row in voters.iter_mut().filter(|row| row.trouble.is_none()) {
            let (name, me) = (&row.voter.name, self.cluster.name());
            let disk =
                hanging.get(name).map(|it| format!("has waited {}s for its disk", it.as_secs()));
            let path = |relay| format!("answers only through {relay:?}: check its link to {me:?}");
            row.trouble = disk.or_else(|| relays.get(name).map(path)).map(VoterTrouble::Other);
        }
        let remedy = match leader {
            Some((_, copy)) => remedy::with_leader(before.as_deref(), copy, &hellos).or(unwritable),
            None => unwritable.or_else(|| Some(remedy::without_leader(&directory, &hellos))),
        };
        Ok(Status {
            log: directory.founding.log,
            predecessors: directory.founding.predecessors.clone(),
            leader: leader.map(|(name, _)| name.clone()),
            voters,
            prefixes: directory.prefixes.clone(),
            term: of_best(|copy| copy.term),
            index: directory.founding.base.saturating_add(of_best(|copy| copy.applied)),
            keys: of_best(|copy| copy.keys),
            sessions: of_best(|copy| copy.sessions),
            bytes: of_best(|copy| copy.bytes),
            withholds_locks: best.is_some_and(|(_, copy)| copy.withholds_locks),
            remedy,
        })
    }

    /// Asks the voters and the spares, and learns their directories.
    pub(super) async fn greet_voters(&self, patience: Duration) -> Result<Vec<Greeted>, Error> {
        let directory = self.knowledge.directory();
        let listed = directory.iter().flat_map(|it| &it.voters).map(|voter| voter.name.clone());
        let members = self.cluster.members().into_iter();
        let offering = members.filter(|it| it.offers.is_some() && it.health == Health::Alive);
        let names: BTreeSet<String> = listed.chain(offering.map(|it| it.name)).collect();
        let greet = |name: String| async move {
            let failed = self.cluster.member(&name).is_some_and(|it| it.health == Health::Failed);
            let limit = self.beats(if failed { LEASE_BEATS / 5 } else { LEASE_BEATS - 5 });
            match self.ask(&name, Request::Hello, limit.min(patience)).await {
                Ok(Ok(Answer::Hello(hello))) => (name, Some(hello)),
                _ => (name, None),
            }
        };
        let hellos = join_all(names.into_iter().map(greet)).await;
        let directories = hellos.iter().filter_map(|(_, hello)| hello.as_ref()?.directory.as_ref());
        self.hear_all(directories);
        self.directory().map(|_| hellos)
    }

    /// Greets the voters that have not answered through those that have. Returns the relay of each
    /// that answers now.
    async fn greet_unreached(
        &self,
        greeted: &mut [Greeted],
        patience: Duration,
    ) -> Result<BTreeMap<String, String>, Error> {
        let directory = self.directory()?;
        let (mut reached, mut unreached) = (Vec::new(), Vec::new());
        for (at, (name, hello)) in greeted.iter().enumerate() {
            if name != self.cluster.name() && directory.voters.iter().any(|it| it.name == *name) {
                if hello.is_some() { &mut reached } else { &mut unreached }
                    .push((at, name.clone()));
            }
        }
        let (log, mut asking) = (directory.founding.log, FuturesUnordered::new());
        for (at, name) in &unreached {
            for (_, relay) in &reached {
                let hello = timeout(patience, self.greet_through(relay, log, name));
                asking.push(async move { (*at, relay, hello.await) });
            }
        }
        let mut relays = BTreeMap::new();
        while relays.len() < unreached.len()
            && let Some((at, relay, hello)) = asking.next().await
        {
            if let Ok(Some(hello)) = hello {
                greeted[at].1 = Some(hello);
                relays.insert(greeted[at].0.clone(), relay.clone());
            }
        }
        Ok(relays)
    }

    pub(super) fn counters(&self) -> Counters {
        let voter = self.seat.member().map(|member| {
            let (status, leads) = (member.replica.status(), member.replica.leading().is_some());
            let silent = member.silent(&status, VOTER_SILENCE_BEATS).len() as u64;
            let follows = !status.leads && status.leader.is_some();
            member.state(|state| VoterCounters {
                leads,
                has_leader: leads || follows && !member.lacks_quorum.load(Ordering::Relaxed),
                term: status.term,
                last: status.last,
                applied: status.applied,
                voters: status.voters.len() as u64,
                silent,
                snapshots_installed: member.replica.snapshots_installed(),
                keys: state.key_count(),
                sessions: state.sessions().len() as u64,
                bytes: state.bytes(),
            })
        });
        Counters { voter, ..crate::machine::locked(&self.counters).clone() }
    }
}

/// With the time for which each has flushed nothing.
fn hanging_disks(greeted: &[Greeted]) -> BTreeMap<&String, Duration> {
    let stalls = greeted
        .iter()
        .filter_map(|(name, hello)| Some((name, hello.as_ref()?.copy.as_ref()?.stalled_for.0?)));
    stalls.filter(|(_, stalled_for)| *stalled_for >= HANGS_AFTER).collect()
}

/// The remedy if too few disks work for a write to commit, or for an election to end.
fn without_disks(rows: &[VoterStatus], hanging: &BTreeMap<&String, Duration>) -> Option<String> {
    let voting = || rows.iter().filter(|row| matches!(row.role, Role::Leader | Role::Follower));
    let works =
        |row: &&VoterStatus| row.trouble.is_none() && !hanging.contains_key(&row.voter.name);
    (!hanging.is_empty() && 2 * voting().filter(works).count() <= voting().count()).then(|| {
        // In advice, backticks enclose a command.
        let quoted = |name| format!("{name:?}").replace('`', "'");
        let names: Vec<String> = hanging.keys().map(quoted).collect();
        format!("writes fail until a majority can flush: check the disks of {}", names.join(", "))
    })
}

/// A wiped voter has two rows until it is replaced: its old id, and its new one.
fn rows(
    directory: &Directory,
    leader: Option<(&String, &Copy)>,
    (name, hello): &Greeted,
) -> Vec<VoterStatus> {
    let file = hello.as_ref().map(|hello| &hello.voter);
    let copy = hello.as_ref().and_then(|hello| hello.copy.as_ref());
    let copy = copy.filter(|copy| copy.founding.log == directory.founding.log);
    let mut voters: Vec<Voter> =
        directory.voters.iter().filter(|voter| voter.name == *name).cloned().collect();
    let listed = voters.len();
    if let Some(Some(Ok(id))) = file
        && voters.iter().all(|voter| voter.id != *id)
    {
        voters.push(Voter { name: name.clone(), id: *id });
    }
    let row = |(at, voter): (usize, Voter)| {
        let trouble = match file {
            None => Some(VoterTrouble::Silent),
            Some(None) => Some(VoterTrouble::Other("was started without --voter".to_owned())),
            Some(Some(Err(reason))) => Some(VoterTrouble::Other(reason.clone())),
            Some(Some(Ok(id))) if *id == voter.id => None,
            Some(Some(Ok(id))) => Some(lost(*id, hello.as_ref().and_then(|it| it.loss.0.as_ref()))),
        };
        let role = match leader {
            Some((leader, _)) if leader == name && trouble.is_none() => Role::Leader,
            _ if at < listed => Role::Follower,
            Some((_, leader)) if leader.learners.contains(&voter) => Role::Learner,
            _ => Role::Spare,
        };
        let copy = copy.filter(|_| trouble.is_none() && role != Role::Spare);
        let (last, applied) = copy.map_or((0, 0), |copy| (copy.last, copy.applied));
        VoterStatus { voter, role, last, applied, trouble }
    };
    voters.into_iter().enumerate().map(row).collect()
}

fn lost(new: VoterId, loss: Option<&Loss>) -> VoterTrouble {
    match loss {
        None => VoterTrouble::Wiped(None),
        Some(Loss::Copied) => VoterTrouble::Copied(new),
        Some(Loss::Damaged { reason }) => VoterTrouble::Wiped(Some(reason.clone())),
    }
}

/// This is less than a write waits, so the status explains each that has failed.
const HANGS_AFTER: Duration = Duration::from_secs(2);
