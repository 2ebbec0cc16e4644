//! `/readyz?caught_up`: a voter is ready only when it has the Raft log and its replicas of the store,
//! so that a rolling update or an eviction does not stop the next voter before.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Response;

use crate::server::message::query::Query;
use crate::server::{ApiError, App, Claim, Need, Routes};

/// A voter that cannot catch up blocks an update only for this long after its start.
const CATCH_UP_MAX: Duration = Duration::from_secs(300);

pub(super) fn routes() -> Routes {
    Routes::new()
        .quick_get("/readyz", Need::Nothing, Claim::Local, readyz)
        .taking("connected caught_up")
        .sharing(Arc::new(AtomicBool::new(false)))
}

async fn readyz(
    State(app): State<Arc<App>>,
    Extension(was_ready): Extension<Arc<AtomicBool>>,
    query: Query,
) -> Result<Response, ApiError> {
    let ready = super::ready::readyz(&app, &query).await?;
    if !query.has("caught_up") {
        return Ok(ready);
    }

    let is_new = !was_ready.load(Ordering::Relaxed) && app.about.started.elapsed() < CATCH_UP_MAX;
    let log_gap = async {
        if is_new && is_behind(&app).await {
            return Some("this voter is still catching up with the Raft log");
        }
        was_ready.store(true, Ordering::Relaxed);
        None
    };

    // One after the other, they could outlast the timeout of a probe.
    let (log_gap, store_gap) = tokio::join!(log_gap, store_gap(&app));
    match log_gap.or(store_gap) {
        Some(reason) => Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, reason)),
        None => Ok(ready),
    }
}

/// Why the replicas of this agent do not count, while the store depends on all the others.
async fn store_gap(app: &App) -> Option<&'static str> {
    let ring = app.node.ring().current().filter(|_| app.about.offers_store)?;
    ring.members().find(|member| *member.name == *app.node.name())?;

    // Until its store has a ring, a wiped member cannot know that it is missed.
    let report = app.node.store().report().filter(|report| report.epoch > 0);
    let gap = match report.map(|report| report.condition) {
        None => "the store of this agent is still starting",
        Some(own) if own.is_stranger => "this agent has lost its store: run `tidings ring commit`",
        Some(own) if own.has_disk_failed => "the store of this agent cannot use its disk",
        Some(own) if !own.lacking.is_empty() => "this agent is still copying its replicas",
        Some(_) => return None,
    };

    // Without a quorum there is nothing to protect, so an outage blocks no update.
    let survey = tidings_server::health::ring::survey(&app.node).await;
    let is_down = survey.is_ok_and(|survey| survey.without_quorum() > 0);
    (!is_down).then_some(gap)
}

/// Without a leader there is nothing to catch up with, so an outage blocks no update.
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
