//! Watches that at most one side of a split cluster owns its resources.

use std::sync::Arc;
use std::time::Duration;

use tidings::{Member, Node, Status};
use tokio::time::{sleep, timeout};

use super::world::World;

impl World {
    /// Until its task is ended. It notes the first node that owns while another one, which it has
    /// given up, still does.
    pub(super) async fn watch_owners(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(500)).await;
            let nodes =
                Vec::from_iter((0..self.cluster.size()).filter_map(|it| self.cluster.node(it)));
            for node in &nodes {
                for other in &nodes {
                    self.compare_owners(node, other).await;
                }
            }
        }
    }

    async fn compare_owners(&self, node: &Node, other: &Node) {
        if !has_given_up(node, other) || !owns(node).await {
            return;
        }
        self.cluster.count("takeovers", 1);
        if owns(other).await && has_given_up(node, other) {
            let text = format!("{} and {} at {}", node.name(), other.name(), self.cluster.tick());
            self.record().two_owners.get_or_insert(text);
        }
    }
}

fn has_given_up(node: &Node, other: &Node) -> bool {
    let is_gone = |it: &Member| matches!(it.status, Status::Failed | Status::Left);
    node.members().iter().any(|it| it.id == other.id() && is_gone(it))
}

/// A node that is paused or has stopped does nothing with what it owns.
async fn owns(node: &Node) -> bool {
    matches!(timeout(Duration::from_millis(1), node.may_own()).await, Ok(Ok(true)))
}
