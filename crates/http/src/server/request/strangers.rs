//! Says whether a list may lack items for a caller without a token.
//!
//! The answer depends only on the caller's rights, so it does not show whether anything is hidden.

use axum::http::Uri;
use tidings_server::acl::Resource;

use crate::server::Caller;
use crate::server::message::query::{Query, path_bytes};

pub(crate) fn may_miss_items(caller: &Caller, uri: &Uri) -> bool {
    let Some(path) = uri.path().strip_prefix("/v1/") else { return false };
    let query = Query::parse(uri.query().unwrap_or_default());
    let mut parts = path.split('/');

    match (parts.next().unwrap_or_default(), parts.next().unwrap_or_default()) {
        ("kv", _) if query.has("recurse") || query.has("keys") => {
            !caller.rights().may_read_tree(Resource::Key, path_bytes(uri.path(), "/v1/kv/"))
        }
        ("tidings" | "agent", "members" | "why" | "rtt" | "query") => {
            !caller.sees_all(Resource::Node)
        }
        ("catalog" | "health", _) | ("tidings" | "agent", "services" | "checks") => {
            !caller.sees_catalog()
        }
        ("tidings", "keyspace") => !caller.sees_all(Resource::Keyspace),
        ("tidings", "events") => !caller.sees_all(Resource::Event),
        ("tidings", "browse") if path == "tidings/browse/kv" => {
            !caller.rights().may_read_tree(Resource::Key, query.bytes("prefix").unwrap_or_default())
        }
        ("tidings", "conflicts") => {
            !caller.sees_all(Resource::Key) || !caller.sees_all(Resource::Keyspace)
        }
        ("tidings", "consensus") if path == "tidings/consensus/locks" => {
            !caller.sees_all(Resource::Key) || !caller.sees_all(Resource::Session)
        }
        ("tidings", _) => caller.rights().is_empty(),
        _ => false,
    }
}
