//! A run for a terminal: what has happened in sentences, and its statistics with one line per topic.

use super::story;
use crate::scenario::outcome::{
    DeclaredFailed, Outcome, Quantiles, ServiceFigures, Summary, Updates,
};
use crate::scenario::{Scenario, WHAT_RUNS};

/// The columns that a line of prose may fill.
const COLUMNS: usize = 100;
/// The most lost writes that are named.
const LOST_WRITES_MAX: usize = 3;

/// What has happened, in sentences. `purpose` comes before them.
pub fn text(scenario: &Scenario, outcome: &Outcome, purpose: &str) -> String {
    let sentences = story::of_single_run(scenario, outcome);
    opening(outcome, purpose) + &listed("What happened", &sentences)
}

/// The figures of a run and its checks. Each line has a label.
pub fn statistics(outcome: &Outcome) -> String {
    let s = &outcome.summary;
    let mut rows = vec![("ran", ran(s))];
    rows.extend(updates(s));
    rows.extend(keys(outcome));
    rows.extend(members(s));
    rows.extend(traffic(s));
    rows.extend(s.services.iter().flat_map(services));
    rows.push(("result", end(s)));
    rows.extend(s.violations.iter().map(|rule| ("BROKEN RULE", rule.clone())));
    rows.extend(s.expectations.iter().filter(|e| e.line > 0).map(|e| {
        let verdict = if e.pass { "pass" } else { "FAIL" };
        (verdict, format!("line {}: {}: {}", e.line, e.expected, e.found))
    }));
    rows.push(("trace", s.trace_hash.clone()));

    rows.iter().map(|(label, what)| format!("  {label:<14}{what}\n")).collect()
}

/// The paragraph that tells a scenario from a model.
pub fn what_runs() -> String {
    format!("What runs: {WHAT_RUNS}")
}

/// The name of a run, and what it is for.
pub(super) fn opening(outcome: &Outcome, purpose: &str) -> String {
    let mut text = format!("{} (seed {})\n", outcome.file, outcome.summary.seed);
    text.extend(purpose.lines().map(|paragraph| wrapped(paragraph, "  ", "  ")));
    text
}

pub(super) fn listed(heading: &str, sentences: &[String]) -> String {
    let mut text = format!("\n{heading}:\n");
    text.extend(sentences.iter().map(|sentence| wrapped(sentence, "  - ", "    ")));
    text
}

/// Breaks a paragraph into lines, each of which begins with one of the two prefixes.
pub fn wrapped(paragraph: &str, first_prefix: &str, later_prefix: &str) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in paragraph.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.chars().count() + word.chars().count() < COLUMNS => {
                line.push(' ');
                line.push_str(word);
            }
            Some(_) => lines.push(format!("{later_prefix}{word}")),
            None => lines.push(format!("{first_prefix}{word}")),
        }
    }
    lines.join("\n") + "\n"
}

pub(super) fn declared_failed(found: DeclaredFailed) -> String {
    match found.members {
        0 => "0".to_owned(),
        members => format!("{members} ({})", story::plural(found.times, "time")),
    }
}

fn keys(outcome: &Outcome) -> Vec<(&'static str, String)> {
    let lost = &outcome.lost_writes;
    let mut rows = Vec::new();

    if !lost.is_empty() {
        rows.push(("lost writes", lost.len().to_string()));
        rows.extend(lost.iter().take(LOST_WRITES_MAX).map(|lost| ("", story::lost_write(lost))));
    }
    let Summary { commands_refused: refused, commands_skipped: skipped, .. } = outcome.summary;
    if refused + skipped > 0 {
        rows.push(("commands", format!("{refused} refused, {skipped} without a running node")));
    }
    if let Some(reads) = outcome.summary.reads {
        rows.push(("reads", format!("{} made, {} stale", reads.made, reads.stale)));
    }
    rows
}

fn ran(s: &Summary) -> String {
    let mut text = format!("{} nodes for {} s, {} inputs", s.nodes, s.virtual_seconds, s.inputs);
    if let (Some(wall), Some(rate)) = (s.wall_seconds, s.inputs_per_second) {
        let speed = s.virtual_seconds / wall.max(1e-9);
        text.push_str(&format!(", in {wall:.2} s ({speed:.1} x real time, {rate:.0} inputs/s)"));
    }
    if let Some(set_up) = s.set_up_seconds {
        text.push_str(&format!(", after a setup of {set_up:.2} s"));
    }
    if let Some(mib) = s.peak_mib {
        text.push_str(&format!(", {mib} MiB"));
    }
    text
}

fn updates(s: &Summary) -> Vec<(&'static str, String)> {
    let u = &s.updates;
    if u.made == 0 {
        return Vec::new();
    }
    let mean = s.hops_mean.map_or_else(|| "unknown".to_owned(), |hops| format!("mean {hops:.2}"));
    vec![
        ("updates", format!("{} made, {}, {} did not", u.made, reached(u), u.unreached)),
        ("last node", quantiles(&s.convergence)),
        ("each node", quantiles(&s.delivery)),
        ("hops", format!("{mean}, max {}", s.hops_max)),
    ]
}

