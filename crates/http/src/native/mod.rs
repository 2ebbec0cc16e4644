//! Tidings' own API, with the metrics and the probes for liveness and readiness.

mod aggregate;
mod anomalies;
mod can_stop;
mod caught_up;
#[cfg(feature = "consensus")]
mod consensus;
mod events;
mod flags;
mod keys;
mod keyspace;
mod leave;
#[cfg(feature = "consensus")]
mod locks;
mod members;
mod metrics;
mod output;
mod overview;
mod query;
mod ready;
mod receipt;
mod reload;
mod reports;
#[cfg(feature = "store")]
mod ring;
mod rtt;
mod service_counts;
mod services;
mod signatures;
mod snapshot;
mod status;
#[cfg(feature = "store")]
mod store;
mod tags;
pub mod trials;
mod verdict;
mod watch;

use std::sync::Arc;

use axum::routing::{delete, get, put};
use axum::{Extension, Router, middleware};

use super::kv;
use super::server::{App, gzip};

pub use ready::ready;
pub(super) use reports::answer;
pub(super) use verdict::keep_watch;
pub(super) use watch::follow;

pub(super) fn routes() -> Router<Arc<App>> {
    let native_kv = || {
        get(kv::native::read)
            .put(kv::native::write)
            .patch(kv::native::update)
            .delete(kv::native::delete)
    };
    let routes = Router::new();
    #[cfg(feature = "consensus")]
    let routes = routes.merge(consensus::routes());
    #[cfg(feature = "store")]
    let routes = routes.merge(ring::routes()).merge(store::routes());
    routes
        .route("/v1/tidings/status", get(status::status))
        .route("/v1/tidings/verdict", get(verdict::verdict))
        .route("/v1/tidings/overview", get(overview::overview))
        .route("/v1/tidings/history", get(overview::history))
        .route("/v1/tidings/members", get(members::members))
        .route("/v1/tidings/why/{node}", get(members::why))
        .route("/v1/tidings/rtt/{a}", get(rtt::from_here))
        .route("/v1/tidings/rtt/{a}/{b}", get(rtt::pair))
        .route("/v1/tidings/events", get(events::events))
        .route("/v1/tidings/query/{name}", put(query::ask))
        .route("/v1/tidings/tags", get(tags::tags).put(tags::set_tags))
        .route("/v1/tidings/tags/{key}", delete(tags::unset_tag))
        .route("/v1/tidings/can-stop", get(can_stop::can_stop))
        .route("/v1/tidings/leave", put(leave::leave))
        .route("/v1/tidings/reload", put(reload::reload).post(reload::reload))
        .route("/v1/tidings/anomalies", get(anomalies::anomalies))
        .route("/v1/tidings/keys", get(keys::keys))
        .route("/v1/tidings/signatures", get(signatures::signatures))
        .route("/v1/tidings/published/{keyspace}", put(signatures::publish))
        .route("/v1/tidings/receipt", get(receipt::receipt))
        .route("/v1/tidings/agreement", get(receipt::agreement))
        .route("/v1/tidings/trace", get(receipt::trace))
        .route("/v1/tidings/trace/", get(receipt::trace))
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
        .route("/v1/tidings/browse/{keyspace}", kv::browse::route())
        .route("/v1/tidings/conflicts", get(kv::native::conflicts))
        .route("/v1/tidings/keyspace", get(keyspace::list))
        .route("/v1/tidings/keyspace/{name}", get(keyspace::one).put(keyspace::declare))
        .route("/v1/tidings/kv", get(kv::native::keyspaces))
        .route("/v1/tidings/kv/{keyspace}", native_kv())
        .route("/v1/tidings/kv/{keyspace}/", native_kv())
        .route("/v1/tidings/kv/{keyspace}/{*key}", native_kv())
        .route("/metrics", get(metrics::metrics))
        .route("/healthz", get(ready::healthz))
        .route("/readyz", caught_up::route())
        .merge(discovery())
}

/// Services. Their long answers are compressed.
fn discovery() -> Router<Arc<App>> {
    let reports = Arc::new(reports::Reports::default());
    Router::new()
        .route("/v1/tidings/services", get(services::summaries))
        .route("/v1/tidings/services/{name}", get(output::service).layer(Extension(reports)))
        .layer(middleware::from_fn(gzip::compress))
}
