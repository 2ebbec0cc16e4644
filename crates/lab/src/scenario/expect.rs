//! The expectations of a scenario: each line of `[expect]` is a limit for a result.

use std::time::Duration;

use tidings_settings::duration;

use super::document::{ScenarioError, Section};
use super::keys;
use super::outcome::Summary;
use super::value::{self, DURATION};

/// One line of `[expect]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Expectation {
    pub line: usize,
    pub key: &'static str,
    pub bound: Threshold,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Threshold {
    Within(Duration),
    AtMost(f64),
    Exactly(u64),
}

/// The result of an expectation.
#[derive(Clone, Debug, PartialEq, serde::Serialize)]
pub struct ExpectationResult {
    pub line: usize,
    pub expected: String,
    pub found: String,
    pub pass: bool,
}

pub(super) const LOOKUPS: &str = "out_of_lookups_within";
const KEYS: [&str; keys::EXPECT.len()] = keys::names(&keys::EXPECT);

const NO_CHANGE: &str = "no service has changed";
const NO_SERVICES: &str = "no node offers services";

/// Reads `[expect]`.
pub fn read(top: &Section<'_>) -> Result<Vec<Expectation>, ScenarioError> {
    let Some(section) = top.table("expect", "expect.", &KEYS)? else { return Ok(Vec::new()) };
    let mut expectations = Vec::new();
    for entry in section.entries() {
        let key = KEYS.into_iter().find(|k| *k == entry.key).expect("only known keys are left");
        let bound = match key {
            "equal_within"
            | "detected_by_one_within"
            | "detected_by_all_within"
            | LOOKUPS
            | "dead_services_within"
            | "convergence_p99"
            | "convergence_max" => {
                Threshold::Within(section.required(key, DURATION, value::duration)?)
            }
            "members_at_end" => {
                Threshold::Exactly(section.required(key, "0 or more", value::whole(0, u64::MAX))?)
            }
            _ => Threshold::AtMost(section.required(key, "0 or more", value::not_negative)?),
        };
        expectations.push(Expectation { line: entry.line, key, bound });
    }
    Ok(expectations)
}

/// Compares the results with the expectations, and checks that no rule was broken.
pub fn judge(expectations: &[Expectation], found: &Summary) -> Vec<ExpectationResult> {
    let mut judged: Vec<ExpectationResult> = expectations.iter().map(|e| e.judge(found)).collect();
    let violations = found.violations.len();
    if violations > 0 && !expectations.iter().any(|e| e.key == "violations") {
        let (expected, found) = ("no broken rule".to_owned(), found.violations[0].clone());
        judged.push(ExpectationResult { line: 0, expected, found, pass: false });
    }
    judged
}

impl Expectation {
    fn judge(&self, s: &Summary) -> ExpectationResult {
        let services = s.services.as_ref();
        // Times are `None` if the event did not happen; counts are always known.
        let (value, what) = match self.key {
            "equal_within" => (s.equal_seconds, "not equal at the end"),
            "detected_by_one_within" => (s.detection.first_max, "not everything was detected"),
            "detected_by_all_within" => (s.detection.all_max, "not everything was detected by all"),
            LOOKUPS => (s.detection.out_of_lookups_max, "not everything has left the lookups"),
            "undetected" => (Some(s.detection.undetected as f64), ""),
            "convergence_p99" => (s.convergence.p99, "no update reached all"),
            "convergence_max" => (s.convergence.max, "no update reached all"),
            "unreached" => (Some(s.updates.unreached as f64), ""),
            "false_deaths" => (Some(s.false_deaths as f64), ""),
            "paused_declared_failed" => (Some(s.paused_declared_failed.members as f64), ""),
            "partitioned_declared_failed" => {
                (Some(s.partitioned_declared_failed.members as f64), "")
            }
            "lost_writes" => (Some(s.lost_writes as f64), ""),
            "stale_reads" => (s.reads.map(|reads| reads.stale as f64), "nothing was read"),
            "violations" => (Some(s.violations.len() as f64), ""),
            "bytes_per_node_second" => (Some(s.traffic.bytes_per_node_second), ""),
            "inbound_max_over_mean" => (s.traffic.inbound_max_over_mean, "nothing was received"),
            "requests_served_max" => (Some(s.traffic.requests_served_max as f64), ""),
            "bytes_served_max" => (Some(s.traffic.bytes_served_max as f64), ""),
            "bytes_per_change_and_node" => {
                (services.and_then(|found| found.bytes_per_change_and_node), NO_CHANGE)
            }
            "bytes_per_change_between_regions" => {
                (services.and_then(|found| found.bytes_per_change_between_regions), NO_CHANGE)
            }
            "services_outdated" => (services.map(|found| found.outdated as f64), NO_SERVICES),
            "dead_services_within" => match services {
                Some(found) if found.dead_instances_at_end > 0 => (None, "still held at the end"),
                _ => (services.map(|found| found.dead_held_seconds), NO_SERVICES),
            },
            _ => {
                let (least, most) = s.alive_at_end;
                let Threshold::Exactly(n) = self.bound else {
                    unreachable!("the only exact bound")
                };
                let expected = format!("{} = {n}", self.key);
                let found =
                    if least == most { least.to_string() } else { format!("{least} to {most}") };
                let pass = least as u64 == n && most as u64 == n;
                return ExpectationResult { line: self.line, expected, found, pass };
            }
        };
        let (expected, found, pass) = match self.bound {
            Threshold::Within(within) => (
                format!("{} = \"{}\"", self.key, duration::show(within)),
                value.map_or_else(|| what.to_owned(), |v| format!("{v:.3} s")),
                value.is_some_and(|v| v <= within.as_secs_f64()),
            ),
            Threshold::AtMost(most) => (
                format!("{} = {most}", self.key),
                value.map_or_else(
                    || what.to_owned(),
                    |v| format!("{}", (v * 1000.0).round() / 1000.0),
                ),
                value.is_some_and(|v| v <= most),
            ),
            Threshold::Exactly(_) => unreachable!("handled above"),
        };
        ExpectationResult { line: self.line, expected, found, pass }
    }
}
