//! Pages for browsers.

mod start;

use std::sync::Arc;

use axum::Router;
use axum::routing::get;

use super::server::App;

pub(super) fn routes() -> Router<Arc<App>> {
    Router::new().route("/", get(start::page))
}
