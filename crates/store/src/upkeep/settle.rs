//! Replaces a pending batch without waiting for a client's next command.
//!
//! It asks for a new batch, whose leader first finishes the old batch, or displaces it if
//! no quorum has accepted it. The new one has no changes, but keeps the receipts.

use crate::node::{Interruption, Task};
use crate::request::barrier;
use crate::slot::Partition;

pub(crate) async fn settle(task: Task, partition: Partition, interruption: Interruption) {
    task.warm(|needs| needs.batch(partition)).await;
    task.warm(|needs| needs.keys_of_batch(partition)).await;

    let is_finished = || task.node().check_batch(partition) == Ok(true);
    let is_settled = match interruption {
        Interruption::Unfinished if is_finished() => true,
        Interruption::Unfinished | Interruption::LeaderFailed => {
            replace_in_turn(&task, partition).await
        }
        // This node leads, so nothing is sent again.
        Interruption::LargeAndIdle => replace(&task, partition).await,
    };

    // The next search finds an unfinished batch again, and the status names the owners that are down.
    if !is_settled {
        let pause = task.node().config.patience;
        task.pause(pause).await;
    }
    task.node().interruptions.settling.remove(&partition);
}

/// Without turns, the large batches of hundreds of partitions would hold up all clients.
async fn replace_in_turn(task: &Task, partition: Partition) -> bool {
    let heartbeat = task.node().config.heartbeat;
    while !task.node().may_resend(partition) {
        task.pause(heartbeat).await;
    }

    let bytes = task.node().pending_bytes(partition);
    task.node().interruptions.resent_bytes += bytes;
    let is_replaced = replace(task, partition).await;
    task.node().interruptions.resent_bytes -= bytes;
    is_replaced
}

async fn replace(task: &Task, partition: Partition) -> bool {
    let should_settle = task.node().should_settle(partition);
    should_settle && barrier(task, partition, Vec::new()).await.is_ok()
}
