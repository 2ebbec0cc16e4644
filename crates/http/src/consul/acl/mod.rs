//! `/v1/acl`: policies, roles and tokens in Consul's JSON. `tidings_server::acl` checks and keeps
//! them.

mod bodies;
mod call;
mod changes;
mod policies;
mod roles;
mod shapes;
mod tokens;
pub mod trials;

use tidings_server::acl::{Kind, Resource};

use self::call::Call;
use crate::server::{Need, Routes};

const READ: Need = Need::Read(Resource::Acl);
const WRITE: Need = Need::Write(Resource::Acl);

pub(super) fn routes() -> Routes {
    Routes::new()
        .put("/v1/acl/bootstrap", Need::Nothing, tokens::bootstrap)
        .get("/v1/acl/token/self", Need::ByName, tokens::own)
        .get("/v1/acl/tokens", READ, tokens::list)
        .get("/v1/acl/token/{id}", READ, tokens::read)
        .put("/v1/acl/token", WRITE, tokens::write)
        .put("/v1/acl/token/{id}", WRITE, tokens::write)
        .put("/v1/acl/token/{id}/clone", WRITE, tokens::clone)
        .delete("/v1/acl/token/{id}", WRITE, |call: Call| call.delete(Kind::Token))
        .get("/v1/acl/policies", READ, policies::list)
        .get("/v1/acl/policy/{id}", READ, policies::read)
        .get("/v1/acl/policy/name/{*name}", READ, policies::read_named)
        .put("/v1/acl/policy", WRITE, policies::write)
        .put("/v1/acl/policy/{id}", WRITE, policies::write)
        .delete("/v1/acl/policy/{id}", WRITE, |call: Call| call.delete(Kind::Policy))
        .get("/v1/acl/roles", READ, roles::list)
        .get("/v1/acl/role/{id}", READ, roles::read)
        .get("/v1/acl/role/name/{*name}", READ, roles::read_named)
        .put("/v1/acl/role", WRITE, roles::write)
        .put("/v1/acl/role/{id}", WRITE, roles::write)
        .delete("/v1/acl/role/{id}", WRITE, |call: Call| call.delete(Kind::Role))
}

/// Those that Consul lacks.
pub(crate) fn own_routes() -> Routes {
    Routes::new().delete("/v1/tidings/acl/deletes", WRITE, Call::prune)
}
