//! Finds out whether an agent that may be cut off still reaches a Raft leader. If so, the hosts
//! that it misses count as dead once their grace period is over.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::server::{ApiError, App};

const INTERVAL: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(2);

/// Runs until the node stops, which is the only error.
pub(crate) async fn keep_leader_contact(app: Arc<App>) -> Result<(), ApiError> {
    loop {
        sleep(INTERVAL).await;

        let is_cut_off = app.node.query(|view, _| view.connectivity().is_cut_off()).await?;
        let is_in_doubt = is_cut_off && !app.catalog.cuts().is_dismissed();
        #[cfg(feature = "sites")]
        let is_in_doubt = is_in_doubt || app.node.sites().in_doubt_for().is_some();

        let has_answered = is_in_doubt && reaches_leader(&app).await;
        app.catalog.cuts().note_leader(has_answered);
    }
}

async fn reaches_leader(app: &App) -> bool {
    let consensus = app.node.consensus();
    consensus.directory().is_some()
        && consensus.status_within(PATIENCE).await.is_ok_and(|status| status.leader.is_some())
}
