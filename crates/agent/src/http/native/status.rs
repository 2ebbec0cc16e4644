//! `/v1/tidings/status`: the state of this agent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use serde_json::json;
use tidings::{Config, Members, Status};
use tidings_proto::View;
use tidings_proto::convergence::delay::Delays;
use tidings_proto::convergence::held::Groups;
use tidings_proto::convergence::quiet::Quiet;
use tidings_proto::membership::facts::PROTOCOL;
use tidings_proto::node::PaceStatus;

use super::ready::why_not_ready;
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json, millis};
use crate::{log, os};

/// The largest groups of members with equal state, which a status shows.
const GROUPS_SHOWN: usize = 10;

pub(super) async fn status(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let about = &app.about;
    let (mut status, sent, received) = app
        .node
        .query(|view, stats| {
            let me = view.me();
            let (alive, failed, left) = view.counts();
            let (live, deleted) = view.entry_counts();
            let (members, state) = view.fingerprints();
            let suppressed = view.members().filter(|member| member.suppressed).count();
            let drops: BTreeMap<&str, u64> =
                stats.each().filter(|(name, n)| *n > 0 && is_drop(name)).collect();
            let keyspaces: Vec<String> = view.keyspaces().iter().map(|n| n.to_string()).collect();
            let seeds: Vec<String> = view.seeds().iter().map(ToString::to_string).collect();
            let status = json!({
                "name": me.name,
                "id": me.id.to_string(),
                "addr": me.addr.to_string(),
                "status": me.status.as_str(),
                "incarnation": me.incarnation,
                "tags": me.tags,
                "members": { "alive": alive, "failed": failed, "left": left, "suppressed": suppressed },
                "entries": { "live": live, "deleted": deleted },
                "tombstones": tombstones(view),
                "keyspaces": keyspaces,
                "fingerprints": {
                    "members": format!("{members:032x}"),
                    "state": format!("{state:032x}"),
                },
                "spread_ms": millis(view.spread_time()),
                "timers": timers(view.config()),
                "pace": pace(view.pace_status().as_ref(), view.settings()),
                "rtt": round_trips(view.round_trips().collect()),
                "owning": view.owning().as_str(),
                "local_health": view.local_health(),
                "updates_pending": view.queued_updates(),
                "seeds": seeds,
                "state_groups": groups(&view.state_groups()),
                "quiet": quiet(view.quiet()),
                "delays": delays(view.delays()),
                "synced": view.synced(),
                "not_ready": why_not_ready(view),
                "left": view.left(),
                "writes_refused": view.writes_refused(),
                "drops": drops,
            });
            (status, stats.datagrams_sent, stats.datagrams_received)
        })
        .await?;
    let (sent, received) = app.rates.per_second(sent, received);
    let key = app.node.keys().await?.into_iter().find(|key| key.in_use);
    status["encryption"] = json!(key.map(|key| key.key));
    status["cluster"] = json!(about.cluster);
    status["profile"] = json!(about.profile());
    status["http"] = json!(about.http.to_string());
    status["data_dir"] = json!(about.data_dir);
    status["version"] = json!(env!("CARGO_PKG_VERSION"));
    status["protocol"] = protocol(&app.node.members());
    status["pid"] = json!(std::process::id());
    status["uptime_ms"] = json!(about.started.elapsed().as_millis() as u64);
    status["datagrams_per_s"] = json!({ "sent": sent, "received": received });
    status["log_lines_dropped"] = json!(log::lines_dropped());
    status["alarms"] = json!(app.journal.alarms());
    status["resident_bytes"] = json!(os::usage().resident_bytes);
    crate::api::deprecated::extend_status(&mut status);
    json(&status, query.pretty())
}

/// Deletes that are not garbage-collected yet, and the failed members that delay this.
fn tombstones(view: &View<'_>) -> serde_json::Value {
    json!({
        "count": view.tombstones(),
        "ahead": view.tombstones_ahead(),
        "wait_for": view.members_blocking_gc(),
    })
}

/// The version of the protocol that all members understand, and how many run an older release.
fn protocol(members: &Members) -> serde_json::Value {
    let older = members.iter().filter(|m| m.status != Status::Left && m.protocol < PROTOCOL);
    json!({ "cluster": members.protocol(), "own": PROTOCOL, "older_members": older.count() })
}

