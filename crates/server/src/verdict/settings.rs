//! The problems of an agent's settings. Most of them cost nothing before its next start.

use super::differences;
use super::facts::Settings;
use super::rows;
use super::words::listed;
use crate::api::verdict::Problem;

pub(super) fn problems(settings: &Settings) -> [Option<Problem>; 6] {
    let refused = settings.refusal.as_ref().map(|why| {
        let what = format!("this agent has refused its last reload: {why}");
        rows::RELOAD_REFUSED.problem(&what)
    });

    let stuck = settings.is_reload_stuck.then(|| {
        let what = "this agent has begun to read its files again, and does not finish";
        rows::RELOAD_STUCK.problem(what)
    });

    let pending = (!settings.pending.is_empty()).then(|| {
        let what = format!("a change of {} awaits a restart", listed(&settings.pending));
        rows::RESTART_PENDING.problem(&what)
    });

    let without_dns = settings.taken_dns.map(|addr| {
        let what = format!("this agent runs without DNS, because it cannot listen on {addr}");
        rows::DNS_PORT_TAKEN.problem(&what)
    });

    let without_gateway = settings.lacks_gateway.then(|| {
        let what =
            "this agent has started without its gateway, because `wan_certificate` had expired";
        rows::GATEWAY_OFF.problem(what)
    });

    [
        refused,
        stuck,
        pending,
        without_dns,
        without_gateway,
        differences::problem_of(&settings.differences),
    ]
}
