//! The cluster at a glance, and the last minutes of its traffic. Both are cheap enough to poll.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;
use tidings::alarms::with_names;
use tidings::{Members, Status};
use tidings_proto::View;
use tidings_proto::base::policy::is_reserved;
use tidings_server::acl::Resource;
use tidings_server::api::overview::{Overview, ServiceCounts, States, Zone};
use tidings_server::api::status::Alarm;
use tidings_server::health::readiness::why_not_ready;
use tidings_server::os;
use tidings_server::verdict::rows::Row;

use super::redaction;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json, millis};

/// Zones that an answer lists. Those with trouble come first.
const ZONES_MAX: usize = 100;

pub(super) async fn overview(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let may_read = caller.read(Resource::Agent, app.node.name());
    if may_read.is_err() && caller.has_token() {
        return json(&limited(&app, &caller).await?, query.pretty());
    }
    may_read?;
    let services = super::service_counts::ServiceCounts::of(&app);
    let verdict = app.monitor.verdict(services.facts()).await?;
    let of_node = app.node.query(|view, _| of_node(view)).await?;
    let members = app.node.members();
    let (zones, zones_total) = zones(&caller, &members);
    let mut states = States { failed: of_node.unlisted, ..States::default() };
    members.iter().for_each(|member| count(&mut states, member.status));
    let overview = Overview {
        cluster: app.about.cluster.clone(),
        version: env!("CARGO_PKG_VERSION"),
        now_ms: os::unix_ms(),
        acl: app.acl().is_some(),
        manages: caller.rights().manages(),
        signatures: app.about.signs,
        members: states,
        zones,
        zones_total,
        verdict,
        services: ServiceCounts { total: services.total(), unhealthy: services.unhealthy },
        failing_checks: services.failing_checks,
        consensus: tidings_server::health::log::summary(&app),
        strong_prefixes: super::consensus::open_prefixes(&app),
        ring: app.node.ring().current().is_some(),
        sites: app.node.sites().has_gateways(),
        alarms: alarms(&app).rev().collect(),
        warnings: app.registrar.warnings(),
        ..of_node
    };
    json(&redaction::overview(&caller, overview), query.pretty())
}

/// What the dashboard needs to show keys and services to a token without `agent` read.
async fn limited(app: &App, caller: &Caller) -> Result<serde_json::Value, ApiError> {
    let known = Overview {
        consensus: tidings_server::health::log::summary(app),
        strong_prefixes: super::consensus::open_prefixes(app),
        ring: app.node.ring().current().is_some(),
        sites: app.node.sites().has_gateways(),
        ..app.node.query(|view, _| of_node(view)).await?
    };
    Ok(json!({
        "limited": true,
        "acl": true,
        "manages": caller.rights().manages(),
        "cluster": app.about.cluster,
        "name": known.name,
        "version": env!("CARGO_PKG_VERSION"),
        "now_ms": os::unix_ms(),
        "keyspaces": Vec::from_iter(known.keyspaces.iter().filter(|it| caller.sees_keyspace(it))),
        "strong_prefixes": known.strong_prefixes,
        "consensus": known.consensus.map(|it| json!({ "log": it.log })),
        "ring": known.ring,
        "sites": known.sites,
    }))
}

pub(super) async fn history(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    json(&app.samples.history(), query.pretty())
}

/// The latest alarms, oldest first.
pub(super) fn alarms(app: &App) -> impl DoubleEndedIterator<Item = Alarm> {
    let members = app.node.members();
    app.journal.alarms().into_iter().map(move |it| Alarm {
        at_ms: it.at_ms,
        began_ms: Some(it.began_ms),
        ended_ms: it.ended_ms,
        open: it.is_open(),
        alarm: it.alarm.name().to_owned(),
        text: with_names(it.alarm.to_string(), &it.alarm, members.iter()),
        remedy: Row::of(&it.alarm).remedy.to_owned(),
    })
}

/// The zones that are listed, and the number of all.
pub(super) fn zones(caller: &Caller, members: &Members) -> (Vec<Zone>, usize) {
    let mut by_name = BTreeMap::<&str, States>::new();
    for member in members.iter().filter(|it| caller.sees(Resource::Node, &it.name)) {
        count(by_name.entry(member.tag("zone").unwrap_or("")).or_default(), member.status);
    }
    let total = by_name.len();
    let mut zones = Vec::from_iter(by_name);
    zones.sort_by_key(|(_, states)| Reverse((states.failed > 0, states.suspect > 0)));
    let listed = zones.into_iter().take(ZONES_MAX);
    (listed.map(|(zone, members)| Zone { zone: zone.to_owned(), members }).collect(), total)
}

fn count(states: &mut States, status: Status) {
    match status {
        Status::Suspect => states.suspect += 1,
        Status::Failed => states.failed += 1,
        Status::Left => states.left += 1,
        _ => states.alive += 1,
    }
}

/// The part that the core knows. It reads no entry and only one member.
fn of_node(view: &View<'_>) -> Overview {
    let (me, mut keyspaces) = (view.me(), view.keyspaces());
    keyspaces.retain(|name| !is_reserved(name));
    Overview {
        name: me.name,
        addr: me.addr.to_string(),
        not_ready: why_not_ready(view),
        unlisted: view.unlisted().len(),
        owning: view.owning().as_str(),
        spread_ms: millis(view.spread_time()),
        keys: keyspaces.iter().map(|name| view.live_entries(name)).sum(),
        keyspaces: keyspaces.iter().map(ToString::to_string).collect(),
        ..Overview::default()
    }
}
