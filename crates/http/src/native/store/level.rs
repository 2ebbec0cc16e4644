//! The quorums that a request asks for, and the headers that say what it got.

use axum::http::{HeaderMap, HeaderValue};
use tidings_server::api::store::{ACKS, EPOCH, HINTS, QUORUM, WARNING};
use tidings_server::text;
use tidings_store::io::{Copies, Level};
use tidings_store::ring::Ring;

use crate::server::ApiError;
use crate::server::message::query::Query;

pub(super) fn parse(query: &Query) -> Result<Level, ApiError> {
    let owners = |name: &str| {
        let Some(typed) = query.text(name) else { return Ok(None) };
        let wrong = |_| ApiError::bad(format!("{name}={typed:?}: expected a number of owners"));
        text::trim(&typed).parse::<usize>().map(Some).map_err(wrong)
    };
    let is_sloppy = match query.text("quorum").map(|typed| text::word(&typed)).as_deref() {
        None | Some("strict") => false,
        Some("sloppy") => true,
        Some(other) => {
            return Err(ApiError::bad(format!("quorum={other:?}: expected strict or sloppy")));
        }
    };
    Ok(Level { read: owners("r")?, write: owners("w")?, is_sloppy })
}

pub(super) fn headers(level: Level, ring: &Ring, copies: Copies) -> HeaderMap {
    let (n, majority) = (ring.read_layout().copies(), ring.read_layout().majority());
    let (r, w) = (level.read.unwrap_or(majority), level.write.unwrap_or(majority));
    let kind = if level.is_sloppy { "sloppy" } else { "strict" };
    let quorum = HeaderValue::try_from(format!("{kind}; r={r}; w={w}; n={n}"));
    let mut headers = HeaderMap::new();
    headers.insert(EPOCH, copies.epoch.into());
    headers.insert(ACKS, copies.owners.into());
    headers.insert(HINTS, copies.hints.into());
    headers.insert(QUORUM, quorum.expect("letters and digits"));
    let warning = if r + w <= n {
        "R + W <= N, so reads may be stale"
    } else if w < majority {
        "2W <= N, so clocks decide which write wins"
    } else if r < majority && ring.change.is_some() {
        "R is no majority while the ring changes, so reads may be stale"
    } else {
        return headers;
    };
    headers.insert(WARNING, HeaderValue::from_static(warning));
    headers
}
