//! Says once which members are down, and then what follows from that.

use std::collections::BTreeSet;

use tidings_proto::base::shell::word;
use tidings_proto::io::one_line;

use super::facts::{Absent, Facts, Need};
use super::rows::{self, Row};
use super::words::{listed, sentence};
use crate::api::verdict::Problem;

const OF_LOG: [&Row; 2] = [rows::CONSENSUS_NO_QUORUM, rows::CONSENSUS_VOTER_SILENT];
const OF_STORE: [&Row; 3] =
    [rows::STORE_NO_QUORUM, rows::STORE_COPIES_MISSING, rows::STORE_TOMBSTONES];
/// The way out of these is not to replace members one by one.
const SELF_EXPLAINING: [&Row; 3] =
    [rows::CUT_OFF, rows::CONSENSUS_NO_QUORUM, rows::STORE_NO_QUORUM];
/// A headline only counts more members than this.
const NAMED_MAX: usize = 3;

/// Whether this problem would end if the members that are down came back.
pub(super) fn explains(row: &Row, Facts { failed, quorums, services, .. }: &Facts) -> bool {
    let are_down = |absent: &[Absent]| {
        !absent.is_empty() && absent.iter().all(|member| member.need == Need::Start)
    };

    if row == rows::CUT_OFF {
        // Giving up members ends it, but brings no quorum back, so that needs its own remedy.
        quorums.log.as_ref().is_none_or(|log| log.has_quorum)
    } else if OF_LOG.contains(&row) {
        quorums.log.as_ref().is_some_and(|log| are_down(&log.absent))
    } else if OF_STORE.contains(&row) {
        quorums.ring.as_ref().is_some_and(|ring| are_down(&ring.absent))
    } else if row == rows::SERVICE_UNAVAILABLE {
        !failed.is_empty() && services.stranded == services.unavailable.len()
    } else {
        !failed.is_empty()
    }
}

/// `joined` was made of `parts`, most of which name the same members.
pub(super) fn reword(joined: &mut Problem, parts: &[Problem], facts: &Facts) {
    let down = down(facts);
    let are = if down.len() == 1 { "is" } else { "are" };
    let cause = match parts.iter().find(|part| part.is(rows::MEMBERS_FAILED)) {
        Some(failed) if down.len() == facts.failed.len() => failed.what.clone(),
        _ => one_line(format!("{} {are} down.", listed(&down))),
    };

    let effects = parts.iter().filter(|part| !part.is(rows::MEMBERS_FAILED)).map(|part| {
        let of_quorum = OF_LOG.iter().chain(&OF_STORE).find(|row| part.is(row));
        of_quorum.map_or_else(|| part.what.clone(), |row| sentence(row.title))
    });
    joined.what = format!("{cause} {}", Vec::from_iter(effects).join(" "));

    // An agent that is cut off does not know that the others are down.
    if !joined.is(rows::CUT_OFF) {
        let who =
            if down.len() > NAMED_MAX { format!("{} members", down.len()) } else { listed(&down) };
        let with_effect = |effect| one_line(format!("{who} {are} down, so {effect}."));
        joined.headline = Some(consequences(parts, facts).map_or(cause, with_effect));
    }

    if !SELF_EXPLAINING.iter().any(|row| joined.is(row))
        && let Some(remedy) = way_out(facts)
    {
        *joined = joined.clone().advising(&remedy).about_member(down.first());
    }
}

/// The failed members, and the voters and owners that have left.
fn down(Facts { failed, quorums, .. }: &Facts) -> Vec<String> {
    let voters = quorums.log.iter().flat_map(|log| &log.absent);
    let owners = quorums.ring.iter().flat_map(|ring| &ring.absent);
    let needed = voters.chain(owners).filter(|member| member.need == Need::Start);

    let names = BTreeSet::from_iter(needed.map(|member| &member.name).chain(failed));
    names.into_iter().cloned().collect()
}

/// Such as "locks have stopped, and web has no healthy instance".
fn consequences(parts: &[Problem], Facts { quorums, services, .. }: &Facts) -> Option<String> {
    let has = |row: &Row| parts.iter().any(|part| part.is(row));
    let store =
        match quorums.ring.as_ref().is_some_and(|ring| ring.without_quorum < ring.partitions) {
            true => "part of the store",
            false => "the store",
        };

    let stopped = match (has(rows::CONSENSUS_NO_QUORUM), has(rows::STORE_NO_QUORUM)) {
        (true, true) => Some(format!("locks and {store} have stopped")),
        (true, false) => Some("locks have stopped".to_owned()),
        (false, true) => Some(format!("{store} has stopped")),
        (false, false) => None,
    };

    // A service may outlive its agent, so nobody knows that it has stopped.
    let unavailable = has(rows::SERVICE_UNAVAILABLE).then(|| match &services.unavailable[..] {
        [one] => format!("{one} has no healthy instance"),
        all => format!("{} services have no healthy instance", all.len()),
    });

    stopped.into_iter().chain(unavailable).reduce(|first, second| format!("{first}, and {second}"))
}

/// The remedy for members that are down while the quorums hold.
fn way_out(Facts { failed, quorums, has_setup, .. }: &Facts) -> Option<String> {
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

    let in_folder = if *has_setup { ", and then `tidings setup remove`" } else { "" };
    Some(format!(
        "start {} or repair the network; `tidings why {}` has the evidence. If that is \
         impossible, {successor}run `{}`{in_folder}",
        listed(&down),
        down.first()?,
        commands.join(" && ")
    ))
}
