//! Asks the voters and the members of the store whether their quorums would outlast a member.
//!
//! No answer is reused: the last one may be from before the previous member stopped.

pub mod gateways;
mod log;
pub mod store;

use tidings::Node;

/// Why a member may not stop.
pub struct Obstacle {
    pub reason: String,
    /// It would remain even if all other members worked.
    pub is_lasting: bool,
}

impl Obstacle {
    pub fn passing(reason: String) -> Obstacle {
        Obstacle { reason, is_lasting: false }
    }
}

pub async fn obstacles(node: &Node, name: &str) -> Vec<Obstacle> {
    let found = [log::obstacle(node, name).await, store::obstacle(node, name).await];
    found.into_iter().flatten().collect()
}
