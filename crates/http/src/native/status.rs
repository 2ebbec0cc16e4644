//! `/v1/tidings/status` and `/v1/tidings/verdict`: the state of this agent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use tidings::config::Broadcast;
use tidings::receipt::Path;
use tidings::stats::Stats;
use tidings::{Config, Members, Status};
use tidings_proto::convergence::delay::Delays;
use tidings_proto::convergence::held::Groups;
use tidings_proto::convergence::quiet::Quiet;
use tidings_proto::membership::facts::PROTOCOL;
use tidings_proto::node::PaceStatus;
use tidings_proto::{ConnectionState, View};
use tidings_server::api::status as api;
use tidings_server::health::readiness::why_not_ready;
use tidings_server::health::room;
use tidings_server::{log, os};

use super::service_counts::ServiceCounts;
use super::{overview, redaction};
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json, millis, releases};

/// The largest groups of members with equal state, which a status shows.
const GROUPS_SHOWN: usize = 10;

pub(super) async fn verdict(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let verdict = app.monitor.verdict(ServiceCounts::of(&app).facts()).await?;
    json(&redaction::verdict(&caller, verdict), query.pretty())
}

pub(super) async fn status(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let verdict = Some(app.monitor.verdict(ServiceCounts::of(&app).facts()).await?);
    let suppressed = app.node.members().iter().filter(|member| member.suppressed).count();
    let read = move |view: &View<'_>, stats: &Stats| {
        (of_node(view, stats, suppressed), stats.datagrams_sent, stats.datagrams_received)
    };
    let (of_node, sent, received) = app.node.query(read).await?;
    let (sent, received) = app.samples.datagrams_per_second(sent, received);
    let key = app.node.keys().await?.into_iter().find(|key| key.in_use);
    let https = app.about.https.map(|addr| format!("https://{addr}"));
    let status = api::Status {
        verdict,
        bytes_per_s: app.samples.bytes_per_second(),
        encryption: key.map(|key| key.key),
        acl: Some(app.acl.as_ref().map_or_else(
            || api::Acls { source: api::AclSource::Setting, ..api::Acls::default() },
            |acl| acl.in_force().borrow().clone(),
        )),
        signatures: super::signatures::summary(&app).await?,
        cluster: app.about.cluster.clone(),
        profile: app.about.profile(),
        http: app.about.http.map(|addr| addr.to_string()).or(https).unwrap_or_default(),
        dns: Some(app.about.dns.map_or_else(|| "off".to_owned(), |addr| addr.to_string())),
        files: app.restart.files.borrow().clone(),
        data_dir: app.about.data_dir.as_ref().map(|dir| dir.display().to_string()),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        protocol: Some(protocol(&app.node.members())),
        consensus: tidings_server::health::log::summary(&app),
        store: super::ring::summary(&app),
        pid: std::process::id(),
        uptime_ms: app.about.started.elapsed().as_millis() as u64,
        datagrams_per_s: api::Rates { sent, received },
        log_lines_dropped: log::lines_dropped(),
        alarms: overview::alarms(&app).collect(),
        zones: overview::zones(&caller, &app.node.members()).0,
        warnings: app
            .about
            .keyring_warning
            .iter()
            .cloned()
            .chain(app.registrar.warnings())
            .collect(),
        resident_bytes: os::usage().resident_bytes,
        ..of_node
    };
    json(&redaction::status(&caller, status), query.pretty())
}

/// The part of the status that the core knows.
fn of_node(view: &View<'_>, stats: &Stats, suppressed: usize) -> api::Status {
    let mut me = view.me();
    releases::take(&mut me); // the status has it as `version`
    let (alive, failed, left) = view.counts();
    let (live, deleted) = view.entry_counts();
    let (members, state) = view.fingerprints();
    let connection = match view.connection() {
        ConnectionState::Joining => api::Connection::Joining,
        ConnectionState::Connected => api::Connection::Connected,
        ConnectionState::Isolated { .. } => api::Connection::Isolated,
    };
    let drops = stats.each().filter(|(name, n)| *n > 0 && is_drop(name));
    api::Status {
        name: me.name,
        id: me.id.to_string(),
        addr: me.addr.to_string(),
        status: me.status.as_str().to_owned(),
        incarnation: me.incarnation,
        tags: me.tags,
        memory: room::memory(view),
        usage: room::usage(view),
        members: api::MemberCounts { alive, failed, left, suppressed },
        entries: api::EntryCounts { live, deleted },
        tombstones: api::Tombstones {
            count: view.tombstones(),
            ahead: view.tombstones_ahead(),
            wait_for: view.members_blocking_gc(),
            has_collected: view.has_collected(),
        },
        keyspaces: view.keyspaces().iter().map(ToString::to_string).collect(),
        fingerprints: api::Fingerprints {
            members: format!("{members:032x}"),
            state: format!("{state:032x}"),
        },
        spread_ms: millis(view.spread_time()),
        broadcast: Some(broadcast(view)),
        timers: Some(timers(view.config())),
        pace: view.pace_status().map(|paced| pace(&paced, view.settings())),
        rtt: round_trips(view.round_trips().collect()),
        owning: view.owning().as_str().to_owned(),
        local_health: view.local_health(),
        updates_pending: view.queued_updates(),
        seeds: view.seeds().iter().map(ToString::to_string).collect(),
        state_groups: groups(&view.state_groups()),
        quiet: quiet(view.quiet(), connection),
        delays: delays(view.delays()),
        synced: view.synced(),
        connection: Some(connection),
        not_ready: why_not_ready(view),
        left: view.left(),
        writes_refused: view.writes_refused(),
        drops: drops.map(|(name, count)| (name.to_owned(), count)).collect(),
        ..api::Status::default()
    }
}