/// A write that was overwritten on its way counts as soon as a node has the later one.
pub(super) fn reached(updates: &Updates) -> String {
    let all = format!("{} reached all nodes", updates.reached);
    match updates.overwritten {
        0 => all,
        some => format!("{all} ({some} of them only as a later write of the same key)"),
    }
}

fn members(s: &Summary) -> Vec<(&'static str, String)> {
    let mut rows = Vec::new();
    if s.joins.made > 0 {
        let (made, known) = (s.joins.made, s.joins.reached);
        rows.push((
            "joins",
            format!("{made} made, {known} known to all nodes: {}", quantiles(&s.join_seconds)),
        ));
    }
    let d = &s.detection;
    if d.departures > 0 {
        let (first, all) = (pair(d.first_p50, d.first_max), pair(d.all_p50, d.all_max));
        let (deaths, missed) = (d.departures, d.undetected);
        let found = match missed {
            0 if d.first_max.is_none() => "no node was left to detect them".to_owned(),
            0 => "all detected".to_owned(),
            missed => format!("{missed} not detected by all nodes"),
        };
        let what = format!("{deaths}, {found}; first node {first}; last node {all}");
        rows.push(("deaths", what));
    }
    rows.push(("live members", live_members(s)));
    rows
}

/// Leaves out the counts of zero, which would read as "no live member was declared failed".
fn live_members(summary: &Summary) -> String {
    let mut counts = Vec::new();
    if summary.false_deaths > 0 {
        let times = story::plural(summary.false_deaths, "time");
        counts.push(format!("reachable: {times} ({} confirmed)", summary.false_deaths_confirmed));
    }
    for (cause, found) in [
        ("paused", summary.paused_declared_failed),
        ("partitioned", summary.partitioned_declared_failed),
    ] {
        if found.members > 0 {
            counts.push(format!("{cause}: {}", declared_failed(found)));
        }
    }

    if counts.is_empty() {
        return "none was declared failed".to_owned();
    }
    format!("declared failed while {}", counts.join("; while "))
}

fn traffic(s: &Summary) -> Vec<(&'static str, String)> {
    let t = &s.traffic;
    let causes = t.by_cause.iter().filter(|(_, bytes)| **bytes >= 0.05);
    let causes: Vec<String> = causes.map(|(cause, bytes)| format!("{cause} {bytes:.1}")).collect();
    let per = format!(
        "{:.2} datagrams and {:.1} B per node and second: {}",
        t.datagrams_per_node_second,
        t.bytes_per_node_second,
        causes.join(", ")
    );
    let duplicates = format!("{} B of updates were known to their receivers", t.duplicate_bytes);

    let mut rows = vec![("traffic", per), ("duplicates", duplicates)];
    if t.requests_served_max > 0 {
        let requests = story::plural(t.requests_served_max, "request");
        rows.push((
            "served",
            format!("at most {requests} and {} B by one node", t.bytes_served_max),
        ));
    }
    if t.bytes_between_regions > 0 {
        rows.push((
            "regions",
            format!("{} of {} B went between regions", t.bytes_between_regions, t.bytes),
        ));
    }
    rows
}

fn services(found: &ServiceFigures) -> Vec<(&'static str, String)> {
    let mut changes = format!("{} changes", found.changes);
    if let Some((each, far)) =
        found.bytes_per_change_and_node.zip(found.bytes_per_change_between_regions)
    {
        changes
            .push_str(&format!(", each with {each:.0} B per node and {far:.0} B between regions"));
    }
    let dead = format!(
        "held for up to {:.1} s; {} instances remain",
        found.dead_held_seconds, found.dead_instances_at_end
    );

    let mut rows = vec![("services", changes)];
    if found.dead_held_seconds > 0.0 || found.dead_instances_at_end > 0 {
        rows.push(("of the dead", dead));
    }
    if found.frames_withheld > 0 {
        rows.push(("withheld", format!("{} frames", found.frames_withheld)));
    }
    rows
}

fn end(s: &Summary) -> String {
    if s.groups_at_end == 0 {
        return "no node is running".to_owned();
    }
    let equal = match s.equal_seconds {
        Some(seconds) if s.paused_at_end > 0 => {
            format!("all nodes but the paused ones in sync {seconds:.1} s after the last action")
        }
        Some(seconds) => format!("all nodes in sync {seconds:.1} s after the last action"),
        None => format!("NOT in sync: {} groups of nodes differ", s.groups_at_end),
    };
    let (fewest, most) = s.alive_at_end;
    match fewest == most {
        true => format!("{equal}; each lists {most} live members"),
        false => format!("{equal}; they list {fewest} to {most} live members"),
    }
}

fn quantiles(q: &Quantiles) -> String {
    let (Some(mean), Some(p50), Some(p99), Some(max)) = (q.mean, q.p50, q.p99, q.max) else {
        return "none".to_owned();
    };
    format!("mean {mean:.3} s, p50 {p50:.3}, p99 {p99:.3}, max {max:.3}")
}

fn pair(p50: Option<f64>, max: Option<f64>) -> String {
    match (p50, max) {
        (Some(p50), Some(max)) => format!("p50 {p50:.3} s, max {max:.3}"),
        _ => "never".to_owned(),
    }
}
