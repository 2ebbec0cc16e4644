//! The problem of a quorum that would end with one zone.

use super::rows;
use crate::api::verdict::Problem;

/// The zones that hold a quorum by themselves, although the cluster has enough zones to avoid that.
#[derive(Default)]
pub struct Concentration {
    pub log: Option<String>,
    pub store: Option<String>,
}

pub(super) fn problem_of(Concentration { log, store }: &Concentration) -> Option<Problem> {
    let what = match (log, store) {
        (None, None) => return None,
        (Some(zone), None) => format!("the zone {zone} holds the quorum of the Raft log"),
        (None, Some(zone)) => format!("the zone {zone} holds quorums of the store"),
        (Some(zone), Some(other)) if zone == other => {
            format!("the zone {zone} holds the quorums of the Raft log and the store")
        }
        (Some(zone), Some(other)) => {
            format!("the zone {zone} holds the Raft log's quorum, and {other} the store's")
        }
    };

    let commands = [
        log.as_ref().map(|_| "`tidings consensus voters set VOTER...`"),
        store.as_ref().map(|_| "`tidings ring commit`"),
    ];
    let commands = Vec::from_iter(commands.into_iter().flatten()).join(" and ");
    let row = rows::QUORUM_IN_ONE_ZONE;
    Some(
        row.problem(&what)
            .advising(&format!("{}: start them there, and run {commands}", row.remedy)),
    )
}
