//! The settings of the agent, put together and checked in the order of their sources
//! (defaults < file < environment < flags).

pub mod access;
pub mod consul;
pub mod data_dir;
pub mod described;
mod dev;
pub mod dns;
pub mod elsewhere;
pub mod fingerprints;
pub mod flags;
pub(crate) mod following;
pub(crate) mod handlers;
mod interfaces;
pub(crate) mod join;
mod kinds;
pub mod mirror;
mod node;
pub(crate) mod program;
pub mod redis;
mod row;
pub mod signatures;
pub mod sites;
mod slips;
mod sources;
pub mod stance;
pub mod strong;
mod table;
pub mod tokens;
pub(crate) mod watch;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use tidings::kv::PolicyError;
use tidings_proto::Config;
use tidings_settings::duration;

use self::flags::Agent;
use self::row::{Effect, Row};
use self::sources::{Content, from_environment, from_file};
use self::table::ROWS;
pub use self::table::{Settings, is_datacenter};
use crate::failure::Failure;
use crate::{kept_name, os, text};

pub(crate) const GOSSIP_PORT_DEFAULT: u16 = 7946;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Origin {
    Default,
    Profile(String),
    File { path: PathBuf, line: usize },
    Environment(String),
    Flag(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::Profile(name) => write!(f, "profile {name}"),
            Origin::File { path, line } => write!(f, "{}:{line}", path.display()),
            Origin::Environment(variable) => f.write_str(variable),
            Origin::Flag(flag) => f.write_str(flag),
        }
    }
}

/// Settings, with the origin of each value that is not a default.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub settings: Settings,
    origins: BTreeMap<String, Origin>,
    /// Warnings of what is valid, but probably not meant.
    pub slips: Vec<String>,
}

/// A value from one source.
#[derive(Clone, Debug)]
struct SourcedValue {
    key: String,
    text: String,
    origin: Origin,
}

/// Reads all sources. Every error names the place, the value and what was expected in one line.
pub fn load(flags: &Agent) -> Result<Loaded, Failure> {
    or_first(|failures| load_all(flags, failures))
}

/// Reads a file and the environment as an agent would, and returns all errors. A value that is
/// refused keeps its default.
pub fn examine(path: &Path) -> (Loaded, Vec<Failure>) {
    let mut failures = Vec::new();
    let mut loaded =
        load_all(&Agent { config: Some(path.to_owned()), ..Agent::default() }, &mut failures);
    failures.extend(loaded.check_dns().err());
    following::use_image(&mut loaded.settings);
    (loaded, failures)
}

fn load_all(flags: &Agent, failures: &mut Vec<Failure>) -> Loaded {
    let file = flags.config.as_ref().map(|path| from_file(&text::path(path), failures));
    let Content { mut given, handlers, join_command, slips } = file.unwrap_or_default();
    given.extend(dev::values(flags));
    given.extend(from_environment().map_err(|failure| failures.push(failure)).unwrap_or_default());
    given.extend(flags.values());
    let mut loaded = assemble(&given, failures);
    for (handler, origins) in handlers {
        loaded.add_handler(handler, origins);
    }
    if let Some((command, origin)) = join_command {
        loaded.settings.join_command = command;
        loaded.origins.insert(join::KEY.to_owned(), origin);
    }
    loaded.slips = slips;
    loaded.settings.is_dev = flags.dev;
    // These come first, because other errors would advise flags that do not help.
    failures.splice(..0, dev::check(flags, &loaded).err());
    loaded.slips.extend(dev::warning(&loaded));
    failures.extend(use_kept_name(&mut loaded).err());
    slips::check_paths(&mut loaded, failures);
    interfaces::resolve(&mut loaded, failures);
    failures.extend(following::redirect(&mut loaded).err());
    failures.extend(signatures::check(&loaded).err());
    failures.extend(restrict_to_loopback(&mut loaded).err());
    bind_ipv6_if_needed(&mut loaded);
    failures.extend(strong::check(&loaded).err());
    failures.extend(data_dir::check(&loaded).err());
    failures.extend(mirror::check(&loaded).err());
    failures.extend(sites::check(&loaded).err());
    loaded.slips.extend(sites::warning(&loaded));
    failures.extend(access::check(&loaded).err());
    loaded.slips.extend(access::warnings(&loaded));
    // This comes last, because the checks above accept only a directory that a setting names.
    // Others rely on such agents, whose data must not move with their user or their host name.
    failures.extend(data_dir::use_default(&mut loaded).err());
    loaded
}

