//! The lines of `tidings status --all`, about the workings of gossip.

use std::cmp::Reverse;

use tidings_server::api::status::{
    Broadcast, Connection, Pace, Quiet, StateGroups, Status, Tombstones,
};
use tidings_server::memory::in_units;

use super::{Line, list};
use crate::output::counted;

pub(super) fn lines(status: &Status) -> Vec<Line> {
    let Status { fingerprints, datagrams_per_s: rates, .. } = status;
    let mut lines = vec![
        ("id", format!("{}  incarnation {}", status.id, status.incarnation)),
        ("tombstones", tombstones(&status.tombstones)),
        ("keyspaces", list(&status.keyspaces)),
        ("seeds", list(&status.seeds)),
        ("synced", synced(status)),
        ("fingerprints", format!("members {}  state {}", fingerprints.members, fingerprints.state)),
        ("in sync", in_sync(&status.state_groups) + &failed(status.members.failed)),
        ("converged", converged(status)),
        ("broadcast", status.broadcast.as_ref().map_or("by gossip".to_owned(), broadcast)),
        ("spread", spread(status)),
        ("gossip", gossip(status)),
        ("split policy", partition(status)),
        ("local health", health(status)),
        ("datagrams/s", format!("{:.1} sent  {:.1} received", rates.sent, rates.received)),
        ("backlog", counted(status.updates_pending, "update")),
        ("drop counters", drops(status)),
    ];
    lines.extend(memory(status).map(|text| ("memory", text)));
    lines
}

/// The limits, and the largest keyspaces.
fn memory(status: &Status) -> impl Iterator<Item = String> {
    const KEYSPACES_SHOWN: usize = 8;

    let limits = status.memory.as_ref().map(|memory| {
        let [used, limit, entries] =
            [memory.used_bytes, memory.limit_bytes, memory.entries_limit_bytes].map(in_units);
        format!("{used} of {limit} in use; keys are refused once all entries take {entries}")
    });

    let mut largest = Vec::from_iter(&status.usage);
    largest.sort_by_key(|(_, usage)| Reverse(usage.memory_bytes));
    limits.into_iter().chain(largest.into_iter().take(KEYSPACES_SHOWN).map(|(name, usage)| {
        format!("{name}: {}  writers {}", in_units(usage.memory_bytes), usage.busiest())
    }))
}

/// How keys, services, events and tags travel, and why.
fn broadcast(Broadcast { path, why, branches }: &Broadcast) -> String {
    match (path.as_str(), why.as_str()) {
        ("tree", "byte_budget") => {
            "along the tree, but updates may wait, because bytes_per_second is running short"
                .to_owned()
        }
        ("tree", _) => format!(
            "along the tree, as configured: one branch per zone, and up to {branches} at each step within a zone"
        ),
        (_, "setting") => format!("by {path}, as configured"),
        (_, "byte_budget") => "by gossip, while bytes_per_second is running short".to_owned(),
        (_, "gossip_off") => "only by syncs, because the setting gossip is off".to_owned(),
        _ => format!("by {path}: {why}"),
    }
}

fn spread(status: &Status) -> String {
    let ms = status.spread_ms;
    match status.broadcast.as_ref().map(|it| it.path.as_str()) {
        Some("tree") => format!("the tree takes a few network delays, and gossip about {ms:.0} ms"),
        Some("sync") => "syncs take several probe periods".to_owned(),
        _ => format!("updates reach all nodes in about {ms:.0} ms"),
    }
}

fn gossip(status: &Status) -> String {
    let rate = status.pace.as_ref().map_or("rate as configured".to_owned(), pace);
    match status.broadcast.as_ref().is_some_and(|it| it.path == "tree") {
        true => format!("for membership and large values: {rate}"),
        false => rate,
    }
}