fn protocol(members: &Members) -> api::Protocol {
    let older = members.iter().filter(|m| m.status != Status::Left && m.protocol < PROTOCOL);
    api::Protocol { cluster: members.protocol(), own: PROTOCOL, older_members: older.count() }
}

fn broadcast(view: &View<'_>) -> api::Broadcast {
    let settings = view.settings();
    let (path, why) = match settings.broadcast {
        _ if !settings.gossip => (Path::Sync, "gossip_off"),
        Broadcast::Gossip => (Path::Gossip, "setting"),
        _ if view.is_budget_short() => (Path::Tree, "byte_budget"),
        _ => (Path::Tree, "setting"),
    };
    let branches = settings.eager_fanout.max(2);
    api::Broadcast { path: path.as_str().to_owned(), why: why.to_owned(), branches }
}

fn pace(PaceStatus { pace, load, outlook }: &PaceStatus, wanted: &Config) -> api::Pace {
    api::Pace {
        spread_target_ms: millis(wanted.spread_target),
        bytes_per_second: wanted.bytes_per_second,
        interval_ms: millis(pace.interval),
        fanout: pace.fanout,
        sends: pace.sends,
        changes_per_second: (load.changes * 100.0).round() / 100.0,
        change_bytes: load.change_bytes.round(),
        expected_p99_ms: outlook.expected.map(millis),
        expected_bytes_per_second: outlook.bytes.round(),
        met: outlook.meets,
    }
}

fn groups(groups: &Groups) -> api::StateGroups {
    let shown = groups.groups.iter().take(GROUPS_SHOWN);
    api::StateGroups {
        groups: shown
            .map(|&(print, members)| api::StateGroup { state: format!("{print:08x}"), members })
            .collect(),
        more: groups.groups.len().saturating_sub(GROUPS_SHOWN),
        unheard: groups.unreported,
    }
}

fn quiet(quiet: Quiet, connection: api::Connection) -> api::Quiet {
    api::Quiet {
        for_ms: millis(quiet.lasted),
        rounds: quiet.rounds,
        rounds_needed: quiet.rounds_needed,
        probability: (quiet.probability * 1e6).floor() / 1e6,
        // A node hears of no change while it is isolated.
        likely_converged: quiet.likely && connection != api::Connection::Isolated,
    }
}

fn delays(delays: &Delays) -> BTreeMap<String, api::Delays> {
    let own = [("members", &*delays.members), ("events", &*delays.events)];
    let own = own.map(|(name, topic)| (name.to_owned(), topic));
    let keyspaces = delays.keyspaces().map(|(name, topic)| (format!("kv/{name}"), topic));
    let heard = own.into_iter().chain(keyspaces).filter(|(_, topic)| topic.gossip.count > 0);
    heard
        .map(|(name, topic)| {
            let at = |p: f64| topic.gossip.quantile(p).map(millis);
            let hops: u64 = (1..).zip(topic.hops).map(|(hops, count)| hops * count).sum();
            let count = topic.gossip.count;
            let record = api::Delays {
                count,
                by_sync: topic.syncs.count,
                mean_hops: (hops as f64 / count as f64 * 100.0).round() / 100.0,
                p50_ms: at(0.5),
                p90_ms: at(0.9),
                p99_ms: at(0.99),
                p999_ms: at(0.999),
            };
            (name, record)
        })
        .collect()
}

fn timers(config: &Config) -> api::Timers {
    api::Timers {
        tick_ms: millis(config.tick),
        batch_ms: millis(config.batch),
        fanout: config.fanout,
        eager_fanout: config.eager_fanout,
        transmit_factor: config.transmit_factor,
        probe_period_ms: millis(config.probe_period),
        probe_timeout_ms: millis(config.probe_timeout),
        gossip: config.gossip,
        anti_entropy: config.anti_entropy,
        detector: config.detector.to_string(),
    }
}

/// The median, because a few distant or slow members do not change it.
fn round_trips(mut measured: Vec<Duration>) -> api::RoundTrips {
    measured.sort_unstable();
    let median = measured.get(measured.len() / 2).copied();
    api::RoundTrips { members: measured.len(), median_ms: median.map(millis) }
}

/// Whether a counter counts things that were dropped.
fn is_drop(name: &str) -> bool {
    name.starts_with("drop_")
        || ["_limit", "_checksum", "_jump", "_forgotten"].iter().any(|end| name.ends_with(end))
        || ["writes_refused", "conflicts_discarded", "events_expired"].contains(&name)
}