/// The settings, or the first error that `read` finds.
fn or_first(read: impl FnOnce(&mut Vec<Failure>) -> Loaded) -> Result<Loaded, Failure> {
    let mut failures = Vec::new();
    let loaded = read(&mut failures);
    failures.into_iter().next().map_or(Ok(loaded), Err)
}

/// The protocol settings of an agent that has only this file.
pub fn gossip_of_file(path: &Path) -> Result<Config, Failure> {
    let loaded = or_first(|failures| assemble(&from_file(path, failures).given, failures))?;
    let durable = loaded.is_default(data_dir::KEY) || loaded.settings.data_dir.is_some();
    Ok(Config { durable, ..loaded.settings.gossip })
}

impl Loaded {
    fn defaults() -> Loaded {
        Loaded { settings: Settings::default(), origins: BTreeMap::new(), slips: Vec::new() }
    }

    /// Every setting with its value and origin.
    pub fn rows(&self) -> Vec<(String, String, String)> {
        let mut rows = Vec::new();
        for Row { key, show, .. } in ROWS.iter() {
            rows.push(((*key).to_owned(), show(&self.settings), self.origin(key).to_string()));
        }
        for (name, policy) in &self.settings.keyspaces {
            let key = format!("keyspace.{name}");
            let words = self.origins.range(format!("{key}.")..);
            let origin = words.map(|(_, origin)| origin.to_string()).next().unwrap_or_default();
            rows.push((key, policy.to_string(), origin));
        }
        for (key, value) in &self.settings.tags {
            let key = format!("tags.{key}");
            let origin = self.origin(&key).to_string();
            rows.push((key, value.clone(), origin));
        }
        if !self.settings.join_command.is_empty() {
            let command = format!("{:?}", self.settings.join_command);
            rows.push((join::KEY.to_owned(), command, self.origin(join::KEY).to_string()));
        }
        rows.extend(self.handler_rows());
        rows
    }

    /// Warns of the slips in the file, and of stray spaces in names. The spaces stay, because a
    /// cluster may have run under such a name.
    pub fn doubts(&self) -> Vec<String> {
        let names = [("name", &self.settings.name), ("cluster", &self.settings.gossip.cluster)];
        let stray = names.into_iter().filter(|(_, name)| text::trim(name) != *name);
        let doubt = |(key, name): (&str, &String)| {
            format!("{}: {key} = {name:?}: the spaces are part of the name", self.origin(key))
        };
        let others = signatures::warning(self).chain(self.settings.keyring_warning());
        stray.map(doubt).chain(self.file_doubts()).chain(others).collect()
    }

    /// Warns of programs that cannot run, and of lines that are probably not meant as they are read.
    pub fn file_doubts(&self) -> impl Iterator<Item = String> {
        let program = self.settings.join_command.first();
        let join = program.and_then(|it| program::doubt(it, join::KEY, &self.origin(join::KEY)));
        self.slips.iter().cloned().chain(join).chain(self.handler_doubts())
    }

    fn origin(&self, key: &str) -> Origin {
        match self.origins.get(key) {
            Some(origin) => origin.clone(),
            None if key.starts_with("gossip.") => Origin::Profile(self.settings.profile.clone()),
            None => Origin::Default,
        }
    }

    /// Whether no source sets a value.
    pub fn is_default(&self, key: &str) -> bool {
        self.origin(key) == Origin::Default
    }

    /// Refuses the value of a setting and names its source.
    pub fn refuse(&self, key: &str, value: &str, expected: &str) -> Failure {
        refuse(&self.origin(key), key, value, expected)
    }

    /// Lists the settings that differ in `newer`: those that can change at runtime, and those that
    /// need a restart.
    pub fn differing(&self, newer: &Loaded) -> (Vec<String>, Vec<String>) {
        let (old, new) = (&self.settings, &newer.settings);
        let (mut live, mut restart) = (Vec::new(), Vec::new());
        for row in ROWS.iter().filter(|row| (row.show)(old) != (row.show)(new)) {
            let keys = if row.effect == Effect::Reload { &mut live } else { &mut restart };
            keys.push(row.key.to_owned());
        }
        if old.tags != new.tags {
            live.push("tags".to_owned());
        }
        if old.join_command != new.join_command {
            live.push(join::KEY.to_owned());
        }
        if old.handlers != new.handlers {
            live.push("handlers".to_owned());
        }
        if old.keyspaces != new.keyspaces {
            restart.push("keyspace".to_owned());
        }
        (live, restart)
    }

