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
//! Without ordering, an expired record takes the same way, and becomes a tombstone in the last round.
//! With ordering, a command may have renewed it at other owners, so `bury.rs` leaves that to a batch.

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::dead::{Search, Wanted};
use super::{is_down, ready, upkeep_pause};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Task};
use crate::request::barrier;
use crate::ring::{Member, Ring};
use crate::shelf::Found;
use crate::slot::Partition;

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
    let has_dead = |&it: &Partition| wanted(node, ring).may_be_in(&node.shelf.sums.partition(it));
    node.shelf.sums.used().filter(leads).filter(has_dead).collect()
}

fn can_collect(node: &Node, ring: &Ring) -> bool {
    ring.change.is_none()
        && node.epoch() == ring.epoch
        && !ring.members().any(|it| is_down(node, it))
}

fn wanted(node: &Node, ring: &Ring) -> Wanted {
    if ring.has_ordering() && !node.config.has(Fault::BuriesWithAll) {
        Wanted::Tombstones
    } else {
        Wanted::Both(node.now.wall_ms)
    }
}

async fn collect(task: &Task, ring: &Ring, partition: Partition) -> Result<(), Refusal> {
    let wanted = wanted(&task.node(), ring);
    let mut search = Search::new(task, partition, wanted);
    while let Some(group) = search.next_group(task).await? {
        pass(task, ring, partition, group).await?;
    }
    Ok(())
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
    let dead: Vec<_> =
        dead.into_iter().zip(agreed).filter_map(|(it, all)| all.then_some(it)).collect();
    let has_barriers = ring.has_ordering() && !task.node().config.has(Fault::NoBarrier);
    if has_barriers && !dead.is_empty() {
        barrier(task, partition, Vec::new()).await.map_err(|_| Refusal::Unready)?;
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
