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
mod output;
mod overview;
mod query;
mod questions;
mod ready;
mod receipt;
mod redaction;
mod reload;
mod reports;
mod ring;
mod room;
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
mod verdict;
mod watch;

use std::sync::Arc;

use tidings_server::acl::Resource::{Agent, Keyring, Operator};

use super::kv;
use super::server::Claim::{AfterJoin, Current, Local, Replica, Spreads};
use super::server::Need::{
    AnyRight, Backup, ByName, Cluster, Metrics, Nothing, Read, Restore, Write,
};
use super::server::{Routes, guard};

pub(super) use questions::answer;
pub use ready::ready;
pub(super) use verdict::{keep_announcing, keep_watch};
pub(super) use watch::follow;

pub(super) fn routes() -> Routes {
    let routes = data().merge(discovery()).merge(caught_up::routes());
    let routes = routes.merge(consensus::routes());
    let routes = routes.merge(sites::routes());
    let routes = routes.merge(ring::routes()).merge(store::routes());
    routes
        .get("/v1/tidings/status", Read(Agent), Local, status::status)
        .get("/v1/tidings/verdict", Read(Agent), Local, verdict::verdict)
        .get("/v1/tidings/overview", ByName, Local, overview::overview)
        .get("/v1/tidings/history", Read(Agent), Local, overview::history)
        .get("/v1/tidings/members", ByName, Replica, members::members)
        .get("/v1/tidings/take-over", Read(Agent), Local, members::take_over)
        .get("/v1/tidings/why/{node}", ByName, Replica, members::why)
        .get("/v1/tidings/rtt/{a}", ByName, Replica, rtt::from_here)
        .get("/v1/tidings/rtt/{a}/{b}", ByName, Replica, rtt::pair)
        .get("/v1/tidings/events", ByName, Replica, events::events)
        .costly_put("/v1/tidings/query/{name}", ByName, Spreads, query::ask)
        .get("/v1/tidings/tags", Read(Agent), Local, tags::tags)
        .put("/v1/tidings/tags", Write(Agent), Spreads, tags::set_tags)
        .delete("/v1/tidings/tags/{key}", Write(Agent), Spreads, tags::unset_tag)
        .get("/v1/tidings/can-stop", Cluster, Local, can_stop::can_stop)
        .put("/v1/tidings/leave", Write(Agent), Local, leave::leave)
        .put("/v1/tidings/force-leave-failed", Write(Operator), Local, leave::force_leave_failed)
        .put("/v1/tidings/reload", Write(Agent), Local, reload::reload)
        .post("/v1/tidings/reload", Write(Agent), Local, reload::reload)
        .get("/v1/tidings/anomalies", Cluster, Local, anomalies::anomalies)
        .get("/v1/tidings/keys", Read(Keyring), Replica, keys::keys)
        .get("/v1/tidings/signatures", Cluster, Local, signatures::signatures)
        .put("/v1/tidings/enrol", ByName, Local, enrol::enrol)
        .put("/v1/tidings/renew", Nothing, Local, enrol::renew)
        .get("/v1/tidings/succession", Nothing, Local, enrol::succession)
        .put("/v1/tidings/secrets", ByName, Local, enrol::secrets)
        .get("/v1/tidings/enrolled", Cluster, Replica, enrol::enrolled)
        .put("/v1/tidings/published/{keyspace}", ByName, Spreads, signatures::publish)
        .get(guard::RECEIPTS, AnyRight, Current, receipt::receipt)
        .get("/v1/tidings/agreement", Read(Agent), AfterJoin, receipt::agreement)
        .get("/v1/tidings/trace", ByName, Replica, receipt::trace)
        .get("/v1/tidings/trace/", ByName, Replica, receipt::trace)
        .get("/v1/tidings/trace/{*key}", ByName, Replica, receipt::trace)
        .get("/v1/tidings/watch", AnyRight, AfterJoin, watch::watch)
        .get("/v1/tidings/aggregate", Read(Agent), Replica, aggregate::names)
        .get("/v1/tidings/aggregate/{name}", Read(Agent), Replica, aggregate::read)
        .put("/v1/tidings/aggregate/{name}", Write(Agent), Spreads, aggregate::put)
        .delete("/v1/tidings/aggregate/{name}", Write(Agent), Spreads, aggregate::withdraw)
        .get("/metrics", Metrics, Local, metrics::metrics)
        .quick_get("/healthz", Nothing, Local, ready::healthz)
}

/// Keys, flags and snapshots.
fn data() -> Routes {
    let keys = ["", "/", "/{*key}"].iter().fold(kv::browse::routes(), |routes, end| {
        let path = &format!("/v1/tidings/kv/{{keyspace}}{end}");
        routes
            .quick_get(path, ByName, Replica, kv::native::read)
            .put(path, ByName, Spreads, kv::native::write)
            .patch(path, ByName, Spreads, kv::native::update)
            .delete(path, ByName, Spreads, kv::native::delete)
    });
    keys.get("/v1/tidings/flags", ByName, Replica, flags::list)
        .get("/v1/tidings/flags/{name}", ByName, Replica, flags::read)
        .put("/v1/tidings/flags/{name}", ByName, Spreads, flags::set)
        .delete("/v1/tidings/flags/{name}", ByName, Spreads, flags::delete)
        .put("/v1/tidings/flags/{name}/stage", ByName, Spreads, flags::stage)
        .put("/v1/tidings/flags/{name}/promote", ByName, Spreads, flags::promote)
        .put("/v1/tidings/flags/{name}/rollback", ByName, Spreads, flags::roll_back)
        .put("/v1/tidings/flags/{name}/alarm", ByName, Spreads, flags::alarm)
        .get("/v1/tidings/snapshot", Backup, Replica, snapshot::save)
        .put("/v1/tidings/snapshot", Restore, Spreads, snapshot::restore)
        .get("/v1/tidings/conflicts", ByName, Replica, kv::native::conflicts)
        .get("/v1/tidings/keyspace", ByName, Replica, keyspace::list)
        .get("/v1/tidings/keyspace/{name}", ByName, Replica, keyspace::one)
        .put("/v1/tidings/keyspace/{name}", ByName, Spreads, keyspace::declare)
        .get("/v1/tidings/kv", ByName, Replica, kv::native::keyspaces)
}

/// Services. Their long answers are compressed.
fn discovery() -> Routes {
    let reports = Arc::new(reports::Reports::default());
    Routes::new()
        .get("/v1/tidings/services", ByName, Replica, services::summaries)
        .get("/v1/tidings/services/{name}", ByName, Replica, output::service)
        .get("/v1/tidings/departures", ByName, Replica, departures::list)
        .sharing(reports)
        .compressed()
}
