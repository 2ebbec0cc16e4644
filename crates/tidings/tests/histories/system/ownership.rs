//! Watches that at most one side of a split cluster owns its resources.
//!
//! A node must stop owning before another one owns without it. It may own again only once it has
//! rejoined that node, which can learn of this a moment later.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::{Node, Status};
use tokio::time::{sleep, timeout};

use super::world::World;
use crate::cluster::NAMES;

impl World {
    /// Until its task is ended.
    pub(super) async fn watch_owners(self: Arc<Self>) {
        // The first of each pair has given up the second, which has since been seen not to own.
        let mut yielded = BTreeSet::new();
        loop {
            sleep(Duration::from_millis(500)).await;
            for first in 0..self.cluster.size() {
                for second in 0..self.cluster.size() {
                    self.compare_owners([first, second], &mut yielded).await;
                }
            }
        }
    }

    async fn compare_owners(&self, pair: [usize; 2], yielded: &mut BTreeSet<[usize; 2]>) {
        let ([node, other], [name, other_name]) =
            (pair.map(|it| self.cluster.node(it)), pair.map(|it| NAMES[it]));
        let Some(node) = node.filter(|node| has_given_up(node, other_name)) else {
            yielded.remove(&pair);
            return;
        };
        let (takes_over, other) = (owns(&node).await, owning(other).await);
        self.cluster.count("takeovers", takes_over.into());
        let Some(other) = other else {
            yielded.insert(pair);
            return;
        };
        let has_rejoined = yielded.contains(&pair) && !has_given_up(&other, name);
        if takes_over && !has_rejoined && has_given_up(&node, other_name) {
            let text = format!("{name} and {other_name} at {}", self.cluster.tick());
            self.record().two_owners.get_or_insert(text);
        }
    }
}

fn has_given_up(node: &Node, name: &str) -> bool {
    let members = node.members();
    let mut named = members.iter().filter(|member| member.name == name).peekable();
    named.peek().is_some() && named.all(|it| matches!(it.status, Status::Failed | Status::Left))
}

async fn owning(node: Option<Node>) -> Option<Node> {
    let node = node?;
    owns(&node).await.then_some(node)
}

/// A node that is paused or has stopped does nothing with what it owns.
async fn owns(node: &Node) -> bool {
    matches!(timeout(Duration::from_millis(1), node.may_own()).await, Ok(Ok(true)))
}
