//! Has the order turn expired values into tombstones, which frees their space.
//!
//! That needs only a majority of the owners, so it goes on while a member is full or down, and during
//! a change of the ring. The leader decides what has expired. Removing the tombstones needs all
//! members (`collect.rs`).

use super::dead::Wanted;
use super::waves::Waves;
use super::{BREATH, INTERVAL, is_down, ready, upkeep_pause};
use crate::config::Fault;
use crate::io::Refusal;
use crate::key::Family;
use crate::node::{Node, Task};
use crate::record::{Encoded, PIECES};
use crate::ring::Ring;
use crate::slot::Partition;

#[derive(Clone, Copy)]
enum Urgency {
    Usual,
    NeedsRoom,
}

/// A pass begins early once writes have taken this share of the free space since the last one.
const FREE_SPACE_SHARES: u64 = 64;
const WRITTEN_BYTES_MIN: u64 = 1 << 20;
const PIECES_AT_ONCE: usize = 64;

pub(crate) async fn run(task: Task) {
    let mut written_bytes = 0;
    loop {
        let urgency = wait_for_pass(&task, written_bytes).await;
        written_bytes = task.node().shelf.journal.written_bytes();
        let ring = ready(&task).await;

        bury(&task, &ring, urgency).await;

        let families = task.node().buried_families();
        for family in families {
            if bury_pieces(&task, &ring, family).await.is_ok() {
                task.node().splits.buried.remove(&family);
            }
        }
    }
}

async fn wait_for_pass(task: &Task, written_before: u64) -> Urgency {
    let pause = upkeep_pause(&mut task.node());
    let due = task.now() + pause;
    loop {
        task.pause(INTERVAL.min(due.since(task.now()))).await;

        let node = task.node();
        let written = node.shelf.journal.written_bytes() - written_before;
        let share = (node.room.free_bytes / FREE_SPACE_SHARES).max(WRITTEN_BYTES_MIN);
        if written >= share {
            return Urgency::NeedsRoom;
        }
        if node.now.mono >= due {
            return if node.room.is_low { Urgency::NeedsRoom } else { Urgency::Usual };
        }
    }
}

/// What this owner should look for, if anything.
fn expired_here(
    node: &Node,
    ring: &Ring,
    partition: Partition,
    urgency: Urgency,
) -> Option<Wanted> {
    if node.config.has(Fault::NeverBuries) || !node.has_live_majority(partition) {
        return None;
    }

    // The first owner has had a whole pass before the second looks at a value, and so on. The
    // others are needed because a full owner may lack it.
    let mut live = ring.owners(partition).filter(|owner| !is_down(node, owner));
    let turn = live.position(|owner| owner.id == node.id)? as u32;
    let head_start = match urgency {
        Urgency::Usual => node.config.upkeep * 3 / 2,
        Urgency::NeedsRoom => node.config.upkeep / 16,
    };
    let delay_ms = (head_start * turn).as_millis() as u64;
    Some(Wanted::Expired(node.owners_wall_ms(partition).saturating_sub(delay_ms)))
}

async fn bury(task: &Task, ring: &Ring, urgency: Urgency) {
    let partitions = Vec::from_iter(task.node().shelf.sums.used());
    let mut waves = Waves::new(&mut task.node(), partitions);
    let wanted = |node: &Node, partition| expired_here(node, ring, partition, urgency);
    while let Some(wave) = waves.next(task, wanted).await {
        let batches = Vec::from_iter(wave.into_iter().map(|(partition, group)| {
            (partition, group.into_iter().map(|found| found.key).collect())
        }));

        // The next pass finds again what has failed, and the status names the cause.
        waves.decide_batches(task, batches).await;
    }
}

/// Each owner buries its own pieces. Equal pieces get equal tombstones, so nothing has to be sent.
async fn bury_pieces(task: &Task, ring: &Ring, family: Family) -> Result<(), Refusal> {
    task.warm(|needs| needs.shadows(family.span(), 1)).await;

    // The value is part of a conflict, and `tidy.rs` deletes its pieces when that has ended.
    if task.node().has_shadow_of(family)? {
        return Ok(());
    }

    for number in 0..PIECES {
        if number % PIECES_AT_ONCE == 0 {
            task.pause(BREATH).await;
            let next = number..PIECES.min(number + PIECES_AT_ONCE);
            task.warm(|needs| next.for_each(|piece| needs.record(&family.name_of(piece, ring.id))))
                .await;
        }

        let mut node = task.node();
        let name = family.name_of(number, ring.id);
        let piece = node.with_shelf(|shelf| shelf.get(&name))?;
        if let Some(piece) = piece.filter(|piece| piece.has_value()) {
            let scope = node.scope(family.head.partition());
            node.hold(scope, &name, &Encoded::new(piece.buried()))?;
        }
    }
    Ok(())
}
