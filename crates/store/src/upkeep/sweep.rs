//! Reads the whole disk: quickly if it lacks its sums and its index, then slowly to check them.

use std::mem::discriminant;
use std::time::Duration;

use super::{BREATH, INTERVAL};
use crate::io::Refusal;
use crate::node::Task;
use crate::shelf::{Entry, Found, Size, Stage};
use crate::slot::Position;

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };
/// What is checked in each [`INTERVAL`].
const SLOW_PAGE: Size = Size { records: 1024, bytes: 128 << 10 };
const ENTRIES_AT_ONCE: usize = 8;
/// The building of the index waits while more than this waits for the disk, to leave room for clients.
const UNWRITTEN_BYTES: usize = 1 << 20;

pub(crate) async fn run(task: Task) {
    loop {
        // The node reports damage and errors by itself.
        let pause = match step(&task).await {
            Ok(Duration::ZERO) => continue,
            Ok(pause) => pause,
            Err(Refusal::Disk) => INTERVAL,
            Err(_) => 10 * BREATH,
        };

        // Damage, or the id of the first ring, can make the sums unknown again.
        let due = task.now() + pause;
        let was_loaded = task.node().shelf.sums.is_loaded();
        while task.now() < due && task.node().shelf.sums.is_loaded() == was_loaded {
            task.rest(due.since(task.now())).await;
        }
    }
}

/// Returns the pause until the next one.
async fn step(task: &Task) -> Result<Duration, Refusal> {
    let stage = task.node().shelf.stage().clone();
    match &stage {
        Stage::Counting => drop(read(task, PAGE).await?),
        Stage::Clearing(_) if task.node().room.is_low => {
            return list_dead(task, Position::default()).await;
        }
        Stage::Clearing(names) => {
            admit_commit(task)?;
            task.warm(|needs| needs.range(&names.start, &names.end, PAGE)).await;
            task.node().with_shelf(|shelf| shelf.clear_page(PAGE))?;
        }
        Stage::Listing(from) if task.node().room.is_low => return list_dead(task, *from).await,
        Stage::Listing(from) => {
            admit_commit(task)?;
            let span = task.node().shelf.listable_from(*from);
            task.warm(|needs| needs.page(span.clone(), PAGE)).await;
            task.node().with_shelf(|shelf| shelf.list_page(PAGE))?;
        }
        Stage::Checking => return check(task).await,
    }

    // Without a pause between the stages, a small store needs only one commit for all of them.
    let goes_on = discriminant(task.node().shelf.stage()) == discriminant(&stage);
    Ok(if goes_on { BREATH } else { Duration::ZERO })
}

async fn check(task: &Task) -> Result<Duration, Refusal> {
    let records = read(task, SLOW_PAGE).await?;
    let bytes: usize = records.iter().map(|found| found.record.bytes().len()).sum();
    mend(task, records).await?;
    if *task.node().shelf.stage() != Stage::Checking {
        return Ok(BREATH);
    }

    // One record can be larger than many pages.
    let pause = INTERVAL * (bytes / SLOW_PAGE.bytes).max(1) as u32;
    let node = task.node();
    let has_ended = node.shelf.sums.swept() == Position::default();
    Ok(if has_ended { pause.max(node.config.upkeep) } else { pause })
}

/// The whole index might fill a disk that is low. But without any, nothing would expire to make room.
async fn list_dead(task: &Task, mut from: Position) -> Result<Duration, Refusal> {
    loop {
        if !task.node().room.is_low || !task.node().shelf.sums.is_loaded() {
            return Ok(BREATH);
        } else if from == Position::END {
            return Ok(task.node().config.upkeep);
        }

        let span = task.node().shelf.listable_from(from);
        let mut page = task.page(span, PAGE).await?;
        let wall_ms = task.node().usual_wall_ms();
        page.records
            .retain(|found| found.record.is_tombstone() || found.record.has_expired(wall_ms));

        // After a refusal it repeats the page. If it began again, it might never reach the end.
        if admit_commit(task).is_ok() && mend(task, page.records).await.is_ok() {
            from = page.end;
            task.pause(16 * BREATH).await;
        } else {
            task.pause(INTERVAL).await;
        }
    }
}

async fn read(task: &Task, size: Size) -> Result<Vec<Found>, Refusal> {
    let from = task.node().shelf.sums.swept();
    task.warm(|needs| needs.page(from..Position::END, size)).await;

    let mut node = task.node();
    let was_loaded = node.shelf.sums.is_loaded();
    let records = node.with_shelf(|shelf| shelf.sweep(size));
    if !was_loaded && node.shelf.sums.is_loaded() {
        node.tasks.rouse();
    }
    records
}

async fn mend(task: &Task, records: Vec<Found>) -> Result<(), Refusal> {
    let entries = Vec::from_iter(records.iter().filter_map(Entry::of));
    for some in entries.chunks(ENTRIES_AT_ONCE) {
        task.warm(|needs| some.iter().for_each(|entry| needs.key(&entry.name()))).await;
        let mut node = task.node();
        // A short pause would make the sweep race through the disk.
        node.admit_commit().map_err(|_| Refusal::Disk)?;
        node.with_shelf(|shelf| some.iter().try_for_each(|entry| shelf.mend(entry)))?;
    }
    Ok(())
}

fn admit_commit(task: &Task) -> Result<(), Refusal> {
    let node = task.node();
    node.admit_commit()?;
    (node.shelf.journal.unwritten_bytes() <= UNWRITTEN_BYTES).then_some(()).ok_or(Refusal::Busy)
}
