//! Shows this node's own copies of some keys, for a caller that has guards check them later.

use crate::io::Refusal;
use crate::key::Key;
use crate::node::{Needs, Node, Task};
use crate::slot::Partition;
use crate::transaction::{Draft, Moment, Yield};

/// Beyond either, the caller has to ask the leader, which paces large reads.
const KEYS_MAX: usize = 64;
const BYTES_MAX: usize = 64 << 10;
/// The time that a key has left is wrong by at most so much.
const SKEW_MS_MAX: u64 = 50;

pub(crate) async fn glance(task: &Task, keys: &[Key]) -> Option<Vec<Yield>> {
    if keys.len() > KEYS_MAX {
        return None;
    }

    // After a refusal, the caller reads from the owners, and learns of any trouble there.
    warm(task, keys).await.ok()?;

    let mut node = task.node();
    let mut bytes = 0;
    keys.iter().map(|key| own_copy(&mut node, key, &mut bytes).ok().flatten()).collect()
}

/// It soon gives up on a slow disk, because the other owners can answer without this one.
async fn warm(task: &Task, keys: &[Key]) -> Result<(), Refusal> {
    keys.iter().try_for_each(|key| task.node().admit_leading(Partition::of(&key.bytes)))?;
    let ring_id = task.node().shelf.sums.ring_id;
    let until = task.now() + task.node().config.heartbeat;

    let list = |needs: &mut Needs<'_>| {
        for key in keys {
            needs.batch(Partition::of(&key.bytes));
            needs.record(&key.name(ring_id));
        }
    };
    task.warm_by(until, list).await
}

fn own_copy(node: &mut Node, key: &Key, bytes: &mut usize) -> Result<Option<Yield>, Refusal> {
    let partition = Partition::of(&key.bytes);
    let name = key.name(node.shelf.sums.ring_id);
    // Its guard would most likely fail, which costs more than a read.
    if node.may_miss_write(partition, |written| *written == *name)? {
        return Ok(None);
    }

    let record = node.with_shelf(|shelf| shelf.get(&name))?;
    if let Some(record) = &record {
        *bytes += record.bytes().len();
        // No guard covers the time that is left.
        let is_time_doubtful = record.deadline_ms().is_some() && !has_owners_time(node, partition);
        if *bytes > BYTES_MAX || record.is_split() || is_time_doubtful {
            return Ok(None);
        }
    }

    let vouched = node.standing(partition).stored.vouched.time;
    let moment = Moment { vouched, wall_ms: node.now.wall_ms, ..Moment::default() };
    Ok(Some(Draft::new(record, moment).look(true)))
}

fn has_owners_time(node: &Node, partition: Partition) -> bool {
    let time = node.owners_time(partition);
    let ends = [time.nearest(0), time.nearest(u64::MAX)];
    ends.iter().all(|end_ms| end_ms.abs_diff(node.now.wall_ms) <= SKEW_MS_MAX)
}
