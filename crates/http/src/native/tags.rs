//! Reads and changes the tags of this agent's node.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};

use crate::server::query::Query;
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
    app.node.set_tags(set, unset).await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn unset_tag(
    State(app): State<Arc<App>>,
    Path(key): Path<String>,
) -> Result<Response, ApiError> {
    app.node.set_tags(Vec::new(), vec![key]).await?;
    Ok(StatusCode::OK.into_response())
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