/// The adaptive gossip rate: the target, the chosen values, and the expected result.
fn pace(paced: Option<&PaceStatus>, wanted: &Config) -> serde_json::Value {
    let Some(PaceStatus { pace, load, outlook }) = paced else { return serde_json::Value::Null };
    json!({
        "spread_target_ms": millis(wanted.spread_target),
        "bytes_per_second": wanted.bytes_per_second,
        "interval_ms": millis(pace.interval),
        "fanout": pace.fanout,
        "sends": pace.sends,
        "changes_per_second": (load.changes * 100.0).round() / 100.0,
        "change_bytes": load.change_bytes.round(),
        // None: there are more changes than the budget allows to send.
        "expected_p99_ms": outlook.expected.map(millis),
        "expected_bytes_per_second": outlook.bytes.round(),
        "met": outlook.meets,
    })
}

/// How many live members have which state, according to their last reports.
fn groups(groups: &Groups) -> serde_json::Value {
    let of = |&(print, members): &(u32, usize)| json!({ "state": format!("{print:08x}"), "members": members });
    let shown: Vec<_> = groups.groups.iter().take(GROUPS_SHOWN).map(of).collect();
    let more = groups.groups.len().saturating_sub(GROUPS_SHOWN);
    json!({ "groups": shown, "more": more, "unheard": groups.unreported })
}

/// The probability that all nodes have all changes, because none arrived for a while.
fn quiet(quiet: Quiet) -> serde_json::Value {
    json!({
        "for_ms": millis(quiet.lasted),
        "rounds": quiet.rounds,
        "rounds_needed": quiet.rounds_needed,
        "probability": (quiet.probability * 1e6).floor() / 1e6,
        "likely_converged": quiet.likely,
    })
}

/// How long updates took to arrive here, by topic.
fn delays(delays: &Delays) -> BTreeMap<String, serde_json::Value> {
    let own = [("members", &*delays.members), ("events", &*delays.events)];
    let own = own.map(|(name, topic)| (name.to_owned(), topic));
    let keyspaces = delays.keyspaces().map(|(name, topic)| (format!("kv/{name}"), topic));
    let heard = own.into_iter().chain(keyspaces).filter(|(_, topic)| topic.gossip.count > 0);
    heard
        .map(|(name, topic)| {
            let at = |p: f64| topic.gossip.quantile(p).map(millis);
            let hops: u64 = (1..).zip(topic.hops).map(|(hops, count)| hops * count).sum();
            let count = topic.gossip.count;
            let record = json!({
                "count": count,
                "by_sync": topic.syncs.count,
                "mean_hops": (hops as f64 / count as f64 * 100.0).round() / 100.0,
                "p50_ms": at(0.5), "p90_ms": at(0.9), "p99_ms": at(0.99), "p99.9_ms": at(0.999),
            });
            (name, record)
        })
        .collect()
}

/// The timers that `tidings plan --agent` needs.
fn timers(config: &Config) -> serde_json::Value {
    json!({
        "tick_ms": millis(config.tick),
        "batch_ms": millis(config.batch),
        "fanout": config.fanout,
        "eager_fanout": config.eager_fanout,
        "transmit_factor": config.transmit_factor,
        "probe_period_ms": millis(config.probe_period),
        "probe_timeout_ms": millis(config.probe_timeout),
        "gossip": config.gossip,
        "anti_entropy": config.anti_entropy,
        "detector": config.detector.to_string(),
    })
}

/// The median, because a few distant or slow members do not change it.
fn round_trips(mut measured: Vec<Duration>) -> serde_json::Value {
    measured.sort_unstable();
    let median = measured.get(measured.len() / 2).copied();
    json!({ "members": measured.len(), "median_ms": median.map(millis) })
}

/// Whether a counter counts things that were dropped.
fn is_drop(name: &str) -> bool {
    name.starts_with("drop_")
        || ["_limit", "_checksum", "_jump", "_forgotten"].iter().any(|end| name.ends_with(end))
        || ["writes_refused", "conflicts_discarded", "events_expired"].contains(&name)
}
