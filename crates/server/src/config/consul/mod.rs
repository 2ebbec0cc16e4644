//! Translates the configuration of a Consul agent into a settings file.
//!
//! Only values that become settings are ever shown, so secrets stay out of the result.

mod access;
mod cloud;
mod rules;
mod sites;
mod switches;
mod templates;
mod watches;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::Serialize;
use serde_json::Value;

use self::rules::{BLOCKS, Kind, Rule};
use super::interfaces::Selector;
use super::kinds::Form;
use super::table;
use super::{GOSSIP_PORT_DEFAULT, Settings, bare_ip, contact, join, slips};
use crate::text;

/// What one setting of one file becomes.
#[derive(Serialize)]
pub struct Verdict {
    pub file: String,
    pub setting: String,
    pub outcome: Outcome,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Becomes,
    NotNeeded,
    NotSupported,
    Invalid,
}

/// Whether a Consul agent has a setting or a block of settings with this name.
pub(crate) fn is_setting(name: &str) -> bool {
    let name = name.to_lowercase();
    rules::find(&name).is_some() || BLOCKS.contains(&name.as_str())
}

/// Whether a document has settings of a Consul agent besides services and checks.
pub fn has_settings(document: &Value) -> bool {
    let is_setting = |(key, _): &(String, &Value)| {
        !matches!(rules::find(key), None | Some(Rule::Special(Kind::Services)))
    };
    flattened("", document).iter().any(is_setting)
}

/// Returns a verdict for each setting, and the resulting settings file. As in Consul, a later file
/// replaces values and extends lists.
pub fn translate(documents: &[(PathBuf, Value)]) -> (Vec<Verdict>, String) {
    let given: Vec<(&Path, String, &Value)> = documents
        .iter()
        .flat_map(|(file, it)| flattened("", it).into_iter().map(move |(k, v)| (&**file, k, v)))
        .collect();
    let valued = given.iter().filter(|(.., value)| has_value(value));
    let last = valued.map(|(_, key, value)| (key.clone(), *value)).collect();
    let mut result = Translation { last, settings: toml::Table::new(), handlers: String::new() };
    // Without a keyring, an agent reaches no other host.
    result.settings.insert("keyring".to_owned(), KEYRING.into());
    let verdicts = given.iter().map(|(file, key, value)| {
        let (outcome, text) = result.judge(key, value).unwrap_or_else(|refused| refused);
        Verdict { file: file.display().to_string(), setting: key.clone(), outcome, text }
    });
    (verdicts.collect(), result.file())
}

struct Translation<'a> {
    /// The value that counts for each setting of Consul.
    last: BTreeMap<String, &'a Value>,
    settings: toml::Table,
    /// The `[[handlers]]` tables.
    handlers: String,
}

type Judged = (Outcome, String);

