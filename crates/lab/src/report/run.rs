//! The HTML report of a scenario. It opens with the purpose, the outcome and a timeline, and goes on
//! with the spread of updates, the detection of deaths, and the traffic.

use std::cmp::Ordering;

use tidings_proto::base::rng::Rng;
use tidings_sim::BytesSent;

use super::chart::{Axis, Chart, Series, Style};
use super::html::{PageSection, Report};
use super::number::{brief, show};
use super::summary::{declared_failed, what_runs};
use super::{story, timeline};
use crate::epidemic::eager::Cluster;
use crate::scenario::Scenario;
use crate::scenario::outcome::{Outcome, Quantiles, Sample, UpdateSpread};
use crate::scenario::timeline::Timeline;
use crate::tree::TreeModel;

/// Updates shown in one chart.
const CURVES_MAX: usize = 6;
/// Runs of the model for the dashed curve.
const MODEL_RUNS: u32 = 40;
/// Maximum number of rows in a table.
const ROWS_MAX: usize = 200;
/// Causes with a line of their own in the chart of traffic; the others are added up.
const CAUSES_MAX: usize = 6;

/// The complete page.
pub fn html(scenario: &Scenario, outcome: &Outcome) -> String {
    let sentences = story::of_single_run(scenario, outcome);
    let mut sections = vec![overview("What happened".to_owned(), &sentences, outcome)];
    sections.extend(details(scenario, outcome));

    let title = format!("Scenario {}", outcome.file);
    Report { title, lead: lead(scenario), sections }.html()
}

/// What the scenario is for, and what runs.
pub(super) fn lead(scenario: &Scenario) -> String {
    format!("{}\n{}", scenario.purpose, what_runs()).trim_start().to_owned()
}

/// The outcome in sentences, and the timeline.
pub(super) fn overview(heading: String, sentences: &[String], outcome: &Outcome) -> PageSection {
    let mut text = format!(
        "{}\nIn each row, the upper bar is the true state of a node, and the lower bar is what the \
         other nodes believe about it. In a network partition, one side is marked.",
        sentences.join(" ")
    );

    let Timeline { rows, end } = &outcome.timeline;
    if rows.len() > timeline::ROWS_MAX {
        let (shown, all) = (timeline::ROWS_MAX, show(rows.len() as f64));
        text.push_str(&format!(
            " Only {shown} of {all} nodes are shown, and those with a fault are chosen first."
        ));
    }
    if *end < outcome.summary.virtual_seconds {
        text.push_str(&format!(" The timeline ends at {} s, because it is full.", show(*end)));
    }

    PageSection {
        heading,
        text,
        timeline: Some(outcome.timeline.clone()),
        ..PageSection::default()
    }
}

/// The figures and charts of a run.
pub(super) fn details(scenario: &Scenario, outcome: &Outcome) -> Vec<PageSection> {
    let sections = [
        Some(numbers(outcome)),
        spreads(scenario, outcome),
        detections(outcome),
        Some(agreement(&outcome.samples)),
        Some(bytes(outcome)),
        actions(outcome),
    ];
    sections.into_iter().flatten().collect()
}

fn numbers(outcome: &Outcome) -> PageSection {
    let s = &outcome.summary;
    let mut rows = vec![
        row("updates", format!("{} made, {}", s.updates.made, super::summary::reached(&s.updates))),
        row("seconds until the last node has an update", quantiles(&s.convergence)),
        row("seconds until each node has it", quantiles(&s.delivery)),
        row(
            "times that running and reachable members were declared failed",
            format!("{} ({} confirmed)", s.false_deaths, s.false_deaths_confirmed),
        ),
        row("paused members declared failed", declared_failed(s.paused_declared_failed)),
        row("partitioned members declared failed", declared_failed(s.partitioned_declared_failed)),
        row("lost writes", s.lost_writes.to_string()),
        row("all nodes in sync after the last action", optional(s.equal_seconds, "s")),
        row("datagrams per node and second", show(s.traffic.datagrams_per_node_second)),
        row("bytes per node and second", show(s.traffic.bytes_per_node_second)),
        row(
            "bytes of updates that were known to their receivers",
            show(s.traffic.duplicate_bytes as f64),
        ),
        row(
            "datagrams received, busiest node over mean",
            optional(s.traffic.inbound_max_over_mean, ""),
        ),
    ];
    rows.extend(
        s.violations.iter().map(|v| vec!["broken rule".to_owned(), v.clone(), "FAIL".to_owned()]),
    );
    for e in &s.expectations {
        let verdict = if e.pass { "PASS" } else { "FAIL" };
        let what = format!("line {}: expected {}", e.line, e.expected);
        rows.push(vec![what, e.found.clone(), verdict.to_owned()]);
    }
    let header = ["", "result", "verdict"].map(str::to_owned).to_vec();
    PageSection {
        heading: "Summary".to_owned(),
        text: format!(
            "{} nodes, {} simulated seconds, seed {}, trace {}.",
            s.nodes,
            show(s.virtual_seconds),
            s.seed,
            s.trace_hash
        ),
        table: Some((header, rows)),
        ..PageSection::default()
    }
}

