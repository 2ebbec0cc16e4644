//! Says in a few sentences what has happened in a run. Every sentence comes from its measurements.

use super::number::{brief, show};
use crate::scenario::Scenario;
use crate::scenario::expect::ExpectationResult;
use crate::scenario::outcome::{ContestedKey, DeclaredFailed, LostWrite, Outcome, Sample, Written};

/// The most lost writes, keys or values that are named.
const NAMED_MAX: usize = 3;
/// With fewer updates, the traffic is mostly that of probes.
const UPDATES_FOR_TRAFFIC_MIN: u64 = 10;
/// A smaller error of a clock is not mentioned.
const CLOCK_OFFSET_SECONDS_MIN: f64 = 1.0;

/// All that is said about a scenario without a remedy.
pub(super) fn of_single_run(scenario: &Scenario, outcome: &Outcome) -> Vec<String> {
    let mut sentences = sentences(scenario, outcome);
    sentences.extend(expectations(outcome));
    sentences.extend(outcome.summary.hints.iter().map(|hint| format!("Hint: {hint}.")));
    sentences
}

/// The sentences about one run, in the order in which its events usually happen.
pub(super) fn sentences(scenario: &Scenario, outcome: &Outcome) -> Vec<String> {
    let mut sentences = attacks(outcome);
    sentences.extend(spread(outcome));
    sentences.extend(commands(outcome));
    sentences.extend(live_members_declared_failed(scenario, outcome));
    sentences.extend(deaths(outcome));
    sentences.extend(joins(outcome));
    sentences.extend(traffic(scenario, outcome));
    sentences.extend(busiest(scenario, outcome));
    sentences.extend(floods(outcome));
    sentences.extend(writes(outcome));
    sentences.extend(reads(outcome));
    sentences.push(end(outcome));
    sentences.extend(outcome.summary.violations.iter().map(|rule| format!("BROKEN RULE: {rule}.")));
    sentences
}

/// Names the expectations that a run has missed, or says that it has met all.
pub(super) fn expectations(outcome: &Outcome) -> Vec<String> {
    let results = &outcome.summary.expectations;
    if outcome.summary.stopped {
        return vec!["The run was stopped before its end.".to_owned()];
    }
    if !results.is_empty() && outcome.summary.passed() {
        return vec!["The run met all expectations.".to_owned()];
    }
    results.iter().filter(|result| !result.pass).map(expectation).collect()
}

pub(super) fn expectation(result: &ExpectationResult) -> String {
    let verdict = if result.pass { "met" } else { "missed" };
    format!("The limit {} was {verdict} (result: {}).", result.expected, found(result))
}

/// Rounds a bare number, and gives it its unit. Times have both already.
fn found(result: &ExpectationResult) -> String {
    let Ok(number) = result.found.parse::<f64>() else { return result.found.clone() };

    let unit = match &result.expected {
        limit if limit.starts_with("bytes_per_node_second") => " B/s",
        limit if limit.starts_with("bytes_") => " bytes",
        _ => "",
    };
    format!("{}{unit}", show(number))
}

/// A lost write, and the write or the delete that has won.
pub(super) fn lost_write(lost: &LostWrite) -> String {
    let LostWrite { key, write, winner } = lost;
    let loss = format!("The {} to {key} {} was lost", change(write), origin(write));
    let Some(winner) = winner else { return format!("{loss}.") };

    let age = if winner.at < write.at { "older" } else { "concurrent" };
    let mut text = format!("{loss} to the {age} {} {}.", change(winner), origin(winner));

    if winner.clock_offset_seconds - write.clock_offset_seconds >= CLOCK_OFFSET_SECONDS_MIN {
        text.extend([winner, write].into_iter().filter_map(wrong_clock));
    }
    text
}

fn change(write: &Written) -> String {
    write.value.as_ref().map_or("delete".to_owned(), |value| format!("write of {value}"))
}

fn wrong_clock(write: &Written) -> Option<String> {
    let error = write.clock_offset_seconds.abs();
    let direction = if write.clock_offset_seconds > 0.0 { "fast" } else { "slow" };
    let sentence = format!(" The clock of {} was {} s {direction}.", write.by, brief(error));
    (error >= CLOCK_OFFSET_SECONDS_MIN / 2.0).then_some(sentence)
}

pub(super) fn plural(count: u64, noun: &str) -> String {
    format!("{} {noun}{}", show(count as f64), if count == 1 { "" } else { "s" })
}

fn origin(write: &Written) -> String {
    format!("({} at {} s)", write.by, show(write.at))
}

pub(super) fn time(seconds: f64) -> String {
    if seconds < 1.0 {
        format!("{} ms", brief(seconds * 1000.0))
    } else {
        format!("{} s", brief(seconds))
    }
}

