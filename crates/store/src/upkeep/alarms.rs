//! Looks for troubles that have begun, or that are due to be reported again.

use super::INTERVAL;
use crate::node::Task;

pub(crate) async fn run(task: Task) {
    loop {
        task.pause(INTERVAL).await;
        task.node().raise_alarms();
    }
}
