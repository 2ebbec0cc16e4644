//! Has the Raft log make a stored ring linearizable. Until then, the store serves nobody.
//!
//! A change while decoding would give one epoch two meanings, so this takes a commit.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::View;
use tidings_proto::base::policy::{RELEASE_TAG, RINGS};
use tidings_store::Wire;
use tidings_store::ring::Ring;
use tokio::time::sleep;

use super::Attached;
use super::deciding::Proposals;
use super::links::is_live;
use crate::driver::WeakHandle;

const PAUSE: Duration = Duration::from_millis(250);

/// Why the ring waits for an operator. Members of release 0.8 still serve under it, and the
/// migration would slow their writes down unasked. This exists for the agent.
#[doc(hidden)]
pub fn migration_obstacle(view: &View<'_>) -> Option<String> {
    let ring = Ring::decode(&view.entries(RINGS, b"").last()?.value?).ok()?;
    obstacle(view, &ring)
}

/// Ends when this node knows a later ring.
pub(super) async fn run(
    ring: Arc<Ring>,
    link: WeakHandle,
    attached: Arc<Attached>,
    proposals: Proposals,
) {
    tracing::warn!("the store serves nobody until the Raft log has made its ring linearizable");
    while attached.ring().is_some_and(|known| known == ring) {
        let stored = Arc::clone(&ring);
        let is_due = move |view: &View<'_>| {
            view.why_not_synced().is_none() && obstacle(view, &stored).is_none()
        };
        match link.query(is_due).await {
            Ok(true) => proposals.propose(ring.advanced().into()),
            Ok(false) => {}
            Err(_) => return, // the node has ended
        }
        sleep(PAUSE).await;
    }
}

fn obstacle(view: &View<'_>, ring: &Ring) -> Option<String> {
    let members = ring.members().filter(|_| !ring.is_linearizable());
    let mut live = members.filter_map(|member| view.member(&member.name)).filter(is_live);
    let older = live.find(|it| it.tag(RELEASE_TAG).is_some_and(|tag| tag.starts_with("0.8.")))?;
    Some(format!(
        "the ring of the store is not linearizable: run `tidings ring commit --linearizable` \
         with release 0.8, for example on {:?}",
        older.name
    ))
}
