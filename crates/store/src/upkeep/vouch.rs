//! Fetches what this owner has missed, before it removes tombstones.
//!
//! Once they are gone, a node that was rolled back can tell a delete only from the lack of a record
//! here. So this owner must not lack a record for any other reason: it *vouches* for a mark only when
//! it has all that the other owners had before they promised it.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;

use super::differing::{Difference, difference};
use super::pull::Source;
use super::ready;
use super::waves::PARTITIONS_MAX;
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Mark};
use crate::node::{Caller, Node, Task};
use crate::ring::{Member, Ring};
use crate::slot::Partition;

/// A call to settle a mark.
struct Settlement {
    partition: Partition,
    caller: Caller,
    mark: Mark,
    /// That of the partition before the comparison.
    secret: u64,
}

/// What is left to fetch, and from whom.
type Missing = Vec<(Member, Difference)>;

pub(crate) async fn run(task: Task) {
    loop {
        let ring = ready(&task).await;
        let settlements = Settlement::take_some(&mut task.node());
        if settlements.is_empty() {
            task.rest(Duration::MAX).await;
        } else {
            vouch(&task, &ring, settlements).await;
        }
    }
}

async fn vouch(task: &Task, ring: &Arc<Ring>, settlements: Vec<Settlement>) {
    let calls = settlements.iter().map(|call| (call.partition, call.caller.deadline)).collect();
    let compared = task.together(calls, |task, (partition, overdue)| {
        compare(task, Arc::clone(ring), partition, overdue)
    });

    // These end in one turn, and so share a commit.
    let mut incomplete = Vec::new();
    for (missing, settlement) in compared.await.into_iter().zip(settlements) {
        match missing {
            Ok(missing) if !missing.is_empty() => incomplete.push((settlement, missing)),
            other => settlement.end(&mut task.node(), other.map(drop)),
        }
    }

    // One at a time, because each reads whole slots.
    for (place, (settlement, missing)) in incomplete.into_iter().enumerate() {
        if place > 0 && task.now() >= settlement.caller.deadline {
            // Without an answer, its caller would take this member for silent.
            task.node().reply(settlement.caller, Err(Refusal::Busy));
        } else {
            let fetched = fetch(task, ring, missing).await;
            settlement.end(&mut task.node(), fetched);
        }
    }
}

async fn compare(
    task: Task,
    ring: Arc<Ring>,
    partition: Partition,
    overdue: Time,
) -> Result<Missing, Refusal> {
    let mut missing = Missing::new();
    let skipping = [Fault::VouchesUnseen, Fault::CollectsAlone];
    if skipping.into_iter().any(|fault| task.node().config.has(fault)) {
        return Ok(missing);
    }

    let own = task.node().id;
    let others = Vec::from_iter(ring.owners(partition).filter(|owner| owner.id != own).cloned());
    let epoch = ring.epoch;
    let differences = task.together(others, |task, member| async move {
        let found =
            difference(&Source { task: &task, member: &member, epoch }, partition, overdue).await;
        (member, found)
    });

    for (member, found) in differences.await {
        missing.extend(found?.map(|difference| (member, difference)));
    }
    Ok(missing)
}

async fn fetch(task: &Task, ring: &Ring, missing: Missing) -> Result<(), Refusal> {
    for (member, Difference { scope, slots }) in missing {
        Source { task, member: &member, epoch: ring.epoch }.fetch_slots(scope, &slots).await?;
    }
    Ok(())
}

impl Settlement {
    fn take_some(node: &mut Node) -> Vec<Settlement> {
        let next = || {
            let (partition, (caller, mark)) = node.settling.pop_first()?;
            Some(Settlement { partition, caller, mark, secret: node.standing(partition).secret })
        };
        // The waves of several members can meet here.
        std::iter::from_fn(next).take(4 * PARTITIONS_MAX).collect()
    }

    fn end(self, node: &mut Node, fetched: Result<(), Refusal>) {
        let Settlement { partition, caller, mark, secret } = self;
        let is_current = node.epoch() == mark.epoch && node.standing(partition).secret == secret;
        if fetched.is_ok() && is_current {
            let wall_ms = node.now.wall_ms;
            node.change(partition, |stored| {
                stored.vouched = stored.vouched.max(mark);
                stored.vouched_ms = wall_ms;
            });
        }

        // Otherwise it keeps its tombstones, but expired records still free their space.
        let commit = node.shelf.journal.last_commit();
        node.reply_after(commit, caller, Ok(Answer::Done));
    }
}
