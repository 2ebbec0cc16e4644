//! The settings `bind` and `advertise`, and the address for one that names an interface or a network.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use ipnet::IpNet;

use super::kinds::listens;
use super::row::Row;
use super::{GOSSIP_PORT_DEFAULT, Loaded, Settings, bare_ip};
use crate::failure::Failure;
use crate::os::{self, is_link_local};
use crate::text;

/// Describes an address of this host, so that all hosts can have the same settings.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Selector {
    pub(super) among: Among,
    pub(super) port: Option<u16>,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Among {
    Interface(String),
    Network(IpNet),
    Private,
    Public,
    DefaultRoute,
}

pub(super) fn rows() -> [Row; 2] {
    let to_bind = "IP:PORT such as 127.0.0.1:7946, an interface such as eth0, or a network such as 10.0.0.0/8";
    let to_advertise =
        "IP:PORT that others can reach, such as 10.0.0.7:7946, or an IP, an interface or a network";
    [
        Row::joint("bind", to_bind, read_bind, show_bind).flag(
            "--bind",
            "ADDR[:PORT]",
            "Address, interface or network for gossip [default: 0.0.0.0:7946, without a keyring \
             127.0.0.1:7946]",
        ).about(
            "The address for gossip, over UDP and TCP. The default is `[::]:7946` if the host, \
             `advertise` or the addresses in `join` have only IPv6.",
        ),
        Row::joint("advertise", to_advertise, read_advertise, show_advertise).flag(
            "--advertise",
            "ADDR[:PORT]",
            "Address, interface or network at which others reach this node [default: that of \
             --bind, or towards --join]",
        ).about(
            "The address at which other members reach this node. If `bind` is a wildcard, the \
             agent chooses an address of the host. The port defaults to that of `bind`.",
        ),
    ]
}

/// Replaces the selectors of both settings by addresses.
pub(super) fn resolve(loaded: &mut Loaded, failures: &mut Vec<Failure>) {
    let settings = &mut loaded.settings;
    let (bind, advertise) = (settings.bind_by.take(), settings.advertise_by.take());
    let mut find = |key, selector: Selector| {
        let chosen = os::addresses()
            .map_err(|error| format!("IP:PORT, as the interfaces cannot be listed: {error}"))
            .and_then(|addresses| selector.choose(&addresses, os::default_address));
        let refuse = |expected: String| loaded.refuse(key, &selector.to_string(), &expected);
        Some((chosen.map_err(|it| failures.push(refuse(it))).ok()?, selector.port))
    };
    let bind = bind.and_then(|it| find("bind", it));
    let advertise = advertise.and_then(|it| find("advertise", it));
    if let Some((ip, _)) = bind {
        loaded.settings.bind.set_ip(ip);
    }
    loaded.settings.advertise = advertise.or(loaded.settings.advertise);
}

impl Selector {
    pub(super) fn parse(text: &str) -> Option<Selector> {
        let with_port = text.rsplit_once(':').and_then(|(among, port)| {
            Some(Selector { among: Among::parse(among)?, port: Some(port.parse().ok()?) })
        });
        let is_whole = !text.contains(':') || text.contains('/');
        with_port.or_else(|| {
            Some(Selector { among: Among::parse(text).filter(|_| is_whole)?, port: None })
        })
    }

    /// The address, or what was expected. `addresses` are in the order of the system, which lists the
    /// primary one of an interface first.
    fn choose(
        &self,
        addresses: &[(String, IpAddr)],
        default: impl Fn() -> Option<IpAddr>,
    ) -> Result<IpAddr, String> {
        let written = self.to_string();
        if self.port.is_some() && addresses.iter().any(|(name, _)| *name == written) {
            return Err(format!("a port after the name of this interface, as in {written}:7946"));
        }
        let fits = |(name, ip): &&(String, IpAddr)| match &self.among {
            Among::Interface(wanted) => wanted.eq_ignore_ascii_case(name) && !is_link_local(*ip),
            Among::Network(network) => network.contains(ip),
            Among::Private => is_private(*ip),
            Among::Public => !is_private(*ip) && !ip.is_loopback() && !is_link_local(*ip),
            Among::DefaultRoute => Some(*ip) == default(),
        };
        let mut found = Vec::from_iter(addresses.iter().filter(fits));
        if found.iter().any(|(_, ip)| ip.is_ipv4()) {
            found.retain(|(_, ip)| ip.is_ipv4());
        }
        let Some((interface, first)) = found.first() else {
            let all = listed(&Vec::from_iter(addresses));
            return Err(format!(
                "IP:PORT, or an interface or a network of this host, which has {all}"
            ));
        };
        if found.iter().all(|(name, ip)| name == interface || ip == first) {
            return Ok(*first);
        }
        let default = default().filter(|default| found.iter().any(|(_, ip)| ip == default));
        default.ok_or_else(|| format!("one interface, because several match: {}", listed(&found)))
    }
}

