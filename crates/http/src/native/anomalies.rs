//! Answers how often other nodes misbehaved, in which way, and which one did so last.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings::stats::Stats;
use tidings_proto::View;
use tidings_server::api::security::Anomaly;

use crate::server::message::query::Query;
use crate::server::{ApiError, App, json};

/// The alarm of each kind, and the counter that `/metrics` shows for it.
const KINDS: [(&str, fn(&Stats) -> u64); 10] = [
    ("unknown_key", |stats| stats.drop_unknown_key + stats.drop_plain),
    ("broken_packet", |stats| stats.drop_broken),
    ("unproven_connection", |stats| stats.connections_unproven),
    ("flood", |stats| stats.drop_limited),
    ("forged_accusation", |stats| stats.accusations_forged),
    ("two_values", |stats| stats.entries_contradicted),
    ("clock_ahead", |stats| stats.clock_alarms),
    ("incarnation_jump", |stats| stats.record_incarnation_jump),
    ("rejected", |stats| stats.signatures_rejected),
    ("network_refused", |stats| stats.drop_network),
];
/// In `warn` nothing is dropped, so this kind has no counter, and its alarms are counted.
const UNCERTIFIED: &str = "uncertified";

pub(super) async fn anomalies(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let latest = KINDS.map(|(kind, _)| app.journal.latest(kind));
    let records = app.node.query(move |view, stats| {
        let rows = KINDS.iter().zip(latest);
        let row = |((kind, count), latest): (&(&str, fn(&Stats) -> u64), Option<_>)| {
            let (last_ms, source): (Option<u64>, Option<String>) = latest.unzip();
            let source = source.map(|source| name_of(view, source));
            Anomaly { kind: (*kind).to_owned(), count: count(stats), last_ms, source }
        };
        rows.map(row).collect::<Vec<_>>()
    });
    let (mut records, count) = (records.await?, app.journal.count(UNCERTIFIED));
    let (last_ms, source) = app.journal.latest(UNCERTIFIED).unzip();
    records.push(Anomaly { kind: UNCERTIFIED.to_owned(), count, last_ms, source });
    json(&records, query.pretty())
}

/// The name of the member with this identity; other sources are addresses.
fn name_of(view: &View<'_>, source: String) -> String {
    let member = view.members().find(|member| member.id.to_string() == source);
    member.map_or(source, |member| member.name)
}
