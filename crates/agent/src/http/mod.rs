//! The HTTP interface: its paths, and errors as plain text with a status code.

mod aggregate;
mod anomalies;
mod blocking;
mod budget;
mod catalog;
mod chunks;
mod consul;
mod coordinates;
mod feed;
mod filter;
mod flags;
mod guard;
mod gzip;
mod health;
mod keys;
mod keyspace;
mod kv;
mod listing;
mod metrics;
mod native;
mod output;
mod query;
mod receipt;
mod reload;
mod serve;
mod services;
mod session;
mod shape;
mod snapshot;
mod start;
mod value;
mod watch;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{delete, get, put};
use http_body_util::BodyExt;
use serde::Serialize;
use tidings::errors::CommandError;
use tidings::flags::FlagRefused;
use tidings::kv::Dot;
use tidings::services::Catalog;
use tidings::{Error, Node, Stopped};
use tokio::sync::{Notify, mpsc};

use crate::checks::Registrar;
use crate::config::Settings;
use crate::journal::Journal;
use crate::os;

pub(crate) use catalog::ServiceSummary;
pub(crate) use guard::Guard;
pub(crate) use native::ready;
pub(crate) use reload::ReloadRequest;
pub(crate) use serve::{listen, start};
pub(crate) use watch::TYPES as WATCH_TYPES;

/// How much of a body that is too long is still read. Without this, the client would get a reset
/// instead of the error.
const DRAIN_BYTES_MAX: usize = 16 * 1024 * 1024;
/// Longest time between two parts of a body.
const BODY_WAIT: Duration = Duration::from_secs(20);
/// Longest time from the first part of a body to its end.
const BODY_TIME_MAX: Duration = Duration::from_secs(60);
/// Samples kept to compute rates: those of one minute.
const SAMPLES_MAX: usize = 6;

/// State that all handlers share.
pub(crate) struct App {
    pub(crate) node: Node,
    pub(crate) about: AgentInfo,
    catalog: Arc<Catalog>,
    pub(crate) registrar: Arc<Registrar>,
    guard: Mutex<Guard>,
    journal: Journal,
    pub(crate) rates: Rates,
    /// Signalled when a leave over HTTP is done.
    pub(crate) leaving: Notify,
    reloads: mpsc::Sender<ReloadRequest>,
    feed: feed::Feed,
    watch_missed: AtomicU64,
    /// Added to the index of entries, so that it never falls, not even after a restart.
    index_base: u64,
    listings: listing::Listings,
    /// Two restores at once would both add what a counter lacks.
    restoring: tokio::sync::Mutex<()>,
}

/// The result of a reload.
#[derive(Debug, Default)]
pub(crate) struct Reloaded {
    /// Settings that changed.
    pub(crate) changed: Vec<String>,
    /// Settings that need a restart.
    pub(crate) restart: Vec<String>,
    /// Live members that have no key in common with this node any more.
    pub(crate) cut_off: Vec<String>,
}

/// Facts about the agent itself. Only a reload changes some of them.
pub(crate) struct AgentInfo {
    http: SocketAddr,
    cluster: String,
    datacenter: String,
    profile: Mutex<String>,
    data_dir: Option<String>,
    started: Instant,
    started_ms: u64,
}

/// Counters of the last minute.
#[derive(Default)]
pub(crate) struct Rates {
    samples: Mutex<VecDeque<(Instant, u64, u64)>>,
}

impl App {
    /// `newest_ms` is the latest timestamp of the entries at the start.
    pub(crate) fn new(
        node: Node,
        about: AgentInfo,
        registrar: Arc<Registrar>,
        guard: Guard,
        newest_ms: u64,
        reloads: mpsc::Sender<ReloadRequest>,
    ) -> App {
        // Microseconds since 1970: no node applies that many changes in its lifetime.
        let index_base = about.started_ms.max(newest_ms + 1).saturating_mul(1000);
        App {
            catalog: node.catalog(),
            registrar,
            node,
            about,
            guard: Mutex::new(guard),
            journal: Journal::default(),
            rates: Rates::default(),
            leaving: Notify::new(),
            reloads,
            feed: feed::Feed::default(),
            watch_missed: AtomicU64::new(0),
            index_base,
            listings: listing::Listings::default(),
            restoring: tokio::sync::Mutex::default(),
        }
    }

