//! Checks that settings fit this host. A reload would take them, and only the next start would fail.

use std::net::{SocketAddr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tidings_server::config::Settings;

/// systemd creates these two for the agent.
const STATE_FOLDER: &str = "/var/lib/tidings";
const LOG_FOLDER: &str = "/var/log/tidings";

pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let address = settings.bind.ip();
    UdpSocket::bind((address, 0))
        .map_err(|error| format!("these files are for {} at {address}: {error}", settings.name))?;

    check_ports(settings)?;
    check_paths(settings)
}

fn check_ports(settings: &Settings) -> Result<(), String> {
    let ports = [
        ("bind", Some(settings.bind)),
        ("wan", settings.sites.bind),
        ("http", settings.http),
        ("https", settings.https),
        ("dns", settings.dns),
        ("redis", settings.redis),
        ("redis_tls", settings.redis_tls),
    ];

    let mut earlier: Vec<(&str, SocketAddr)> = Vec::new();
    for (key, addr) in ports.into_iter().filter_map(|(key, addr)| Some((key, addr?))) {
        UdpSocket::bind((addr.ip(), 0)).map_err(|error| {
            format!("{key} = \"{addr}\": expected an address of this host ({error})")
        })?;
        if let Some((other, _)) = earlier.iter().find(|(_, taken)| overlap(*taken, addr)) {
            return Err(format!("{key} = \"{addr}\": expected another port than that of {other}"));
        }
        earlier.push((key, addr));
    }
    Ok(())
}

fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    let has_wildcard = one.ip().is_unspecified() || other.ip().is_unspecified();
    let shares_address = one.ip() == other.ip() || has_wildcard && one.is_ipv4() == other.is_ipv4();
    one.port() != 0 && one.port() == other.port() && shares_address
}

fn check_paths(settings: &Settings) -> Result<(), String> {
    let refused = |key: &str, path: &Path| {
        Err(format!("{key} = {path:?}: the agent cannot create it; create it for the user tidings"))
    };

    if let Some(dir) = &settings.data_dir {
        let nearest = dir.ancestors().find(|ancestor| ancestor.exists());
        if !dir.exists() && !dir.starts_with(STATE_FOLDER) && !nearest.is_some_and(is_open) {
            return refused("data_dir", dir);
        }
    }
    if let Some(file) = &settings.audit_log {
        let can_hold = |folder: &Path| folder == Path::new(LOG_FOLDER) || is_open(folder);
        if !file.exists() && !file.parent().is_some_and(can_hold) {
            return refused("audit_log", file);
        }
    }
    Ok(())
}

/// Whether a user other than root may be able to write there.
fn is_open(folder: &Path) -> bool {
    folder.metadata().is_ok_and(|found| found.uid() != 0 || found.mode() & 0o022 != 0)
}

#[cfg(test)]
mod tests {
    use tidings_server::config::elsewhere;

    use super::*;

    #[test]
    fn settings_with_which_no_start_could_succeed_are_refused() {
        let checked = |line: &str| {
            let text = format!("name = 'a'\nbind = '127.0.0.1:7946'\n{line}");
            check(&elsewhere::read(&text).unwrap().settings)
        };

        checked("data_dir = '/var/lib/tidings/x'\naudit_log = '/var/log/tidings/audit.log'")
            .unwrap();
        checked("audit_log = '/dev/stdout'\ndns = '127.0.0.2:8500'").unwrap();
        for (line, words) in [
            ("audit_log = '/var/log/tidngs/audit.log'", "audit_log"),
            ("data_dir = '/proc/absent/data'", "data_dir"),
            ("dns = '192.0.2.1:8600'\ndns_clients = ['10.0.0.0/8']", "an address of this host"),
            ("dns = '127.0.0.1:8500'", "another port than that of http"),
        ] {
            let error = checked(line).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