impl Among {
    pub(super) fn parse(text: &str) -> Option<Among> {
        let is_name = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|it: char| it.is_ascii_alphabetic())
            && text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_.:".contains(&it))
            && !text.ends_with(':')
            && !text.contains("::");
        match text.to_ascii_lowercase().as_str() {
            "private" => Some(Among::Private),
            "public" => Some(Among::Public),
            "default-route" => Some(Among::DefaultRoute),
            _ if is_name => Some(Among::Interface(text.to_owned())),
            _ => text.parse().ok().map(Among::Network),
        }
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.among {
            Among::Interface(name) => f.write_str(name),
            Among::Network(network) => write!(f, "{network}"),
            Among::Private => f.write_str("private"),
            Among::Public => f.write_str("public"),
            Among::DefaultRoute => f.write_str("default-route"),
        }?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

fn read_bind(settings: &mut Settings, typed: &str) -> Option<()> {
    let text = text::trim(typed);
    (settings.bind, settings.bind_by) = match listens(text, GOSSIP_PORT_DEFAULT) {
        Some(addr) => (addr, None),
        None => {
            let selector = Selector::parse(text)?;
            let port = selector.port.unwrap_or(GOSSIP_PORT_DEFAULT);
            (SocketAddr::from(([127, 0, 0, 1], port)), Some(selector))
        }
    };
    Some(())
}

fn show_bind(settings: &Settings) -> String {
    settings.bind_by.as_ref().map_or_else(|| settings.bind.to_string(), Selector::to_string)
}

fn read_advertise(settings: &mut Settings, typed: &str) -> Option<()> {
    let text = text::trim(typed);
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

/// This includes 100.64.0.0/10, which clouds and overlay networks use.
fn is_private(ip: IpAddr) -> bool {
    match ip {
        IpAddr::V4(ip) => ip.is_private() || matches!(ip.octets(), [100, 64..128, ..]),
        IpAddr::V6(ip) => ip.is_unique_local(),
    }
}

fn listed(addresses: &[&(String, IpAddr)]) -> String {
    let usable = addresses.iter().filter(|(_, ip)| !is_link_local(*ip));
    let shown = Vec::from_iter(usable.map(|(name, ip)| format!("{ip} on {name}")));
    match shown.len() {
        0 => "no address".to_owned(),
        1..=LISTED_MAX => shown.join(", "),
        all => format!("{} and {} more", shown[..LISTED_MAX].join(", "), all - LISTED_MAX),
    }
}

/// The limit of the system for the name of an interface.
const NAME_BYTES_MAX: usize = 15;
/// An error only counts further addresses.
const LISTED_MAX: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(text: &str, default: &str) -> Result<String, String> {
        let host = [
            ("lo", "127.0.0.1"),
            ("docker0", "172.17.0.1"),
            ("eth0", "fd00::7"),
            ("eth0", "10.0.0.7"),
            ("eth0", "10.0.0.99"),
            ("eth1", "203.0.113.7"),
            ("eth2", "fe80::1"),
            ("eth2:1", "10.1.0.7"),
        ];
        let host = host.map(|(name, ip)| (name.to_owned(), ip.parse().unwrap()));
        Selector::parse(text)
            .unwrap()
            .choose(&host, || default.parse().ok())
            .map(|ip| ip.to_string())
    }

    #[test]
    fn ipv4_the_primary_address_and_the_default_route_come_first() {
        for (text, chosen) in [
            ("eth0", "10.0.0.7"),
            ("10.0.0.64/26:1", "10.0.0.99"),
            ("fd00::/8:1", "fd00::7"),
            ("Private", "10.0.0.7"),
            ("public", "203.0.113.7"),
            ("default-route", "10.0.0.7"),
            ("eth2:1:7946", "10.1.0.7"),
        ] {
            assert_eq!(choose(text, "10.0.0.7").as_deref(), Ok(chosen), "{text}");
        }
    }

    #[test]
    fn no_address_is_guessed() {
        for (text, expected) in [
            ("private", "several match: 172.17.0.1 on docker0, 10.0.0.7 on eth0"),
            ("eth2", "which has 127.0.0.1 on lo"),
            ("192.168.0.0/16", "which has 127.0.0.1 on lo"),
            ("eth2:1", "as in eth2:1:7946"),
        ] {
            assert!(choose(text, "203.0.113.7").unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn a_random_selector_is_refused_or_reads_back_as_it_is_shown() {
        let pieces =
            ["eth", "0", ":", "10.0.0.0", "/8", "fd00::", "Private", "99999", "ü", " ", ""];
        let mut random = blake3::Hasher::new().update(b"selectors").finalize_xof();
        let mut accepted = 0;
        for _ in 0..20_000 {
            let mut bytes = [0; 4];
            random.fill(&mut bytes);
            let text = bytes.map(|byte| pieces[usize::from(byte) % pieces.len()]).concat();
            if let Some(selector) = Selector::parse(&text) {
                assert_eq!(Selector::parse(&selector.to_string()), Some(selector), "{text:?}");
                accepted += 1;
            }
        }
        assert!(accepted > 200, "{accepted}");
    }
}