    /// Takes over the settings that can change at runtime; the others stay.
    pub fn reload(&mut self, newer: Loaded) {
        let Loaded { settings, origins, slips } = newer;
        for row in ROWS.iter().filter(|row| row.effect == Effect::Reload) {
            (row.copy)(&mut self.settings, &settings);
        }

        self.settings.tags = settings.tags;
        self.settings.join_command = settings.join_command;
        self.settings.handlers = settings.handlers;
        (self.origins, self.slips) = (origins, slips);
    }
}

impl Settings {
    /// The address that other nodes use for this one; `None`: it follows the routes of the host.
    pub fn advertised(&self) -> Option<SocketAddr> {
        match self.advertise {
            Some((ip, port)) => Some(SocketAddr::new(ip, port.unwrap_or(self.bind.port()))),
            None => Some(self.bind).filter(|bind| !bind.ip().is_unspecified()),
        }
    }
}

/// Applies the values to the defaults. The profile comes first because it changes the defaults.
fn assemble(given: &[SourcedValue], failures: &mut Vec<Failure>) -> Loaded {
    let mut loaded = Loaded::defaults();
    let (profiles, rest): (Vec<_>, Vec<_>) = given.iter().partition(|it| it.key == "profile");

    failures.extend(profiles.into_iter().filter_map(|it| apply(&mut loaded, it).err()));
    loaded.settings.gossip =
        tidings_settings::profile(&loaded.settings.profile).expect("its row has checked the name");
    failures.extend(rest.into_iter().filter_map(|it| apply(&mut loaded, it).err()));
    failures.extend(check(&loaded).err());
    loaded
}

fn apply(loaded: &mut Loaded, value: &SourcedValue) -> Result<(), Failure> {
    let mut key = value.key.clone();
    if let Some(tag) = value.key.strip_prefix("tags.") {
        if tag.is_empty() {
            return Err(refuse(&value.origin, "tags", "", "a KEY that is not empty"));
        }
        loaded.settings.tags.insert(tag.to_owned(), value.text.clone());
    } else if let Some(declared) = value.key.strip_prefix("keyspace.") {
        declare(&mut loaded.settings, declared, value)?;
    } else if value.key == "tags" {
        let (tag, text) = text::pair(&value.text)
            .ok_or_else(|| refuse(&value.origin, "tags", &value.text, "KEY=VALUE with a KEY"))?;
        loaded.settings.tags.insert(tag.to_owned(), text.to_owned());
        key = format!("tags.{tag}");
    } else if let Some(row) = table::row(&value.key) {
        (row.read)(&mut loaded.settings, &value.text)
            .ok_or_else(|| refuse(&value.origin, row.key, &value.text, row.expected))?;
    }
    loaded.origins.insert(key, value.origin.clone());
    Ok(())
}

/// A member of a quorum stays itself under another host name, unless a setting renames it.
fn use_kept_name(loaded: &mut Loaded) -> Result<(), Failure> {
    let Settings { voter, store, data_dir, is_dev, .. } = &loaded.settings;
    let may_have_one = (*voter || *store) && !is_dev && loaded.is_default("name");
    let Some(data_dir) = data_dir.as_ref().filter(|_| may_have_one) else { return Ok(()) };

    let path = kept_name::path(data_dir);
    let kept = kept_name::read(data_dir).map_err(|error| {
        Failure::Failed(format!(
            "{}: {error}: give this agent its name with --name",
            path.display()
        ))
    })?;
    if let Some(name) = kept {
        loaded.settings.name = name;
        loaded.origins.insert("name".to_owned(), Origin::File { path, line: 1 });
    }
    Ok(())
}

/// Without a keyring, an agent listens only on loopback, unless `plaintext` is set.
fn restrict_to_loopback(loaded: &mut Loaded) -> Result<(), Failure> {
    let settings = &mut loaded.settings;
    if settings.keyring.is_some() || settings.plaintext {
        return Ok(());
    }
    if !loaded.origins.contains_key("bind") {
        settings.bind.set_ip(Ipv4Addr::LOCALHOST.into());
    }
    let (key, value) = match settings.join.iter().find(|seed| !join::is_local(seed)) {
        _ if !settings.bind.ip().to_canonical().is_loopback() => {
            ("bind", settings.bind.to_string())
        }
        Some(seed) => ("join", seed.clone()),
        None => return Ok(()),
    };
    Err(refuse(&loaded.origin(key), key, &value, &keys_expected("--keyring")))
}

/// The ways forward from an address that other hosts can reach, if `flag` names no keyring.
fn keys_expected(flag: &str) -> String {
    format!("a loopback address, or {flag} FILE to encrypt (`tidings keyring add FILE` makes it)")
}

