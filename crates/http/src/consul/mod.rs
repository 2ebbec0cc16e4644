//! The API of Consul, with the fields that its clients expect.

mod agent;
#[cfg(feature = "consensus")]
pub mod bodies;
mod catalog;
mod coordinates;
mod events;
mod external;
pub mod filter;
mod health;
mod local_health;
mod lookup;
mod members;
mod monitor;
mod parameters;
mod selection;
mod services;
#[cfg(feature = "consensus")]
mod sessions;
mod shape;
mod status;
#[cfg(feature = "consensus")]
mod txn;
mod unimplemented;
pub(super) mod watches;

use std::sync::Arc;

use axum::routing::{get, put};
use axum::{Router, middleware};

use super::kv;
use super::server::{App, gzip};

pub use external::trials as catalog_trials;
pub(super) use parameters::check as check_parameters;
pub(super) use unimplemented::no_endpoint;

pub(super) fn routes() -> Router<Arc<App>> {
    let kv_methods = || get(kv::consul::read).put(kv::consul::write).delete(kv::consul::delete);
    let routes = Router::new();
    #[cfg(feature = "consensus")]
    let routes = routes.merge(sessions::routes()).merge(txn::routes());
    routes
        .route("/v1/agent/members", get(members::members))
        .route("/v1/agent/monitor", get(monitor::monitor))
        .route("/v1/agent/self", get(agent::this_agent))
        .route("/v1/agent/join/{addr}", put(agent::join))
        .route("/v1/agent/leave", put(agent::leave))
        .route("/v1/agent/reload", put(agent::reload))
        .route("/v1/agent/force-leave/{node}", put(agent::force_leave))
        .route("/v1/event/fire/", put(events::fire))
        .route("/v1/event/fire/{*name}", put(events::fire))
        .route("/v1/event/list", get(events::events))
        .route("/v1/coordinate/nodes", get(coordinates::nodes))
        .route("/v1/coordinate/node/{*name}", get(coordinates::node))
        .route("/v1/coordinate/datacenters", get(coordinates::datacenters))
        .route("/v1/kv", kv_methods())
        .route("/v1/kv/", kv_methods())
        .route("/v1/kv/{*key}", kv_methods())
        .merge(lookup::routes(catalog::ENDPOINTS))
        .merge(lookup::routes(health::ENDPOINTS))
        .merge(discovery())
}

/// Registrations, and the services and checks of this agent. Their long answers are compressed.
fn discovery() -> Router<Arc<App>> {
    Router::new()
        .route("/v1/agent/services", get(services::services))
        .route("/v1/agent/checks", get(services::checks))
        .route("/v1/agent/maintenance", put(services::maintain_node))
        .route("/v1/agent/service/register", put(services::register))
        .route("/v1/agent/service/{*id}", get(services::service))
        .route("/v1/agent/service/deregister/", put(no_endpoint))
        .route("/v1/agent/service/maintenance/", put(no_endpoint))
        .route("/v1/agent/service/deregister/{*id}", put(services::deregister))
        .route("/v1/agent/service/maintenance/{*id}", put(services::maintain_service))
        .route("/v1/agent/health/service/name/{*name}", get(local_health::by_name))
        .route("/v1/agent/health/service/id/{*id}", get(local_health::by_id))
        .route("/v1/agent/check/register", put(services::register_check))
        .route("/v1/agent/check/deregister/{*id}", put(services::deregister_check))
        .route("/v1/agent/check/pass/{*id}", put(services::pass))
        .route("/v1/agent/check/warn/{*id}", put(services::warn))
        .route("/v1/agent/check/fail/{*id}", put(services::fail))
        .route("/v1/agent/check/update/{*id}", put(services::update))
        .route("/v1/catalog/datacenters", get(catalog::datacenters))
        .route("/v1/catalog/register", put(external::register))
        .route("/v1/catalog/deregister", put(external::deregister))
        .route("/v1/status/leader", get(status::leader))
        .route("/v1/status/peers", get(status::peers))
        .layer(middleware::from_fn(gzip::compress))
}
