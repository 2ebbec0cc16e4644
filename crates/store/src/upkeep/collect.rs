//! Removes tombstones by agreement. The first owner of a partition leads four rounds among all members:
//!
//! 1. *Check*: every owner has the tombstone, and no other member has a record of the partition.
//!    Whatever is read from now on includes the tombstone.
//! 2. *Promise*: every member stamps its writes above a new time, and names that time in the calls of
//!    all that it begins from now on.
//! 3. *Settle*: every member refuses calls that name an earlier time, and confirms that it has had no
//!    record for others since the check. So nothing older than the tombstone is left, or on its way.
//!    An owner first fetches what it has missed (`vouch.rs`).
//! 4. *Remove*: the owners drop the tombstone.
//!
//! An expired record takes the same way, and becomes a tombstone in the last round. With ordering,
//! a batch after the check buries it instead, because a command may have renewed it at other owners.

use std::collections::BTreeSet;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::{BREATH, is_down, ready, upkeep_pause};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Task};
use crate::request::barrier;
use crate::ring::{Member, Ring};
use crate::shelf::{Found, Size};
use crate::slot::{Partition, Position};

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };
/// A pass begins once it has so many keys, or so many bytes of them.
const PASS: Size = Size { records: 1024, bytes: 256 << 10 };

pub(crate) async fn run(task: Task) {
    while !task.node().config.has(Fault::NeverCollects) {
        let pause = upkeep_pause(&mut task.node());
        task.pause(pause).await;
        let ring = ready(&task).await;
        let partitions = led_here(&task.node(), &ring);
        for partition in partitions {
            if !can_collect(&task.node(), &ring) {
                break;
            }
            // The next search finds again what is left, and `tidings ring status` counts it.
            if let Err(Refusal::Stranger | Refusal::Disk) = collect(&task, &ring, partition).await {
                break;
            }
        }
    }
}

fn led_here(node: &Node, ring: &Ring) -> Vec<Partition> {
    let leads = |&it: &Partition| ring.layout.owners(it).next().is_some_and(|it| it.id == node.id);
    let has_dead = |&it: &Partition| node.shelf.sums.partition(it).may_have_dead(node.now.wall_ms);
    node.shelf.sums.used().filter(leads).filter(has_dead).collect()
}

fn can_collect(node: &Node, ring: &Ring) -> bool {
    ring.change.is_none()
        && node.epoch() == ring.epoch
        && !ring.members().any(|it| is_down(node, it))
}

async fn collect(task: &Task, ring: &Ring, partition: Partition) -> Result<(), Refusal> {
    let (summaries, mut dead) = (task.node().shelf.sums.slots(partition), Vec::<Found>::new());
    for (slot, summary) in partition.slots().zip(summaries) {
        let wall_ms = task.node().now.wall_ms;
        let mut span = Position::first_of(slot)..Position::first_of(slot + 1);
        while summary.may_have_dead(wall_ms) && !span.is_empty() {
            let page = task.node().with_shelf(|shelf| shelf.page(span.clone(), PAGE, |_| true))?;
            span.start = page.end;
            // The search takes a small share of the thread, however large the store is.
            task.pause(BREATH * (1 + page.records.len() as u32 / 64)).await;
            let is_dead = |it: &Found| it.record.is_tombstone() || it.record.has_expired(wall_ms);
            for found in page.records.into_iter().filter(is_dead) {
                dead.push(found);
                if dead.len() >= PASS.records || weighs_more(&dead, PASS.bytes) {
                    pass(task, ring, partition, std::mem::take(&mut dead)).await?;
                }
            }
        }
    }
    if dead.is_empty() { Ok(()) } else { pass(task, ring, partition, dead).await }
}

fn weighs_more(dead: &[Found], bytes: usize) -> bool {
    dead.iter().map(|it| it.key.len() + it.record.bytes().len()).sum::<usize>() > bytes
}

async fn pass(
    task: &Task,
    ring: &Ring,
    partition: Partition,
    found: Vec<Found>,
) -> Result<(), Refusal> {
    let pass = task.node().rng.u64();
    let for_owners = |to: &Member, dead: &[(Bytes, u128)]| {
        if ring.owns(to.id, partition) { dead.to_vec() } else { Vec::new() }
    };
    let mut time = found.iter().map(|it| it.record.newest().time).max().unwrap_or(0);
    let expired: BTreeSet<_> =
        found.iter().filter(|it| !it.record.is_tombstone()).map(|it| it.key.clone()).collect();
    let dead: Vec<_> = found
        .into_iter()
        .map(|it| (it.record.digest(&it.key), it.key))
        .map(|(a, b)| (b, a))
        .collect();
    let mut agreed = vec![true; dead.len()];
    let check = |to: &Member| Question::Check { pass, dead: for_owners(to, &dead) };
    for (member, answer) in ring.members().zip(round(task, ring, partition, check).await?) {
        match answer {
            Answer::Checked { promised, agreed: theirs } => {
                time = time.max(promised.saturating_add(1));
                let is_owner = ring.owns(member.id, partition);
                for (place, all) in agreed.iter_mut().enumerate().filter(|_| is_owner) {
                    *all &= theirs.get(place) == Some(&true);
                }
            }
            _ => return Err(Refusal::Invalid),
        }
    }
    let mut dead: Vec<_> =
        dead.into_iter().zip(agreed).filter_map(|(it, all)| all.then_some(it)).collect();
    let has_barriers = ring.has_ordering() && !task.node().config.has(Fault::NoBarrier);
    if has_barriers && !dead.is_empty() {
        let expired = dead.extract_if(.., |(key, _)| expired.contains(key)).map(|(key, _)| key);
        barrier(task, partition, expired.collect()).await.map_err(|_| Refusal::Unready)?;
    }
    if !dead.is_empty() {
        let settle = |is_early: bool| Question::Settle { pass, time, is_early: is_early.into() };
        round(task, ring, partition, |_| Question::Promise { pass, time }).await?;
        // After this one, only a rollback can make a batch with an earlier promise the last.
        if has_barriers {
            barrier(task, partition, Vec::new()).await.map_err(|_| Refusal::Unready)?;
        }
        // Ordered results go above what is vouched for, so no earlier write may arrive after that.
        if ring.has_ordering() {
            round(task, ring, partition, |_| settle(true)).await?;
        }
        round(task, ring, partition, |_| settle(false)).await?;
        round(task, ring, partition, |to| Question::Remove { pass, dead: for_owners(to, &dead) })
            .await?;
    }
    Ok(())
}

/// Asks all members, and fails unless all answer.
async fn round(
    task: &Task,
    ring: &Ring,
    partition: Partition,
    question: impl Fn(&Member) -> Question,
) -> Result<Vec<Answer>, Refusal> {
    let scope = Some(task.node().scope(partition));
    let asks =
        ring.members().map(|to| Ask { to, epoch: ring.epoch, scope, question: question(to) });
    task.ask_all(asks.collect(), Time::NEVER).await.into_iter().collect()
}
