//! The problems of an agent's settings. Most of them cost nothing before its next start.

use super::differences;
use super::facts::Settings;
use super::words::{listed, problem};
use crate::api::verdict::Level::Warning;
use crate::api::verdict::Problem;

pub(super) fn problems(settings: &Settings) -> [Option<Problem>; 6] {
    let refused = settings.refusal.as_ref().map(|why| {
        let what = format!("this agent has refused its last reload: {why}");
        let cost = "it runs with its earlier files, and may be unable to start again";
        let next = "correct the files on that host, and run `tidings reload` there";
        problem("reload_refused", Warning, &what, cost, next)
    });

    let stuck = settings.is_reload_stuck.then(|| {
        let what = "this agent has begun to read its files again, and does not finish";
        let cost =
            "it takes no new settings, keys or certificates, and may be unable to start again";
        let next = "look on that host for a mount that hangs, or for a pipe in place of a file";
        problem("reload_stuck", Warning, what, cost, next)
    });

    let pending = (!settings.pending.is_empty()).then(|| {
        let what = format!("a change of {} awaits a restart", listed(&settings.pending));
        let cost = "the agent uses the earlier value until it restarts, for whatever reason";
        let next =
            "restart that agent after `tidings can-stop --wait`, or undo the change and reload";
        problem("restart_pending", Warning, &what, cost, next)
    });

    let without_dns = settings.taken_dns.map(|addr| {
        let what = format!("this agent runs without DNS, because it cannot listen on {addr}");
        let cost = "queries to that address get no answer, or that of another program";
        let next = "free the port, or set `dns` to another address or to `off`, and restart";
        problem("dns_port_taken", Warning, &what, cost, next)
    });

    let without_gateway = settings.lacks_gateway.then(|| {
        let what = "this agent has started without its gateway, because `wan_certificate` had expired";
        let cost = "requests between sites fail, unless another gateway of this site serves";
        let next = "run `tidings setup renew FOLDER` or issue that certificate yourself, copy it to \
            that host, and restart its agent";
        problem("gateway_off", Warning, what, cost, next)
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
