//! `/metrics`: the counters of the core and the gauges of the agent, in the text format of
//! Prometheus.

mod page;
mod sites;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use tidings::keyring::KeyStatus;
use tidings::services::Health;
use tidings::stats::Stats;
use tidings_proto::View;
use tidings_proto::convergence::delay::{BOUNDS, Delays, HOPS_MAX, TopicDelays, bound};
use tidings_proto::node::PaceStatus;
use tidings_server::acl::Resource;
use tidings_server::api::keyspace::KeyspaceUsage;
use tidings_server::config::tokens::wrong;
use tidings_server::health::room;
use tidings_server::journal::AlarmRecord;
use tidings_server::verdict::facts::Facts;
use tidings_server::verdict::judge;
use tidings_server::{handlers, log, os};

use self::page::{Page, Series, labelled};
use super::service_counts::ServiceCounts;
use crate::server::{ApiError, App, Caller};

/// Unavailable services that get a series, by the order of their names. The others are only
/// counted: every agent reports the same ones, so a large outage would overload Prometheus.
const UNAVAILABLE_NAMED_MAX: usize = 100;
/// For the same reason, only so many of the largest keyspaces get one.
const KEYSPACES_NAMED_MAX: usize = 32;

pub(super) async fn metrics(
    State(app): State<Arc<App>>,
    caller: Caller,
) -> Result<Response, ApiError> {
    let (stats, gauges, mut delays) =
        app.node.query(|view, stats| (stats.clone(), gauges(view), topics(view.delays()))).await?;
    let mut page = Page::default();
    for ((name, value), (_, help)) in stats.each().zip(Stats::explained()) {
        page.counter(format!("tidings_{name}_total"), help, value as f64);
    }
    for (name, help, value) in gauges {
        page.gauge(name, help, value);
    }
    for (name, help, value) in super::signatures::gauges(&app).await? {
        page.gauge(name, help, value);
    }
    page.keys(&app.node.keys().await?);
    let services = ServiceCounts::of(&app);
    // Even the token file's line `metrics` shows all names.
    let sees_all = caller.line().is_some();
    let sees_keyspace = |name: &str| sees_all || caller.sees_keyspace(name);
    delays.retain(|(topic, _)| topic.strip_prefix("kv/").is_none_or(sees_keyspace));
    let mut usages = app.node.query(|view, _| room::usage(view)).await?;
    usages.retain(|name, _| sees_all || caller.sees_size_of(name));
    page.keyspaces(&usages);
    page.services(&services, |name| sees_all || caller.sees(Resource::Service, name));
    page.verdict(&app.monitor.facts(services.facts()).await?);
    page.alarms(&app.journal.alarms());
    page.histograms(&delays);
    page.agent(&app);
    page.access(&app);
    if app.node.consensus().is_used() {
        let founded = app.node.consensus().directory().is_some();
        let help = "1 once this agent knows a Raft log.";
        page.gauge("tidings_consensus_founded", help, f64::from(founded));
        page.consensus(app.node.consensus().counters());
    }
    for (name, help, value) in super::store::metrics(&app) {
        match name.ends_with("_total") {
            true => page.counter(name, help, value as f64),
            false => page.gauge(name, help, value as f64),
        }
    }
    sites::write(&mut page, &app).await;

    let mut text = page.into_text().map_err(ApiError::internal)?;
    app.traffic.write(&mut text).map_err(ApiError::internal)?;
    let kind = [(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")];
    Ok((kind, text).into_response())
}

/// Name, description, value.
type Gauge = (Series, &'static str, f64);

fn gauges(view: &View<'_>) -> Vec<Gauge> {
    let (alive, failed, left) = view.counts();
    let (live, deleted) = view.entry_counts();
    let members = "Members that this node lists, by status.";
    let entries =
        "Keys that this node holds: with a value, and deletes that are not garbage-collected yet.";
    let yes = |is: bool| f64::from(u8::from(is));
    let mut gauges = vec![
        (labelled("tidings_members", "status", "alive"), members, alive as f64),
        (labelled("tidings_members", "status", "failed"), members, failed as f64),
        (labelled("tidings_members", "status", "left"), members, left as f64),
        (labelled("tidings_entries", "kind", "live"), entries, live as f64),
        (labelled("tidings_entries", "kind", "deleted"), entries, deleted as f64),
        (
            "tidings_local_health".into(),
            "Local health score; 0 is good, higher means slow or losing packets.",
            f64::from(view.local_health()),
        ),
        (
            "tidings_updates_pending".into(),
            "Updates that this node still has to send.",
            view.queued_updates() as f64,
        ),
        (
            "tidings_spread_seconds".into(),
            "Time in which an update should reach every member, even by gossip.",
            view.spread_time().as_secs_f64(),
        ),
        (
            "tidings_synced".into(),
            "1 while this node is synced with its cluster.",
            yes(view.synced()),
        ),
        (
            "tidings_disk_failed".into(),
            "1 while the data directory refuses writes.",
            yes(view.writes_refused()),
        ),
    ];
    if let Some(memory) = room::memory(view) {
        let help = "Memory that the process may use.";
        gauges.push(("tidings_memory_limit_bytes".into(), help, memory.limit_bytes as f64));
        let help = "Memory of all entries at which clients can add no keys.";
        gauges.push((
            "tidings_entries_memory_limit_bytes".into(),
            help,
            memory.entries_limit_bytes as f64,
        ));
    }
    gauges.extend(view.pace_status().into_iter().flat_map(|paced| pace(&paced)));
    gauges
}

/// Gauges of the adaptive gossip rate. Without an expected time, there are more changes than the
/// budget allows to send.
fn pace(PaceStatus { pace, outlook, .. }: &PaceStatus) -> [Gauge; 6] {
    let expected = outlook.expected.map_or(f64::INFINITY, |it| it.as_secs_f64());
    [
        (
            "tidings_pace_interval_seconds".into(),
            "Time between two rounds of gossip, as chosen for the target.",
            pace.interval.as_secs_f64(),
        ),
        (
            "tidings_pace_fanout".into(),
            "Peers that receive the updates of one round.",
            f64::from(pace.fanout),
        ),
        ("tidings_pace_sends".into(), "Rounds in which an update is sent.", f64::from(pace.sends)),
        (
            "tidings_pace_expected_p99_seconds".into(),
            "Time in which 99 % of updates should reach every member.",
            expected,
        ),
        (
            "tidings_pace_expected_bytes_per_second".into(),
            "Bytes that this node should send per second.",
            outlook.bytes,
        ),
        (
            "tidings_pace_met".into(),
            "1 while the target time and the byte budget are met.",
            f64::from(u8::from(outlook.meets)),
        ),
    ]
}

/// Delays of the updates that arrived here, by topic.
fn topics(delays: &Delays) -> Vec<(String, TopicDelays)> {
    let own = [("members", &*delays.members), ("events", &*delays.events)];
    let own = own.map(|(name, topic)| (name.to_owned(), topic.clone()));
    let keyspaces = delays.keyspaces().map(|(name, topic)| {
        // The keyspaces beyond a limit are counted together, under a name that none can have.
        let name = if name.is_empty() { "kv".to_owned() } else { format!("kv/{name}") };
        (name, topic.clone())
    });
    own.into_iter().chain(keyspaces).collect()
}

impl Page {
    fn keys(&mut self, keys: &[KeyStatus]) {
        for KeyStatus { key, in_use, missing, .. } in keys {
            let used = "1 for the key that this node encrypts with; plain: it does not encrypt.";
            self.gauge(labelled("tidings_key_in_use", "key", key), used, f64::from(*in_use));
            let lacking = "Live members that do not hold the key.";
            self.gauge(labelled("tidings_key_missing", "key", key), lacking, missing.len() as f64);
        }
    }

    fn keyspaces(&mut self, usages: &BTreeMap<String, KeyspaceUsage>) {
        let mut largest = Vec::from_iter(usages);
        largest.sort_by_key(|(_, usage)| Reverse(usage.memory_bytes));

        for (keyspace, usage) in largest.into_iter().take(KEYSPACES_NAMED_MAX) {
            let series = labelled("tidings_keyspace_bytes", "keyspace", keyspace);
            self.gauge(series, "Size of the keys and values of a keyspace.", usage.bytes as f64);
            let series = labelled("tidings_keyspace_memory_bytes", "keyspace", keyspace);
            self.gauge(series, "Memory that a keyspace takes.", usage.memory_bytes as f64);
        }
    }

    fn services(&mut self, counts: &ServiceCounts, is_shown: impl Fn(&str) -> bool) {
        for health in [Health::Passing, Health::Warning, Health::Critical] {
            let help = "Instances of services in the whole cluster, by health.";
            let name = labelled("tidings_service_instances", "health", health.as_str());
            self.gauge(name, help, counts.instances[health as usize] as f64);
        }
        for (status, count) in [
            ("available", counts.available),
            ("degraded", counts.degraded),
            ("unavailable", counts.unavailable.len()),
        ] {
            let help = "Services in the whole cluster, by status.";
            self.gauge(labelled("tidings_services", "status", status), help, count as f64);
        }
        let shown = counts.unavailable.iter().filter(|name| is_shown(name));
        for service in shown.take(UNAVAILABLE_NAMED_MAX) {
            let name = labelled("tidings_service_unavailable", "service", service);
            self.gauge(name, "1 for a service of which all instances are critical.", 1.0);
        }
    }

    fn verdict(&mut self, facts: &Facts) {
        let (verdict, help) = (judge(facts), "Health status: 0 is ok, 1 warning, 2 critical.");
        self.gauge("tidings_verdict", help, f64::from(verdict.level as u8));
        for problem in &verdict.problems {
            let labels = vec![
                ("name", problem.name.to_string()),
                ("level", problem.level.as_str().to_owned()),
            ];
            let name = Series("tidings_problem".to_owned(), labels);
            self.gauge(name, "1 while the verdict has this problem.", 1.0);
        }
        let help = "Failed members that are ordinary losses of autoscaled hosts.";
        self.gauge("tidings_expected_losses", help, facts.expected_losses as f64);

        let Some(ring) = &facts.quorums.ring else { return };
        let help = "Partitions of which too few owners answer and count.";
        self.gauge("tidings_store_partitions_without_quorum", help, ring.without_quorum as f64);
        let help = "Partitions with an owner that does not answer or count.";
        self.gauge("tidings_store_partitions_missing_copies", help, ring.missing_copies as f64);
    }

    /// An age, because a counter would not show an alarm from before the first scrape, and a
    /// timestamp would have to be compared with the clock of another host.
    fn alarms(&mut self, oldest_first: &[AlarmRecord]) {
        let latest: BTreeMap<_, _> =
            oldest_first.iter().map(|it| (it.alarm.name(), it.raised)).collect();
        for (alarm, raised) in latest {
            let name = labelled("tidings_alarm_age_seconds", "alarm", alarm);
            let age = raised.elapsed().as_millis() as f64 / 1000.0;
            self.gauge(name, "Time since this agent last raised the alarm.", age);
        }
        let open = oldest_first.iter().filter(|it| it.is_open());
        for alarm in BTreeSet::from_iter(open.map(|it| it.alarm.name())) {
            let name = labelled("tidings_alarm_open", "alarm", alarm);
            self.gauge(name, "1 while an alarm of this kind is open.", 1.0);
        }
    }

    fn consensus(&mut self, counters: tidings_consensus::service::Counters) {
        for (name, help, value) in [
            ("requests", "Requests to the Raft log that began on this agent.", counters.requests),
            ("no_quorum", "Requests that failed without any effect.", counters.no_quorum),
            ("outcome_unknown", "Failed writes that may take effect.", counters.outcome_unknown),
        ] {
            self.counter(format!("tidings_consensus_{name}_total"), help, value as f64);
        }
        let Some(voter) = counters.voter else { return };
        for (name, help, value) in [
            ("leader", "1 while this voter leads.", u64::from(voter.leads)),
            ("has_leader", "1 while this voter knows a leader.", u64::from(voter.has_leader)),
            ("term", "The Raft term, which rises with each election.", voter.term),
            ("last_position", "Position of the last entry in this voter's Raft log.", voter.last),
            (
                "applied_position",
                "Position of the last entry that was applied here.",
                voter.applied,
            ),
            ("voters", "Voters of the Raft log.", voter.voters),
            ("voters_silent", "On the leader: voters that do not answer.", voter.silent),
            ("keys", "Strong keys.", voter.keys),
            ("sessions", "Sessions.", voter.sessions),
            ("state_bytes", "Size of strong keys and sessions.", voter.bytes),
        ] {
            self.gauge(format!("tidings_consensus_{name}"), help, value as f64);
        }
    }

    fn access(&mut self, app: &App) {
        if let Some(tls) = app.tls.health() {
            let (help, at) = ("Unix time at which the TLS certificate expires.", tls.expires_ms);
            self.gauge("tidings_tls_certificate_expiry_seconds", help, (at / 1000) as f64);
            let help = "TLS handshakes that have failed, on both ports.";
            self.counter("tidings_tls_handshakes_failed_total", help, tls.failed_handshakes as f64);
        }
        if let Some(acl) = app.acl() {
            let help = "Tokens that this agent knows, without those of its file.";
            self.gauge("tidings_acl_tokens", help, acl.health().tokens as f64);
        }
        if let Some(audit) = app.audit.health() {
            let help = "Lines of the audit log that may not have reached the disk.";
            self.counter("tidings_audit_lines_lost_total", help, audit.lost as f64);
            let help = "Refusals of strangers that got no line, because they were too many.";
            self.counter("tidings_audit_refusals_omitted_total", help, audit.omitted as f64);
        }
    }

    /// Metrics of the agent and its process.
    fn agent(&mut self, app: &App) {
        let (io, usage) = (app.node.io_faults(), os::usage());
        let dropped = "Datagrams not sent because the send buffer was full.";
        self.counter("tidings_sends_full_total", dropped, io.sends_full as f64);
        let failed = "Datagrams that the system refused to send.";
        self.counter("tidings_sends_failed_total", failed, io.sends_failed as f64);
        let oversized = "Connections of peers closed because a message was too large.";
        let count = io.streams_oversized as f64;
        self.counter("tidings_streams_oversized_total", oversized, count);
        let watchers = "Clients that watch for changes now.";
        self.gauge("tidings_watchers", watchers, app.feed.readers() as f64);
        let missed = "Changes that watchers missed because they read too slowly.";
        let count = app.watch_missed.load(Ordering::Relaxed) as f64;
        self.counter("tidings_watch_events_missed_total", missed, count);
        let lines = "Log lines dropped because nobody read them.";
        self.counter("tidings_log_lines_dropped_total", lines, log::lines_dropped() as f64);
        for wrong in [&wrong::HTTP, &wrong::REDIS] {
            let name = labelled("tidings_tokens_refused_total", "port", wrong.port);
            self.counter(name, "Requests and logins with an unknown token.", wrong.count() as f64);
        }
        for (labels, count) in tidings_server::refused::REDIS.counters() {
            let help =
                "Commands that the Redis port has refused, also for a limit; probes are harmless.";
            self.counter(
                Series("tidings_redis_refused_total".to_owned(), labels),
                help,
                count as f64,
            );
        }
        for (name, help, count) in handlers::counters() {
            self.counter(name, help, count as f64);
        }
        let memory = "Resident memory of the agent.";
        self.gauge("process_resident_memory_bytes", memory, usage.resident_bytes as f64);
        let cpu = "CPU time that the agent has used.";
        self.counter("process_cpu_seconds_total", cpu, usage.cpu.as_secs_f64());
        self.gauge("process_open_fds", "Open files and sockets.", usage.open_files as f64);
        self.gauge("process_threads", "Threads of the agent.", usage.threads as f64);
        let started = app.about.started_ms as f64 / 1000.0;
        self.gauge("process_start_time_seconds", "Unix time of the agent's start.", started);
        let version = labelled("tidings_build_info", "version", env!("CARGO_PKG_VERSION"));
        self.gauge(version, "1, with the version of the agent as a label.", 1.0);
    }

    /// Delays from a write to its arrival here, and the number of members that forwarded it.
    fn histograms(&mut self, topics: &[(String, TopicDelays)]) {
        for (topic, known) in topics {
            let help = "Time from a write to its arrival here; path gossip includes the tree.";
            for (path, delays) in [("gossip", &known.gossip), ("sync", &known.syncs)] {
                let labels = vec![("topic", topic.clone()), ("path", path.to_owned())];
                let series = Series("tidings_convergence_seconds".to_owned(), labels);
                let buckets = (0..BOUNDS).map(|it| bound(it).as_secs_f64()).zip(delays.buckets);
                self.histogram(series, help, (delays.sum.as_secs_f64(), delays.count), buckets);
            }

            let help = "Members that forwarded an update before it arrived here.";
            let buckets = (1..).map(f64::from).zip(known.hops);
            let sum = buckets.clone().map(|(hops, count)| hops * count as f64).sum();
            let series = labelled("tidings_convergence_hops", "topic", topic);
            // The last bucket also contains longer paths, so it has no bound.
            self.histogram(
                series,
                help,
                (sum, known.hops.iter().sum()),
                buckets.take(HOPS_MAX - 1),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::native::service_counts::InstanceState::{Checked, OnFailedHost};

    #[test]
    fn a_histogram_is_cumulative_and_labels_are_escaped() {
        let mut topic = TopicDelays::default();
        topic.gossip.add(std::time::Duration::from_millis(3));
        topic.hops[1] += 1;
        let mut page = Page::default();
        page.histograms(&[("kv/a\"b\\\n".to_owned(), topic)]);
        let text = page.into_text().unwrap();
        let labels = r#"topic="kv/a\"b\\\n",path="gossip""#;
        for (le, count) in [("0.002828", 0), ("0.004", 1), ("+Inf", 1)] {
            let line =
                format!("tidings_convergence_seconds_bucket{{{labels},le=\"{le}\"}} {count}");
            assert!(text.lines().any(|l| l == line), "{line} in {text}");
        }
        assert!(text.contains(r#"tidings_convergence_hops_sum{topic="kv/a\"b\\\n"} 2"#), "{text}");
    }

    #[test]
    fn a_service_is_unavailable_only_if_all_its_instances_are_critical() {
        let mut counts = ServiceCounts::default();
        let (passing, critical) = (Checked(Health::Passing), Checked(Health::Critical));
        counts.add("warned", &[(Checked(Health::Warning), 1)].into());
        counts.add("lost a host", &[(passing, 1), (OnFailedHost, 1)].into());
        counts.add("check fails", &[(passing, 1), (critical, 1)].into());
        counts.add("a\"b", &[(critical, 1), (OnFailedHost, 1)].into());
        let mut page = Page::default();
        page.services(&counts, |_| true);
        let text = page.into_text().unwrap();
        let samples: Vec<&str> = text.lines().filter(|line| !line.starts_with('#')).collect();
        let expected = [
            r#"tidings_service_instances{health="passing"} 2"#,
            r#"tidings_service_instances{health="warning"} 1"#,
            r#"tidings_service_instances{health="critical"} 4"#,
            r#"tidings_service_unavailable{service="a\"b"} 1"#,
            r#"tidings_services{status="available"} 2"#,
            r#"tidings_services{status="degraded"} 1"#,
            r#"tidings_services{status="unavailable"} 1"#,
        ];
        assert_eq!(samples, expected);
    }

    #[test]
    fn a_large_outage_is_counted_but_only_partly_named() {
        let mut counts = ServiceCounts::default();
        for number in 0..1000 {
            counts.add(&number.to_string(), &[(OnFailedHost, 1)].into());
        }
        let mut page = Page::default();
        page.services(&counts, |_| true);
        let text = page.into_text().unwrap();
        assert_eq!(text.matches("tidings_service_unavailable{").count(), UNAVAILABLE_NAMED_MAX);
        assert!(text.contains("tidings_services{status=\"unavailable\"} 1000\n"));
    }

    #[test]
    fn a_family_has_one_header() {
        let mut page = Page::default();
        page.gauge(labelled("m", "a", 1), "What it is.", 1.0);
        page.gauge(labelled("m", "a", 2), "What it is.", 2.5);
        let header = "# HELP m What it is.\n# TYPE m gauge\n";
        assert_eq!(
            page.into_text().unwrap(),
            format!("{header}m{{a=\"1\"}} 1\nm{{a=\"2\"}} 2.5\n")
        );
    }
}
