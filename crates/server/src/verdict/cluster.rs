//! Makes one verdict of the problems of all members, with one problem and one remedy for each cause.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use tidings_proto::base::shell::word;

use super::facts::{Absent, Facts, Need};
use super::words::{listed, sentence};
use crate::api::verdict::{Problem, Verdict};

/// The problems of another member.
#[derive(Clone)]
pub struct Report {
    pub member: String,
    pub problems: Vec<Problem>,
}

/// The problems of each list have one cause, and the first that exists has the remedy.
const CAUSES: [&[&str]; 7] = [
    &[
        "gateway_off",
        "certificate_expired",
        "certificate_expires",
        "tls_expired",
        "tls_expiring",
        "gateway_certificate",
    ],
    &["reload_refused", "tls_files_refused"],
    &["disk_full", "store_full", "disk_failed"],
    &["memory_low", "nearly_full", "full"],
    &["site_never_reached", "gateway_not_serving"],
    &["site_unreachable", "kept_prefix_behind"],
    &["consensus_not_founded", "store_no_layout"],
];

/// Of two reports of one problem, the earlier gives the words.
pub(super) fn judge(facts: &Facts, own: &Verdict, reports: &[Report]) -> Verdict {
    let mut problems = by_name(&facts.own.name, &own.problems, reports);

    let effects = effects_of_outage(facts);
    if let Some(outage) = merge(&mut problems, &effects)
        && !outage.includes.is_empty()
        && !SELF_EXPLAINING.contains(&&*outage.name)
        && let Some(remedy) = way_out(facts)
    {
        outage.next = sentence(&remedy);
    }
    if problems.iter().any(|found| found.name == "uncertified" && found.what.contains("is revoked"))
    {
        merge(&mut problems, &["revoked", "uncertified"]);
    }
    for cause in CAUSES {
        merge(&mut problems, cause);
    }

    problems.sort_by_key(|problem| Reverse(problem.level));
    let (level, summary) = match problems.first() {
        Some(worst) => (worst.level, worst.what.clone()),
        None => (own.level, own.summary.clone()),
    };
    Verdict { level, summary, problems, cluster: None }
}

fn by_name(me: &str, own: &[Problem], reports: &[Report]) -> Vec<Problem> {
    let mut problems = Vec::<Problem>::new();
    let mut places = BTreeMap::new();

    let others = reports.iter().map(|report| (&*report.member, &report.problems[..]));
    for (member, found) in [(me, own)].into_iter().chain(others) {
        for problem in found {
            let place = *places.entry(&problem.name).or_insert(problems.len());
            if place == problems.len() {
                problems.push(Problem {
                    members: Vec::new(),
                    includes: Vec::new(),
                    ..problem.clone()
                });
            }
            problems[place].level = problems[place].level.max(problem.level);
            problems[place].members.push(member.to_owned());
        }
    }

    for problem in problems.iter_mut().filter(|problem| problem.members[0] != me) {
        problem.what = format!("At {}: {}", problem.members[0], problem.what);
        problem.authors.push(problem.members[0].clone());
    }
    problems
}

/// Joins the problems with these names into the first of them, and returns that.
fn merge<'a>(problems: &'a mut Vec<Problem>, names: &[&str]) -> Option<&'a mut Problem> {
    let rank = |problem: &Problem| names.iter().position(|name| *name == problem.name);
    let place = problems.iter().position(|problem| rank(problem).is_some())?;
    let mut parts = Vec::from_iter(problems.extract_if(.., |problem| rank(problem).is_some()));
    parts.sort_by_key(rank);

    let mut joined = parts.remove(0);
    for part in parts {
        joined.level = joined.level.max(part.level);
        joined.what = format!("{} {}", joined.what, part.what);
        if part.name == "full" {
            joined.cost = part.cost; // the warnings before it only predict this cost
        } else if !joined.cost.contains(&part.cost) {
            joined.cost = format!("{} {}", joined.cost, part.cost);
        }
        joined.members.extend(part.members);
        joined.authors.extend(part.authors);
        joined.includes.push(part.name);
    }
    joined.members.sort();
    joined.members.dedup();

    problems.insert(place, joined);
    problems.get_mut(place)
}

/// The problems that would end if the members that are down came back.
fn effects_of_outage(Facts { failed, quorums, services, .. }: &Facts) -> Vec<&'static str> {
    let are_down = |absent: &[Absent]| {
        !absent.is_empty() && absent.iter().all(|member| member.need == Need::Start)
    };
    let in_log = quorums.log.as_ref().is_some_and(|log| are_down(&log.absent));
    let in_store = quorums.ring.as_ref().is_some_and(|ring| are_down(&ring.absent));
    let in_gossip = !failed.is_empty();

    let effects = [
        ("cut_off", true),
        ("consensus_no_quorum", in_log),
        ("store_no_quorum", in_store),
        ("members_failed", in_gossip),
        ("consensus_voter_silent", in_log),
        ("store_copies_missing", in_store),
        ("store_tombstones", in_store),
        ("service_unavailable", in_gossip && services.stranded == services.unavailable.len()),
        ("gateway_in_doubt", in_gossip),
        ("gateways_lost", in_gossip),
    ];
    // Giving up members ends `cut_off`, but brings no quorum back, so that needs its own remedy.
    let lacks_quorum = quorums.log.as_ref().is_some_and(|log| !log.has_quorum);
    let effects = effects
        .into_iter()
        .filter(|&(name, is_effect)| is_effect && !(lacks_quorum && name == "cut_off"));
    effects.map(|(name, _)| name).collect()
}

/// The remedy for members that are down while the quorums hold.
fn way_out(Facts { failed, quorums, .. }: &Facts) -> Option<String> {
    let names = |absent: &[Absent]| {
        let down = absent.iter().filter(|member| member.need == Need::Start);
        Vec::from_iter(down.map(|member| word(&member.name)))
    };
    let voters = quorums.log.as_ref().map(|log| names(&log.absent)).unwrap_or_default();
    let owners = quorums.ring.as_ref().map(|ring| names(&ring.absent)).unwrap_or_default();

    let mut commands = Vec::new();
    if let Some(log) = quorums.log.as_ref().filter(|_| !voters.is_empty()) {
        let known = log.voters.iter().chain(&log.spares).map(|name| word(name));
        let working = known.filter(|name| !voters.contains(name));
        let next = working.chain(std::iter::repeat("NEW".to_owned())).take(log.voters.len());
        commands.push(format!("tidings consensus voters set {}", Vec::from_iter(next).join(" ")));
    }
    if !owners.is_empty() {
        commands.push(format!("tidings ring commit --remove {}", owners.join(" --remove ")));
    }
    let successor =
        if commands.is_empty() { "" } else { "start a new host with the same roles, and " };
    match &failed[..] {
        [] => {}
        [one] => commands.push(format!("tidings force-leave {}", word(one))),
        _ => commands.push("tidings force-leave --failed".to_owned()),
    }

    let down =
        BTreeSet::from_iter(failed.iter().map(|name| word(name)).chain(voters).chain(owners));
    let down = Vec::from_iter(down);
    Some(format!(
        "start {} or repair the network; `tidings why {}` has the evidence. If that is \
         impossible, {successor}run `{}`. With a folder of `setup`, also run `tidings setup remove`",
        listed(&down),
        down.first()?,
        commands.join(" && ")
    ))
}

/// The way out of these is not to replace members one by one.
const SELF_EXPLAINING: [&str; 3] = ["cut_off", "consensus_no_quorum", "store_no_quorum"];
