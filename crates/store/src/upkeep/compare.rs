//! Compares sums with every other owner: after the start, and then again and again.

use tidings_proto::wire::record::Bytes;

use super::pull::Source;
use super::{BREATH, INTERVAL, is_down, ready, upkeep_pause};
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::Task;
use crate::ring::Ring;

/// After so many attempts, a node that has started stops waiting for an owner that is not ready.
const WARMING_ATTEMPTS: usize = 60;

pub(crate) async fn run(task: Task) {
    for attempt in 0..WARMING_ATTEMPTS {
        let ring = ready(&task).await;
        if !task.node().config.merkle_repair || compare_with_all(&task, &ring).await {
            break;
        }
        // Nodes that start together are soon ready.
        task.pause(INTERVAL.min(INTERVAL / 20 * (1 + attempt as u32))).await;
    }
    task.node().is_warm = true;
    task.node().tasks.rouse();
    while task.node().config.merkle_repair {
        let pause = upkeep_pause(&mut task.node());
        let due = task.now() + pause;
        while task.now() < due && !std::mem::take(&mut task.node().should_compare) {
            task.rest(due.since(task.now())).await;
        }
        compare_with_all(&task, &*ready(&task).await).await;
    }
}

/// Returns false if an owner has answered, but the comparison has not ended.
async fn compare_with_all(task: &Task, ring: &Ring) -> bool {
    let (mut is_complete, mut has_heard_all) = (true, true);
    for member in ring.members() {
        let is_own = member.id == task.node().id;
        if is_own || task.node().shared_with(member.id).next().is_none() {
            continue;
        }
        let is_down = is_down(&task.node(), member);
        let compared = match is_down {
            true => Err(Refusal::Silent),
            false => compare(Source { task, member, epoch: ring.epoch }).await,
        };
        has_heard_all &= compared.is_ok();
        is_complete &=
            matches!(compared, Ok(()) | Err(Refusal::Silent | Refusal::Stranger | Refusal::Full));
    }
    has_heard_all &= task.node().missing().is_empty();
    if has_heard_all && !task.node().has_heard_all {
        task.node().has_heard_all = true;
        // If the disk fails meanwhile, the next comparison goes on.
        let is_cleared = clear_fresh(task).await.is_ok();
        task.node().has_heard_all = is_cleared;
    }
    is_complete
}

async fn clear_fresh(task: &Task) -> Result<(), Refusal> {
    let mut next = Some(Bytes::default());
    while let Some(start) = next {
        task.node().admit_commit()?;
        next = task.node().with_shelf(|shelf| shelf.clear_fresh(&start))?;
        task.pause(BREATH).await;
    }
    Ok(())
}

async fn compare(source: Source<'_>) -> Result<(), Refusal> {
    let (task, other) = (source.task, source.member.id);
    let with = task.node().id;
    // The total has no fences, which a node that has started needs to see.
    let knows_fences = task.node().has_heard_all;
    if knows_fences
        && let Answer::Sums { sums, .. } = source.ask(None, Question::Total { with }).await?
        && sums == [task.node().total(other)]
    {
        return Ok(());
    }
    let shared: Vec<_> = {
        let node = task.node();
        // What this node has to copy, `copy` fetches.
        node.shared_with(other).filter(|&it| !node.must_copy(it)).collect()
    };
    source.pull(&shared).await?.into_iter().try_for_each(|outcome| outcome.map(drop))
}
