//! Reads what a round has to know about the members.

use std::net::SocketAddr;
use std::time::Duration;

use tidings_proto::base::policy::RELEASE_TAG;
use tidings_proto::io::{CommandError, Member, Status};
use tidings_proto::{ConnectionState, NodeId, View};

use super::round::{Condition, Conditions};

/// A failure counts for this long, which covers the verdicts on all members behind one partition.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(60);

/// One run of a member. A stream to an earlier one may be dead without a sign.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    run: u64,
    pub(super) name: String,
    pub(super) addr: SocketAddr,
}

pub(super) struct Survey {
    pub(super) conditions: Conditions,
    /// The members that can be asked.
    pub(super) live: Vec<Peer>,
    pub(super) probe_timeout: Duration,
}

impl Survey {
    pub(super) fn take(view: &View<'_>) -> Result<Survey, CommandError> {
        check_connected(view)?;

        let (me, avoided) = (view.me().id, view.avoided());
        let (mut conditions, mut live) = (Conditions::new(), Vec::new());
        for member in view.members().filter(|member| member.id != me) {
            let Some(condition) = condition_of(&member, &avoided, view) else { continue };
            conditions.insert(member.id, condition);
            if condition == Condition::Live {
                let Member { id, run, name, addr, .. } = member;
                live.push(Peer { id, run, name, addr });
            }
        }
        Ok(Survey { conditions, live, probe_timeout: view.settings().probe_timeout })
    }
}

pub(super) fn check_connected(view: &View<'_>) -> Result<(), CommandError> {
    match view.connection() {
        ConnectionState::Connected => Ok(()),
        ConnectionState::Isolated { .. } => Err(CommandError::Isolated),
        _ => Err(view.why_not_synced().unwrap_or(CommandError::NotSynced)),
    }
}

fn condition_of(member: &Member, avoided: &[NodeId], view: &View<'_>) -> Option<Condition> {
    let is_older = || member.tag(RELEASE_TAG).is_some_and(|release| release.starts_with("0.9."));
    match member.status {
        Status::Left => None,
        Status::Failed => {
            view.failed_for(member.id).filter(|&age| age < FAILURE_AGE_MAX)?;
            Some(Condition::Failed)
        }
        _ if avoided.contains(&member.id) => Some(Condition::Avoided),
        _ if is_older() => Some(Condition::Older),
        _ => Some(Condition::Live),
    }
}
