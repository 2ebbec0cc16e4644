//! Has the Raft log make a stored ring linearizable. Until then, the store serves nobody.
//!
//! A change while decoding would give one epoch two meanings, so this takes a commit.

use std::sync::Arc;
use std::time::Duration;

use tidings_store::ring::Ring;
use tokio::time::sleep;

use super::Attached;
use super::deciding::Proposals;
use crate::driver::WeakHandle;

const PAUSE: Duration = Duration::from_millis(250);

/// Ends when this node knows a later ring.
pub(super) async fn run(
    ring: Arc<Ring>,
    link: WeakHandle,
    attached: Arc<Attached>,
    proposals: Proposals,
) {
    tracing::warn!("the store serves nobody until the Raft log has made its ring linearizable");
    while attached.ring().is_some_and(|known| known == ring) {
        match link.query(|view| view.why_not_synced().is_none()).await {
            Ok(true) => proposals.propose(ring.advanced().into()),
            Ok(false) => {}
            Err(_) => return, // the node has ended
        }
        sleep(PAUSE).await;
    }
}
