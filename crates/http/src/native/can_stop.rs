//! `/v1/tidings/can-stop`: whether a member may stop now.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings_server::api::can_stop::CanStop;

use super::ready::why_not_ready;
use crate::server::can_stop::{Obstacle, obstacles};
use crate::server::query::Query;
use crate::server::{ApiError, App, json};

pub(super) async fn can_stop(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let name = query.text("name").unwrap_or_else(|| app.node.name().to_owned());
    let found = match app.node.query(|view, _| why_not_ready(view)).await? {
        Some(why) => {
            vec![Obstacle::passing(format!("this agent cannot know, as it is not ready: {why}"))]
        }
        None if app.node.members().get(&name).is_none() => {
            return Err(ApiError::bad(format!("{name:?} is no member: see `tidings members`")));
        }
        None => obstacles(&app.node, &name).await,
    };
    let (can_stop, lasting) = (found.is_empty(), found.iter().any(|it| it.is_lasting));
    let reasons = found.into_iter().map(|it| it.reason).collect();
    json(&CanStop { name, can_stop, reasons, lasting }, query.pretty())
}
