//! `tidings status`: shows the state of the agent on one screen.

use std::time::Duration;

use tidings_server::api::overview::{History, States, Zone};
use tidings_server::api::status::{
    Broadcast, Consensus, Pace, Protocol, Quiet, StateGroups, Status, Store, Tombstones,
};
use tidings_server::failure::Failure;

use super::client::Client;
use super::flags::timeout;
use super::{
    block_on, counted, plain, print_json, print_line, read_json, receipt, table, timestamp,
};

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Wait until all live members know the same members and have the same data.
    #[arg(long)]
    wait: bool,
    /// How long to wait, such as 5s [default: three times what an update takes to reach all nodes].
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = timeout)]
    timeout: Option<Duration>,
    /// Show the traffic and the spread time of the last 15 minutes.
    #[arg(long, conflicts_with = "wait")]
    history: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    if flags.wait {
        return receipt::agreement(agent, flags.timeout, flags.json);
    }
    let path = if flags.history { "/v1/tidings/history" } else { "/v1/tidings/status" };
    let json = block_on(agent.get(path))?;
    match (flags.json, flags.history) {
        (true, _) => print_json(&json),
        (false, true) => print_line(&history(&read_json(&json)?)),
        (false, false) => print_line(&screen(&read_json(&json)?)),
    }
}

fn history(history: &History) -> String {
    if history.at_ms.is_empty() {
        return format!(
            "no history yet: the first step ends {} ms after the start",
            history.step_ms
        );
    }
    let row = |(step, at_ms): (usize, &u64)| {
        let count = |column: &[u64]| column.get(step).map_or("-".to_owned(), u64::to_string);
        let delay = |column: &[Option<f64>]| match column.get(step) {
            Some(Some(ms)) => format!("{ms:.1} ms"),
            _ => "-".to_owned(),
        };
        vec![
            format!("{:.0}", timestamp(*at_ms)),
            count(&history.sent_bytes_per_s),
            count(&history.received_bytes_per_s),
            count(&history.updates),
            delay(&history.spread_p50_ms),
            delay(&history.spread_p99_ms),
        ]
    };
    let header = ["TIME", "SENT B/S", "RECEIVED B/S", "UPDATES", "SPREAD P50", "SPREAD P99"];
    table(&header, history.at_ms.iter().enumerate().map(row).collect())
}

fn screen(status: &Status) -> String {
    let Status { members, entries, fingerprints, datagrams_per_s: rates, .. } = status;
    let (alive, failed, left) = (members.alive, members.failed, members.left);
    let mut lines = vec![
        ("node", format!("{}  {}", status.name, status.status)),
        ("ready", status.not_ready.as_ref().map_or("yes".to_owned(), |why| format!("NO: {why}"))),
        ("id", format!("{}  incarnation {}", status.id, status.incarnation)),
        ("addresses", format!("gossip {}  http {}", status.addr, status.http)),
        ("cluster", format!("{}  profile {}", status.cluster, status.profile)),
        ("encryption", encryption(status)),
        ("protocol", protocol(status.protocol.as_ref())),
        ("data", list(status.data_dir.as_slice())),
        ("process", process(status)),
        ("members", format!("{alive} alive  {failed} failed  {left} left")),
        ("entries", format!("{} live  {} deleted", entries.live, entries.deleted)),
        ("tombstones", tombstones(&status.tombstones)),
        ("keyspaces", list(&status.keyspaces)),
        ("seeds", list(&status.seeds)),
        ("synced", synced(status)),
        ("fingerprints", format!("members {}  state {}", fingerprints.members, fingerprints.state)),
        ("in sync", in_sync(&status.state_groups)),
        ("converged", converged(status)),
        ("broadcast", status.broadcast.as_ref().map_or("by gossip".to_owned(), broadcast)),
        ("spread", spread(status)),
        ("gossip", gossip(status)),
        ("partition", partition(status)),
        ("health", health(status)),
        ("datagrams/s", format!("{:.1} sent  {:.1} received", rates.sent, rates.received)),
        ("backlog", counted(status.updates_pending, "update")),
        ("dropped", drops(status)),
    ];
    if status.zones.iter().any(|zone| !zone.zone.is_empty()) {
        lines.extend(status.zones.iter().map(|it| ("zone", zone(it))));
    }
    lines.extend(status.signatures.iter().flat_map(super::certificates::status_lines));
    lines.extend(status.consensus.as_ref().map(|it| ("consensus", consensus(it))));
    lines.extend(status.store.as_ref().map(|it| ("store", store(it))));
    lines.extend(status.warnings.iter().map(|warning| ("warning", warning.clone())));
    for alarm in &status.alarms {
        lines.push(("alarm", format!("{:.0} {}", timestamp(alarm.at_ms), alarm.text)));
        if !alarm.remedy.is_empty() {
            lines.push(("  what to do", alarm.remedy.clone()));
        }
    }
    let lines: Vec<String> =
        lines.into_iter().map(|(label, text)| format!("{label:<14}{}", plain(&text))).collect();
    lines.join("\n")
}

