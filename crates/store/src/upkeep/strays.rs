//! Delivers the records that this node holds but does not own, and drops each when all owners have it.
//!
//! They come from sloppy writes, and from partitions that have moved. No target is stored with them:
//! they go to the owners of the present ring.

use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::Time;

use super::{BREATH, INTERVAL, is_down, ready};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::Question;
use crate::node::{Ask, Task};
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
    let is_late = (!task.node().is_member()).into();
    let mut span = partition.positions();
    while !span.is_empty() {
        let mut page = task.page(span.clone(), PAGE).await?;
        let scope = task.node().scope(partition);
        task.node().admit(scope)?;
        span.start = page.end;
        let asks = owners.iter().flat_map(|&to| {
            page.records.iter().map(move |Found { key, record, .. }| {
                let question = Question::Hand { key: key.clone(), record: record.clone(), is_late };
                Ask { to, epoch: ring.epoch, scope: Some(scope), question }
            })
        });
        let outcomes = task.transfer_all(asks.collect()).await;

        let mut refused = BTreeSet::new();
        for (found, outcome) in page.records.iter().cycle().zip(outcomes) {
            match outcome {
                Ok(_) => {}
                Err(_) if task.node().config.has(Fault::DropsStrays) => {}
                Err(Refusal::Stranger | Refusal::Disk | Refusal::Full) => is_complete = false,
                // It is too large to merge there, which must not hold up the records after it.
                Err(Refusal::Invalid) => _ = refused.insert(found.key.clone()),
                Err(why) => return Err(why),
            }
        }

        has_refused |= !refused.is_empty();
        if is_complete {
            page.records.retain(|found| !refused.contains(&found.key));
            task.warm(|needs| page.records.iter().for_each(|found| needs.record(&found.key))).await;
            drop_unchanged(task, ring, page.records)?;
        }
        task.pause(BREATH).await;
    }
    Ok(is_complete && !has_refused)
}

fn drop_unchanged(task: &Task, ring: &Ring, records: Vec<Found>) -> Result<(), Refusal> {
    let mut node = task.node();
    if node.epoch() != ring.epoch {
        return Err(Refusal::Epoch);
    }
    for Found { key, record, .. } in records {
        if node.with_shelf(|shelf| shelf.get(&key))? == Some(record) {
            node.reduce(&key, None)?;
            node.stats.strays_delivered += 1;
        }
    }
    Ok(())
}
