//! The start page: one file, which shows members and services in a browser.
//!
//! It contains no data, so it needs no token. Its script reads the interface as other clients do.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use crate::http::server::ApiError;

const PAGE: &str = include_str!("start.html");
/// Only what has this number runs: it is new for each answer, so inserted text cannot contain it.
const NONCE: &str = "NONCE";

pub(super) async fn page() -> Result<Response, ApiError> {
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce)
        .map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
    let nonce = format!("{:032x}", u128::from_ne_bytes(nonce));
    let policy = format!(
        "default-src 'none'; script-src 'nonce-{nonce}'; style-src 'nonce-{nonce}'; \
         connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'"
    );
    let headers = [
        (header::CONTENT_TYPE, "text/html; charset=utf-8"),
        (header::CONTENT_SECURITY_POLICY, &policy),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, PAGE.replace(NONCE, &nonce)).into_response())
}
