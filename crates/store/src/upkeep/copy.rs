//! Copies whole partitions: those that a change gives to this node, and those that it has lost.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;

use super::pull::Source;
use super::review::review;
use super::sources::{Answers, Heard, Progress, Verdict, is_covered, verdict};
use super::{INTERVAL, is_down, ready};
use crate::config::Fault;
use crate::io::{Refusal, Trouble};
use crate::message::Question;
use crate::node::{Ask, Node, Task};
use crate::ring::{Member, Ring};
use crate::slot::Partition;

/// So many partitions are copied from all of their owners before the next ones.
const GROUP: usize = 32;
/// Owners that start together, or learn of a ring, wait for each other for a shorter time.
const PATIENCE: Duration = Duration::from_secs(10);

pub(crate) async fn run(task: Task) {
    let (mut failures, mut waits_since) = (0, None);
    let mut progress = Progress::default();
    loop {
        let ring = ready(&task).await;
        let is_outdated = |&it: &Partition| task.node().standing(it).stored.is_outdated;
        let outdated: Vec<_> = Partition::all().filter(is_outdated).collect();
        for group in outdated.chunks(GROUP) {
            if is_current(&task.node(), &ring) {
                review(&task, &ring, group, &mut progress).await;
            }
        }
        let mut missing = task.node().missing();
        missing.retain(|it| !is_outdated(it));
        for (turn, group) in missing.chunks(GROUP).enumerate() {
            if is_current(&task.node(), &ring) && is_announced(&task, &ring).await {
                copy(&task, &ring, group, turn, &mut progress).await;
            }
        }
        // The first attempt often comes before the other owners have the ring.
        failures = if outdated.is_empty() && missing.is_empty() { 0 } else { failures + 1 };
        // One restore takes several attempts, and should raise one alarm with the total.
        if failures % 10 == 0 {
            report_losses(&mut task.node(), &mut progress);
        }
        task.node().end_damage();
        report_wait(&mut task.node(), &mut progress, &mut waits_since);
        task.rest(if failures == 0 { Duration::MAX } else { INTERVAL / 20 * failures.min(20) })
            .await;
    }
}

fn is_current(node: &Node, ring: &Ring) -> bool {
    node.epoch() == ring.epoch && node.shelf.sums.is_loaded()
}

/// Whether all sources that answer have stored the ring. Otherwise one that is restored after the
/// copy could vote in the epoch before.
async fn is_announced(task: &Task, ring: &Ring) -> bool {
    if ring.change.is_none() {
        return true;
    }
    let sources = ring.read_layout().members().iter().filter(|it| !is_down(&task.node(), it));
    let ask =
        |to| Ask { to, epoch: ring.epoch, scope: None, question: Question::Partitions(Vec::new()) };
    let outcomes = task.ask_all(sources.map(ask).collect(), Time::NEVER).await;
    !outcomes.iter().any(|it| matches!(it, Err(Refusal::Epoch)))
}

