//! Tidings' own API, with the metrics and the probes for liveness and readiness.

mod aggregate;
mod anomalies;
mod can_stop;
mod caught_up;
mod consensus;
mod departures;
mod enrol;
mod events;
mod flags;
mod instance_counts;
mod keys;
mod keyspace;
mod leave;
mod locks;
mod members;
mod metrics;
mod ofrep;
mod output;
mod overview;
mod query;
mod ready;
mod receipt;
mod redaction;
mod reload;
mod ring;
mod rtt;
mod service_counts;
mod services;
mod signatures;
mod sites;
mod snapshot;
mod status;
mod store;
mod tags;
pub mod trials;
mod watch;

use std::sync::Arc;

use tidings_server::acl::Resource::{Agent, Keyring, Operator};
use tidings_server::health::reports::Reports;

use super::kv;
use super::server::Claim::{AfterJoin, Current, Local, Replica, Spreads};
use super::server::Need::{
    AnyRight, Backup, ByName, Cluster, Metrics, Nothing, Read, Restore, Write,
};
use super::server::Routes;
use super::server::request::guard;

pub(super) use watch::follow;

const TRACE: &str = "key keyspace member timeout";
const RECEIPT: &str = "receipt timeout durable";
const KEY_READ: &str =
    "key recurse keys separator seperator raw index wait dc consistency session-wait";
/// The conditions and locks of strong keys are known here, so that the answer can name their route.
const KEY_WRITE: &str = "key receipt timeout durable version flags ttl dc consistency session-wait \
    cas acquire release lock transaction";
const KEY_DELETE: &str = "key receipt timeout durable recurse version dc consistency session-wait \
    cas acquire release lock transaction";

pub(super) fn routes() -> Routes {
    let routes =
        data().merge(flags()).merge(enrolment()).merge(discovery()).merge(caught_up::routes());
    let routes = routes.merge(consensus::routes());
    let routes = routes.merge(sites::routes());
    let routes = routes.merge(ring::routes()).merge(store::routes());
    routes
        .get("/v1/tidings/status", Read(Agent), Local, status::status)
        .get("/v1/tidings/verdict", Read(Agent), Local, status::verdict)
        .get("/v1/tidings/overview", ByName, Local, overview::overview)
        .get("/v1/tidings/history", Read(Agent), Local, overview::history)
        .get("/v1/tidings/members", ByName, Replica, members::members)
        .taking("search limit offset status zone external")
        .get("/v1/tidings/take-over", Read(Agent), Local, members::take_over)
        .get("/v1/tidings/why/{node}", ByName, Replica, members::why)
        .taking("external")
        .get("/v1/tidings/rtt/{a}", ByName, Replica, rtt::from_here)
        .get("/v1/tidings/rtt/{a}/{b}", ByName, Replica, rtt::pair)
        .get("/v1/tidings/events", ByName, Replica, events::events)
        .costly_put("/v1/tidings/query/{name}", ByName, Spreads, query::ask)
        .taking("node tag service timeout progress")
        .quick_get("/v1/tidings/tags", Read(Agent), Local, tags::tags)
        .put("/v1/tidings/tags", Write(Agent), Spreads, tags::set_tags)
        .delete("/v1/tidings/tags/{key}", Write(Agent), Spreads, tags::unset_tag)
        .get("/v1/tidings/can-stop", Cluster, Local, can_stop::can_stop)
        .taking("name")
        .put("/v1/tidings/leave", Write(Agent), Local, leave::leave)
        .taking("force")
        .put("/v1/tidings/force-leave-failed", Write(Operator), Local, leave::force_leave_failed)
        .taking("prune")
        .put("/v1/tidings/reload", Write(Agent), Local, reload::reload)
        .taking("force")
        .post("/v1/tidings/reload", Write(Agent), Local, reload::reload)
        .taking("force")
        .get("/v1/tidings/anomalies", Cluster, Local, anomalies::anomalies)
        .get(guard::RECEIPTS, AnyRight, Current, receipt::receipt)
        .taking("receipt timeout durable key stamp keyspace")
        .get("/v1/tidings/agreement", Read(Agent), AfterJoin, receipt::agreement)
        .taking("timeout")
        .get("/v1/tidings/trace", ByName, Replica, receipt::trace)
        .taking(TRACE)
        .get("/v1/tidings/trace/", ByName, Replica, receipt::trace)
        .taking(TRACE)
        .get("/v1/tidings/trace/{*key}", ByName, Replica, receipt::trace)
        .taking(TRACE)
        .get("/v1/tidings/watch", AnyRight, AfterJoin, watch::watch)
        .taking("types prefix keyspace synced")
        .get("/v1/tidings/aggregate", Read(Agent), Replica, aggregate::names)
        .get("/v1/tidings/aggregate/{name}", Read(Agent), Replica, aggregate::read)
        .taking("q")
        .put("/v1/tidings/aggregate/{name}", Write(Agent), Spreads, aggregate::put)
        .taking("ttl")
        .delete("/v1/tidings/aggregate/{name}", Write(Agent), Spreads, aggregate::withdraw)
        .get("/metrics", Metrics, Local, metrics::metrics)
        .quick_get("/healthz", Nothing, Local, ready::healthz)
}