    /// The name that clients of Consul expect.
    fn datacenter(&self) -> &str {
        &self.about.datacenter
    }

    /// Waits as the query says until any service or member changes. Returns the index.
    async fn follow_all(&self, query: &query::Query) -> Result<u64, ApiError> {
        blocking::Wait::parse(query)?.follow(self.catalog.latest(), |index| *index).await
    }

    /// Returns whether the tokens have changed.
    pub(crate) fn replace_guard(&self, guard: Guard) -> bool {
        let mut current = self.guard.lock().unwrap_or_else(PoisonError::into_inner);
        let differ = !guard.has_tokens_of(&current);
        *current = guard;
        differ
    }
}

impl AgentInfo {
    pub(crate) fn new(settings: &Settings, http: SocketAddr) -> AgentInfo {
        AgentInfo {
            http,
            cluster: settings.gossip.cluster.clone(),
            datacenter: settings.datacenter.clone(),
            profile: Mutex::new(settings.profile.clone()),
            data_dir: settings.data_dir.as_ref().map(|dir| dir.display().to_string()),
            started: Instant::now(),
            started_ms: os::unix_ms(),
        }
    }
}

impl AgentInfo {
    pub(crate) fn set_profile(&self, name: &str) {
        if let Ok(mut profile) = self.profile.lock() {
            name.clone_into(&mut profile);
        }
    }

    fn profile(&self) -> String {
        self.profile.lock().map(|profile| profile.clone()).unwrap_or_default()
    }
}

impl Rates {
    pub(crate) fn note(&self, (sent, received): (u64, u64)) {
        let Ok(mut samples) = self.samples.lock() else { return };
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((Instant::now(), sent, received));
    }

    /// Datagrams sent and received per second over the last minute.
    fn per_second(&self, sent: u64, received: u64) -> (f64, f64) {
        let Ok(samples) = self.samples.lock() else { return (0.0, 0.0) };
        let Some((at, sent_then, received_then)) = samples.front() else { return (0.0, 0.0) };
        let seconds = at.elapsed().as_secs_f64().max(0.001);
        let rate =
            |now: u64, then: u64| (now.saturating_sub(then) as f64 / seconds * 10.0).round() / 10.0;
        (rate(sent, *sent_then), rate(received, *received_then))
    }
}