/// The default opens no port in IPv6 unless the agent could not work without it.
fn bind_ipv6_if_needed(loaded: &mut Loaded) {
    let settings = &mut loaded.settings;
    if loaded.origins.contains_key("bind") || !settings.bind.ip().is_unspecified() {
        return;
    }
    let ip_of = |seed: &String| seed.parse().map(|it: SocketAddr| it.ip()).ok().or(bare_ip(seed));
    let is_ipv6 = |ip: IpAddr| ip.to_canonical().is_ipv6();
    let seeds: Vec<_> = settings.join.iter().filter_map(ip_of).collect();
    if !seeds.is_empty() && seeds.into_iter().all(is_ipv6)
        || settings.advertise.is_some_and(|(ip, _)| is_ipv6(ip))
        || os::has_only_ipv6()
    {
        settings.bind.set_ip(std::net::Ipv6Addr::UNSPECIFIED.into());
    }
}

/// Sets one property of a keyspace.
fn declare(settings: &mut Settings, declared: &str, given: &SourcedValue) -> Result<(), Failure> {
    let (name, word) = declared.rsplit_once('.').unwrap_or((declared, ""));
    let policy = settings.keyspaces.entry(name.to_owned()).or_default();
    let refused =
        |error: PolicyError| Failure::Misuse(format!("{}: {}: {error}", given.origin, given.key));
    let value = text::word(&given.text);
    match word {
        "lifetime" => {
            let lifetime = duration::parse(&value).ok_or_else(|| {
                refuse(&given.origin, &given.key, &given.text, "a duration such as 60s")
            })?;
            policy.set("lifetime_ms", &lifetime.as_millis().to_string()).map_err(refused)
        }
        "kind" | "consistency" | "mode" | "hot" => policy.set(word, &value).map_err(refused),
        _ => {
            Err(refuse(&given.origin, &given.key, word, "kind, consistency, lifetime, mode or hot"))
        }
    }
}

/// Checks the protocol settings, and settings that depend on each other.
fn check(loaded: &Loaded) -> Result<(), Failure> {
    if loaded.settings.name.is_empty() {
        return Err(Failure::Misuse(
            "name: this host has no name: expected --name NAME".to_owned(),
        ));
    }
    check_zone(loaded)?;
    loaded.settings.gossip.check().map_err(|error| {
        let key = match error.setting {
            "cluster" => "cluster".to_owned(),
            name => format!("gossip.{name}"),
        };
        refuse(&loaded.origin(&key), &key, error.value.trim_matches('"'), &error.expected)
    })
}

/// Refuses a zone that `gossip.zones` does not list: no member would gossip with this agent.
fn check_zone(loaded: &Loaded) -> Result<(), Failure> {
    let Settings { tags, gossip, .. } = &loaded.settings;
    let Some(zone) = tags.get("zone") else { return Ok(()) };
    let expected = if zone.is_empty() || zone.len() > 128 {
        "1 to 128 bytes".to_owned()
    } else if !gossip.zones.allow(zone) {
        format!("one of {} (gossip.zones)", gossip.zones)
    } else {
        return Ok(());
    };
    Err(refuse(&loaded.origin("tags.zone"), "tags.zone", zone, &expected))
}

