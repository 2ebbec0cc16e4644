//! Delivers the records that this node holds but does not own, and drops each when all owners have it.
//!
//! They come from sloppy writes, and from partitions that have moved. No target is stored with them:
//! they go to the owners of the present ring. After a move, these have nearly all of them already,
//! so `offer.rs` compares before it sends.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings_proto::Time;

use super::offer::{Offer, SlotSums};
use super::{BREATH, INTERVAL, is_down, ready};
use crate::config::Fault;
use crate::io::Refusal;
use crate::node::{Node, Task};
use crate::ring::{Member, Ring, StoreId};
use crate::shelf::{Found, Size};
use crate::slot::Partition;

const PAGE: Size = Size { records: 512, bytes: 256 << 10 };

pub(crate) async fn run(task: Task) {
    // While an owner is down, the others get the records once and then only now and then.
    let mut served = BTreeMap::<Partition, (Vec<StoreId>, Time)>::new();
    loop {
        let ring = ready(&task).await;
        let partitions: Vec<_> = {
            let node = task.node();
            served.retain(|_, (_, until)| *until > node.now.mono);
            let holds =
                |&it: &Partition| !node.standing(it).is_owned && node.shelf.sums.has_records(it);
            node.shelf.sums.used().filter(holds).collect()
        };
        for partition in partitions {
            // The owners would refuse each of the remaining partitions.
            if is_replaced(&task.node(), &ring, Fault::FinishesOldPass) {
                break;
            }

            let owners: Vec<_> =
                ring.owners(partition).filter(|it| !is_down(&task.node(), it)).collect();
            let ids: Vec<_> = owners.iter().map(|owner| owner.id).collect();
            let is_new = served.get(&partition).is_none_or(|(before, _)| *before != ids);
            // After a failure, the next turn tries again.
            if is_new
                && !ids.is_empty()
                && deliver(&task, &ring, partition, &owners).await == Ok(false)
            {
                let node = task.node();
                served.insert(partition, (ids, node.now.mono + node.config.upkeep));
            }
        }
        task.rest(INTERVAL).await;
    }
}

/// Returns whether all owners were among those that have taken the records.
async fn deliver(
    task: &Task,
    ring: &Ring,
    partition: Partition,
    owners: &[&Member],
) -> Result<bool, Refusal> {
    let mut is_complete = owners.len() == ring.owners(partition).count()
        || task.node().config.has(Fault::DropsStrays);
    let mut has_refused = false;
    let mut dropped = SlotSums::default();
    let mut span = partition.positions();
    while !span.is_empty() {
        let page = task.page(span.clone(), PAGE).await?;
        span.start = page.end;
        let offer = Offer::new(&task.node(), ring.epoch, partition, page.records, dropped)?;
        let offer = Arc::new(offer);

        let members = owners.iter().copied().cloned().collect();
        let outcomes = task.together(members, |task, owner| Arc::clone(&offer).make(task, owner));
        let outcomes = outcomes.await.into_iter().flatten();

        let mut refused = BTreeSet::new();
        for (found, outcome) in offer.records.iter().cycle().zip(outcomes) {
            match outcome {
                Ok(()) => {}
                Err(_) if task.node().config.has(Fault::DropsStrays) => {}
                Err(Refusal::Stranger | Refusal::Disk | Refusal::Full) => is_complete = false,
                // It is too large to merge there, which must not hold up the records after it.
                Err(Refusal::Invalid) => _ = refused.insert(found.key.clone()),
                Err(why) => return Err(why),
            }
        }

        has_refused |= !refused.is_empty();
        if is_complete {
            let mut taken = Vec::from_iter(&offer.records);
            taken.retain(|found| !refused.contains(&found.key));
            task.warm(|needs| taken.iter().for_each(|found| needs.record(&found.key))).await;
            drop_unchanged(task, ring, &taken, &mut dropped)?;
        }
        task.pause(BREATH).await;
    }
    Ok(is_complete && !has_refused)
}

fn drop_unchanged(
    task: &Task,
    ring: &Ring,
    records: &[&Found],
    dropped: &mut SlotSums,
) -> Result<(), Refusal> {
    let mut node = task.node();

    // This node may be an owner again, and those that have answered may have dropped their copies.
    if is_replaced(&node, ring, Fault::DropsInLaterEpoch) {
        return Err(Refusal::Epoch);
    }

    for Found { position, key, record } in records {
        if node.with_shelf(|shelf| shelf.get(key))?.as_ref() == Some(record) {
            node.reduce(key, None)?;
            dropped.add(position.slot(), record.digest(key));
            node.stats.strays_delivered += 1;
        }
    }
    Ok(())
}

/// Whether the node has a later ring. With that fault, it does not notice.
fn is_replaced(node: &Node, ring: &Ring, fault: Fault) -> bool {
    node.epoch() != ring.epoch && !node.config.has(fault)
}
