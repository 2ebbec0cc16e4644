//! Shows the verdict and the alarms, and ends `tidings status --check` with the verdict.

use tidings_server::api::status::Alarm;
use tidings_server::api::verdict::{Level, Verdict};
use tidings_server::failure::{Failure, print_error};

use super::{Line, print_verdict};
use crate::client::Client;
use crate::{block_on, print_json, read_json, timestamp};

/// The exit code without a verdict, as for a plugin of Nagios.
const UNKNOWN: i32 = 3;

pub(super) fn check(agent: &Client, as_json: bool) -> ! {
    let shown = block_on(agent.get("/v1/tidings/verdict")).and_then(|json| {
        let verdict: Verdict = read_json(&json)?;
        let printed = if as_json { print_json(&json) } else { print_verdict(&verdict) };
        match printed {
            Ok(()) | Err(Failure::PipeClosed) => Ok(verdict.level as i32),
            Err(failure) => Err(failure),
        }
    });
    std::process::exit(shown.unwrap_or_else(|failure| {
        print_error(&format!("no verdict: {failure}"));
        UNKNOWN
    }))
}

pub(super) fn lines(verdict: &Verdict) -> Vec<Line> {
    if verdict.problems.is_empty() {
        return vec![("OK", verdict.summary.clone())];
    }
    let each = verdict.problems.iter().flat_map(|problem| {
        let label = if problem.level == Level::Critical { "CRITICAL" } else { "WARNING" };
        [
            (label, format!("{} ({})", problem.what, problem.name)),
            ("  cost", problem.cost.clone()),
            ("  what to do", problem.next.clone()),
        ]
    });
    each.collect()
}

/// The verdict says what to do about open alarms, unless the agent is too old to have one.
pub(super) fn alarm(alarm: &Alarm, has_verdict: bool) -> Vec<Line> {
    let Alarm { alarm: name, text, remedy, .. } = alarm;
    let began = timestamp(alarm.began_ms.unwrap_or(alarm.at_ms));
    let mut lines = vec![match alarm.ended_ms.map(timestamp) {
        Some(ended) => ("ended alarm", format!("{name} from {began:.0} to {ended:.0}: {text}")),
        None => ("alarm", format!("{name} since {began:.0}: {text}")),
    }];
    if !has_verdict && !remedy.is_empty() {
        lines.push(("  what to do", remedy.clone()));
    }
    lines
}