fn expects(scenario: &Scenario, key: &str) -> bool {
    scenario.expectations.iter().any(|expectation| expectation.key == key)
}

fn attacks(outcome: &Outcome) -> Vec<String> {
    let summary = &outcome.summary;
    let withheld = summary.services.as_ref().map_or(0, |services| services.frames_withheld);

    [("forged", summary.traffic.forged, "packet"), ("withheld", withheld, "frame")]
        .into_iter()
        .filter(|(_, count, _)| *count > 0)
        .map(|(verb, count, noun)| format!("Malicious nodes {verb} {}.", plural(count, noun)))
        .collect()
}

/// A count of zero is mentioned only if the scenario has an expectation about it.
fn live_members_declared_failed(scenario: &Scenario, outcome: &Outcome) -> Vec<String> {
    let summary = &outcome.summary;
    let counts = [
        ("paused", "paused_declared_failed", summary.paused_declared_failed),
        ("partitioned", "partitioned_declared_failed", summary.partitioned_declared_failed),
    ];

    let is_none = summary.false_deaths == 0 && counts.iter().all(|(.., found)| found.members == 0);
    if is_none && expects(scenario, "false_deaths") {
        return vec!["No live node was declared failed.".to_owned()];
    }

    let mut sentences = Vec::new();
    for (cause, key, found) in counts {
        if expects(scenario, key) || found.members > 0 {
            sentences.push(declared_failed(cause, found));
        }
    }
    if summary.false_deaths > 0 {
        let times = plural(summary.false_deaths, "time");
        sentences.push(format!("Running and reachable nodes were declared failed {times}."));
    }
    sentences
}

fn declared_failed(cause: &str, found: DeclaredFailed) -> String {
    match found.members {
        0 => format!("No {cause} node was declared failed."),
        1 => format!("One node was declared failed by others, although it was only {cause}."),
        nodes => {
            format!(
                "{nodes} nodes were declared failed by others, although they were only {cause}."
            )
        }
    }
}

fn deaths(outcome: &Outcome) -> Option<String> {
    let detection = &outcome.summary.detection;
    if detection.undetected > 0 {
        let deaths = plural(detection.undetected as u64, "death");
        return Some(format!("Some nodes never noticed {deaths}."));
    }

    let longest = time(detection.all_max?);
    Some(match outcome.departures.as_slice() {
        [only] => format!("All nodes knew after {longest} that {} was gone.", only.who),
        all => {
            format!("All nodes noticed each of {} ended processes within {longest}.", all.len())
        }
    })
}

fn joins(outcome: &Outcome) -> Option<String> {
    let joins = &outcome.summary.joins;
    if joins.unreached > 0 {
        return Some(format!("Some nodes never learnt of {}.", plural(joins.unreached, "join")));
    }

    let longest = time(outcome.summary.join_seconds.max?);
    let first = outcome.spreads.iter().find(|spread| spread.kind == "join");
    Some(match first {
        Some(only) if joins.made == 1 => {
            format!("All nodes knew after {longest} that {} had joined.", only.by)
        }
        _ => format!("All nodes learnt of {} within {longest}.", plural(joins.reached, "join")),
    })
}

fn spread(outcome: &Outcome) -> Option<String> {
    let summary = &outcome.summary;
    let made = plural(summary.updates.made, "update");
    let unreached = summary.updates.unreached.saturating_sub(lost_on_the_way(outcome));
    if unreached > 0 {
        return Some(format!("{} of {made} did not reach all nodes.", show(unreached as f64)));
    }
    // A write that has lost a conflict counts as reached, although some nodes never held it.
    if summary.updates.reached < summary.updates.made || !outcome.contested_keys.is_empty() {
        return None;
    }

    let longest = time(summary.convergence.max.filter(|longest| *longest > 0.0)?);
    let first = outcome.spreads.iter().find(|spread| spread.kind != "join");
    let Some(only) = first.filter(|_| summary.updates.made == 1) else {
        return Some(format!("{made} reached all nodes, in at most {longest}."));
    };

    let mut text = format!("An update from {} reached all nodes in {longest}.", only.by);
    let are_all_hops_known = only.hops.iter().sum::<u64>() == only.reached as u64;
    if are_all_hops_known {
        let hops = plural(summary.hops_max as u64, "hop");
        text.push_str(&format!(" It took at most {hops}."));
    }
    Some(text)
}

/// Counts the writes that stopped spreading because they lost a conflict. [`writes`] reports those.
fn lost_on_the_way(outcome: &Outcome) -> u64 {
    if outcome.summary.equal_seconds.is_none() {
        return 0;
    }

    let is_lost =
        |what: &str| outcome.lost_writes.iter().any(|lost| what == format!("write {}", lost.key));
    let unreached = outcome.spreads.iter().filter(|spread| spread.seconds.is_none());
    unreached.filter(|spread| is_lost(&spread.what)).count() as u64
}

