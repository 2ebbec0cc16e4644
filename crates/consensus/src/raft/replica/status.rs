//! What a replica knows about itself and the others, read from the metrics of openraft.

use std::time::Duration;

use openraft::Instant;

use crate::model::{Voter, VoterId};
use crate::raft::Types;
use crate::raft::network::Links;

pub(super) type Metrics = openraft::RaftMetrics<Types>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReplicaStatus {
    pub(crate) term: u64,
    pub(crate) leader: Option<VoterId>,
    pub(crate) leads: bool,
    /// On the leader: the time since a majority last acknowledged it.
    pub(crate) quorum_age: Option<Duration>,
    /// During a joint change, those of both configurations.
    pub(crate) voters: Vec<Voter>,
    pub(crate) learners: Vec<Voter>,
    pub(crate) is_joint: bool,
    /// The position of the entry with this configuration. It is committed if it is applied.
    pub(crate) voters_position: u64,
    /// Positions in the log.
    pub(crate) last: u64,
    pub(crate) applied: u64,
    /// On the leader: the other voters and the learners.
    pub(crate) progress: Vec<Progress>,
    /// Why Raft has stopped by itself, such as an error of the disk.
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) id: VoterId,
    pub(crate) matched: u64,
    /// The time since its last answer in this term, or since its disk began to hang.
    pub(crate) silence: Option<Duration>,
    /// Its log has become shorter than it had acknowledged, or contradicts that of the leader.
    pub(crate) rolled_back: bool,
}

impl ReplicaStatus {
    pub(super) fn new(metrics: &Metrics, links: &Links) -> ReplicaStatus {
        let membership = metrics.membership_config.membership();
        let sets = membership.get_joint_config();
        let (mut voters, mut learners): (Vec<_>, Vec<_>) = membership
            .nodes()
            .map(|(id, name)| Voter { name: name.clone(), id: *id })
            .partition(|voter| sets.iter().any(|set| set.contains(&voter.id)));
        voters.sort();
        learners.sort();
        let leads = metrics.state.is_leader();
        let others = metrics.replication.iter().flatten().filter(|(id, _)| **id != metrics.id);
        let progress = others.filter(|_| leads).map(|(id, matched)| {
            let answered = metrics.heartbeat.as_ref().and_then(|times| *times.get(id)?);
            let stalled_for = links.stalled_for(metrics.current_term, *id);
            Progress {
                id: *id,
                matched: matched.map_or(0, |entry| entry.index),
                silence: answered.map(|time| time.elapsed().saturating_add(stalled_for)),
                rolled_back: links.is_rolled_back(metrics.current_term, *id),
            }
        });
        ReplicaStatus {
            term: metrics.current_term,
            // A leader that has stopped or was removed still has its own vote.
            leader: metrics.current_leader.filter(|&id| leads || id != metrics.id),
            leads,
            quorum_age: quorum_age(metrics),
            voters,
            learners,
            is_joint: sets.len() > 1,
            voters_position: metrics.membership_config.log_id().map_or(0, |entry| entry.index),
            last: metrics.last_log_index.unwrap_or(0),
            applied: metrics.last_applied.map_or(0, |entry| entry.index),
            progress: progress.collect(),
            failure: match &metrics.running_state {
                Ok(()) | Err(openraft::errors::Fatal::Stopped) => None,
                Err(failure) => Some(cause(&failure.to_string()).to_owned()),
            },
        }
    }
}

/// On the leader: the time since a majority last acknowledged it.
pub(super) fn quorum_age(metrics: &Metrics) -> Option<Duration> {
    let mut voters = metrics.membership_config.membership().get_joint_config().iter().flatten();
    if !metrics.state.is_leader() {
        None
    } else if voters.all(|id| *id == metrics.id) {
        Some(Duration::ZERO)
    } else {
        metrics.last_quorum_acked.map(|time| time.elapsed())
    }
}

/// Openraft puts its own types in front of an error of the disk.
fn cause(failure: &str) -> &str {
    failure.split_once("::Error: ").map_or(failure, |(_, cause)| cause)
}
