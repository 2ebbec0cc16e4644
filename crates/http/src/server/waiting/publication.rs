//! Waits until other nodes can see a change of the services of this agent.

use std::time::Duration;

use axum::http::StatusCode;
use tidings::Error;
use tidings::services::Health;
use tokio::time::{sleep, timeout};

use crate::server::{ApiError, App};

/// How long a request waits until a change is published. The agent keeps trying afterwards.
pub(crate) const CHANGE_WAIT: Duration = Duration::from_secs(8);
/// A report that is not published by then may be waiting for the changes of other services.
const REPORT_WAIT: Duration = Duration::from_millis(10);
pub(crate) const STALLED: &str = "the write takes too long";

/// Waits until other nodes can see the change of a service or the node. An agent that has not joined
/// yet has no peers, and services must be able to register while their host starts.
pub(crate) async fn published(app: &App, service: Option<&str>) -> Result<(), ApiError> {
    if !app.node.query(|view, _| view.synced()).await? {
        return Ok(());
    }
    let why = match timeout(CHANGE_WAIT, app.node.services().published(service)).await {
        Ok(Ok(())) => return Ok(()),
        Ok(Err(Error::Stopped)) => return Err(Error::Stopped.into()),
        Ok(Err(error)) => error.to_string(),
        Err(_) => STALLED.to_owned(),
    };
    let subject = service.map_or("this node".to_owned(), |id| format!("service {id:?}"));
    Err(unfinished(&format!("other nodes do not see the change of {subject} yet"), &why))
}

/// The same for the report of a check. One that repeats the published health need not wait.
pub(crate) async fn report_published(
    app: &App,
    check: &str,
    health: Health,
) -> Result<(), ApiError> {
    let service = app.registrar.service_of(check);
    let is_nothing_new = async {
        sleep(REPORT_WAIT).await;
        health_in_catalog(app, service.as_deref(), check) == Some(health)
    };

    tokio::select! {
        biased;
        result = published(app, service.as_deref()) => result,
        true = is_nothing_new => Ok(()),
    }
}

fn health_in_catalog(app: &App, service: Option<&str>, check: &str) -> Option<Health> {
    let node = app.node.id();
    let Some(id) = service else {
        return Some(app.catalog.node_checks(node).iter().find(|own| own.id == check)?.health);
    };

    let instance = app.catalog.packed_instance(node, id)?;
    instance.service.results().find(|(own, _)| *own == check).map(|(_, health)| health)
}

/// The same for the node and all its services.
pub(crate) async fn all_published(app: &App) -> Result<(), ApiError> {
    if !app.node.query(|view, _| view.synced()).await? {
        return Ok(());
    }
    for service in app.registrar.services() {
        published(app, Some(&service.id)).await?;
    }
    published(app, None).await
}

pub(crate) fn unfinished(what: &str, why: &str) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, format!("{what}: {why}; the agent keeps trying"))
}
