//! Watches that at most one side of a split cluster owns its resources.
//!
//! A node must stop owning before another one owns without it. Two nodes that have just rejoined
//! the same side can each learn of the other a moment later.

use std::sync::Arc;
use std::time::Duration;

use tidings::{Member, Node, Status};
use tidings_proto::io::Ownership;
use tokio::time::{Instant, sleep, timeout};

use super::world::World;
use crate::cluster::NAMES;

impl World {
    /// Until its task is ended.
    pub(super) async fn watch_owners(self: Arc<Self>) {
        // When each machine was last seen down, or certain that it may not own.
        let mut yielded = [None; NAMES.len()];
        loop {
            sleep(Duration::from_millis(250)).await;
            let mut owners = Vec::new();
            for (machine, yielded) in yielded.iter_mut().enumerate().take(self.cluster.size()) {
                let node = self.cluster.node(machine);
                match ownership(node.as_ref()).await {
                    Ownership::Yes => owners.extend(node.map(|node| (node, *yielded))),
                    Ownership::No => *yielded = Some(Instant::now()),
                    _ => {}
                }
            }
            self.compare_owners(&owners);
        }
    }

    fn compare_owners(&self, owners: &[(Node, Option<Instant>)]) {
        for (node, yielded) in owners {
            let gone = Vec::from_iter(NAMES.into_iter().filter(|name| has_given_up(node, name)));
            self.cluster.count("takeovers", (!gone.is_empty()).into());
            for (other, other_yielded) in owners.iter().filter(|it| gone.contains(&it.0.name())) {
                let is_back = yielded.max(other_yielded).is_some_and(|at| at.elapsed() < REJOINING);
                let is_shared = |it: &Member| other.members().healthy().any(|own| own.id == it.id);
                if !(is_back && node.members().healthy().any(is_shared)) {
                    let text =
                        format!("{} and {} at {}", node.name(), other.name(), self.cluster.tick());
                    self.record().two_owners.get_or_insert(text);
                }
            }
        }
    }
}

fn has_given_up(node: &Node, name: &str) -> bool {
    let members = node.members();
    let mut named = members.iter().filter(|member| member.name == name).peekable();
    named.peek().is_some() && named.all(|it| matches!(it.status, Status::Failed | Status::Left))
}

/// A node that is paused or has stopped does nothing with what it owns.
async fn ownership(node: Option<&Node>) -> Ownership {
    let Some(node) = node else { return Ownership::No };
    let answer = timeout(Duration::from_millis(1), node.owning()).await;
    answer.ok().and_then(Result::ok).unwrap_or(Ownership::No)
}

/// The time in which gossip spreads the return of a member, also through loss.
const REJOINING: Duration = Duration::from_secs(10);
