//! Turns an open alarm into a problem.

use tidings::alarms::{lacks_token, with_names};
use tidings::watch::Alarm;
use tidings_proto::base::limited::MEMORY;
use tidings_proto::io::JoinFailure;

use super::facts::Facts;
use super::gossip::failed_command;
use super::rows::{self, Row};
use crate::api::verdict::Problem;
use crate::connections::HTTP_CONNECTIONS;

/// `None` if the other facts explain it.
pub(super) fn problem_of(alarm: &Alarm, facts: &Facts) -> Option<Problem> {
    let what = match alarm {
        // The other facts tell the same, and are more recent.
        Alarm::DiskFailed
        | Alarm::CertificateExpires { .. }
        | Alarm::ConsensusNoQuorum { .. }
        | Alarm::StoreNoQuorum { .. }
        | Alarm::StoreCopiesMissing { .. } => return None,
        Alarm::NoSeed { reason: JoinFailure::Unresolved, .. }
            if failed_command(facts).is_some() =>
        {
            return None;
        }
        // `memory_low` stands beside this, and has the figures.
        Alarm::Full { what: MEMORY, .. } => "the memory for entries is full".to_owned(),
        Alarm::Full { what: HTTP_CONNECTIONS, max } => {
            let what = format!("all {max} HTTP connections have an open request");
            let cost = "each new connection ends the request that has waited longest";
            let next =
                "give the agent more memory and open files, or spread its clients over more agents";
            return Some(Row::of(alarm).problem(&what).costing(cost).advising(next));
        }
        _ => with_names(format!("alarm: {alarm}"), alarm, facts.roster.iter()),
    };

    let found = Row::of(alarm).problem(&what);
    if !lacks_token(alarm) {
        return Some(found);
    }

    // A forgotten setting is the usual cause, and no reason to revoke the host.
    let next =
        "give that member what the alarm names, and restart it. If it has that, examine its host";
    Some(found.costing(rows::ACL_TOKENS_NOT_SENT.cost).advising(next))
}
