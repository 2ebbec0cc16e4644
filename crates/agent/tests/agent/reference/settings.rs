//! The page of settings, from the rows of the agent and of the protocol.

use tidings_server::config::described::{self, Described, HANDLER_KEYS, KEYSPACE_KEYS};
use tidings_server::config::elsewhere;

use super::markdown::{prose, sentence};

/// Each heading with the beginnings of its keys. The longest beginning that matches decides.
const TOPICS: [(&str, &[&str]); 11] = [
    ("Agent and logging", &["name", "cluster", "data_dir", "leave_on_terminate", "log_"]),
    (
        "Gossip and joining",
        &[
            "bind",
            "advertise",
            "join",
            "seed_",
            "unique_",
            "profile",
            "keyring",
            "plaintext",
            "gossip_",
        ],
    ),
    ("HTTP and TLS", &["http", "tls_", "hashed_indexes"]),
    ("Tokens, ACLs and the audit log", &["http_tokens", "acl_", "audit_"]),
    ("Services", &["services", "scripts", "last_known_"]),
    ("Mirroring Consul", &["mirror_consul"]),
    ("DNS", &["dns"]),
    ("Raft", &["voter", "replace_", "strong"]),
    ("The store and the Redis port", &["store", "redis"]),
    ("Sites and WAN federation", &["datacenter", "wan"]),
    (
        "Signatures and enrolment",
        &["signatures", "certificate", "authorities", "protected_", "issuer_", "enrol"],
    ),
];

const PROFILES: [&str; 3] = ["local", "lan", "wan"];

/// One of these is of the right kind for each number and duration, but beyond its bounds.
const TOO_LARGE: [&str; 3] = ["100000h", "1000000000000000", "4000000000"];

pub(super) fn page() -> String {
    let (gossip, general): (Vec<_>, Vec<_>) =
        described::all().into_iter().partition(|it| it.key.starts_with("gossip."));

    let topics = TOPICS.map(|(heading, _)| {
        let own = general.iter().filter(|it| topic(it.key) == heading);
        format!("## {heading}\n\n{}", Vec::from_iter(own.map(general_item)).join("\n"))
    });
    let reloaded = general.iter().filter(|it| !it.needs_restart);
    let restarted = gossip.iter().filter(|it| it.needs_restart);

    include_str!("settings.md.in")
        .replace("{reloaded}", &names(reloaded))
        .replace("{restarted}", &names(restarted))
        .replace("{topics}", &topics.join("\n\n"))
        .replace("{handlers}", &plain_items(HANDLER_KEYS))
        .replace("{keyspaces}", &plain_items(KEYSPACE_KEYS))
        .replace("{gossip}", &Vec::from_iter(gossip.iter().map(gossip_item)).join("\n"))
}

fn topic(key: &str) -> &'static str {
    let all = TOPICS.iter().flat_map(|(heading, starts)| starts.iter().map(|it| (*heading, *it)));
    let best = all.filter(|(_, start)| key.starts_with(start)).max_by_key(|(_, start)| start.len());
    best.unwrap_or_else(|| panic!("{key} needs a place in TOPICS")).0
}

fn names<'a>(settings: impl Iterator<Item = &'a Described>) -> String {
    Vec::from_iter(settings.map(|it| format!("`{}`", it.key))).join(", ")
}

fn plain_items(keys: &[(&str, &str)]) -> String {
    Vec::from_iter(keys.iter().map(|(key, about)| format!("- **`{key}`**: {about}"))).join("\n")
}

fn general_item(setting: &Described) -> String {
    // The help has words for the defaults that depend on the host or on other settings.
    let in_help = setting.flag.and_then(|(_, help)| help.split_once("[default: "));
    let default = match in_help.map(|(_, words)| words.trim_end_matches(']')) {
        Some(words) if words != setting.default => prose(words),
        _ => value(&setting.default),
    };
    item(setting, setting.expected, &default)
}

fn gossip_item(setting: &Described) -> String {
    let [local, lan, wan] = PROFILES.map(|profile| value(&default_in(profile, setting.key)));
    let default = match local == lan && lan == wan {
        true => lan,
        false => format!("{lan} (local {local}, wan {wan})"),
    };
    item(setting, &bounds(setting), &default)
}

fn item(setting: &Described, expected: &str, default: &str) -> String {
    let Described { key, about, .. } = setting;
    assert!(!about.is_empty(), "the row of {key} needs `about`");

    let key = key.trim_start_matches("gossip.");
    let flag = setting.flag.map(|(name, _)| format!(" (`{name}`)")).unwrap_or_default();
    let takes = if setting.is_list { "Takes a list:" } else { "Takes" };
    format!("- **`{key}`**{flag}: {about}\\\n  {takes} {} Default: {default}.", sentence(expected))
}

fn value(shown: &str) -> String {
    if shown.is_empty() { "none".to_owned() } else { format!("`{shown}`") }
}

fn default_in(profile: &str, key: &str) -> String {
    let loaded = elsewhere::read(&format!("name = 'a'\nprofile = '{profile}'")).unwrap();
    loaded.rows().into_iter().find(|row| row.0 == key).expect(key).1
}

/// The bounds as the agent states them when it refuses a value, or else the kind of value.
fn bounds(setting: &Described) -> String {
    let expected_for = |value: &str| {
        let refusal = elsewhere::read(&format!("name = 'a'\n{} = '{value}'", setting.key)).err()?;
        Some(refusal.split_once(": expected ").expect(&refusal).1.to_owned())
    };
    let bounds = TOO_LARGE.into_iter().filter_map(expected_for).find(|it| it != setting.expected);
    bounds.map_or_else(|| setting.expected.to_owned(), |it| it.replace("0ns to", "0s to"))
}
