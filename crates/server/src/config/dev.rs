//! The settings of `tidings agent --dev`: a cluster of one member that keeps nothing.

use super::flags::Agent;
use super::{Loaded, Origin, SourcedValue, bare_ip};
use crate::failure::Failure;

const DEV: Origin = Origin::Flag("--dev");
const CLIENT: Origin = Origin::Flag("--client");

/// Variables and other flags replace these.
pub(super) fn values(flags: &Agent) -> Vec<SourcedValue> {
    if !flags.dev {
        return Vec::new();
    }

    let data_dir = flags.temporary_dir.clone().unwrap_or_else(std::env::temp_dir);
    let data_dir = data_dir.to_string_lossy();
    let mut values = vec![
        ("data_dir", &*data_dir, DEV),
        ("voter", "true", DEV),
        ("strong", "locks/,service/", DEV),
        ("store", "true", DEV),
        ("redis", "127.0.0.1", DEV),
        ("dns_clients", "0.0.0.0/0,::/0", DEV),
    ];
    if let Some(address) = &flags.client {
        values.extend(["http", "dns", "redis"].map(|port| (port, address.as_str(), CLIENT)));
    }

    let sourced = |(key, text, origin): (&str, &str, Origin)| SourcedValue {
        key: key.to_owned(),
        text: text.to_owned(),
        origin,
    };
    values.into_iter().map(sourced).collect()
}

/// Refuses what would make a real member of an agent that lets anybody in and deletes its data.
pub(super) fn check(flags: &Agent, loaded: &Loaded) -> Result<(), Failure> {
    let Some(key) = flags.dev.then(|| conflict(flags, loaded)).flatten() else { return Ok(()) };
    Err(Failure::Misuse(format!(
        "--dev runs alone and keeps nothing: expected no {key}; for a cluster, leave out --dev"
    )))
}

pub(super) fn warning(loaded: &Loaded) -> Option<String> {
    let settings = &loaded.settings;
    let is_open = settings.is_dev && settings.http_tokens.is_none();
    let mut addresses = [settings.http, settings.https, settings.redis].into_iter().flatten();
    let open = addresses.find(|addr| is_open && !addr.ip().to_canonical().is_loopback())?;
    Some(format!("--dev: anyone who can reach {} can read and change everything", open.ip()))
}

/// Reads the value of `--client`.
pub(super) fn client_address(typed: &str) -> Result<String, &'static str> {
    let address = bare_ip(crate::text::trim(typed));
    address.map(|ip| ip.to_string()).ok_or("expected an IP address without a port, such as 0.0.0.0")
}

fn conflict(flags: &Agent, loaded: &Loaded) -> Option<String> {
    let settings = &loaded.settings;
    let key = if flags.config.is_some() {
        return Some("settings file (--config or TIDINGS_CONFIG)".to_owned());
    } else if loaded.origin("data_dir") != DEV {
        "data_dir"
    } else if !settings.join.is_empty() {
        "join"
    } else if settings.sites.bind.is_some() {
        "wan"
    } else {
        return None;
    };
    Some(loaded.origin(key).to_string())
}
