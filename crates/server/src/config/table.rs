//! Describes each setting: its name, its flag, the values that it accepts, and how it is shown.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use ipnet::IpNet;
use tidings_proto::Config;
use tidings_proto::config::{SETTINGS as SETTINGS_OF_CORE, TakesEffect};
use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_settings::{SETTINGS, duration, profile};

use super::interfaces::Selector;
use super::redis::{MODE_EXPECTED, read_mode, show_mode};
use super::store::{WEIGHT_EXPECTED, read_store, read_weight};
use super::strong::{PREFIX_EXPECTED, read_strong, read_voter};
use super::{Settings, bare_ip, contact, data_dir, existing_path, is_key};
use crate::log::LogFormat;
use crate::text;

/// How to read and show one setting, whatever its source.
pub(super) struct Setting {
    /// The key in the file, with its section.
    pub(super) key: &'static str,
    pub(super) flag: Option<&'static str>,
    pub(super) expected: &'static str,
    read: Read,
    show: Show,
}

/// Whether a value belongs to the agent or to the protocol.
enum Read {
    Own(fn(&mut Settings, &str) -> Option<()>),
    Gossip(fn(&mut Config, &str) -> Option<()>),
}

enum Show {
    Own(fn(&Settings) -> String),
    Gossip(fn(&Config) -> String),
}

impl Setting {
    pub(super) fn read(&self, settings: &mut Settings, text: &str) -> Option<()> {
        text::as_typed(text, |text| match self.read {
            Read::Own(read) => read(settings, text),
            Read::Gossip(read) => read(&mut settings.gossip, text),
        })
    }

    pub(super) fn show(&self, settings: &Settings) -> String {
        match self.show {
            Show::Own(show) => show(settings),
            Show::Gossip(show) => show(&settings.gossip),
        }
    }
}

/// Whether a setting can change at runtime.
pub(super) fn is_live(key: &str) -> bool {
    let name = key.strip_prefix("gossip.").unwrap_or(key);
    let of_core =
        |name| SETTINGS_OF_CORE.iter().any(|&(n, takes)| n == name && takes == TakesEffect::Live);
    ["http_hosts", "http_tokens", "join", "log_level", "profile", "scripts", "services"]
        .contains(&key)
        || ["gossip_allow", "join_command_timeout", "leave_on_terminate"].contains(&key)
        || key.starts_with("tls_")
        || key.starts_with("mirror_consul")
        || ["issuer_groups", "redis_users"].contains(&key)
        || of_core(name)
}

/// All settings, except `Config::durable`, which depends on the data directory.
pub(super) fn settings() -> Vec<Setting> {
    let mut table = names_and_addresses();
    table.extend(super::access::tls_rows());
    table.extend(super::access::rows());
    table.extend(own_settings());
    table.extend(super::mirror::rows());
    table.push(super::join::timeout_row());
    table.extend(super::leaving::rows());
    table.extend(super::signatures::rows());
    table.extend(super::sites::rows());
    table.extend(
        super::dns::ROWS
            .map(|(key, expected, read, show)| setting(key, None, expected, read, show)),
    );
    table.extend(SETTINGS.iter().map(|gossip| Setting {
        key: gossip.key,
        flag: None,
        expected: gossip.expected,
        read: Read::Gossip(gossip.read),
        show: Show::Gossip(gossip.show),
    }));
    table
}

pub(super) fn setting(
    key: &'static str,
    flag: Option<&'static str>,
    expected: &'static str,
    read: fn(&mut Settings, &str) -> Option<()>,
    show: fn(&Settings) -> String,
) -> Setting {
    Setting { key, flag, expected, read: Read::Own(read), show: Show::Own(show) }
}