/// The keyring, certificates and signed state.
fn enrolment() -> Routes {
    Routes::new()
        .get("/v1/tidings/keys", Read(Keyring), Replica, keys::keys)
        .get("/v1/tidings/signatures", Cluster, Local, signatures::signatures)
        .put("/v1/tidings/enrol", ByName, Local, enrol::enrol)
        .put("/v1/tidings/renew", Nothing, Local, enrol::renew)
        .get("/v1/tidings/succession", Nothing, Local, enrol::succession)
        .put("/v1/tidings/secrets", ByName, Local, enrol::secrets)
        .get("/v1/tidings/enrolled", Cluster, Replica, enrol::enrolled)
        .put("/v1/tidings/published/{keyspace}", ByName, Spreads, signatures::publish)
        .taking("allow-empty")
}

fn flags() -> Routes {
    Routes::new()
        .costly_post("/ofrep/v1/evaluate/flags", ByName, Replica, ofrep::evaluate_all)
        .post("/ofrep/v1/evaluate/flags/{*key}", ByName, Replica, ofrep::evaluate)
        .get("/v1/tidings/flags", ByName, Replica, flags::list)
        .quick_get("/v1/tidings/flags/{name}", ByName, Replica, flags::read)
        .put("/v1/tidings/flags/{name}", ByName, Spreads, flags::set)
        .taking(RECEIPT)
        .delete("/v1/tidings/flags/{name}", ByName, Spreads, flags::delete)
        .taking(RECEIPT)
        .put("/v1/tidings/flags/{name}/stage", ByName, Spreads, flags::stage)
        .taking(RECEIPT)
        .put("/v1/tidings/flags/{name}/promote", ByName, Spreads, flags::promote)
        .taking(RECEIPT)
        .put("/v1/tidings/flags/{name}/rollback", ByName, Spreads, flags::roll_back)
        .taking(RECEIPT)
        .put("/v1/tidings/flags/{name}/alarm", ByName, Spreads, flags::alarm)
        .taking(RECEIPT)
}

/// Keys and snapshots.
fn data() -> Routes {
    let keys = ["", "/", "/{*key}"].iter().fold(kv::browse::routes(), |routes, end| {
        let path = &format!("/v1/tidings/kv/{{keyspace}}{end}");
        routes
            .quick_get(path, ByName, Replica, kv::native::read)
            .taking(KEY_READ)
            .put(path, ByName, Spreads, kv::native::write)
            .taking(KEY_WRITE)
            .patch(path, ByName, Spreads, kv::native::update)
            .taking(KEY_WRITE)
            .delete(path, ByName, Spreads, kv::native::delete)
            .taking(KEY_DELETE)
    });
    // Commands send `with-writes` for agents of 0.9. This release always names the writes.
    keys.get("/v1/tidings/snapshot", Backup, Replica, snapshot::save)
        .taking("keyspace prefix gossip-only with-writes")
        .put("/v1/tidings/snapshot", Restore, Spreads, snapshot::restore)
        .taking("keyspace prefix import new-cluster")
        .get("/v1/tidings/conflicts", ByName, Replica, kv::native::conflicts)
        .taking("search limit offset keyspace key")
        .get("/v1/tidings/keyspace", ByName, Replica, keyspace::list)
        .get("/v1/tidings/keyspace/{name}", ByName, Replica, keyspace::one)
        .put("/v1/tidings/keyspace/{name}", ByName, Spreads, keyspace::declare)
        .get("/v1/tidings/kv", ByName, Replica, kv::native::keyspaces)
}

/// Services. Their long answers are compressed.
fn discovery() -> Routes {
    let reports = Arc::new(Reports::default());
    Routes::new()
        .get("/v1/tidings/services", ByName, Replica, services::summaries)
        .taking("search limit offset index wait")
        .get("/v1/tidings/services/{name}", ByName, Replica, output::service)
        .taking("search limit offset history")
        .get("/v1/tidings/departures", ByName, Replica, departures::list)
        .taking("search limit offset service")
        .sharing(reports)
        .compressed()
}
