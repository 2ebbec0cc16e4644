//! The API of Consul, with the fields that its clients expect.

mod acl;
pub(super) mod administrators;
mod agent;
pub mod bodies;
mod catalog;
mod coordinates;
pub(super) mod early;
mod events;
mod external;
pub mod filter;
mod health;
mod json;
mod local_health;
mod lookup;
mod members;
mod monitor;
mod outline;
mod parameters;
mod prepared;
mod registering;
mod selection;
mod service_names;
mod services;
mod sessions;
mod shape;
pub(super) mod sites;
mod states;
mod status;
mod txn;
mod unimplemented;
pub(super) mod watches;

use tidings_server::acl::Resource::{Agent, Node, Operator};

use super::kv;
use super::server::Claim::{Local, Own, Replica, Spreads, Varies};
use super::server::Need::{Backup, ByName, Nothing, Read, Write};
use super::server::Routes;

pub(super) use acl::own_routes as own_acl_routes;
pub use acl::trials as acl_trials;
pub use external::trials as catalog_trials;
pub(super) use parameters::check as check_parameters;
pub(super) use unimplemented::no_endpoint;

pub(super) fn routes() -> Routes {
    let (reads_keys, writes_keys) = (Varies(kv::claims::of_read), Varies(kv::claims::of_write));
    let routes =
        ["/v1/kv", "/v1/kv/", "/v1/kv/{*key}"].iter().fold(acl::routes(), |routes, path| {
            routes
                .quick_get(path, ByName, reads_keys, kv::consul::read)
                .put(path, ByName, writes_keys, kv::consul::write)
                .delete(path, ByName, writes_keys, kv::consul::delete)
        });
    let routes = routes.merge(sessions::routes()).merge(txn::routes());
    routes
        .get_per_member("/v1/agent/members", ByName, Local, members::members)
        // Lines cannot be filtered, and can name whatever a backup holds.
        .get("/v1/agent/monitor", Backup, Local, monitor::monitor)
        .quick_get("/v1/agent/self", Read(Agent), Local, agent::this_agent)
        .put("/v1/agent/join/{addr}", Write(Agent), Local, agent::join)
        .put("/v1/agent/leave", Write(Agent), Local, agent::leave)
        .put("/v1/agent/reload", Write(Agent), Local, agent::reload)
        .put("/v1/agent/force-leave/{node}", Write(Operator), Local, agent::force_leave)
        .put("/v1/event/fire/", ByName, Spreads, events::fire)
        .put("/v1/event/fire/{*name}", ByName, Spreads, events::fire)
        .get("/v1/event/list", ByName, Replica, events::events)
        .get_per_member("/v1/coordinate/nodes", ByName, Replica, coordinates::nodes)
        .get_per_member("/v1/coordinate/node/{*name}", ByName, Replica, coordinates::node)
        .get_per_member("/v1/coordinate/datacenters", ByName, Replica, coordinates::datacenters)
        .merge(lookup::routes(catalog::ENDPOINTS))
        .merge(lookup::routes(health::ENDPOINTS))
        .merge(prepared::routes())
        .merge(discovery())
}

/// Registrations, and the services and checks of this agent. Their long answers are compressed.
fn discovery() -> Routes {
    Routes::new()
        .get("/v1/agent/services", ByName, Local, services::services)
        .get("/v1/agent/checks", ByName, Local, services::checks)
        .put("/v1/agent/maintenance", Write(Node), Own, services::maintain_node)
        .put("/v1/agent/service/register", ByName, Own, services::register)
        .quick_get("/v1/agent/service/{*id}", ByName, Local, services::service)
        .put("/v1/agent/service/deregister/", Nothing, Local, no_endpoint)
        .put("/v1/agent/service/maintenance/", Nothing, Local, no_endpoint)
        .put("/v1/agent/service/deregister/{*id}", ByName, Own, services::deregister)
        .put("/v1/agent/service/maintenance/{*id}", ByName, Own, services::maintain_service)
        .get("/v1/agent/health/service/name/{*name}", ByName, Local, local_health::by_name)
        .quick_get("/v1/agent/health/service/id/{*id}", ByName, Local, local_health::by_id)
        .put("/v1/agent/check/register", ByName, Own, services::register_check)
        .put("/v1/agent/check/deregister/{*id}", ByName, Own, services::deregister_check)
        .urgent_put("/v1/agent/check/pass/{*id}", ByName, Own, services::pass)
        .urgent_put("/v1/agent/check/warn/{*id}", ByName, Own, services::warn)
        .urgent_put("/v1/agent/check/fail/{*id}", ByName, Own, services::fail)
        .urgent_put("/v1/agent/check/update/{*id}", ByName, Own, services::update)
        .quick_get("/v1/catalog/datacenters", Nothing, Replica, catalog::datacenters)
        .merge(external::routes())
        .quick_get("/v1/status/leader", Nothing, Replica, status::leader)
        .quick_get("/v1/status/peers", Nothing, Replica, status::peers)
        .compressed()
}
