//! `/readyz?caught_up`: a voter is first ready when it has the Raft log, so that a rolling update
//! does not stop the next voter before.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use crate::server::query::Query;
use crate::server::{ApiError, App, Need, Routes};

/// A voter that cannot catch up blocks an update only for this long after its start.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

pub(super) fn routes() -> Routes {
    Routes::new()
        .quick_get("/readyz", Need::Nothing, readyz)
        .sharing(Arc::new(AtomicBool::new(false)))
}

async fn readyz(
    State(app): State<Arc<App>>,
    Extension(was_ready): Extension<Arc<AtomicBool>>,
    query: Query,
) -> Result<Response, ApiError> {
    let ready = super::ready::readyz(&app, &query).await?;
    let is_new = !was_ready.load(Ordering::Relaxed) && app.about.started.elapsed() < CATCH_UP_MAX;
    if is_new && query.has("caught_up") {
        if is_behind(&app).await {
            let reason = "this voter is still catching up with the Raft log".to_owned();
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason));
        }
        was_ready.store(true, Ordering::Relaxed);
    }
    Ok(ready)
}

/// Without a leader there is nothing to catch up with, so an outage blocks no update.
#[cfg(feature = "consensus")]
async fn is_behind(app: &App) -> bool {
    use tidings_consensus::model::Role;
    // Both together are shorter than the timeout of a probe.
    const VOTERS_WAIT: Duration = Duration::from_millis(1200);
    const APPLY_WAIT: Duration = Duration::from_millis(300);

    let log = app.node.consensus();
    if !app.about.is_voter {
        return false;
    }
    let Ok(status) = log.status_within(VOTERS_WAIT).await else { return false };
    let Some(leader) = status.voters.iter().find(|it| it.role == Role::Leader) else {
        return false;
    };
    let own = || status.voters.iter().filter(|it| it.voter.name == app.node.name());
    if own().all(|it| it.role == Role::Spare) {
        return false;
    }
    // Under a stream of writes, a follower is always a few entries behind.
    tokio::time::sleep(APPLY_WAIT).await;
    own().any(|it| it.trouble.is_some() || it.role == Role::Learner)
        || log.counters().voter.is_none_or(|it| it.applied < leader.applied)
}

#[cfg(not(feature = "consensus"))]
async fn is_behind(_: &App) -> bool {
    false
}
