//! Answers the lookups of a service in another site from this agent's copy of it.

use std::sync::Arc;

use axum::http::HeaderValue;
use axum::response::Response;
use tidings::sites::{Held, Topic};
use tidings_server::acl::Reading;
use tokio::time::{Instant, sleep_until};

use super::forwarding::{Asked, failure};
use super::target::Target;
use crate::consul::lookup::{Endpoint, Lookup};
use crate::server::ApiError;
use crate::server::message::query::path_bytes;
use crate::server::waiting::blocking::Wait;

pub(super) async fn look_up(
    asked: Asked<'_>,
    endpoint: &'static Endpoint,
) -> Result<Response, ApiError> {
    let Asked { app, site, head, ref query, .. } = asked;
    let name = String::from_utf8_lossy(&path_bytes(head.uri.path(), endpoint.path)).to_lowercase();
    if name.is_empty() {
        return Err(ApiError::bad(format!("Missing {}", endpoint.name)));
    }
    let wait = Wait::parse(query)?;
    let allows_stale = ["stale", "cached", "max_stale"].iter().any(|name| query.has(name));
    let copy = app
        .node
        .sites()
        .copy(site, Topic::Service(name))
        .map_err(|it| failure(asked.caller, it))?;
    let (mut held, mut first) = (copy.settled().await, None);
    loop {
        let rights = app.acl().map(|acl| acl.subscribe(Reading::Rights(asked.caller.token())));
        let caller = asked.check(Target::Service(endpoint))?;
        let listing =
            held.usable(allows_stale).map_err(|error| failure(asked.caller, error))?.listing();
        let lookup = Lookup::new(Arc::clone(app), caller.clone(), endpoint, head);
        let lookup = Arc::new(lookup.of_copy(site, Arc::clone(listing)));
        let (position, mut response) = lookup.answer_now().await?;
        let index = position.shown();
        let patience = || Some((index, Instant::now() + app.loops.patience(wait, position)?));
        first = first.or_else(patience);
        let Some((_, deadline)) =
            first.filter(|(known, at)| *known == index && Instant::now() < *at)
        else {
            asked.caller.noting(!caller.is_filtered());
            add_age(&mut response, &held);
            return Ok(response);
        };
        drop((lookup, response));
        tokio::select! {
            biased;
            changed = copy.changed_from(&held) => held = changed,
            Some(()) = async { rights?.changed().await; Some(()) } => {}
            () = sleep_until(deadline) => {}
        }
    }
}

/// For how long the copy has not followed its source.
pub(super) fn add_age(response: &mut Response, held: &Held) {
    let age_ms = u64::try_from(held.age().as_millis()).unwrap_or(u64::MAX);
    response.headers_mut().insert("x-consul-lastcontact", HeaderValue::from(age_ms));
}