/// All paths with their handlers.
fn router(app: Arc<App>) -> Router {
    let kv_methods = || get(kv::consul_read).put(kv::consul_write).delete(kv::consul_delete);
    let native_kv = || {
        get(kv::native_read)
            .put(kv::native_write)
            .patch(kv::native_update)
            .delete(kv::native_delete)
    };
    Router::new()
        .route("/", get(start::page))
        .route("/v1/agent/members", get(consul::members))
        .route("/v1/agent/self", get(consul::this_agent))
        .route("/v1/agent/join/{addr}", put(consul::join))
        .route("/v1/agent/leave", put(consul::leave))
        .route("/v1/agent/reload", put(reload::consul_reload))
        .route("/v1/agent/force-leave/{node}", put(consul::force_leave))
        .merge(discovery())
        .route("/v1/event/fire/{name}", put(consul::fire))
        .route("/v1/event/list", get(consul::events))
        .route("/v1/coordinate/nodes", get(coordinates::nodes))
        .route("/v1/kv", kv_methods())
        .route("/v1/kv/", kv_methods())
        .route("/v1/kv/{*key}", kv_methods())
        .route("/v1/tidings/status", get(native::status))
        .route("/v1/tidings/members", get(native::members))
        .route("/v1/tidings/why/{node}", get(native::why))
        .route("/v1/tidings/rtt/{a}", get(coordinates::from_here))
        .route("/v1/tidings/rtt/{a}/{b}", get(coordinates::pair))
        .route("/v1/tidings/events", get(native::events))
        .route("/v1/tidings/tags", get(native::tags).put(native::set_tags))
        .route("/v1/tidings/tags/{key}", delete(native::unset_tag))
        .route("/v1/tidings/reload", put(reload::reload).post(reload::reload))
        .route("/v1/tidings/anomalies", get(anomalies::anomalies))
        .route("/v1/tidings/keys", get(keys::keys))
        .route("/v1/tidings/receipt", get(receipt::receipt))
        .route("/v1/tidings/agreement", get(receipt::agreement))
        .route("/v1/tidings/trace/{*key}", get(receipt::trace))
        .route("/v1/tidings/watch", get(watch::watch))
        .route("/v1/tidings/aggregate", get(aggregate::names))
        .route(
            "/v1/tidings/aggregate/{name}",
            get(aggregate::read).put(aggregate::put).delete(aggregate::withdraw),
        )
        .route("/v1/tidings/flags", get(flags::list))
        .route("/v1/tidings/flags/{name}", get(flags::read).put(flags::set).delete(flags::delete))
        .route("/v1/tidings/flags/{name}/stage", put(flags::stage))
        .route("/v1/tidings/flags/{name}/promote", put(flags::promote))
        .route("/v1/tidings/flags/{name}/rollback", put(flags::roll_back))
        .route("/v1/tidings/flags/{name}/alarm", put(flags::alarm))
        .route("/v1/tidings/snapshot", get(snapshot::save).put(snapshot::restore))
        .route("/v1/tidings/conflicts", get(kv::conflicts))
        .route("/v1/tidings/keyspace", get(keyspace::list))
        .route("/v1/tidings/keyspace/{name}", get(keyspace::one).put(keyspace::declare))
        .route("/v1/tidings/kv", get(kv::keyspaces))
        .route("/v1/tidings/kv/{keyspace}", native_kv())
        .route("/v1/tidings/kv/{keyspace}/", native_kv())
        .route("/v1/tidings/kv/{keyspace}/{*key}", native_kv())
        .route("/metrics", get(metrics::metrics))
        .route("/healthz", get(native::healthz))
        .route("/readyz", get(native::readyz))
        .fallback(consul::no_endpoint)
        .layer(middleware::from_fn_with_state(budget::Budget::new(), budget::limit))
        .layer(middleware::from_fn(plain_refusals))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), guard::guard))
        .with_state(app)
}

/// Services, checks and nodes, as Consul's clients know them.
fn discovery() -> Router<Arc<App>> {
    Router::new()
        .route("/v1/agent/services", get(services::services))
        .route("/v1/agent/checks", get(services::checks))
        .route("/v1/agent/maintenance", put(services::maintain_node))
        .route("/v1/agent/service/register", put(services::register))
        .route("/v1/agent/service/{id}", get(services::service))
        .route("/v1/agent/service/deregister/{*id}", put(services::deregister))
        .route("/v1/agent/service/maintenance/{*id}", put(services::maintain_service))
        .route("/v1/agent/check/register", put(services::register_check))
        .route("/v1/agent/check/deregister/{*id}", put(services::deregister_check))
        .route("/v1/agent/check/pass/{*id}", put(services::pass))
        .route("/v1/agent/check/warn/{*id}", put(services::warn))
        .route("/v1/agent/check/fail/{*id}", put(services::fail))
        .route("/v1/agent/check/update/{*id}", put(services::update))
        .route("/v1/catalog/datacenters", get(catalog::datacenters))
        .route("/v1/catalog/nodes", get(catalog::nodes))
        .route("/v1/catalog/node/{name}", get(catalog::node))
        .route("/v1/catalog/services", get(catalog::services))
        .route("/v1/catalog/service/{name}", get(catalog::service))
        .route("/v1/health/service/{name}", get(health::service))
        .route("/v1/health/checks/{name}", get(health::checks))
        .route("/v1/health/node/{name}", get(health::node))
        .route("/v1/health/state/{state}", get(health::state))
        .route("/v1/status/leader", get(catalog::leader))
        .route("/v1/status/peers", get(catalog::peers))
        .route("/v1/tidings/services", get(catalog::summaries))
        .route("/v1/tidings/services/{name}", get(output::service))
        .layer(middleware::from_fn(gzip::compress))
}

