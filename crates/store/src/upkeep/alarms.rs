//! Looks for troubles that have begun, or that are due to be reported again.

use super::INTERVAL;
use crate::config::Fault;
use crate::node::{Node, Task};

pub(crate) async fn run(task: Task) {
    loop {
        task.pause(INTERVAL).await;
        review_speeds(&mut task.node());
        task.node().raise_alarms();
    }
}

fn review_speeds(node: &mut Node) {
    let ring = node.ring.clone().filter(|_| !node.config.has(Fault::IgnoresSlowDisk));
    let Some(ring) = ring else { return };

    for member in node.speeds.review(&ring, node.now.mono) {
        if !node.peers.health(&member.name).has_failed {
            node.ping(member);
        }
    }
}