impl Translation<'_> {
    fn file(mut self) -> String {
        let tags = self.settings.remove("tags");
        let mut file = self.settings.to_string();
        if let Some(toml::Value::Table(tags)) = tags {
            file += "\n[tags]\n";
            for (name, value) in tags {
                let line = toml::Table::from_iter([(name.clone(), value)]).to_string();
                // The quotes say that this is no misplaced setting.
                file += &match line.strip_prefix(&name).zip(slips::place_of(&name)) {
                    Some((rest, _)) => format!("\"{name}\"{rest}"),
                    None => line,
                };
            }
        }
        file + &self.handlers
    }

    fn judge(&mut self, key: &str, value: &Value) -> Result<Judged, Judged> {
        let adds = key == "watches" || value.is_array() || value.is_object();
        let rule = rules::find(key).ok_or_else(|| unknown(key))?;
        let becomes = match rule {
            _ if !has_value(value) => return Err(needless("it has no value")),
            _ if !adds && self.last[key] != value => return Err(needless("it is set again later")),
            Rule::Needless(why) => return Err(needless(why)),
            Rule::Unsupported(_) if is_off(value) => return Err(needless("it is off")),
            Rule::Unsupported(instead) => {
                let idle = switches::why_idle(key, |switch| self.is_on(switch));
                return Err(idle.map_or_else(|| unsupported(instead), needless));
            }
            Rule::Becomes(ours @ "dns_recursors") => self.extend(ours, texts(value)?)?,
            Rule::Becomes(ours) => self.set(ours, &single(value)?)?,
            Rule::Special(kind) => self.special(kind, key, value)?,
        };
        Ok((Outcome::Becomes, becomes))
    }

    fn special(&mut self, kind: Kind, key: &str, value: &Value) -> Result<String, Judged> {
        Ok(match kind {
            Kind::Acl | Kind::Scripts | Kind::Encrypt | Kind::Watch if is_off(value) => {
                return Err(needless("it is off"));
            }
            Kind::Acl => self.acl()?,
            Kind::Advertise => self.gossip_address("advertise", value)?,
            Kind::Bind => {
                self.gossip_address("bind", self.last.get("serf_lan").copied().unwrap_or(value))?
            }
            Kind::Client => {
                let (http, dns) = (self.http(), self.dns());
                format!("{}; {}", http?, dns?)
            }
            Kind::DataDir => self.set("data_dir", DATA_DIR)? + ", as the formats differ",
            Kind::Datacenter => self.set("datacenter", &text::word(&single(value)?))?,
            Kind::DefaultPolicy => self.default_policy()?,
            Kind::Dns => self.dns()?,
            Kind::Encrypt => self.set("keyring", KEYRING)? + ", with a new key",
            Kind::Http => self.http()?,
            Kind::Https => self.https()?,
            Kind::Join => self.join(value)?,
            Kind::LogLevel => match text::word(&single(value)?).as_str() {
                "err" => self.set("log_level", "error")?,
                "warning" => self.set("log_level", "warn")?,
                level => self.set("log_level", level)?,
            },
            Kind::Meta => {
                let tags = pairs(value)?.into_iter().map(|(key, text)| (key, text.into()));
                let tags: toml::Table = tags.collect();
                let shown = format!("tags = {}", toml::Value::from(tags.clone()));
                self.section("tags").extend(tags);
                shown
            }
            Kind::NegativeTtl => self.set("dns_negative_ttl", &format!("{}s", single(value)?))?,
            Kind::Scripts => self.set("scripts", &single(value)?)? + ", for checks in files only",
            Kind::ServiceTtl => {
                let rules = pairs(value)?.into_iter().map(|(name, ttl)| format!("{name}={ttl}"));
                self.extend("dns_service_ttl", rules.collect())?
            }
            Kind::Services => self.set("services", SERVICES)? + "; copy the definitions there",
            Kind::Terminate if is_off(value) => {
                let stays = self.set("leave_on_terminate", "false")?;
                let wait = self.set("gossip.refused_wait", "5s")?;
                format!("{stays} with {wait}, so that a restart is not taken for a crash")
            }
            Kind::Terminate => self.set("leave_on_terminate", &single(value)?)?,
            Kind::TlsFile => self.tls_file(key, value)?,
            Kind::TlsVersion => self.tls_version(value)?,
            Kind::Token(word) => self.token(word)?,
            Kind::VerifyClients => self.verify_clients(value)?,
            Kind::Wan => self.wan(key, value)?,
            Kind::Watch => {
                let datacenter = self.last.get("datacenter").and_then(|it| it.as_str());
                let (table, read) =
                    watches::handler(value, &text::word(datacenter.unwrap_or("dc1")))?;
                self.handlers += &table;
                format!("a handler that follows {read}")
            }
        })
    }

    fn gossip_address(&mut self, key: &str, value: &Value) -> Result<String, Judged> {
        let Some(template) = value.as_str().filter(|text| text.contains("{{")) else {
            return self
                .set(key, &SocketAddr::new(one_ip(value)?, GOSSIP_PORT_DEFAULT).to_string());
        };
        let instead = "this template has no counterpart; name an interface such as eth0, or a \
                       network such as 10.0.0.0/8";
        let among = templates::selected(template).ok_or_else(|| unsupported(instead))?;
        self.set(key, &Selector { among, port: Some(GOSSIP_PORT_DEFAULT) }.to_string())
    }

    fn http(&mut self) -> Result<String, Judged> {
        let Some(port) = self.port("ports.http", 8500)? else {
            let instead = "the agent needs HTTP or HTTPS; protect it with `http_tokens`";
            self.https_port().map_err(|_| unsupported(instead))?;
            return self.set("http", "off");
        };
        let addr = SocketAddr::new(self.address(&["addresses.http", "client_addr"])?, port);
        self.web_port("http", addr)
    }

    fn web_port(&mut self, key: &str, addr: SocketAddr) -> Result<String, Judged> {
        let http = self.set(key, &addr.to_string())?;
        if addr.ip().is_loopback() || self.denies_by_default() {
            return Ok(http);
        }
        Ok(format!("{http} with {}, as other hosts can reach it", self.set("http_tokens", TOKENS)?))
    }

    fn dns(&mut self) -> Result<String, Judged> {
        let Some(port) = self.port("ports.dns", 8600)? else { return self.set("dns", "off") };
        let addr = SocketAddr::new(self.address(&["addresses.dns", "client_addr"])?, port);
        let dns = self.set("dns", &addr.to_string())?;
        if addr.ip().is_loopback() {
            return Ok(dns);
        }
        let clients = self.extend("dns_clients", PRIVATE_NETWORKS.map(str::to_owned).to_vec())?;
        Ok(format!("{dns} with {clients}, the networks that may ask"))
    }

    fn join(&mut self, value: &Value) -> Result<String, Judged> {
        let (mut hosts, mut queries) = (Vec::new(), Vec::new());
        for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
            let item = item.as_str().map(text::trim).ok_or_else(|| invalid("addresses"))?;
            if item.contains(['=', '{']) {
                queries.push(item);
                continue;
            }
            let addr = contact(item).ok_or_else(|| invalid("addresses as HOST or HOST:PORT"))?;
            let (host, _consul_port) = addr.rsplit_once(':').unwrap_or_default();
            hosts.push(format!("{host}:{GOSSIP_PORT_DEFAULT}"));
        }
        let mut lines = Vec::new();
        if !hosts.is_empty() || queries.is_empty() {
            lines.push(self.extend("join", hosts)?);
        }
        for query in queries {
            lines.push(self.cloud(query)?);
        }
        Ok(lines.join(" and "))
    }

    fn cloud(&mut self, query: &str) -> Result<String, Judged> {
        let instead = "templates and all but one query of a cloud are left out; name a script \
                       that prints their addresses in `join_command`";
        let (command, is_whole) = cloud::command(query).ok_or_else(|| unsupported(instead))?;
        let command = toml::Value::from(command);
        if *self.settings.entry(join::KEY).or_insert(command.clone()) != command {
            return Err(unsupported(instead));
        }
        if !is_whole {
            return Err(unsupported(
                "`join_command` lacks the keys that may hold secrets; give the host a role, or \
                 pass them to `discover` in a script",
            ));
        }
        Ok(format!("join_command = {command}, which needs the program of hashicorp/go-discover"))
    }

    fn is_on(&self, key: &str) -> bool {
        self.last.get(key).is_some_and(|value| !is_off(value))
    }

    /// The address in the first of these settings that is given.
    fn address(&self, keys: &[&str]) -> Result<IpAddr, Judged> {
        let value = keys.iter().find_map(|key| self.last.get(*key).copied());
        value.map_or(Ok(Ipv4Addr::LOCALHOST.into()), one_ip)
    }

    /// Returns `None` if the port is turned off.
    fn port(&self, key: &str, default: u16) -> Result<Option<u16>, Judged> {
        let Some(value) = self.last.get(key) else { return Ok(Some(default)) };
        match text::trim(&single(value)?).parse::<i64>() {
            Ok(..=0) => Ok(None),
            Ok(port @ ..=65535) => Ok(Some(port as u16)),
            _ => Err(invalid("a port, or -1")),
        }
    }

    /// Sets one of our settings, and returns its line.
    fn set(&mut self, key: &str, text: &str) -> Result<String, Judged> {
        let value = checked(key, text)?;
        let line = format!("{key} = {value}");
        match key.split_once('.') {
            Some((section, key)) => self.section(section).insert(key.to_owned(), value),
            None => self.settings.insert(key.to_owned(), value),
        };
        Ok(line)
    }

    /// Adds to one of our lists, and returns the line of these items.
    fn extend(&mut self, key: &str, items: Vec<String>) -> Result<String, Judged> {
        let known = self.settings.get(key).and_then(toml::Value::as_array).into_iter().flatten();
        let mut all: Vec<&str> = known.filter_map(toml::Value::as_str).collect();
        let mut seen: BTreeSet<&str> = all.iter().copied().collect();
        all.extend(items.iter().map(String::as_str).filter(|item| seen.insert(item)));
        checked(key, &all.join(","))?;
        if !all.is_empty() {
            let all = toml::Value::from(all);
            self.settings.insert(key.to_owned(), all);
        }
        Ok(format!("{key} = {}", toml::Value::from(items)))
    }

    fn section(&mut self, name: &str) -> &mut toml::Table {
        let section = self.settings.entry(name).or_insert_with(|| toml::Table::new().into());
        section.as_table_mut().expect("no setting has the name of a section")
    }
}

