//! `/v1/tidings/leave`: unlike Consul's route, it refuses to end a quorum unless it is forced.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;

use crate::server::query::Query;
use crate::server::{self, ApiError, App, json};

pub(super) async fn leave(State(app): State<Arc<App>>, query: Query) -> Result<Response, ApiError> {
    let force = match query.text("force").as_deref() {
        None | Some("false") => false,
        Some("" | "true") => true,
        Some(other) => {
            return Err(ApiError::bad(format!("force={other:?}: expected true or false")));
        }
    };
    json(&server::leave::leave(app, force).await?, query.pretty())
}