fn zone(Zone { zone, members }: &Zone) -> String {
    let States { alive, suspect, failed, left } = members;
    let name = if zone.is_empty() { "(none)" } else { zone };
    format!("{name}: {alive} alive  {suspect} suspect  {failed} failed  {left} left")
}

fn process(status: &Status) -> String {
    let uptime = tidings_settings::duration::show(Duration::from_secs(status.uptime_ms / 1000));
    let mib = status.resident_bytes as f64 / f64::from(1024 * 1024);
    format!("version {}  pid {}  up {uptime}  {mib:.1} MiB", status.version, status.pid)
}

fn protocol(protocol: Option<&Protocol>) -> String {
    match protocol.map_or((1, 0), |protocol| (protocol.cluster, protocol.older_members)) {
        (version, 0) => format!("version {version}"),
        (version, 1) => format!("version {version}: 1 member runs an older release"),
        (version, older) => format!("version {version}: {older} members run an older release"),
    }
}

fn consensus(consensus: &Consensus) -> String {
    let Consensus { log, role, voters, absent, .. } = consensus;
    if log.is_none() {
        return "no log yet: `tidings consensus init` founds it".to_owned();
    }
    let mut line = format!("{role}  voters {}", list(voters));
    if !absent.is_empty() {
        line += &format!("  not alive: {}", list(absent));
    }
    if !consensus.has_quorum() {
        line += "  NO QUORUM: see `tidings consensus status`";
    }
    line
}

fn store(store: &Store) -> String {
    let Store { epoch, offers, member, members, step, absent, .. } = store;
    let Some(epoch) = epoch else {
        return "no layout yet: `tidings ring commit` makes it".to_owned();
    };
    let role = match (member, offers) {
        (true, true) => "member",
        (true, false) => "MEMBER WITHOUT --store",
        (false, true) => "no member until `tidings ring commit`",
        (false, false) => "client",
    };
    let mut line = format!("{role}  epoch {epoch}  {}", counted(members, "member"));
    if let Some(step) = step {
        line += &format!("  a change is {step}");
    }
    if !absent.is_empty() {
        line += &format!("  not alive: {}: see `tidings ring status`", list(absent));
    }
    if let Some((disk, free)) = store.disk_bytes.zip(store.free_bytes) {
        line += &format!("  {} MiB on disk, {} MiB free", disk >> 20, free >> 20);
    }
    if let Some(trouble) = &store.trouble {
        line += &format!("  this member {}: see `tidings ring status`", plain(trouble));
    }
    line
}

fn encryption(status: &Status) -> String {
    match status.encryption.as_deref() {
        Some("plain") | None => "off".to_owned(),
        Some(key) => format!("key {key}"),
    }
}

/// How keys, services, events and tags travel, and why.
fn broadcast(Broadcast { path, why, branches }: &Broadcast) -> String {
    match (path.as_str(), why.as_str()) {
        ("tree", _) => format!(
            "along the tree, as configured: one branch per zone, and up to {branches} at each step within a zone"
        ),
        (_, "setting") => format!("by {path}, as configured"),
        (_, "older_member") => "by gossip, until no live member runs an older release".to_owned(),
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
fn tombstones(Tombstones { count, ahead, wait_for }: &Tombstones) -> String {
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

/// The probability that all nodes have all changes, from the rounds without a change. It is
/// calculated for gossip, which needs more rounds than the tree.
fn converged(status: &Status) -> String {
    let Quiet { rounds, rounds_needed, probability, likely_converged, .. } = status.quiet;
    let percent = probability * 100.0;
    match (likely_converged, rounds_needed) {
        _ if !status.synced => "no: this node is not synced".to_owned(),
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
        _ => "not decided which side may own shards and singletons".to_owned(),
    }
}

fn health(status: &Status) -> String {
    match status.local_health {
        0 => "good".to_owned(),
        score => format!("degraded, score {score}: this node is slow or loses packets"),
    }
}

fn list(items: &[String]) -> String {
    if items.is_empty() { "-".to_owned() } else { items.join(" ") }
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
            tombstones(&Tombstones { count, ahead, wait_for })
        };
        assert_eq!(line(0, 0, &["n5"]), "0");
        assert_eq!(line(3, 0, &["n1", "n5"]), "3, waiting for n1, n5");
        assert_eq!(line(3, 2, &[]), "3 (2 with a timestamp in the future)");
    }
}