/// Reads a value as the agent would, and returns it as a settings file has it.
fn checked(key: &str, text: &str) -> Result<toml::Value, Judged> {
    let row = table::row(key).expect("rules name our settings");
    let mut read = Settings::default();
    (row.read)(&mut read, text).ok_or_else(|| invalid(row.expected))?;
    read.gossip.check().map_err(|error| invalid(&error.expected))?;
    Ok(match (row.path)(&read) {
        // The agent hides some paths until their files exist.
        Some(path) => path.display().to_string().into(),
        None if row.form == Form::Switch => ((row.show)(&read) == "true").into(),
        None => (row.show)(&read).into(),
    })
}

/// The settings of a document with their paths, such as `ports.dns`.
fn flattened<'a>(prefix: &str, document: &'a Value) -> Vec<(String, &'a Value)> {
    let mut found = Vec::new();
    for (key, value) in objects(document).flatten() {
        let path = format!("{prefix}{}", text::word(key));
        match BLOCKS.contains(&path.as_str()) && objects(value).next().is_some() {
            true => found.extend(flattened(&format!("{path}."), value)),
            // Each watch gets its own verdict.
            false if path == "watches" && value.as_array().is_some_and(|it| !it.is_empty()) => {
                found.extend(value.as_array().into_iter().flatten().map(|it| (path.clone(), it)));
            }
            false => found.push((path, value)),
        }
    }
    found
}

