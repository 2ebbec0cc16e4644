//! The work in the background. A file with a function `run` has one task that never ends.

pub(crate) mod alarms;
pub(crate) mod bury;
pub(crate) mod collect;
pub(crate) mod compare;
pub(crate) mod conduct;
pub(crate) mod conflicts;
pub(crate) mod copy;
mod dead;
mod differing;
pub(crate) mod hints;
mod offer;
mod pull;
mod review;
pub(crate) mod settle;
mod sources;
pub(crate) mod strays;
pub(crate) mod survey;
pub(crate) mod sweep;
pub(crate) mod tidy;
pub(crate) mod vouch;
mod waves;

use std::sync::Arc;
use std::time::Duration;

use crate::node::{Node, Task};
use crate::ring::{Member, Ring};

/// Between two looks for work, and before work that has failed is tried again.
const INTERVAL: Duration = Duration::from_secs(1);
/// Between two pages of work, so that requests are served meanwhile.
const BREATH: Duration = Duration::from_millis(1);

/// Waits until this node has a linearizable ring and its sums.
async fn ready(task: &Task) -> Arc<Ring> {
    loop {
        let ring = {
            let node = task.node();
            node.ring.clone().filter(|ring| ring.is_linearizable() && node.shelf.sums.is_loaded())
        };
        match ring {
            Some(ring) => return ring,
            None => task.rest(Duration::MAX).await,
        }
    }
}

fn is_down(node: &Node, member: &Member) -> bool {
    node.peers.health(&member.name).is_down(node.now.mono)
}

/// About `Config::upkeep`, so that the nodes do not all work at the same time.
fn upkeep_pause(node: &mut Node) -> Duration {
    node.config.upkeep.mul_f64(0.75 + node.rng.unit() / 2.0)
}
