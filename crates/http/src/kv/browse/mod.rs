//! `/v1/tidings/browse`: one page of a folder or of a search, from gossip and from the Raft log.

mod gossip;
mod strong;
#[cfg(test)]
mod tests;
mod walk;

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Path, State};
use axum::response::Response;
use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use tidings_proto::base::policy::is_reserved;
use tidings_proto::limits::KEY_BYTES_MAX;
use tidings_proto::state::flag;
use tidings_server::acl::Resource;
use tidings_server::api::browse::{Browsed, Item};

use self::walk::{Asked, Row, Searches, Stretch, walk};
use crate::server::caches::keys::Scope;
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, Claim, Need, Routes, json};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .get("/v1/tidings/browse/{keyspace}", Need::AnyRight, Claim::Replica, browse)
        .taking("prefix search after limit")
        .sharing(Arc::new(Searches::new()))
}

async fn browse(
    State(app): State<Arc<App>>,
    caller: Caller,
    Extension(searches): Extension<Arc<Searches>>,
    Path(keyspace): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let page = Page::parse(&query)?;
    let asked = asked(&keyspace, &page, &query)?;
    let scope = Scope { keyspace: &asked.keyspace, key: &asked.prefix, is_prefix: true };
    caller.read_keys(scope)?;
    let narrow = (!caller.noting(caller.sees_whole(scope))).then_some(&caller);
    // The remembered searches have the keys of all callers.
    let searches = if narrow.is_some() { Arc::new(Searches::new()) } else { searches };
    let is_signed = app
        .node
        .query(move |view, _| view.may_read(&keyspace).map(|()| view.is_signed(&keyspace)))
        .await?
        .map_err(tidings::Error::Refused)?;
    let strong = strong_prefixes(&app, &asked.keyspace);
    let (mut stretches, mut warnings) = (Vec::new(), Vec::new());
    if is_under(&strong, &asked.prefix) || strong.iter().any(|it| it.starts_with(&asked.prefix)) {
        let (stretch, warning) = strong::list(&app, narrow, &asked, &searches).await;
        stretches.extend(stretch);
        warnings.extend(warning);
    }
    if !is_under(&strong, &asked.prefix) {
        app.keys.include(&asked.keyspace).await?;
        let mut source = gossip::Gossiped { keys: &app.keys, page: &page, hidden: &strong, narrow };
        let Ok(stretch) = walk(&mut source, &asked, &searches).await;
        stretches.push(stretch);
    }
    let (rows, next) = merged(stretches, asked.limit);
    if rows.is_empty() && next.is_some() {
        warnings.push("the search has not reached the last key: go to the next page".to_owned());
    }
    let is_open = !is_signed && !is_reserved(scope.keyspace) && scope.keyspace != flag::KEYSPACE;
    let may_write = is_open && caller.write_keys(Scope::one(scope.keyspace, scope.key)).is_ok();
    let browsed = Browsed {
        may_write,
        may_write_below: match scope.keyspace {
            super::CONSUL_KEYSPACE => {
                is_open && caller.rights().may_write_below(Resource::Key, scope.key)
            }
            _ => may_write,
        },
        items: rows.into_iter().map(|row| item(row, &strong)).collect(),
        next: next.map(|key| BASE64_URL_SAFE_NO_PAD.encode(key)),
        warning: (!warnings.is_empty()).then(|| warnings.join("; ")),
    };
    json(&browsed, query.pretty())
}

fn asked(keyspace: &str, page: &Page, query: &Query) -> Result<Asked, ApiError> {
    let prefix = query.bytes("prefix").unwrap_or_default();
    if prefix.len() > KEY_BYTES_MAX {
        let text = format!("prefix of {} bytes: expected at most {KEY_BYTES_MAX}", prefix.len());
        return Err(ApiError::bad(text));
    }
    let from = BASE64_URL_SAFE_NO_PAD.decode(query.bytes("after").unwrap_or_default()).ok();
    let from = from.filter(|key| key.len() <= KEY_BYTES_MAX);
    let from = from.ok_or_else(|| ApiError::bad("after: expected the `next` of an answer"))?;
    Ok(Asked {
        keyspace: keyspace.to_owned(),
        prefix: prefix.into(),
        from: prefix.max(&from).into(),
        search: page.search().to_owned(),
        limit: page.rows()?,
    })
}

fn strong_prefixes(app: &App, keyspace: &str) -> Vec<Arc<[u8]>> {
    if keyspace == super::CONSUL_KEYSPACE { app.node.consensus().prefixes() } else { Vec::new() }
}

fn is_under(prefixes: &[Arc<[u8]>], key: &[u8]) -> bool {
    prefixes.iter().any(|prefix| key.starts_with(prefix))
}

/// The rows that all sources have passed, and the lowest key of the next page.
fn merged(stretches: Vec<Stretch>, limit: usize) -> (Vec<Row>, Option<Arc<[u8]>>) {
    let end = stretches.iter().filter_map(|stretch| stretch.next.clone()).min();
    let mut rows: Vec<Row> = stretches.into_iter().flat_map(|stretch| stretch.rows).collect();
    rows.retain(|row| end.as_ref().is_none_or(|end| row.key < *end));
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    // A folder can have keys of both kinds.
    rows.dedup_by(|one, other| one.key == other.key);
    let next = rows.get(limit).map(|row| Arc::clone(&row.key)).or(end);
    rows.truncate(limit);
    (rows, next)
}

fn item(Row { key, bytes, preview, kind }: Row, strong: &[Arc<[u8]>]) -> Item {
    Item {
        key: String::from_utf8_lossy(&key).into_owned(),
        key_b64: str::from_utf8(&key).is_err().then(|| BASE64_STANDARD.encode(&key)),
        folder: bytes.is_none(),
        strong: is_under(strong, &key),
        bytes,
        preview,
        kind,
    }
}
