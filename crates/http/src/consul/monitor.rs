//! Consul's `/v1/agent/monitor`: the log of this agent as it is written.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings_server::log::monitor::{MONITORS_MAX, Monitor, Record};
use tracing::Level;

use crate::server::ApiError;
use crate::server::message::query::Query;

/// A line with `logjson`.
#[derive(Serialize)]
struct JsonLine<'a> {
    #[serde(rename = "@level")]
    level: &'a str,
    #[serde(rename = "@message")]
    message: &'a str,
    #[serde(rename = "@module")]
    module: &'a str,
    #[serde(rename = "@timestamp")]
    timestamp: &'a str,
}

struct Lines {
    monitor: Monitor,
    json: bool,
}

pub(super) async fn monitor(query: Query) -> Result<Response, ApiError> {
    let name = query.text("loglevel").unwrap_or_default();
    let level = match &*name.to_ascii_lowercase() {
        "trace" => Level::TRACE,
        "debug" => Level::DEBUG,
        "info" | "" => Level::INFO,
        "warn" => Level::WARN,
        "err" | "error" => Level::ERROR,
        _ => {
            let text =
                format!("Unknown log level {name:?}: expected trace, debug, info, warn or error");
            return Err(ApiError::bad(text));
        }
    };
    let monitor = Monitor::open(level).ok_or_else(|| {
        let text = format!("{MONITORS_MAX} monitors are connected, which is the limit");
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text)
    })?;
    let headers = [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok((headers, Body::from_stream(Lines { monitor, json: query.has("logjson") })).into_response())
}

impl futures_core::Stream for Lines {
    type Item = io::Result<String>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.monitor.poll_next(cx).map(|record| Some(line(&record?, self.json)))
    }
}

fn line(Record { at, level, message }: &Record, json: bool) -> io::Result<String> {
    let timestamp = &format!("{:.3}", jiff::Timestamp::try_from(*at).unwrap_or_default());
    if !json {
        return Ok(format!("{timestamp} {:7} agent: {message}\n", format!("[{level}]")));
    }
    let level = &level.as_str().to_ascii_lowercase();
    Ok(serde_json::to_string(&JsonLine { level, message, module: "agent", timestamp })? + "\n")
}
