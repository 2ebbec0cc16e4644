//! Reads and changes the tags of this agent's node.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings_server::tags::ChangeError;
use tokio::time::timeout;

use crate::server::message::query::Query;
use crate::server::waiting::publication::{CHANGE_WAIT, STALLED, unfinished};
use crate::server::{ApiError, App, body_within, json};

/// The largest body that is read. The limits of the node are much lower.
const TAGS_BODY_MAX: usize = 64 * 1024;

pub(super) async fn tags(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let mut tags = app.node.query(|view, _| view.me().tags).await?;
    tags.retain(|key, _| !key.starts_with('.')); // those are not the user's
    json(&tags, query.pretty())
}

/// Applies an object of strings to the tags; `null` removes a tag.
pub(super) async fn set_tags(
    State(app): State<Arc<App>>,
    body: Body,
) -> Result<Response, ApiError> {
    let body = body_within(body, TAGS_BODY_MAX, "tags").await?;
    let (set, unset) = parse(&body)?;
    change(&app, set, unset).await
}

pub(super) async fn unset_tag(
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> Result<Response, ApiError> {
    change(&app, Vec::new(), vec![key]).await
}

/// Answers with success only if the change is on disk.
async fn change(
    app: &App,
    set: Vec<(String, String)>,
    unset: Vec<String>,
) -> Result<Response, ApiError> {
    match timeout(CHANGE_WAIT, app.tags.change(&app.node, set, unset)).await {
        Ok(Ok(())) => Ok(StatusCode::OK.into_response()),
        Ok(Err(ChangeError::Refused(error))) => Err(error.into()),
        Ok(Err(ChangeError::Unsaved(why))) => {
            Err(unfinished("the change is in effect, but a restart would undo it", &why))
        }
        Err(_) => Err(unfinished("the tags may have changed", STALLED)),
    }
}

/// The tags to set, and those to remove.
pub(super) fn parse(body: &[u8]) -> Result<(Vec<(String, String)>, Vec<String>), ApiError> {
    let changes: BTreeMap<String, Option<String>> =
        serde_json::from_slice(body).map_err(|error| {
            ApiError::bad(format!("tags: {error}: expected an object such as {{\"role\":\"web\"}}"))
        })?;
    let (mut set, mut unset) = (Vec::new(), Vec::new());
    for (key, value) in changes {
        match value {
            Some(value) => set.push((key, value)),
            None => unset.push(key),
        }
    }
    Ok((set, unset))
}
