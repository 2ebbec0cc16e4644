//! Fetches what this owner has missed, before it removes tombstones.
//!
//! Once they are gone, a node that was rolled back can tell a delete only from the lack of a record
//! here. So this owner must not lack a record for any other reason: it *vouches* for a mark only when
//! it has all that the other owners had before they promised it.

use std::time::Duration;

use super::pull::Source;
use super::ready;
use crate::config::Fault;
use crate::message::Answer;
use crate::node::Task;
use crate::ring::Ring;
use crate::slot::Partition;

pub(crate) async fn run(task: Task) {
    loop {
        let ring = ready(&task).await;
        let next = task.node().settling.pop_first();
        let Some((partition, (caller, mark))) = next else {
            task.rest(Duration::MAX).await;
            continue;
        };
        let secret = task.node().standing(partition).secret;
        let has_all = ring.epoch == mark.epoch && pull_from_all(&task, &ring, partition).await;
        let mut node = task.node();
        if has_all && node.epoch() == mark.epoch && node.standing(partition).secret == secret {
            let wall_ms = node.now.wall_ms;
            node.change(partition, |stored| {
                (stored.vouched, stored.vouched_ms) = (stored.vouched.max(mark), wall_ms);
            });
        }
        // Otherwise it keeps its tombstones, but expired records still free their space.
        let commit = node.shelf.journal.last_commit();
        node.reply_after(commit, caller, Ok(Answer::Done));
    }
}

async fn pull_from_all(task: &Task, ring: &Ring, partition: Partition) -> bool {
    let own = task.node().id;
    let is_skipped =
        [Fault::VouchesUnseen, Fault::CollectsAlone].map(|it| task.node().config.has(it));
    let others = ring.owners(partition).filter(|it| it.id != own && !is_skipped.contains(&true));
    for member in others.collect::<Vec<_>>() {
        let pulled = Source { task, member, epoch: ring.epoch }.pull(&[partition]).await;
        if !matches!(pulled.as_deref(), Ok([Ok(_)])) {
            return false;
        }
    }
    true
}
