//! Compares sums with every other owner: after the start, and then again and again.

use std::time::Duration;

use tidings_proto::wire::record::Bytes;

use super::pull::Source;
use super::{BREATH, INTERVAL, is_down, ready, upkeep_pause};
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::{Node, Task};
use crate::ring::Ring;
use crate::shelf::{Size, names};

/// After so many attempts, a node that has started stops waiting for an owner that is not ready.
const WARMING_ATTEMPTS: u32 = 60;
/// Hints that take longer may be lost, as they are when their holder restarts.
const HINT_TIME: Duration = Duration::from_secs(10);

pub(crate) async fn run(task: Task) {
    let ring = ready(&task).await;
    if !task.node().config.merkle_repair {
        return warm(&mut task.node(), true);
    }
    let own = task.node().id;
    task.node().unheard = ring.members().map(|it| it.id).filter(|&id| id != own).collect();
    let mut attempts = 0;
    loop {
        let ring = ready(&task).await;
        compare_with_all(&task, &ring).await;
        attempts = if can_hear_more(&task.node(), &ring) { attempts + 1 } else { 0 };
        let is_hopeful = attempts < WARMING_ATTEMPTS;
        warm(&mut task.node(), attempts == 0 || !is_hopeful);
        // Nodes that start together are soon ready.
        task.pause(INTERVAL.min(INTERVAL / 20 * attempts)).await;
        let pause = upkeep_pause(&mut task.node());
        let due = task.now() + pause;
        while task.now() < due && !std::mem::take(&mut task.node().should_compare) {
            if is_hopeful && can_hear_more(&task.node(), &ring) {
                break;
            }
            task.rest(due.since(task.now()).min(INTERVAL)).await;
        }
    }
}

/// Whether a member is up with which this node has not compared since its start.
fn can_hear_more(node: &Node, ring: &Ring) -> bool {
    ring.members().any(|it| node.unheard.contains(&it.id) && !is_down(node, it))
}

fn warm(node: &mut Node, is_warm: bool) {
    if std::mem::replace(&mut node.is_warm, is_warm) != is_warm {
        node.tasks.rouse();
    }
}

async fn compare_with_all(task: &Task, ring: &Ring) {
    let hints_due = task.now() + HINT_TIME;
    task.node().hints_due = hints_due;

    let mut has_heard_all = true;
    for member in ring.members() {
        let is_own = member.id == task.node().id;
        let is_down = is_down(&task.node(), member);
        let shares = !is_own && task.node().shared_with(member.id).next().is_some();
        let compared = if !shares {
            Ok(())
        } else if is_down {
            Err(Refusal::Silent)
        } else {
            compare(Source { task, member, epoch: ring.epoch }).await
        };
        has_heard_all &= compared.is_ok();
        if matches!(compared, Ok(()) | Err(Refusal::Stranger | Refusal::Full)) {
            task.node().unheard.remove(&member.id);
        }
    }
    has_heard_all &= task.node().missing().is_empty();
    if has_heard_all && !task.node().has_heard_all {
        task.node().has_heard_all = true;
        // If the disk fails meanwhile, the next comparison goes on.
        let is_cleared = clear_fresh(task).await.is_ok();
        task.node().has_heard_all = is_cleared;
    }
}

async fn clear_fresh(task: &Task) -> Result<(), Refusal> {
    let mut next = Some(Bytes::default());
    while let Some(start) = next {
        let notes = names::fresh_from(&start);
        let size = Size { records: 1024, bytes: usize::MAX };
        task.warm(|needs| needs.range(&notes.start, &notes.end, size)).await;
        task.node().admit_commit()?;
        next = task.node().with_shelf(|shelf| shelf.clear_fresh(&start))?;
        task.pause(BREATH).await;
    }
    Ok(())
}

async fn compare(source: Source<'_>) -> Result<(), Refusal> {
    let (task, other) = (source.task, source.member.id);
    let with = task.node().id;
    // The total has no fences and no pledges, which a node that has started needs to see.
    let knows_both = {
        let node = task.node();
        node.has_heard_all && node.shared_with(other).all(|it| node.has_heard_owners(it))
    };
    if knows_both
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
