//! What a request under `/v1/kv` claims, which depends on where its keys live.

use axum::http::Uri;

use super::{CONSUL_KEYSPACE, strong};
use crate::server::caches::keys::Scope;
use crate::server::message::query::{Query, path_bytes};
use crate::server::{App, Claim};

pub(crate) fn of_read(app: &App, uri: &Uri) -> Claim {
    if reaches_log(app, uri) { Claim::Raft } else { Claim::Replica }
}

pub(crate) fn of_write(app: &App, uri: &Uri) -> Claim {
    if reaches_log(app, uri) { Claim::Raft } else { Claim::Spreads }
}

fn reaches_log(app: &App, uri: &Uri) -> bool {
    if !app.uses_consensus() {
        return false;
    }
    let query = Query::parse(uri.query().unwrap_or_default());
    let key = query.key(path_bytes(uri.path(), "/v1/kv/"));
    let is_prefix = query.has("recurse") || query.has("keys");
    strong::reaches(app, Scope { keyspace: CONSUL_KEYSPACE, key: &key, is_prefix })
}