fn names_and_addresses() -> Vec<Setting> {
    vec![
        setting("name", Some("--name"), NAME_EXPECTED, read_name, |s| s.name.clone()),
        setting("bind", Some("--bind"), BIND_EXPECTED, read_bind, |s| {
            s.bind_by.as_ref().map_or_else(|| s.bind.to_string(), Selector::to_string)
        }),
        setting(
            "advertise",
            Some("--advertise"),
            ADVERTISE_EXPECTED,
            read_advertise,
            show_advertise,
        ),
        setting("http", Some("--http"), HTTP_EXPECTED, read_http, |s| show_port(s.http)),
        setting(
            "http_tokens",
            Some("--http-tokens"),
            "the path of a file",
            read_http_tokens,
            |s| s.http_tokens.as_deref().map_or_else(String::new, existing_path),
        ),
        setting("http_hosts", None, HOSTS_EXPECTED, read_http_hosts, |s| s.http_hosts.join(",")),
        setting(
            "last_known_instances",
            None,
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|is_on| s.last_known_instances = is_on),
            |s| s.last_known_instances.to_string(),
        ),
        setting(
            "last_known_limit",
            None,
            "a duration, such as 10m",
            |s, text| duration::parse(text).map(|limit| s.last_known_limit = limit),
            |s| duration::show(s.last_known_limit),
        ),
        setting(
            "hashed_indexes",
            None,
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|is_on| s.hashed_indexes = is_on),
            |s| s.hashed_indexes.to_string(),
        ),
        setting("dns", Some("--dns"), DNS_EXPECTED, read_dns, |s| show_port(s.dns)),
        setting("dns_clients", None, DNS_CLIENTS_EXPECTED, read_dns_clients, |s| {
            s.dns_clients.iter().map(IpNet::to_string).collect::<Vec<_>>().join(",")
        }),
        setting("redis", Some("--redis"), REDIS_EXPECTED, read_redis, |s| show_port(s.redis)),
        setting("redis_mode", Some("--redis-mode"), MODE_EXPECTED, read_mode, show_mode),
        setting("datacenter", Some("--datacenter"), DATACENTER_EXPECTED, read_datacenter, |s| {
            s.datacenter.clone()
        }),
    ]
}

fn own_settings() -> Vec<Setting> {
    vec![
        setting("join", Some("--join"), JOIN_EXPECTED, read_join, |s| s.join.join(",")),
        setting(
            "seed_majority",
            Some("--seed-majority"),
            BOOLEAN_EXPECTED,
            read_seed_majority,
            |s| s.gossip.seed_majority.to_string(),
        ),
        setting("profile", Some("--profile"), "local, lan or wan", read_profile, |s| {
            s.profile.clone()
        }),
        setting("data_dir", Some("--data-dir"), data_dir::EXPECTED, data_dir::read, data_dir::show),
        setting("unique_data_dir", None, BOOLEAN_EXPECTED, read_unique_data_dir, |s| {
            s.gossip.unique_data_dir.to_string()
        }),
        setting("voter", Some("--voter"), BOOLEAN_EXPECTED, read_voter, |s| s.voter.to_string()),
        setting("strong", Some("--strong"), PREFIX_EXPECTED, read_strong, |s| s.strong.join(",")),
        setting("store", Some("--store"), BOOLEAN_EXPECTED, read_store, |s| s.store.to_string()),
        setting("store_weight", None, WEIGHT_EXPECTED, read_weight, |s| s.store_weight.to_string()),
        setting(
            "store_assume_restored",
            Some("--store-assume-restored"),
            BOOLEAN_EXPECTED,
            |s, text| text.parse().ok().map(|is_on| s.store_assume_restored = is_on),
            |s| s.store_assume_restored.to_string(),
        ),
        setting("cluster", Some("--cluster"), "1 to 128 bytes", read_cluster, |s| {
            s.gossip.cluster.clone()
        }),
        setting("log_level", Some("--log-level"), LEVEL_EXPECTED, read_log_level, |s| {
            s.log_level.to_string()
        }),
        setting("log_json", Some("--log-json"), BOOLEAN_EXPECTED, read_log_json, |settings| {
            (settings.log_format == LogFormat::Json).to_string()
        }),
        setting("keyring", Some("--keyring"), KEYRING_EXPECTED, read_keyring, |s| {
            s.keyring.as_ref().map_or_else(String::new, |file| file.display().to_string())
        }),
        setting("plaintext", Some("--plaintext"), BOOLEAN_EXPECTED, read_plaintext, |s| {
            s.plaintext.to_string()
        }),
        setting("gossip_allow", Some("--gossip-allow"), ALLOW_EXPECTED, read_gossip_allow, |s| {
            s.gossip_allow.iter().map(IpNet::to_string).collect::<Vec<_>>().join(",")
        }),
        setting(
            "services",
            Some("--services"),
            "the path of a file or directory",
            read_services,
            |s| s.services.as_ref().map_or_else(String::new, |path| path.display().to_string()),
        ),
        setting("scripts", None, BOOLEAN_EXPECTED, read_scripts, |s| s.scripts.to_string()),
    ]
}