fn commands(outcome: &Outcome) -> Vec<String> {
    let summary = &outcome.summary;
    let mut sentences = Vec::new();

    if summary.commands_refused > 0 {
        let commands = plural(summary.commands_refused, "command");
        sentences.push(format!("The nodes refused {commands} with an error."));
    }
    if summary.commands_skipped > 0 {
        let commands = plural(summary.commands_skipped, "command");
        sentences.push(format!("No running node was found for {commands}."));
    }
    sentences
}

fn traffic(scenario: &Scenario, outcome: &Outcome) -> Option<String> {
    let summary = &outcome.summary;
    let has_many_updates = summary.updates.made >= UPDATES_FOR_TRAFFIC_MIN;
    if !has_many_updates && !expects(scenario, "bytes_per_node_second") {
        return None;
    }

    let rates = outcome.samples.windows(2).map(|pair| bytes_per_node_second(&pair[0], &pair[1]));
    let peak = brief(rates.fold(0.0, f64::max));
    let mean = brief(summary.traffic.bytes_per_node_second);
    let mut text =
        format!("A node sent {mean} B/s over the whole run, and {peak} B/s at the peak.");

    // Nodes count only the bytes of signed duplicates, so their number would be too low.
    if has_many_updates && !scenario.signs {
        let receivers = summary.nodes.saturating_sub(1).max(1);
        let deliveries = summary.updates.made as f64 * receivers as f64;
        let duplicates = summary.traffic.duplicates as f64 / deliveries;
        text.push_str(&format!(" It received {duplicates:.1} duplicates for each update."));
    }
    Some(text)
}

fn busiest(scenario: &Scenario, outcome: &Outcome) -> Option<String> {
    let traffic = &outcome.summary.traffic;
    let requests = plural(traffic.requests_served_max, "request");
    let bytes = brief(traffic.bytes_served_max as f64);

    let is_expected =
        expects(scenario, "requests_served_max") || expects(scenario, "bytes_served_max");
    is_expected.then(|| format!("No node served more than {requests}, or more than {bytes} bytes."))
}

fn floods(outcome: &Outcome) -> Option<String> {
    let alarms = outcome.summary.flood_alarms;
    let times = plural(alarms, "time");
    (alarms > 0).then(|| format!("Nodes raised the alarm `flood` {times}, which names the sender."))
}

fn bytes_per_node_second(previous: &Sample, sample: &Sample) -> f64 {
    let bytes: u64 = sample.bytes.values().sum();
    bytes as f64 / (sample.at - previous.at) / sample.running.max(1) as f64
}

fn writes(outcome: &Outcome) -> Vec<String> {
    let lost = &outcome.lost_writes;
    let mut sentences: Vec<String> = lost.iter().take(NAMED_MAX).map(lost_write).collect();

    if lost.len() > NAMED_MAX {
        sentences.push(format!("{} writes were lost in all.", lost.len()));
    }
    if lost.is_empty() && !outcome.contested_keys.is_empty() {
        sentences.push("No write was lost.".to_owned());
    }
    sentences.extend(outcome.contested_keys.iter().take(NAMED_MAX).map(final_values));
    sentences
}

fn final_values(contested: &ContestedKey) -> String {
    let held = |values: &[String]| match values.len() {
        0 => "no value".to_owned(),
        1..=NAMED_MAX => values.join(" and "),
        many => format!("{many} values"),
    };

    let (key, values) = (&contested.key, held(&contested.values));
    match contested.other_values.as_deref().map(held) {
        None => format!("At the end, {key} holds {values}."),
        Some(other) => {
            format!("At the end, {key} holds {values} on some nodes, and {other} on others.")
        }
    }
}

fn reads(outcome: &Outcome) -> Option<String> {
    let reads = outcome.summary.reads?;
    let (stale, made) = (show(reads.stale as f64), plural(reads.made, "read"));
    Some(format!("{stale} of {made} returned a stale value."))
}

fn end(outcome: &Outcome) -> String {
    let summary = &outcome.summary;
    let mut text = match (summary.equal_seconds, summary.groups_at_end) {
        (_, 0) => "At the end, no node is running.".to_owned(),
        (Some(..0.05), _) => "At the end, all running nodes are in sync.".to_owned(),
        (Some(seconds), _) => {
            format!("All running nodes were in sync {seconds:.1} s after the last action.")
        }
        (None, 1) => {
            "At the end, the nodes agree, but do not list exactly the running ones as alive."
                .to_owned()
        }
        (None, groups) => format!("At the end, {groups} groups of nodes still differ."),
    };

    if summary.paused_at_end > 0 {
        let nodes = plural(summary.paused_at_end as u64, "paused node");
        text.push_str(&format!(" That leaves out {nodes}."));
    }
    text
}