/// Answers OPTIONS with the allowed methods, and adds a text to refused methods.
async fn plain_refusals(request: Request, next: Next) -> Response {
    let (method, path) = (request.method().clone(), request.uri().path().to_owned());
    let mut response = next.run(request).await;
    if response.status() != StatusCode::METHOD_NOT_ALLOWED {
        return response;
    }
    if method == Method::OPTIONS {
        *response.status_mut() = StatusCode::OK;
        return response;
    }
    let allowed = response.headers().get(header::ALLOW).cloned();
    let text = format!("method {method} is not allowed on {path}");
    let mut refusal = ApiError::new(StatusCode::METHOD_NOT_ALLOWED, text).into_response();
    if let Some(allowed) = allowed {
        refusal.headers_mut().insert(header::ALLOW, allowed);
    }
    refusal
}

/// An error for the client.
#[derive(Debug)]
struct ApiError {
    status: StatusCode,
    text: String,
    /// Writes that the session has seen and this agent does not have.
    missing: Vec<Dot>,
    /// When the client should try again.
    retry_after: Option<Duration>,
}

impl ApiError {
    fn new(status: StatusCode, text: impl Into<String>) -> ApiError {
        ApiError { status, text: text.into(), missing: Vec::new(), retry_after: None }
    }

    fn bad(text: impl Into<String>) -> ApiError {
        ApiError::new(StatusCode::BAD_REQUEST, text)
    }

    fn internal(error: impl ToString) -> ApiError {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
    }

    fn too_large(what: &str, bytes: u64, max: usize) -> ApiError {
        let text = format!("{what} of {bytes} bytes: expected at most {max}");
        ApiError::new(StatusCode::PAYLOAD_TOO_LARGE, text)
    }

    fn needs_consensus(what: &str) -> ApiError {
        let text = format!(
            "{what} needs consensus: this agent replicates by gossip and has no consensus provider; \
             see docs/gossip-or-consensus.md"
        );
        ApiError::new(StatusCode::NOT_IMPLEMENTED, text)
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        if !self.missing.is_empty() {
            return session::stale(&self.missing, &self.text);
        }
        let kind = [(header::CONTENT_TYPE, "text/plain; charset=utf-8")];
        let mut response = (self.status, kind, self.text).into_response();
        if self.status == StatusCode::PAYLOAD_TOO_LARGE {
            // The rest of the body may never be read.
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
        if let Some(wait) = self.retry_after {
            // The header allows only whole seconds.
            let seconds = HeaderValue::from(wait.as_millis().div_ceil(1000) as u64);
            response.headers_mut().insert(header::RETRY_AFTER, seconds);
        }
        response
    }
}

impl From<Stopped> for ApiError {
    fn from(stopped: Stopped) -> ApiError {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, stopped.to_string())
    }
}

/// If this node lacks writes of a session, the answer lists them for programs.
impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let status = match &error {
            Error::Refused(refused) => status_of(refused),
            Error::Service { .. } => StatusCode::BAD_REQUEST,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let missing = match &error {
            Error::Refused(CommandError::Stale { missing }) => missing.clone(),
            _ => Vec::new(),
        };
        let retry_after = match &error {
            Error::Refused(CommandError::Overloaded { retry_after, .. }) => Some(*retry_after),
            Error::Refused(CommandError::Busy | CommandError::NotSynced) => {
                Some(Duration::from_secs(1))
            }
            _ => None,
        };
        ApiError { status, text: error.to_string(), missing, retry_after }
    }
}