fn row(what: &str, found: String) -> Vec<String> {
    vec![what.to_owned(), found, String::new()]
}

fn quantiles(q: &Quantiles) -> String {
    match (q.mean, q.p50, q.p99, q.max) {
        (Some(mean), Some(p50), Some(p99), Some(max)) => format!(
            "mean {}, p50 {}, p99 {}, max {}",
            brief(mean),
            brief(p50),
            brief(p99),
            brief(max)
        ),
        _ => "none".to_owned(),
    }
}

fn optional(value: Option<f64>, unit: &str) -> String {
    value.map_or_else(|| "never".to_owned(), |v| format!("{} {unit}", brief(v)).trim().to_owned())
}

fn spreads(scenario: &Scenario, outcome: &Outcome) -> Option<PageSection> {
    let updates: Vec<&UpdateSpread> = outcome.spreads.iter().filter(|s| s.kind != "join").collect();
    if updates.is_empty() {
        return None;
    }
    let step = updates.len().div_ceil(CURVES_MAX);
    let mut series: Vec<Series> = updates
        .iter()
        .step_by(step)
        .map(|s| {
            Series::new(format!("{} at {} s", s.what, show(s.at)), Style::Line, s.curve.clone())
        })
        .collect();
    let shown = series.len();
    let model = model(scenario, outcome);
    let note = match &model {
        Some(_) => "Dashed: a model of the same timers in an idle cluster.",
        None => "There is no model for scenarios with regions, zones or different settings.",
    };
    series.extend(model);
    let infection = Chart {
        name: "infection".to_owned(),
        title: "Share of nodes that have an update".to_owned(),
        x: Axis::linear("seconds since the update"),
        y: Axis::linear("share of nodes"),
        series,
    };
    let depth = updates.iter().map(|s| s.hops.len()).max().unwrap_or(0);
    let hops: Vec<f64> = (0..depth)
        .map(|hop| updates.iter().filter_map(|s| s.hops.get(hop)).sum::<u64>() as f64)
        .collect();
    let all: f64 = hops.iter().sum();
    let points = hops.iter().enumerate().map(|(hop, n)| (hop as f64, n / all.max(1.0))).collect();
    let hops = Chart {
        name: "hops".to_owned(),
        title: "Hops from the node that made the update".to_owned(),
        x: Axis::linear("hops"),
        y: Axis::linear("share of nodes"),
        series: vec![Series::new("all updates", Style::Bars, points)],
    };
    Some(PageSection {
        heading: "How updates spread".to_owned(),
        text: format!(
            "The first chart shows {} of {}.\n{note}",
            shown,
            story::plural(updates.len() as u64, "update")
        ),
        charts: vec![infection, hops],
        ..PageSection::default()
    })
}

/// A model of an idle cluster in which all nodes have the timers of the first one.
fn model(scenario: &Scenario, outcome: &Outcome) -> Option<Series> {
    let members = &scenario.node_specs.members;
    let config = &members[0].config;
    let has_zones = members.iter().flat_map(|m| &m.tags).any(|(key, _)| key == "zone");
    if scenario.map.is_some() || has_zones || members.iter().any(|m| m.config != *config) {
        return None;
    }
    let cluster = Cluster {
        nodes: members.len() as u32,
        config,
        latency: scenario.conditions.latency,
        loss: scenario.conditions.loss,
    };
    cluster.check().ok()?;
    let mut rng = Rng::fork(&Rng::from_u64(outcome.summary.seed).bytes32(), "report model");
    let times = match TreeModel::of(cluster) {
        Some(tree) => tree.infection(MODEL_RUNS, &mut rng),
        None => cluster.infection(MODEL_RUNS, &mut rng),
    };
    let share = |known: usize| known as f64 / times.len() as f64;
    let step = times.len().div_ceil(200).max(1);
    let shown = (0..times.len()).filter(|i| i % step == 0 || i + 1 == times.len());
    let points = shown.map(|i| (times[i], share(i + 1))).collect();
    Some(Series::new("model", Style::Dashed, points))
}

