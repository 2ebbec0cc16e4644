//! `tidings status`: shows the state of the agent on one screen.

use std::time::Duration;

use serde_json::Value;

use super::client::Client;
use super::flags::timeout;
use super::{block_on, counted, plain, print_json, print_line, read_json, receipt};
use crate::failure::Failure;

#[derive(clap::Args, Debug)]
pub(crate) struct Flags {
    /// Wait until all live members know the same members and have the same data.
    #[arg(long)]
    pub(super) wait: bool,
    /// How long to wait, such as 5s [default: three times what an update takes to reach all nodes].
    #[arg(long, value_name = "DURATION", requires = "wait", value_parser = timeout)]
    pub(super) timeout: Option<Duration>,
    /// Print JSON.
    #[arg(long)]
    pub(super) json: bool,
}

pub(crate) fn run(agent: &Client, flags: &Flags) -> Result<(), Failure> {
    if flags.wait {
        return receipt::agreement(agent, flags);
    }
    let json = block_on(agent.get("/v1/tidings/status"))?;
    if flags.json {
        return print_json(&json);
    }
    let status: Value = read_json(&json)?;
    print_line(&screen(&status))
}

fn screen(status: &Value) -> String {
    let text = |path: &str| show(status.pointer(path).unwrap_or(&Value::Null));
    let millis = |path: &str| status.pointer(path).and_then(Value::as_f64).unwrap_or(0.0);
    let mut lines = vec![
        ("node", format!("{}  {}", text("/name"), text("/status"))),
        ("ready", ready(status)),
        ("id", format!("{}  incarnation {}", text("/id"), text("/incarnation"))),
        ("addresses", format!("gossip {}  http {}", text("/addr"), text("/http"))),
        ("cluster", format!("{}  profile {}", text("/cluster"), text("/profile"))),
        ("encryption", encryption(status)),
        ("protocol", protocol(&status["protocol"])),
        ("data", text("/data_dir")),
        ("process", process(status)),
        (
            "members",
            format!(
                "{} alive  {} failed  {} left",
                text("/members/alive"),
                text("/members/failed"),
                text("/members/left")
            ),
        ),
        (
            "entries",
            format!("{} live  {} deleted", text("/entries/live"), text("/entries/deleted")),
        ),
        ("tombstones", tombstones(status)),
        ("keyspaces", list(status, "keyspaces")),
        ("seeds", list(status, "seeds")),
        ("synced", synced(status)),
        (
            "fingerprints",
            format!(
                "members {}  state {}",
                text("/fingerprints/members"),
                text("/fingerprints/state")
            ),
        ),
        ("in sync", in_sync(status)),
        ("converged", converged(status)),
        ("spread", format!("updates reach all nodes in about {:.0} ms", millis("/spread_ms"))),
        ("gossip", pace(&status["pace"])),
        ("partition", partition(status)),
        ("health", health(status)),
        (
            "datagrams/s",
            format!(
                "{} sent  {} received",
                text("/datagrams_per_s/sent"),
                text("/datagrams_per_s/received")
            ),
        ),
        ("backlog", counted(text("/updates_pending"), "update")),
        ("dropped", drops(status)),
    ];
    for alarm in status["alarms"].as_array().into_iter().flatten() {
        let at = alarm["at_ms"].as_i64().unwrap_or(0);
        let at = jiff::Timestamp::from_millisecond(at).unwrap_or_default();
        lines.push(("alarm", format!("{at:.0} {}", show(&alarm["text"]))));
    }
    let lines: Vec<String> =
        lines.into_iter().map(|(label, text)| format!("{label:<14}{text}")).collect();
    lines.join("\n")
}

fn ready(status: &Value) -> String {
    match &status["not_ready"] {
        Value::Null => "yes".to_owned(),
        reason => format!("NO: {}", show(reason)),
    }
}

fn process(status: &Value) -> String {
    let number = |name: &str| status[name].as_f64().unwrap_or(0.0);
    let uptime = Duration::from_secs((number("uptime_ms") / 1000.0) as u64);
    let mib = number("resident_bytes") / f64::from(1024 * 1024);
    format!(
        "version {}  pid {}  up {}  {mib:.1} MiB",
        show(&status["version"]),
        show(&status["pid"]),
        tidings_settings::duration::show(uptime)
    )
}

fn protocol(protocol: &Value) -> String {
    // An agent of the first release reports no version.
    let version = protocol["cluster"].as_u64().unwrap_or(1);
    match protocol["older_members"].as_u64().unwrap_or(0) {
        0 => format!("version {version}"),
        1 => format!("version {version}: 1 member runs an older release"),
        older => format!("version {version}: {older} members run an older release"),
    }
}

fn encryption(status: &Value) -> String {
    match status["encryption"].as_str() {
        Some("plain") | None => "off".to_owned(),
        Some(key) => format!("key {}", plain(key)),
    }
}