/// The status code for a refused command.
fn status_of(refused: &CommandError) -> StatusCode {
    match refused {
        CommandError::KeyLength { .. }
        | CommandError::Keyspace { .. }
        | CommandError::TooManyWrites { .. }
        | CommandError::Lifetime { .. }
        | CommandError::FactsLength { .. }
        | CommandError::Tag { .. }
        | CommandError::Full { what: "tags", .. } => StatusCode::BAD_REQUEST,
        CommandError::ValueLength { .. } | CommandError::EventLength { .. } => {
            StatusCode::PAYLOAD_TOO_LARGE
        }
        CommandError::UnknownMember { .. } | CommandError::UnknownKey { .. } => {
            StatusCode::NOT_FOUND
        }
        CommandError::MemberAlive { .. }
        | CommandError::Kind { .. }
        | CommandError::Flag { refused: FlagRefused::NoStage | FlagRefused::Stopped, .. } => {
            StatusCode::CONFLICT
        }
        CommandError::Flag { refused: FlagRefused::Unknown, .. } => StatusCode::NOT_FOUND,
        CommandError::Flag { .. } | CommandError::Aggregate { .. } => StatusCode::BAD_REQUEST,
        CommandError::UnknownKeyspace { .. } => StatusCode::NOT_FOUND,
        CommandError::Policy { .. } | CommandError::Stale { .. } | CommandError::SessionFull => {
            StatusCode::CONFLICT
        }
        CommandError::SessionExpired => StatusCode::GONE,
        CommandError::Reserved { .. } => StatusCode::FORBIDDEN,
        CommandError::Operation(_) | CommandError::Setting(_) => StatusCode::BAD_REQUEST,
        CommandError::NoReceipt { .. } => StatusCode::BAD_REQUEST,
        CommandError::NotEnough(_) => StatusCode::GATEWAY_TIMEOUT,
        CommandError::Busy
        | CommandError::Overloaded { .. }
        | CommandError::Full { what: "receipts", .. } => StatusCode::TOO_MANY_REQUESTS,
        CommandError::JoinFailed { .. } => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// A JSON answer, indented on request.
fn json<T: Serialize>(value: &T, pretty: bool) -> Result<Response, ApiError> {
    let text = if pretty { serde_json::to_vec_pretty(value) } else { serde_json::to_vec(value) };
    let text = text.map_err(ApiError::internal)?;
    Ok(([(header::CONTENT_TYPE, "application/json")], text).into_response())
}

/// Reads the body of a request, or answers 413 and discards the rest.
async fn body_within(body: Body, max: usize, what: &str) -> Result<Bytes, ApiError> {
    let announced = body.size_hint().lower();
    if announced > max as u64 {
        // The answer does not wait for the body, but many clients read it only after they sent all.
        tokio::spawn(body_until(body, 0, "", tokio::time::Instant::now() + BODY_WAIT));
        return Err(ApiError::too_large(what, announced, max));
    }
    body_until(body, max, what, tokio::time::Instant::now() + BODY_TIME_MAX).await
}

async fn body_until(
    body: Body,
    max: usize,
    what: &str,
    end: tokio::time::Instant,
) -> Result<Bytes, ApiError> {
    let mut body = body;
    let mut bytes = Vec::new();
    let mut total = 0;
    loop {
        let until = end.min(tokio::time::Instant::now() + BODY_WAIT);
        let Ok(frame) = tokio::time::timeout_at(until, body.frame()).await else {
            let text = format!(
                "{what}: expected the next part of the body within {BODY_WAIT:?} and its end within \
                 {BODY_TIME_MAX:?}"
            );
            return Err(ApiError::new(StatusCode::REQUEST_TIMEOUT, text));
        };
        let Some(frame) = frame else { break };
        let frame = frame
            .map_err(|error| ApiError::bad(format!("the request body was interrupted: {error}")))?;
        let Some(data) = frame.data_ref() else { continue };
        total += data.len();
        if total <= max {
            bytes.extend_from_slice(data);
        } else if total > DRAIN_BYTES_MAX {
            break;
        }
    }
    if total > max {
        return Err(ApiError::too_large(what, total as u64, max));
    }
    Ok(Bytes::from(bytes))
}

fn millis(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::Pin;
    use std::task::{Context, Poll, ready};

    use tokio::time::{Instant, Interval, interval};

    use super::*;

    /// Sends one byte at a time, forever.
    struct Drip(Interval);

    impl futures_core::Stream for Drip {
        type Item = Result<Bytes, Infallible>;

        fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
            ready!(self.0.poll_tick(cx));
            Poll::Ready(Some(Ok(Bytes::from_static(b"x"))))
        }
    }

    #[test]
    fn an_endless_body_times_out() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let refused = runtime.block_on(async {
            let body = Body::from_stream(Drip(interval(Duration::from_millis(5))));
            body_until(body, 1 << 20, "value", Instant::now() + Duration::from_millis(100)).await
        });
        assert_eq!(refused.unwrap_err().status, StatusCode::REQUEST_TIMEOUT);
    }
}
