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
use crate::server::Claim::{Current, Replica, Revokes};
use crate::server::{Need, Routes};

const READ: Need = Need::Read(Resource::Acl);
const WRITE: Need = Need::Write(Resource::Acl);

pub(super) fn routes() -> Routes {
    Routes::new()
        .put("/v1/acl/bootstrap", Need::Nothing, Current, tokens::bootstrap)
        .quick_get("/v1/acl/token/self", Need::ByName, Replica, tokens::own)
        .get("/v1/acl/tokens", READ, Replica, tokens::list)
        .quick_get("/v1/acl/token/{id}", READ, Replica, tokens::read)
        .put("/v1/acl/token", WRITE, Current, tokens::write)
        .put("/v1/acl/token/{id}", WRITE, Current, tokens::write)
        .put("/v1/acl/token/{id}/clone", WRITE, Current, tokens::clone)
        .delete("/v1/acl/token/{id}", WRITE, Revokes, |call: Call| call.delete(Kind::Token))
        .get("/v1/acl/policies", READ, Replica, policies::list)
        .quick_get("/v1/acl/policy/{id}", READ, Replica, policies::read)
        .quick_get("/v1/acl/policy/name/{*name}", READ, Replica, policies::read_named)
        .put("/v1/acl/policy", WRITE, Current, policies::write)
        .put("/v1/acl/policy/{id}", WRITE, Current, policies::write)
        .delete("/v1/acl/policy/{id}", WRITE, Current, |call: Call| call.delete(Kind::Policy))
        .get("/v1/acl/roles", READ, Replica, roles::list)
        .quick_get("/v1/acl/role/{id}", READ, Replica, roles::read)
        .quick_get("/v1/acl/role/name/{*name}", READ, Replica, roles::read_named)
        .put("/v1/acl/role", WRITE, Current, roles::write)
        .put("/v1/acl/role/{id}", WRITE, Current, roles::write)
        .delete("/v1/acl/role/{id}", WRITE, Current, |call: Call| call.delete(Kind::Role))
}

/// Those that Consul lacks.
pub(crate) fn own_routes() -> Routes {
    Routes::new()
        .delete("/v1/tidings/acl/deletes", WRITE, Current, Call::prune)
        .taking("older_than")
}