const NAME_EXPECTED: &str = "1 to 128 bytes without control characters";
const HTTP_EXPECTED: &str = "IP:PORT such as 127.0.0.1:8500, or off";
const BIND_EXPECTED: &str =
    "IP:PORT such as 127.0.0.1:7946, an interface such as eth0, or a network such as 10.0.0.0/8";
const ADVERTISE_EXPECTED: &str =
    "IP:PORT that others can reach, such as 10.0.0.7:7946, or an IP, an interface or a network";
const HOSTS_EXPECTED: &str = "names of hosts without ports, such as tidings.example";
const DNS_EXPECTED: &str = "IP:PORT such as 127.0.0.1:8600, or off";
const DNS_CLIENTS_EXPECTED: &str = "networks such as 10.0.0.0/8";
pub(super) const ALLOW_EXPECTED: &str = "networks such as 10.0.0.0/8, or IP addresses";
pub(super) const REDIS_EXPECTED: &str = "IP:PORT such as 127.0.0.1:6379, or off";
const DATACENTER_EXPECTED: &str = "1 to 64 letters, digits, dashes and underscores";
const JOIN_EXPECTED: &str = "HOST:PORT such as 10.0.0.7:7946";
const LEVEL_EXPECTED: &str = "off, error, warn, info, debug or trace";
pub(super) const KEYRING_EXPECTED: &str =
    "the path of a file that `tidings keyring add FILE` makes";
pub(super) const BOOLEAN_EXPECTED: &str = "true or false";

fn read_name(settings: &mut Settings, text: &str) -> Option<()> {
    let fits = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control);
    settings.name = fits.then(|| text.to_owned())?;
    Some(())
}

fn read_bind(settings: &mut Settings, text: &str) -> Option<()> {
    (settings.bind, settings.bind_by) = match listens(text, super::GOSSIP_PORT_DEFAULT) {
        Some(addr) => (addr, None),
        None => {
            let selector = Selector::parse(text)?;
            let port = selector.port.unwrap_or(super::GOSSIP_PORT_DEFAULT);
            (SocketAddr::from(([127, 0, 0, 1], port)), Some(selector))
        }
    };
    Some(())
}

fn read_http(settings: &mut Settings, text: &str) -> Option<()> {
    settings.http = listens_or_off(text, 8500)?;
    Some(())
}

fn read_http_tokens(settings: &mut Settings, text: &str) -> Option<()> {
    settings.http_tokens = Some(secret_file(text)?);
    Some(())
}

fn read_http_hosts(settings: &mut Settings, text: &str) -> Option<()> {
    let names = text.split(',').map(str::trim).filter(|name| !name.is_empty());
    let is_name =
        |name: &str| name.bytes().all(|b| b.is_ascii_alphanumeric() || b"-._".contains(&b));
    settings.http_hosts = names.map(|n| is_name(n).then(|| n.to_owned())).collect::<Option<_>>()?;
    Some(())
}

fn read_redis(settings: &mut Settings, text: &str) -> Option<()> {
    let addr = listens(text, 6379);
    settings.redis = if text == "off" { None } else { Some(addr?) };
    Some(())
}

fn read_dns(settings: &mut Settings, text: &str) -> Option<()> {
    settings.dns = listens_or_off(text, super::DNS_PORT_DEFAULT)?;
    Some(())
}

fn read_dns_clients(settings: &mut Settings, text: &str) -> Option<()> {
    let networks = text.split(',').map(str::trim).filter(|network| !network.is_empty());
    settings.dns_clients = networks.map(|network| network.parse().ok()).collect::<Option<_>>()?;
    Some(())
}

fn read_gossip_allow(settings: &mut Settings, text: &str) -> Option<()> {
    settings.gossip_allow = networks(text)?;
    Some(())
}

/// A list of networks and single addresses.
pub(super) fn networks(text: &str) -> Option<Vec<IpNet>> {
    let networks = text.split(',').map(text::trim).filter(|network| !network.is_empty());
    let read = |text: &str| text.parse().ok().or_else(|| bare_ip(text).map(IpNet::from));
    networks.map(read).collect()
}