/// Whether a text is a key of a keyring, which must not appear in errors or logs.
pub fn is_key(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// A path as it may be shown. Somebody may have given a token in place of its file.
pub fn existing_path(path: &Path) -> String {
    match path.exists() {
        true => path.display().to_string(),
        false => "(not shown, because it is not a file)".to_owned(),
    }
}

fn refuse(origin: &Origin, key: &str, value: &str, expected: &str) -> Failure {
    let value = if is_key(text::trim(value)) { "(a key)" } else { value };
    Failure::Misuse(match origin {
        Origin::Flag(flag) => format!("{flag} {value:?}: expected {expected}"),
        Origin::Environment(variable) => format!("{variable}={value:?}: expected {expected}"),
        origin => format!("{origin}: {key} = {value:?}: expected {expected}"),
    })
}

/// Reads an IP address without a port, which may be in brackets.
fn bare_ip(text: &str) -> Option<IpAddr> {
    let inner = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    inner.unwrap_or(text).parse().ok()
}

/// Reads an address to contact. The port is optional.
pub fn contact(text: &str) -> Option<String> {
    contact_at(text, GOSSIP_PORT_DEFAULT)
}

fn contact_at(text: &str, usual_port: u16) -> Option<String> {
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return (addr.port() != 0).then(|| text.to_owned());
    }
    if let Some(ip) = bare_ip(text) {
        return Some(SocketAddr::new(ip, usual_port).to_string());
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port.parse::<u16>().ok().filter(|p| *p != 0)?),
        None => (text, usual_port),
    };
    let letters = host.chars().all(|c| c.is_alphanumeric() || "-._".contains(c));
    // Digits and dots alone must form a valid IPv4 address.
    let numbers = host.chars().all(|c| c.is_ascii_digit() || c == '.');
    (!host.is_empty() && letters && (!numbers || host.parse::<IpAddr>().is_ok()))
        .then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn assemble(given: &[SourcedValue]) -> Result<Loaded, Failure> {
        or_first(|failures| super::assemble(given, failures))
    }

    fn given(key: &str, text: &str) -> SourcedValue {
        SourcedValue { key: key.to_owned(), text: text.to_owned(), origin: Origin::Flag("--x") }
    }

    #[test]
    fn a_profile_changes_defaults_but_not_explicit_settings() {
        let loaded = assemble(&[given("gossip.tick", "50ms"), given("profile", "wan")]).unwrap();
        assert_eq!(loaded.settings.gossip.tick, Duration::from_millis(50));
        assert_eq!(loaded.settings.gossip.fanout, Config::wan().fanout);
        let rows = loaded.rows();
        let origin = |key: &str| rows.iter().find(|r| r.0 == key).unwrap().2.clone();
        assert_eq!(origin("gossip.fanout"), "profile wan");
        assert_eq!(origin("gossip.tick"), "--x");
    }

    #[test]
    fn a_detector_is_selected_by_name() {
        let names = ["swim", "heartbeat", "phi", "phi-normal", "phi-akka", "phi-exponential"];
        for name in names {
            let loaded = assemble(&[given("gossip.detector", name)]).unwrap();
            assert_eq!(loaded.settings.gossip.detector.to_string(), name);
        }
        let Err(Failure::Misuse(refused)) = assemble(&[given("gossip.detector", "psi")]) else {
            panic!("there is no such detector");
        };
        assert!(refused.contains("psi") && refused.contains("phi-akka"), "{refused}");
    }

    #[test]
    fn an_unlisted_zone_is_refused() {
        let zones = given("gossip.zones", "eu,us");
        let refused =
            |zones: SourcedValue, zone: &str| match assemble(&[zones, given("tags.zone", zone)]) {
                Err(Failure::Misuse(refused)) => refused,
                other => panic!("{zone:?}: {:?}", other.is_ok()),
            };
        assert_eq!(refused(zones, "usa"), "--x \"usa\": expected one of eu,us (gossip.zones)");
        let empty = refused(given("gossip.zones", "eu,,us"), "eu");
        assert!(empty.contains("\"eu,,us\": expected names of zones"), "{empty}");
        assert!(assemble(&[given("gossip.zones", "eu,us"), given("tags.zone", "us")]).is_ok());
    }

    #[test]
    fn an_advertised_address_without_a_port_takes_that_of_bind() {
        let advertised = |text| {
            let loaded = assemble(&[given("advertise", text), given("bind", "[::]:9")]).ok()?;
            Some(loaded.settings.advertised()?.to_string())
        };
        assert_eq!(advertised("10.9.0.1").as_deref(), Some("10.9.0.1:9"));
        assert_eq!(advertised("10.9.0.1:5").as_deref(), Some("10.9.0.1:5"));
        for text in ["fd00::1", "[fd00::1]"] {
            assert_eq!(advertised(text).as_deref(), Some("[fd00::1]:9"));
        }
        for bad in ["0.0.0.0", "::", "224.0.0.1", "10.9.0.1:0", "10.9.0.1:", "eth0:0", "a host"] {
            assert_eq!(advertised(bad), None, "{bad}");
        }
    }

    #[test]
    fn contacts_take_the_default_port() {
        assert_eq!(contact("10.0.0.1").as_deref(), Some("10.0.0.1:7946"));
        assert_eq!(contact("seed").as_deref(), Some("seed:7946"));
        assert_eq!(contact("seed:1").as_deref(), Some("seed:1"));
        assert_eq!(contact("::1").as_deref(), Some("[::1]:7946"));
        assert_eq!(contact("[::1]").as_deref(), Some("[::1]:7946"));
        assert_eq!(contact("1.2.3.4:0"), None);
        for bad in [
            "",
            ":1",
            "seed:",
            "seed:x",
            "300.0.0.1:1",
            "a b:1",
            "seed:0",
            "1.2.3:5",
            "[::1",
            "::1]",
        ] {
            assert_eq!(contact(bad), None, "{bad:?}");
        }
    }
}
