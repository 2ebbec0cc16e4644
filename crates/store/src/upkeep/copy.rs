//! Copies whole partitions: those that a change gives to this node, and those that it has lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::pull::Source;
use super::{BREATH, INTERVAL, is_down, ready};
use crate::config::Fault;
use crate::io::{Refusal, Trouble};
use crate::message::Trust;
use crate::node::{Node, Task};
use crate::record::Encoded;
use crate::ring::{Ring, StoreId};
use crate::shelf::Size;
use crate::slot::Partition;

/// So many partitions are copied from all of their owners before the next ones.
const GROUP: usize = 32;
const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };

pub(crate) async fn run(task: Task) {
    let mut failures = 0;
    loop {
        let ring = ready(&task).await;
        let is_current = discard_outdated(&task).await.is_ok();
        let missing = task.node().missing();
        for group in missing.chunks(GROUP) {
            if task.node().epoch() == ring.epoch {
                copy(&task, &ring, group).await;
            }
        }
        // The first attempt often comes before the other owners have the ring.
        failures = if is_current && missing.is_empty() { 0 } else { failures + 1 };
        task.rest(if failures == 0 { Duration::MAX } else { INTERVAL / 20 * failures.min(20) })
            .await;
    }
}

/// Pulls from every owner that answers, and not only from as many as are needed: one of them may have
/// a write that asked for fewer copies.
async fn copy(task: &Task, ring: &Ring, group: &[Partition]) {
    let (layout, own) = (ring.read_layout(), task.node().id);
    let secrets: Vec<_> = group.iter().map(|&it| task.node().standing(it).secret).collect();
    let mut sources = BTreeMap::<Partition, Vec<(StoreId, Trust)>>::new();
    for member in layout.members().iter().filter(|member| member.id != own) {
        let is_wanted = |it: &Partition| {
            let has_enough =
                task.node().config.has(Fault::CopiesFromOne) && sources.contains_key(it);
            layout.owns(member.id, *it) && !has_enough
        };
        let partitions: Vec<_> = group.iter().copied().filter(is_wanted).collect();
        if partitions.is_empty() || is_down(&task.node(), member) {
            continue;
        }
        // What fails is tried again, and `tidings ring status` shows that it is left.
        let outcomes = Source { task, member, epoch: ring.epoch }.pull(&partitions).await;
        for (partition, outcome) in partitions.into_iter().zip(outcomes.unwrap_or_default()) {
            sources.entry(partition).or_default().extend(outcome.map(|trust| (member.id, trust)));
        }
    }
    let mut node = task.node();
    for (&partition, secret) in group.iter().zip(secrets) {
        let standing = node.standing(partition);
        let is_intact = standing.secret == secret && !standing.stored.is_outdated;
        let sources = sources.remove(&partition).unwrap_or_default();
        if is_intact && node.epoch() == ring.epoch && are_enough(&node, ring, partition, sources) {
            node.to_copy.remove(&partition);
            node.change(partition, |stored| stored.is_lacking = false);
        }
    }
}

/// Whether these sources together have every write that a majority has acknowledged.
fn are_enough(
    node: &Node,
    ring: &Ring,
    partition: Partition,
    mut sources: Vec<(StoreId, Trust)>,
) -> bool {
    let layout = ring.read_layout();
    sources.extend(layout.owns(node.id, partition).then(|| (node.id, node.trust(partition))));
    let whole = sources.iter().filter(|(_, trust)| *trust != Trust::Lacking).count();
    let needed = if node.config.has(Fault::CopiesFromOne) { 1 } else { layout.cover() };
    let asked: BTreeSet<_> = sources.iter().map(|(id, _)| *id).collect();
    whole >= needed
        || layout.owners(partition).all(|it| asked.contains(&it.id) || ring.has_abandoned(it.id))
}

/// Discards the parts of records that a tombstone may have covered before it was removed.
async fn discard_outdated(task: &Task) -> Result<(), Refusal> {
    let mut records = 0;
    let is_outdated = |node: &Node, partition| node.standing(partition).stored.is_outdated;
    while let Some(partition) = { first(&task.node(), is_outdated) } {
        let (settled, mut span) = (task.node().fence(partition).settled, partition.positions());
        while !span.is_empty() {
            {
                let mut node = task.node();
                let page = node.with_shelf(|shelf| shelf.page(span.clone(), PAGE, |_| true))?;
                span.start = page.end;
                for found in page.records {
                    let rest = found.record.after(settled.time).map(Encoded::new);
                    if rest.as_ref() != Some(&found.record) {
                        node.reduce(&found.key, rest)?;
                        records += 1;
                    }
                }
            }
            task.pause(BREATH).await;
        }
        task.node()
            .change(partition, |stored| stored.is_outdated = stored.fence.settled != settled);
    }
    if records > 0 {
        task.node().report(Trouble::Outdated { records });
    }
    Ok(())
}

fn first(node: &Node, test: impl Fn(&Node, Partition) -> bool) -> Option<Partition> {
    Partition::all().find(|&partition| test(node, partition))
}
