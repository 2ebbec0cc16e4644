//! Consul's agent endpoints: this agent, joining, leaving and reloading.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use tidings::errors::{CommandError, JoinFailure};
use tidings::stats::Stats;
use tidings::{Error, Node};
use tidings_proto::View;
use tidings_server::config::{contact, sites};

use super::coordinates::Coord;
use super::members::{MemberRecord, VERSION};
use super::shape::uuid;
use crate::server::message::query::Query;
use crate::server::reload::reloaded;
use crate::server::{ApiError, App, json, releases};

/// Consul's number for a port that is not open.
const NO_PORT: i32 = -1;

/// The answer of `/v1/agent/self`.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct ThisAgent<'a> {
    config: Config<'a>,
    debug_config: DebugConfig<'a>,
    coord: Coord,
    member: MemberRecord,
    /// By section and name. `consul info` expects every value to be text.
    stats: BTreeMap<&'a str, BTreeMap<&'a str, String>>,
    meta: &'a BTreeMap<String, String>,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Config<'a> {
    datacenter: &'a str,
    primary_datacenter: &'a str,
    node_name: &'a str,
    #[serde(rename = "NodeID")]
    node_id: String,
    server: bool,
    revision: &'a str,
    version: &'a str,
}

#[derive(Serialize)]
struct DebugConfig<'a> {
    #[serde(rename = "HTTPAddrs")]
    http_addrs: Vec<String>,
    #[serde(rename = "HTTPSAddrs")]
    https_addrs: Vec<String>,
    #[serde(rename = "DNSAddrs")]
    dns_addrs: Vec<String>,
    #[serde(rename = "DNSPort")]
    dns_port: i32,
    /// Nomad keeps jobs that need a service mesh away from a node without this port.
    #[serde(rename = "GRPCPort")]
    grpc_port: i32,
    #[serde(rename = "ConnectEnabled")]
    connect_enabled: bool,
    #[serde(rename = "SerfAdvertiseAddrLAN")]
    gossip_addr: SocketAddr,
    #[serde(rename = "DataDir")]
    data_dir: Option<&'a str>,
}

pub(super) async fn this_agent(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let read =
        |view: &View<'_>, counters: &Stats| (view.me(), Coord::own(view), stats(view, counters));
    let (mut me, coord, mut stats) = app.node.query(read).await?;
    let release = releases::take(&mut me);
    stats.insert("agent", [("profile", app.about.profile())].into());
    let acl = if app.acl().is_some() { "enabled" } else { "disabled" };
    stats.entry("consul").or_default().insert("acl", acl.to_owned());
    let (datacenter, dns) = (app.datacenter(), app.about.dns);
    let dns_addrs = dns.iter().flat_map(|addr| [format!("tcp://{addr}"), format!("udp://{addr}")]);
    let listed =
        |addr: Option<SocketAddr>| Vec::from_iter(addr.map(|addr| format!("tcp://{addr}")));
    let answer = ThisAgent {
        config: Config {
            datacenter,
            primary_datacenter: datacenter,
            node_name: &me.name,
            node_id: uuid(me.id.as_u128()),
            server: false,
            revision: "",
            version: VERSION,
        },
        debug_config: DebugConfig {
            http_addrs: listed(app.about.http),
            https_addrs: listed(app.about.https),
            dns_addrs: dns_addrs.collect(),
            dns_port: dns.map_or(NO_PORT, |addr| addr.port().into()),
            grpc_port: NO_PORT,
            connect_enabled: false,
            gossip_addr: me.addr,
            data_dir: app.about.data_dir.as_deref().and_then(|dir| dir.to_str()),
        },
        coord,
        member: MemberRecord::new(&me, release, datacenter),
        stats,
        meta: &me.tags,
    };
    json(&answer, query.pretty())
}

fn stats(
    view: &View<'_>,
    counters: &Stats,
) -> BTreeMap<&'static str, BTreeMap<&'static str, String>> {
    let (alive, failed, left) = view.counts();
    let serf_lan = [
        ("members", (alive + failed + left).to_string()),
        ("failed", failed.to_string()),
        ("left", left.to_string()),
        ("health_score", view.local_health().to_string()),
        ("member_time", view.member_index().to_string()),
    ];
    // The leader and the servers are those of `/v1/status`.
    let consul = [
        ("known_datacenters", "1".to_owned()),
        ("known_servers", alive.to_string()),
        ("leader_addr", view.me().addr.to_string()),
        ("server", "false".to_owned()),
    ];
    let build = [("prerelease", ""), ("revision", ""), ("version", env!("CARGO_PKG_VERSION"))];
    BTreeMap::from([
        ("build", build.map(|(name, value)| (name, value.to_owned())).into()),
        ("consul", consul.into()),
        ("serf_lan", serf_lan.into()),
        ("tidings", counters.each().map(|(name, value)| (name, value.to_string())).collect()),
    ])
}

pub(super) async fn join(
    State(app): State<Arc<App>>,
    Path(addr): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let node = node_for(&app, &query)?;
    let contact = if query.has("wan") { sites::contact } else { contact };
    let expected = || ApiError::bad(format!("address {addr:?}: expected HOST:PORT"));
    let target = contact(&addr).ok_or_else(expected)?;
    let addrs = tidings::threads::resolve(&target).await.map_err(|error| {
        ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, format!("cannot join {target}: {error}"))
    })?;
    let has_address = !addrs.is_empty();
    match node.join(addrs).await {
        Ok(_) => Ok(StatusCode::OK.into_response()),
        // The address leads to this agent. Scripts give all agents the same list of addresses.
        Err(Error::Refused(CommandError::JoinFailed {
            reason: JoinFailure::NoAddress, ..
        })) if has_address => Ok(StatusCode::OK.into_response()),
        // The request was correct, so the failure to join is not the caller's fault.
        Err(Error::Refused(refused)) if query.has("wan") => Err(ApiError::internal(format!(
            "{refused}; between gateways, the port is that of `wan` and the keys are in `wan_keyring`"
        ))),
        Err(Error::Refused(
            refused @ CommandError::JoinFailed {
                reason: JoinFailure::Refused | JoinFailure::Timeout,
                ..
            },
        )) => Err(ApiError::internal(format!(
            "{refused}; check that an agent runs there, and that this is the address in its `bind`"
        ))),
        Err(Error::Refused(refused)) => Err(ApiError::internal(refused)),
        Err(error) => Err(error.into()),
    }
}

pub(super) async fn leave(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    crate::server::leave::leave(app, true).await?;
    Ok(StatusCode::OK.into_response())
}

pub(super) async fn force_leave(
    State(app): State<Arc<App>>,
    Path(name): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    node_for(&app, &query)?.force_leave(name.clone(), query.has("prune")).await?;
    if !query.has("wan") {
        crate::server::leave::end_sessions(&app, vec![name]).await;
    }
    Ok(StatusCode::OK.into_response())
}

/// As in Consul, the answer is empty.
pub(super) async fn reload(State(app): State<Arc<App>>) -> Result<Response, ApiError> {
    reloaded(&app, false).await?;
    Ok(StatusCode::OK.into_response())
}

/// With `wan`, that in the pool. Consul takes it even for `wan=false`.
fn node_for(app: &App, query: &Query) -> Result<Node, ApiError> {
    if !query.has("wan") {
        return Ok(app.node.clone());
    }
    if let Some(pool) = app.node.pool() {
        return Ok(pool);
    }
    let text = "?wan: there is no WAN pool on this agent: expected a gateway, which has the setting \
        `wan`; see docs/guides/sites.md";
    Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, text))
}