/// The gossip rate that the agent chose to reach its target, and whether this is enough.
fn pace(pace: &Pace) -> String {
    let expected = match pace.expected_p99_ms {
        Some(ms) => format!("all nodes in {ms:.0} ms (p99)"),
        None => "too slow for the rate of changes".to_owned(),
    };
    let met = if pace.met { "target met" } else { "TARGET MISSED" };
    format!(
        "{} every {:.1} ms, {}: {expected} at {:.1} bytes/s, {met}",
        counted(pace.fanout, "peer"),
        pace.interval_ms,
        counted(pace.sends, "send"),
        pace.expected_bytes_per_second
    )
}

/// Deletes that are not garbage-collected yet, and the members that delay this.
fn tombstones(Tombstones { count, ahead, wait_for, .. }: &Tombstones) -> String {
    let mut line = count.to_string();
    if !wait_for.is_empty() && *count > 0 {
        line += &format!(", waiting for {}", wait_for.join(", "));
    }
    if *ahead > 0 {
        line += &format!(" ({ahead} with a timestamp in the future)");
    }
    line
}

fn synced(status: &Status) -> String {
    match status.synced {
        true => "yes".to_owned(),
        false => "no: this node accepts no writes yet".to_owned(),
    }
}

/// The sizes of the groups of members that have the same state, the largest first.
fn in_sync(StateGroups { groups, more, unheard }: &StateGroups) -> String {
    let more = if *more > 0 { " ..." } else { "" };
    let unknown = if *unheard > 0 { format!(", {unheard} not known yet") } else { String::new() };
    let sizes: Vec<String> = groups.iter().map(|group| group.members.to_string()).collect();
    let sizes = sizes.join(", ");
    if groups.len() > 1 {
        return format!(
            "states differed at last contact (members per state: {sizes}{more}){unknown}"
        );
    }
    format!("{}{more}{unknown}", counted(sizes, "member"))
}

fn failed(members: usize) -> String {
    if members > 0 { format!(", not counting {members} failed") } else { String::new() }
}

/// The probability that all nodes have all changes, from the rounds without a change. It is
/// calculated for gossip, which needs more rounds than the tree.
fn converged(status: &Status) -> String {
    let Quiet { rounds, rounds_needed, probability, likely_converged, .. } = status.quiet;
    let percent = probability * 100.0;
    match (likely_converged, rounds_needed) {
        _ if !status.synced => "no: this node is not synced".to_owned(),
        _ if status.connection == Some(Connection::Isolated) => {
            "unknown: this node is isolated".to_owned()
        }
        (true, _) => format!("likely ({percent:.2} %), {rounds} rounds without a change"),
        (_, Some(needed)) => {
            format!("not confirmed yet: {rounds} of {needed} rounds without a change")
        }
        (_, None) => format!("unknown ({percent:.2} %): gossip alone may miss a node"),
    }
}

fn partition(status: &Status) -> String {
    match status.owning.as_str() {
        "yes" => "this side may own shards and singletons".to_owned(),
        "no" => "this side must NOT own shards and singletons".to_owned(),
        _ => "not decided which side may own shards and singletons (`split_policy` decides)"
            .to_owned(),
    }
}

fn health(status: &Status) -> String {
    match status.local_health {
        0 => "this node keeps up with its probes".to_owned(),
        score => format!("degraded, score {score}: this node is slow or loses packets"),
    }
}

fn drops(status: &Status) -> String {
    let drops: Vec<String> =
        status.drops.iter().map(|(name, count)| format!("{name} {count}")).collect();
    if drops.is_empty() { "nothing".to_owned() } else { drops.join("  ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tombstones_are_shown_with_what_they_wait_for() {
        let line = |count, ahead, wait_for: &[&str]| {
            let wait_for = wait_for.iter().map(|&name| name.to_owned()).collect();
            tombstones(&Tombstones { count, ahead, wait_for, has_collected: false })
        };
        assert_eq!(line(0, 0, &["n5"]), "0");
        assert_eq!(line(3, 0, &["n1", "n5"]), "3, waiting for n1, n5");
        assert_eq!(line(3, 2, &[]), "3 (2 with a timestamp in the future)");
    }
}
