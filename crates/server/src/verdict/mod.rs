//! Judges a cluster: what is wrong, what that costs clients, and what to do next. It does no I/O.

mod access;
mod alarms;
pub mod announced;
mod cluster;
pub mod differences;
mod external;
pub mod facts;
pub mod gaps;
mod gossip;
pub mod losses;
mod outage;
mod queries;
mod quorums;
mod room;
pub mod rows;
mod settings;
pub mod setup;
mod sites;
#[cfg(test)]
mod tests;
mod words;
pub mod zones;

use std::cmp::Reverse;

pub use self::cluster::Report;

use self::facts::{Facts, Services};
use crate::api::overview::FailingChecks;
use crate::api::verdict::{Level, Problem, Verdict};

/// The verdict of this agent, with that of the cluster inside it.
pub fn judge_with(facts: &Facts, reports: &[Report]) -> Verdict {
    let own = judge(facts);
    Verdict { cluster: Some(Box::new(cluster::judge(facts, &own, reports))), ..own }
}

pub fn judge(facts: &Facts) -> Verdict {
    let own = &facts.own;
    // Within a level, causes stand before their effects.
    let mut found = vec![gossip::disk(own), gossip::certificate(facts), gossip::not_ready(facts)];
    found.extend([gossip::space(own), gossip::threads(own), gossip::oversized_record(own)]);
    found.push(gossip::slow_disk(own));
    found.push(own.mirror_alarm.as_deref().map(|why| rows::MIRROR_FAILING.problem(why)));
    found.push(own.service_file_flaw.as_ref().map(|flaw| {
        rows::SERVICE_FIELD_UNKNOWN.problem(&format!("a service file has an error: {flaw}"))
    }));
    found.extend(room::problems(&own.room));
    found.extend(access::problems(&facts.access));
    found.extend(settings::problems(&facts.settings));
    // What an agent outside the cluster knows about it is out of date.
    if own.outside.is_none() {
        let (cut_off, mut losses) =
            (gossip::cut_off(facts), quorums::problems(&facts.quorums, facts.members));
        losses.push(gossip::failed(facts));
        // To give up members would harm a cluster that is healthy beyond the cut.
        for loss in losses.iter_mut().flatten().filter(|_| cut_off.is_some()) {
            loss.next.insert_str(0, "First make sure that this agent is not the isolated one. ");
        }
        found.push(cut_off.or_else(|| gossip::no_majority(own)));
        found.extend(losses);
        found.push(zones::problem_of(&facts.zones));
        found.push(gossip::signed_lag(own));
        found.push(gossip::waiting_writes(own));
        found.extend(external::problems(&facts.external_checks, &own.checker));
        found.extend(gossip::services(facts));
        found.extend(queries::problems(&facts.queries));
        found.extend(sites::problems(&facts.sites));
    }
    let mut problems = Vec::from_iter(found.into_iter().flatten());
    for alarm in facts.alarms.iter().rev() {
        if problems.iter().all(|known| known.name != alarm.name()) {
            problems.extend(alarms::problem_of(alarm, facts));
        }
    }
    if facts.has_setup {
        problems = problems.into_iter().map(|problem| setup::advise(problem, facts)).collect();
    }
    sort(&mut problems);
    let (level, summary) = match problems.first() {
        Some(worst) => (worst.level, worst.what.clone()),
        None => (Level::Ok, all_is_well(facts)),
    };
    Verdict { level, summary, problems, expected_losses: facts.expected_losses, cluster: None }
}

/// The worst first, and single failing checks last.
fn sort(problems: &mut [Problem]) {
    problems.sort_by_key(|problem| (Reverse(problem.level), problem.is(rows::SERVICE_DEGRADED)));
}

fn all_is_well(facts: &Facts) -> String {
    let services = match (failing_checks(&facts.services), facts.services.total) {
        (Some(who), _) => &format!(", but {who} a check that does not pass"),
        (None, 0) => "",
        (None, 1) => ", and the service is healthy",
        (None, _) => ", and all services are healthy",
    };
    match facts.members {
        1 => format!("One member is alive{services}."),
        count if facts.expected_losses > 0 => format!("{count} members are alive{services}."),
        count => format!("All {count} members are alive{services}."),
    }
}

/// Such as "1 node has". It names nobody, because every reader of the verdict gets this sentence.
fn failing_checks(services: &Services) -> Option<String> {
    let FailingChecks { instances, nodes } = services.failing_checks;
    let of_instances = words::some_have(instances, services.instances, "service instance");
    match (nodes, instances) {
        (0, 0) => None,
        (0, _) => Some(of_instances),
        (1, 0) => Some("1 node has".to_owned()),
        (_, 0) => Some(format!("{nodes} nodes have")),
        _ => Some(format!(
            "{nodes} node{} and {instances} of {} service instances have",
            if nodes == 1 { "" } else { "s" },
            services.instances
        )),
    }
}
