//! Chooses the address that a node announces at its start.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::driver::addresses::OwnAddress;
use crate::driver::seeds::Seeds;
use crate::errors::StartError;
use crate::host::{Host, route};

/// If the port is missing, the bound one is used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Advertised {
    ip: IpAddr,
    port: Option<u16>,
}

impl Advertised {
    pub(super) fn parse(text: &str) -> Result<Advertised, StartError> {
        let parsed = match (text.parse::<SocketAddr>(), text.parse::<IpAddr>()) {
            (Ok(addr), _) => {
                Some(Advertised { ip: addr.ip(), port: Some(addr.port()).filter(|&p| p != 0) })
            }
            (_, Ok(ip)) => Some(Advertised { ip, port: None }),
            _ => None,
        };
        parsed.filter(|a| !a.ip.is_unspecified()).ok_or_else(|| StartError::Address {
            what: "advertised address",
            value: text.to_owned(),
            expected: "IP:PORT or IP that others can reach",
        })
    }
}

pub(super) fn advertised(
    host: &Host,
    wanted: Option<Advertised>,
    bound: SocketAddr,
    seeds: &Seeds,
) -> OwnAddress {
    match wanted {
        _ if !host.is_real() => OwnAddress::following_routes(bound),
        Some(a) => OwnAddress::fixed(SocketAddr::new(a.ip, a.port.unwrap_or(bound.port()))),
        None if bound.ip().is_unspecified() => {
            let mut seeds = seeds.found.addrs.iter().map(SocketAddr::ip);
            let source = |to| host.source_towards(to);
            let ip = route::choose(source, None, seeds.clone(), []);
            let addr = SocketAddr::new(ip.unwrap_or(Ipv4Addr::LOCALHOST.into()), bound.port());
            match seeds.any(|seed| route::towards(source, seed).is_some()) {
                true => OwnAddress::following_routes(addr),
                false => OwnAddress::guessed(addr),
            }
        }
        None => OwnAddress::fixed(bound),
    }
}
