//! Asks the voters and the members of the store whether their quorums would outlast a member.
//!
//! No answer is reused: the last one may be from before the previous member stopped.

#[cfg(feature = "sites")]
pub(crate) mod gateways;
#[cfg(feature = "consensus")]
mod log;
#[cfg(feature = "store")]
pub(super) mod store;

use tidings::Node;

/// Why a member may not stop.
pub(crate) struct Obstacle {
    pub(crate) reason: String,
    /// It would remain even if all other members worked.
    pub(crate) is_lasting: bool,
}

impl Obstacle {
    pub(crate) fn passing(reason: String) -> Obstacle {
        Obstacle { reason, is_lasting: false }
    }
}

#[cfg(feature = "consensus")]
pub(crate) async fn obstacles(node: &Node, name: &str) -> Vec<Obstacle> {
    let found = [
        log::obstacle(node, name).await,
        #[cfg(feature = "store")]
        store::obstacle(node, name).await,
        #[cfg(not(feature = "store"))]
        unknown(node, name),
    ];
    found.into_iter().flatten().collect()
}

#[cfg(not(feature = "consensus"))]
pub(crate) async fn obstacles(node: &Node, name: &str) -> Vec<Obstacle> {
    Vec::from_iter(unknown(node, name))
}

/// Another member may have the features that this build lacks.
#[cfg(not(feature = "store"))]
fn unknown(node: &Node, name: &str) -> Option<Obstacle> {
    let reason = format!("this agent was built without the store: ask {name:?} itself");
    (name != node.name()).then_some(Obstacle { reason, is_lasting: true })
}
