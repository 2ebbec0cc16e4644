//! `tidings status`: shows the verdict and the state of the agent on one screen.

mod internals;
mod verdict;

use std::time::Duration;

use tidings::errors::CommandError;
use tidings_server::api::overview::{History, States, Zone};
use tidings_server::api::status::{Connection, Consensus, Protocol, Rates, Status, Store};
use tidings_server::api::verdict::Verdict;
use tidings_server::failure::Failure;

use super::client::Client;
use super::flags::timeout;
use super::input::read_json;
use super::output::{counted, plain, print_json, print_line, table, timestamp};
use super::receipt;
use super::running::block_on;

/// A label and its text.
type Line = (&'static str, String);

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Print only this agent's health status, and exit with 0 (ok), 1 (warning), 2 (critical) or 3
    /// (unknown).
    #[arg(long, conflicts_with_all = ["wait", "history", "all"])]
    check: bool,
    /// With --check: report the health status of the whole cluster.
    #[arg(long, requires = "check")]
    cluster: bool,
    /// Also show the internals of gossip, and the alarms that have ended.
    #[arg(long, conflicts_with_all = ["wait", "history"])]
    all: bool,
    /// Wait until all live members know the same members and have the same data. Fails at an
    /// isolated agent.
    #[arg(long)]
    wait: bool,
    /// How long to wait, such as 5s [default: three times as long as an update takes to reach all
    /// nodes].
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
    if flags.check {
        verdict::check(agent, flags);
    }
    if flags.wait {
        return receipt::agreement(agent, flags.timeout, flags.json);
    }
    let path = if flags.history { "/v1/tidings/history" } else { "/v1/tidings/status" };
    let json = block_on(agent.get(path))?;
    match (flags.json, flags.history) {
        (true, _) => print_json(&json),
        (false, true) => print_line(&history(&read_json(&json)?)),
        (false, false) => print_line(&screen(&read_json(&json)?, flags.all)),
    }
}

pub(crate) fn print_verdict(of: &Verdict) -> Result<(), Failure> {
    print_line(&labelled(verdict::lines(of)))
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

fn screen(status: &Status, all: bool) -> String {
    let alarms = |open: bool| {
        let chosen = status.alarms.iter().filter(move |it| it.open == open);
        chosen.flat_map(|it| verdict::alarm(it, status.verdict.is_some()))
    };
    let trouble = Vec::from_iter(
        status.verdict.iter().map(Verdict::widest).flat_map(verdict::lines).chain(alarms(true)),
    );
    let mut parts = vec![trouble, essentials(status)];
    if all {
        parts.extend([internals::lines(status), alarms(false).collect()]);
    } else if let ended @ 1.. = alarms(false).count() {
        parts[1].push(("ended alarms", format!("{ended}: see `tidings status --all`")));
    }
    Vec::from_iter(parts.into_iter().filter(|it| !it.is_empty()).map(labelled)).join("\n\n")
}

fn essentials(status: &Status) -> Vec<Line> {
    let Status { members, entries, .. } = status;
    let (alive, failed, left) = (members.alive, members.failed, members.left);
    let dns = status.dns.as_ref().map(|dns| format!("  dns {dns}")).unwrap_or_default();
    let mut lines = vec![
        ("node", format!("{}  {}", status.name, status.status)),
        ("ready", status.not_ready.as_ref().map_or("yes".to_owned(), |why| format!("NO: {why}"))),
        ("addresses", format!("gossip {}  http {}{dns}", status.addr, status.http)),
        ("cluster", format!("{}  profile {}", status.cluster, status.profile)),
        ("encryption", encryption(status)),
        ("protocol", protocol(status.protocol.as_ref())),
        ("data", list(status.data_dir.as_slice())),
        ("process", process(status)),
        ("members", format!("{alive} alive  {failed} failed  {left} left")),
        ("entries", format!("{} live  {} deleted", entries.live, entries.deleted)),
    ];
    lines.extend(status.connection.map(|it| ("connection", connection(it))));
    if let Some(Rates { sent, received }) = &status.bytes_per_s {
        lines.push(("traffic", format!("{sent:.0} B/s sent  {received:.0} B/s received")));
    }
    if status.zones.iter().any(|zone| !zone.zone.is_empty()) {
        lines.extend(status.zones.iter().map(|it| ("zone", zone(it))));
    }
    lines.extend(status.acl.as_ref().map(|acls| ("acl", acls.to_string())));
    lines.extend(status.signatures.iter().flat_map(super::certificates::status_lines));
    lines.extend(status.consensus.as_ref().map(|it| ("consensus", consensus(it))));
    lines.extend(status.store.as_ref().map(|it| ("store", store(it))));
    lines.extend(status.warnings.iter().map(|warning| ("warning", warning.clone())));
    lines
}

fn labelled(lines: Vec<Line>) -> String {
    let lines: Vec<String> =
        lines.into_iter().map(|(label, text)| format!("{label:<14}{}", plain(&text))).collect();
    lines.join("\n")
}

fn connection(connection: Connection) -> String {
    match connection {
        Connection::Joining => "joining".to_owned(),
        Connection::Connected => "connected".to_owned(),
        Connection::Isolated => format!("ISOLATED: {}", CommandError::Isolated),
    }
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
        return "no Raft log yet: `tidings consensus init` creates it".to_owned();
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

fn list(items: &[String]) -> String {
    if items.is_empty() { "-".to_owned() } else { items.join(" ") }
}
