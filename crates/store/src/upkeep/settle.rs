//! Ends an interrupted batch without waiting for a client's next command.
//!
//! It asks for a new batch, whose leader first finishes the old batch, or displaces it if
//! no quorum has accepted it.

use crate::node::{Interruption, Task};
use crate::request::barrier;
use crate::slot::Partition;

pub(crate) async fn settle(task: Task, partition: Partition, interruption: Interruption) {
    task.warm(|needs| needs.batch(partition)).await;
    task.warm(|needs| needs.keys_of_batch(partition)).await;

    let is_finished = || task.node().check_batch(partition) == Ok(true);
    if interruption == Interruption::LeaderFailed || !is_finished() {
        let should_settle = task.node().should_settle(partition);
        let is_settled = should_settle && barrier(&task, partition, Vec::new()).await.is_ok();

        // The next search finds the batch again, and the status names the owners that are down.
        if !is_settled {
            let pause = task.node().config.patience;
            task.pause(pause).await;
        }
    }
    task.node().interruptions.settling.remove(&partition);
}
