//! Watches that at most one side of a split cluster owns its resources.
//!
//! A node must stop owning before another one owns without it. Two nodes that have just rejoined
//! the same side can each learn of the other a moment later.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tidings::{Node, Status};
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
                    Ownership::Undecided if self.all_sides_own => {
                        owners.extend(node.map(|node| (node, *yielded)));
                    }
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
                let (side, other_side) = (side_of(node), side_of(other));
                if !is_back || side.is_disjoint(&other_side) {
                    let (names, at) = ([node.name(), other.name()], self.cluster.tick());
                    let text = format!("{names:?} at {at}, with {side:?} and {other_side:?}");
                    self.record().two_owners.get_or_insert(text);
                }
            }
        }
    }
}

/// The names of the members that a node has not given up.
fn side_of(node: &Node) -> BTreeSet<String> {
    let members = node.members();
    let live = members.iter().filter(|it| !matches!(it.status, Status::Failed | Status::Left));
    live.map(|member| member.name.clone()).collect()
}

fn has_given_up(node: &Node, name: &str) -> bool {
    node.members().iter().any(|member| member.name == name) && !side_of(node).contains(name)
}

/// A node that is paused or has stopped does nothing with what it owns.
async fn ownership(node: Option<&Node>) -> Ownership {
    let Some(node) = node else { return Ownership::No };
    let answer = timeout(Duration::from_millis(1), node.owning()).await;
    answer.ok().and_then(Result::ok).unwrap_or(Ownership::No)
}

/// The time in which gossip spreads the return of a member, also through loss.
const REJOINING: Duration = Duration::from_secs(10);
