//! Finds troubles of the Raft log and the store without traffic, and ends alarms without a viewer.

use std::sync::Arc;
use std::time::Duration;

use tidings::Stopped;
use tidings::watch::Alarm;
use tokio::time::sleep;

use super::readiness::why_outside;
use super::{Monitor, causes, quorums};
use crate::agent::AgentState;
use crate::verdict::facts::{Quorums, Ring};

const INTERVAL: Duration = Duration::from_secs(5);
/// A new trouble counts if it is still there after this time. An election takes less.
const SECOND_LOOK: Duration = Duration::from_secs(1);

/// Runs until the node stops, which is the only error.
pub(super) async fn keep_watch(monitor: Arc<Monitor>) -> Result<!, Stopped> {
    let agent = &*monitor.agent;
    if !monitor.polls.are_taken {
        loop {
            agent.journal.wait_for_open_alarm().await;
            sleep(INTERVAL).await;
            causes::review(&monitor, &Quorums::default()).await?;
        }
    }
    let mut troubles_before = 0;
    loop {
        let mut poll = quorums::ask(agent).await;
        let mut known = quorums::known(agent, &poll).await?;
        if troubles(&known) > troubles_before {
            sleep(SECOND_LOOK).await;
            poll = quorums::ask(agent).await;
            known = quorums::known(agent, &poll).await?;
        }
        troubles_before = troubles(&known);
        monitor.polls.publish(poll);
        causes::review(&monitor, &known).await?;
        if let Some(alarm) = known.ring.as_ref().and_then(alarm_of).filter(|it| is_due(agent, it))
            && agent.node.query(|view, _| why_outside(view)).await?.is_none()
        {
            agent.node.raise_alarm(alarm).await;
        }
        monitor.polls.rest(INTERVAL).await;
    }
}

fn troubles(Quorums { log, ring, .. }: &Quorums) -> usize {
    log.as_ref().map_or(0, |it| it.absent.len() + usize::from(!it.has_quorum))
        + ring.as_ref().map_or(0, |it| it.absent.len())
}

fn alarm_of(ring: &Ring) -> Option<Alarm> {
    let owners = ring.absent.iter().map(|it| it.name.clone()).collect();
    match (ring.without_quorum, ring.missing_copies) {
        (0, 0) => None,
        (0, partitions) => Some(Alarm::StoreCopiesMissing { partitions, owners }),
        (partitions, _) => Some(Alarm::StoreNoQuorum { partitions, owners }),
    }
}

fn is_due(agent: &AgentState, alarm: &Alarm) -> bool {
    let open = agent.journal.open_alarms();
    !open.iter().any(|it| it.alarm == *alarm && it.raised.elapsed() < Alarm::QUIET / 2)
}