fn read_datacenter(settings: &mut Settings, text: &str) -> Option<()> {
    settings.datacenter = Some(text).filter(|text| is_datacenter(text))?.to_owned();
    Some(())
}

pub fn is_datacenter(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=64).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// An address that one host can listen on. It gets `port` if it has none.
fn listens(text: &str, port: u16) -> Option<SocketAddr> {
    let addr = text.parse().ok().or_else(|| Some(SocketAddr::new(bare_ip(text)?, port)))?;
    let group = match addr.ip() {
        IpAddr::V4(ip) => ip.is_multicast() || ip.is_broadcast(),
        IpAddr::V6(ip) => ip.is_multicast(),
    };
    (!group).then_some(addr)
}

pub(super) fn listens_or_off(text: &str, port: u16) -> Option<Option<SocketAddr>> {
    if text == "off" { Some(None) } else { listens(text, port).map(Some) }
}

pub(super) fn show_port(addr: Option<SocketAddr>) -> String {
    addr.map_or_else(|| "off".to_owned(), |addr| addr.to_string())
}

fn read_advertise(settings: &mut Settings, text: &str) -> Option<()> {
    let is_auto = text.eq_ignore_ascii_case("auto");
    settings.advertise_by = Selector::parse(text).filter(|it| !is_auto && it.port != Some(0));
    if is_auto || settings.advertise_by.is_some() {
        settings.advertise = None;
        return Some(());
    }
    let (ip, port) = match text.parse::<SocketAddr>() {
        Ok(addr) => (addr.ip(), Some(addr.port())),
        Err(_) => (bare_ip(text)?, None),
    };
    let reachable = !ip.is_unspecified() && !ip.is_multicast() && port != Some(0);
    settings.advertise = Some(reachable.then_some((ip, port))?);
    Some(())
}

fn show_advertise(settings: &Settings) -> String {
    match (&settings.advertise_by, settings.advertised()) {
        (Some(selector), _) => selector.to_string(),
        (None, Some(addr)) => addr.to_string(),
        (None, None) => "auto".to_owned(),
    }
}

fn read_seed_majority(settings: &mut Settings, text: &str) -> Option<()> {
    settings.gossip.seed_majority = text.parse().ok()?;
    Some(())
}

fn read_unique_data_dir(settings: &mut Settings, text: &str) -> Option<()> {
    settings.gossip.unique_data_dir = text.parse().ok()?;
    Some(())
}

fn read_join(settings: &mut Settings, text: &str) -> Option<()> {
    let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
    settings.join = items.map(contact).collect::<Option<Vec<String>>>()?;
    Some(())
}

fn read_profile(settings: &mut Settings, text: &str) -> Option<()> {
    let cluster = settings.gossip.cluster.clone();
    settings.gossip = Config { cluster, ..profile(text)? };
    settings.profile = text.to_owned();
    Some(())
}

fn read_keyring(settings: &mut Settings, text: &str) -> Option<()> {
    settings.keyring = Some(secret_file(text)?);
    Some(())
}

fn read_plaintext(settings: &mut Settings, text: &str) -> Option<()> {
    settings.plaintext = text.parse().ok()?;
    Some(())
}

fn read_services(settings: &mut Settings, text: &str) -> Option<()> {
    settings.services = Some((!text.is_empty()).then(|| text::path(text))?);
    Some(())
}

fn read_scripts(settings: &mut Settings, text: &str) -> Option<()> {
    settings.scripts = text.parse().ok()?;
    Some(())
}

fn read_cluster(settings: &mut Settings, text: &str) -> Option<()> {
    settings.gossip.cluster = text.to_owned();
    Some(())
}

fn read_log_json(settings: &mut Settings, text: &str) -> Option<()> {
    settings.log_format = if text.parse().ok()? { LogFormat::Json } else { LogFormat::Text };
    Some(())
}

fn read_log_level(settings: &mut Settings, text: &str) -> Option<()> {
    let names = ["off", "error", "warn", "info", "debug", "trace"];
    settings.log_level = names.contains(&text).then(|| text.parse().ok())??;
    Some(())
}

/// A path to a file with secrets. A secret in its place is refused, as users of other programs may
/// expect it here.
pub(super) fn secret_file(text: &str) -> Option<PathBuf> {
    (!text.is_empty() && !is_key(text::trim(text))).then(|| text::path(text))
}