/// The gossip rate that the agent chose to reach its target, and whether this is enough.
fn pace(pace: &Value) -> String {
    if pace.is_null() {
        return "rate as configured".to_owned();
    }
    let of = |name: &str| show(&pace[name]);
    let expected = match pace["expected_p99_ms"].as_f64() {
        Some(ms) => format!("all nodes in {ms:.0} ms (p99)"),
        None => "too slow for the rate of changes".to_owned(),
    };
    let met = if pace["met"] == true { "target met" } else { "TARGET MISSED" };
    format!(
        "{} peers every {} ms, {} sends: {expected} at {} bytes/s, {met}",
        of("fanout"),
        of("interval_ms"),
        of("sends"),
        of("expected_bytes_per_second")
    )
}

/// Deletes that are not garbage-collected yet, and the members that delay this.
fn tombstones(status: &Value) -> String {
    let of = |name: &str| &status["tombstones"][name];
    let names: Vec<String> = of("wait_for").as_array().into_iter().flatten().map(show).collect();
    let mut line = show(of("count"));
    if !names.is_empty() && of("count").as_u64() != Some(0) {
        line += &format!(", waiting for {}", names.join(", "));
    }
    if of("ahead").as_u64().unwrap_or(0) > 0 {
        line += &format!(" ({} with a timestamp in the future)", show(of("ahead")));
    }
    line
}

fn synced(status: &Value) -> String {
    match status["synced"] == true {
        true => "yes".to_owned(),
        false => "no: this node accepts no writes yet".to_owned(),
    }
}

/// The sizes of the groups of members that have the same state, the largest first.
fn in_sync(status: &Value) -> String {
    let groups = status.pointer("/state_groups/groups").and_then(Value::as_array);
    let groups: Vec<String> = groups.into_iter().flatten().map(|g| show(&g["members"])).collect();
    let more = if status["state_groups"]["more"].as_u64() > Some(0) { " ..." } else { "" };
    let unheard = status["state_groups"]["unheard"].as_u64().unwrap_or(0);
    let unknown = if unheard > 0 { format!(", {unheard} not known yet") } else { String::new() };
    let sizes = groups.join(", ");
    if groups.len() > 1 {
        return format!(
            "states differed at last contact (members per state: {sizes}{more}){unknown}"
        );
    }
    format!("{}{more}{unknown}", counted(sizes, "member"))
}

/// The probability that all nodes have all changes, from the rounds without a change.
fn converged(status: &Value) -> String {
    let of = |name: &str| &status["quiet"][name];
    let percent = of("probability").as_f64().unwrap_or(0.0) * 100.0;
    let rounds = show(of("rounds"));
    match (of("likely_converged").as_bool(), of("rounds_needed").as_u64()) {
        _ if status["synced"] == false => "no: this node is not synced".to_owned(),
        (Some(true), _) => format!("likely ({percent:.2} %), {rounds} rounds without a change"),
        (_, Some(needed)) => {
            format!("not confirmed yet: {rounds} of {needed} rounds without a change")
        }
        (_, None) => format!("unknown ({percent:.2} %): gossip alone may miss a node"),
    }
}

fn partition(status: &Value) -> String {
    match status["owning"].as_str() {
        Some("yes") => "this side may own shards and singletons".to_owned(),
        Some("no") => "this side must NOT own shards and singletons".to_owned(),
        _ => "not decided which side may own shards and singletons".to_owned(),
    }
}

fn health(status: &Value) -> String {
    match status["local_health"].as_u64() {
        Some(0) => "good".to_owned(),
        _ => {
            format!(
                "degraded, score {}: this node is slow or loses packets",
                show(&status["local_health"])
            )
        }
    }
}

fn show(value: &Value) -> String {
    match value {
        Value::String(text) => plain(text),
        Value::Null => "-".to_owned(),
        other => other.to_string(),
    }
}

fn list(status: &Value, name: &str) -> String {
    let items: Vec<String> = status[name].as_array().into_iter().flatten().map(show).collect();
    if items.is_empty() { "-".to_owned() } else { items.join(" ") }
}

fn drops(status: &Value) -> String {
    let drops: Vec<String> = status["drops"]
        .as_object()
        .into_iter()
        .flatten()
        .map(|(name, count)| format!("{name} {count}"))
        .collect();
    if drops.is_empty() { "nothing".to_owned() } else { drops.join("  ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn tombstones_are_shown_with_what_they_wait_for() {
        let line = |count: u64, ahead: u64, wait_for: &[&str]| {
            let kept = json!({ "count": count, "ahead": ahead, "wait_for": wait_for });
            tombstones(&json!({ "tombstones": kept }))
        };
        assert_eq!(line(0, 0, &["n5"]), "0");
        assert_eq!(line(3, 0, &["n1", "n5"]), "3, waiting for n1, n5");
        assert_eq!(line(3, 2, &[]), "3 (2 with a timestamp in the future)");
    }
}