/// Pulls from every owner that answers, and not only from as many as are needed: one of them may have
/// a write that asked for fewer copies.
async fn copy(task: &Task, ring: &Ring, group: &[Partition], turn: usize, progress: &mut Progress) {
    let secrets: Vec<_> = group.iter().map(|&it| task.node().standing(it).secret).collect();
    let mut sources: BTreeMap<_, _> = group.iter().map(|&it| (it, Answers::default())).collect();
    let members = in_order_of_asking(&task.node(), ring, turn);
    for member in members {
        let is_wanted = |it: &Partition| {
            let has_one = !sources[it].heard.is_empty();
            let has_enough = task.node().config.has(Fault::CopiesFromOne) && has_one;
            ring.read_layout().owns(member.id, *it) && !has_enough
        };
        let partitions = group.iter().copied().filter(is_wanted).collect();
        for (partition, outcome) in pull(task, ring, member, partitions).await {
            sources.entry(partition).or_default().add(member.id, outcome);
        }
    }
    // Writes during a change reach the new owners too, so one of them may have a last copy.
    let mut unheard = BTreeMap::<_, Vec<_>>::new();
    for member in ring.layout.members().iter().filter(|it| it.id != task.node().id) {
        let is_wanted = |it: &Partition| {
            ring.is_new_owner(member.id, *it) && !is_covered(&task.node(), ring, *it, &sources[it])
        };
        let partitions: Vec<_> = group.iter().copied().filter(is_wanted).collect();
        let outcomes = pull(task, ring, member, partitions.clone()).await;
        for partition in partitions {
            if !outcomes.get(&partition).is_some_and(Result::is_ok) {
                unheard.entry(partition).or_default().push(Arc::clone(&member.name));
            }
        }
    }
    let mut node = task.node();
    for (&partition, secret) in group.iter().zip(secrets) {
        let standing = node.standing(partition);
        let is_intact = standing.secret == secret && !standing.stored.is_outdated;
        let sources = sources.remove(&partition).unwrap_or_default();
        let verdict = match (verdict(&node, ring, partition, &sources), unheard.remove(&partition))
        {
            (Verdict::Enough | Verdict::Forced, Some(owners)) => Verdict::Waits(owners),
            (verdict, _) => verdict,
        };
        if is_intact && node.epoch() == ring.epoch && progress.accepts(partition, verdict) {
            let vouched = sources.heard.iter().map(|it| it.vouched).max().unwrap_or_default();
            node.to_copy.remove(&partition);
            node.change(partition, |stored| {
                stored.is_lacking = false;
                stored.is_damaged = false;
                stored.vouched = stored.vouched.max(vouched);
            });
        }
    }
}

/// The first owner that is asked sends the records, and the others only what it lacked. So members
/// in this node's zone come first, and otherwise they take turns from group to group.
fn in_order_of_asking<'a>(node: &Node, ring: &'a Ring, turn: usize) -> Vec<&'a Member> {
    let mut members = Vec::from_iter(ring.read_layout().members());
    let first = turn % members.len();
    members.rotate_left(first);

    let own_zone = ring.members().find(|member| member.id == node.id).map(|own| &own.zone);
    members.sort_by_key(|member| Some(&member.zone) != own_zone);
    members
}

/// What fails is tried again, and `tidings ring status` shows that it is left.
async fn pull(
    task: &Task,
    ring: &Ring,
    member: &Member,
    partitions: Vec<Partition>,
) -> BTreeMap<Partition, Result<Heard, Refusal>> {
    if partitions.is_empty() || member.id == task.node().id || is_down(&task.node(), member) {
        return BTreeMap::new();
    }
    let outcomes = Source { task, member, epoch: ring.epoch }.pull(&partitions).await;
    let outcomes = outcomes.unwrap_or_else(|why| vec![Err(why); partitions.len()]);
    partitions.into_iter().zip(outcomes).collect()
}

fn report_losses(node: &mut Node, progress: &mut Progress) {
    if let records @ 1.. = std::mem::take(&mut progress.reduced) {
        node.report(Trouble::Outdated { records });
    }
    if let partitions @ 1.. = std::mem::take(&mut progress.uncertain).len() {
        node.report(Trouble::DeletesLost { partitions });
    }
}

fn report_wait(node: &mut Node, progress: &mut Progress, waits_since: &mut Option<Time>) {
    let waiting = std::mem::take(&mut progress.waiting);
    let awaited = std::mem::take(&mut progress.awaited);
    // A full node fails to copy because of its own disk, and has an alarm for that.
    let waits = !waiting.is_empty() && !node.room.is_low && !node.has_disk_failed();
    *waits_since = waits.then(|| waits_since.unwrap_or(node.now.mono));
    let is_stuck = waits_since.is_some_and(|since| node.now.mono >= since + PATIENCE);
    node.stuck = is_stuck.then(|| Trouble::Waiting {
        partitions: waiting.len(),
        owners: awaited.iter().map(ToString::to_string).collect(),
    });
}