fn detections(outcome: &Outcome) -> Option<PageSection> {
    if outcome.departures.is_empty() {
        return None;
    }
    let rows = outcome.departures.iter().take(ROWS_MAX).map(|d| {
        let by = d.by.clone().unwrap_or_else(|| "nobody".to_owned());
        let noticed = format!("{} of {}", d.noticed, d.audience);
        vec![
            show(d.at),
            d.who.clone(),
            d.how.to_owned(),
            optional(d.first, "s"),
            by,
            optional(d.all, "s"),
            noticed,
        ]
    });
    let header =
        ["at (s)", "node", "cause", "first detection", "by", "last detection", "detected by"];
    let times = |of: fn(&crate::scenario::outcome::Departure) -> Option<f64>| {
        let mut sample: Vec<f64> = outcome.departures.iter().filter_map(of).collect();
        sample.sort_by(f64::total_cmp);
        let share = |i: usize| (i + 1) as f64 / outcome.departures.len() as f64;
        sample.iter().enumerate().map(|(i, t)| (*t, share(i))).collect()
    };
    let chart = Chart {
        name: "detection".to_owned(),
        title: "Detected deaths".to_owned(),
        x: Axis::linear("seconds since the death"),
        y: Axis::linear("share of deaths"),
        series: vec![
            Series::new("by the first node", Style::Points, times(|d| d.first)),
            Series::new("by all nodes", Style::Points, times(|d| d.all)),
        ],
    };
    Some(PageSection {
        heading: "Detection".to_owned(),
        table: Some((header.map(str::to_owned).to_vec(), rows.collect())),
        charts: vec![chart],
        ..PageSection::default()
    })
}

fn agreement(samples: &[Sample]) -> PageSection {
    let over = |label: &str, of: &dyn Fn(&Sample) -> f64| {
        let points = samples.iter().map(|s| (s.at, of(s))).collect();
        Series::new(label, Style::Line, points)
    };
    let chart = |name: &str, title: &str, label: &str, series: Vec<Series>| Chart {
        name: name.to_owned(),
        title: title.to_owned(),
        x: Axis::linear("seconds"),
        y: Axis::linear(label),
        series,
    };
    let groups = over("groups", &|s| s.groups as f64);
    let members = vec![
        over("running nodes", &|s| s.running as f64),
        over("live members on the node that lists fewest", &|s| s.alive.0 as f64),
        over("live members on the node that lists most", &|s| s.alive.1 as f64),
    ];
    PageSection {
        heading: "Nodes in sync".to_owned(),
        text: "Nodes in a group have the same members and the same data. One group means that all \
               nodes are in sync."
            .to_owned(),
        charts: vec![
            chart("groups", "Groups of equal nodes over time", "groups", vec![groups]),
            chart("members", "Running nodes and live members over time", "nodes", members),
        ],
        ..PageSection::default()
    }
}

fn bytes(outcome: &Outcome) -> PageSection {
    let samples = &outcome.samples;
    let line = |label: &str, causes: &[&'static str]| {
        let points = samples.windows(2).map(|pair| {
            let span = pair[1].at - pair[0].at;
            let sent = |cause| pair[1].bytes.get(cause).copied().unwrap_or(0) as f64;
            let bytes: f64 = causes.iter().map(sent).sum();
            (pair[1].at, bytes / span.max(1e-9) / pair[1].running.max(1) as f64)
        });
        Series::new(label, Style::Line, points.collect())
    };
    let per_node = |cause: &str| outcome.summary.traffic.by_cause.get(cause).copied();
    let mut causes = BytesSent::CAUSES.to_vec();
    causes.sort_by(|a, b| per_node(b).partial_cmp(&per_node(a)).unwrap_or(Ordering::Equal));
    causes.retain(|cause| per_node(cause) > Some(0.0));
    let (large, small) = causes.split_at(causes.len().min(CAUSES_MAX));
    let mut series: Vec<Series> = large.iter().map(|cause| line(cause, &[cause])).collect();
    if !small.is_empty() {
        series.push(line("other", small));
    }
    let rows = outcome.summary.traffic.by_cause.iter().map(|(cause, per)| {
        let share = per / outcome.summary.traffic.bytes_per_node_second.max(1e-9) * 100.0;
        vec![(*cause).to_owned(), show(*per), format!("{share:.1} %")]
    });
    let header = ["cause", "bytes per node and second", "share"];
    PageSection {
        heading: "Traffic".to_owned(),
        text: format!(
            "Payload of datagrams and streams; the cause is known for {:.2} % of the bytes. \
             Duplicate updates: {} B.",
            outcome.summary.traffic.accounted * 100.0,
            outcome.summary.traffic.duplicate_bytes
        ),
        table: Some((header.map(str::to_owned).to_vec(), rows.collect())),
        charts: vec![Chart {
            name: "bytes".to_owned(),
            title: "Traffic by cause over time".to_owned(),
            x: Axis::linear("seconds"),
            y: Axis::linear("bytes per node and second"),
            series,
        }],
        ..PageSection::default()
    }
}

fn actions(outcome: &Outcome) -> Option<PageSection> {
    let rows: Vec<Vec<String>> =
        outcome.actions.iter().take(ROWS_MAX).map(|a| vec![show(a.at), a.what.clone()]).collect();
    let header = ["at (s)", "action"].map(str::to_owned).to_vec();
    (!rows.is_empty()).then(|| PageSection {
        heading: "Actions".to_owned(),
        table: Some((header, rows)),
        ..PageSection::default()
    })
}