/// One block, or each of a repeated one.
fn objects(value: &Value) -> impl Iterator<Item = &serde_json::Map<String, Value>> {
    let items = value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice);
    items.iter().filter_map(Value::as_object)
}

fn pairs(value: &Value) -> Result<Vec<(String, String)>, Judged> {
    objects(value).next().ok_or_else(|| invalid("a block of names and values"))?;
    let pair = |(name, value): (&String, &Value)| match name.is_empty() {
        true => Err(invalid("names that are not empty")),
        false => Ok((name.clone(), single(value)?)),
    };
    objects(value).flatten().map(pair).collect()
}

fn texts(value: &Value) -> Result<Vec<String>, Judged> {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice).iter().map(single).collect()
}

fn single(value: &Value) -> Result<String, Judged> {
    match value {
        Value::String(text) if text.contains("{{") => Err(unsupported(
            "only the addresses for gossip can be templates; write the value itself",
        )),
        Value::String(text) => Ok(text.clone()),
        Value::Number(_) | Value::Bool(_) => Ok(value.to_string()),
        _ => Err(invalid("a single value")),
    }
}

fn one_ip(value: &Value) -> Result<IpAddr, Judged> {
    let text = single(value)?;
    if text.contains("unix://") || text.split_whitespace().count() > 1 {
        return Err(unsupported("the agent listens on one IP address; choose one, or 0.0.0.0"));
    }
    bare_ip(text::trim(&text)).ok_or_else(|| invalid("an IP address"))
}

fn has_value(value: &Value) -> bool {
    !value.is_null() && value != ""
}

/// Whether a value turns its function off: false, -1, nothing, or a block that is not enabled.
fn is_off(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(on) => !on,
        Value::Number(number) => number.as_i64().is_some_and(|number| number < 0),
        Value::String(text) => ["", "false"].contains(&text::word(text).as_str()),
        Value::Array(items) => items.iter().all(is_off),
        Value::Object(block) => block.get("enabled").map_or(block.is_empty(), is_off),
    }
}

fn needless(why: &str) -> Judged {
    (Outcome::NotNeeded, why.to_owned())
}

fn unsupported(instead: &str) -> Judged {
    (Outcome::NotSupported, instead.to_owned())
}

fn invalid(expected: &str) -> Judged {
    (Outcome::Invalid, format!("expected {expected}"))
}

fn unknown(key: &str) -> Judged {
    match rules::meant(key) {
        Some(block) if block == key => invalid("a block of settings"),
        Some(meant) => unsupported(&format!("it is unknown; did you mean {meant}?")),
        None => unsupported("it is unknown; check its spelling, or leave it out"),
    }
}

/// The places that the installation uses.
pub const KEYRING: &str = "/etc/tidings/keyring";
const TOKENS: &str = "/etc/tidings/tokens";
const SERVICES: &str = "/etc/tidings/services";
const DATA_DIR: &str = "/var/lib/tidings";

const PRIVATE_NETWORKS: [&str; 4] = ["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7"];
