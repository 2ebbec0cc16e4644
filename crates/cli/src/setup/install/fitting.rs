//! Checks that addresses fit this host. A reload would take them, and only a start would fail.

use std::net::{SocketAddr, UdpSocket};

use tidings_server::config::Settings;

pub(super) fn check(settings: &Settings) -> Result<(), String> {
    let address = settings.bind.ip();
    UdpSocket::bind((address, 0))
        .map_err(|error| format!("these files are for {} at {address}: {error}", settings.name))?;

    check_ports(settings)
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

        checked("dns = '127.0.0.2:8500'").unwrap();
        for (line, words) in [
            ("dns = '192.0.2.1:8600'\ndns_clients = ['10.0.0.0/8']", "an address of this host"),
            ("dns = '127.0.0.1:8500'", "another port than that of http"),
        ] {
            let error = checked(line).unwrap_err();
            assert!(error.contains(words), "{error}");
        }
    }
}
