//! The addresses at which DNS clients reach a node or an instance.

use std::net::IpAddr;

use hickory_proto::rr::Name;
use tidings::services::addresses::{TAG_V4, TAG_V6, parse_ip};
use tidings::services::{Endpoint, Host, PackedInstance};

use super::names::{host_name, same};

/// An address as it was registered.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Address {
    Ip(IpAddr),
    Alias(Name),
}

/// The main address of a node or an instance, and the one for each version of IP.
#[derive(Clone, Debug)]
pub(super) struct Addresses {
    pub(super) main: Address,
    pub(super) v4: Option<IpAddr>,
    pub(super) v6: Option<IpAddr>,
}

impl Address {
    /// `None` for an address that leads nowhere, such as an empty one or 0.0.0.0.
    fn parse(text: &str) -> Option<Address> {
        match parse_ip(text) {
            Some(ip) => (!ip.is_unspecified()).then_some(Address::Ip(ip)),
            None if text.is_empty() => None,
            None => host_name(text).map(Address::Alias),
        }
    }

    /// The address of a service, unless it uses that of its node.
    pub(super) fn of_service(service: &Endpoint<'_>) -> Option<Address> {
        Address::parse(service.address)
    }
}

impl Addresses {
    pub(super) fn of_ip(ip: IpAddr) -> Addresses {
        Addresses::new(Address::Ip(ip.to_canonical()))
    }

    pub(super) fn of_host(host: &Host) -> Option<Addresses> {
        let Some(node) = &host.external else { return Some(Addresses::of_ip(host.addr.ip())) };
        let main = Addresses::new(Address::parse(&node.address)?);
        Some(main.with_tagged(|tag| node.tagged_addresses.get(tag).map(String::as_str)))
    }

    /// `owner` is the name that was asked for. A service that has it as its address means its node.
    pub(super) fn of_instance(instance: &PackedInstance, owner: &Name) -> Option<Addresses> {
        let service = instance.service.endpoint();
        let main = match Address::of_service(&service) {
            Some(Address::Alias(name)) if name == *owner => Addresses::of_host(&instance.host)?,
            Some(own) => Addresses::new(own),
            None => Addresses::of_host(&instance.host)?,
        };
        Some(main.with_tagged(|tag| service.tagged_address(tag)))
    }

    pub(super) fn ips(&self) -> impl Iterator<Item = IpAddr> + use<> {
        self.v4.into_iter().chain(self.v6)
    }

    fn new(main: Address) -> Addresses {
        let ip = if let Address::Ip(ip) = main { Some(ip) } else { None };
        Addresses { main, v4: ip.filter(IpAddr::is_ipv4), v6: ip.filter(IpAddr::is_ipv6) }
    }

    fn with_tagged<'a>(self, tagged: impl Fn(&str) -> Option<&'a str>) -> Addresses {
        let tagged = |tag| parse_ip(tagged(tag)?).filter(|ip| !ip.is_unspecified());
        let v4 = tagged(TAG_V4).filter(IpAddr::is_ipv4).or(self.v4);
        let v6 = tagged(TAG_V6).filter(IpAddr::is_ipv6).or(self.v6);
        Addresses { v4, v6, ..self }
    }
}

/// The port with this name, or without a name the usual one.
pub(super) fn port_of(instance: &PackedInstance, name: Option<&str>) -> Option<u16> {
    let Some(name) = name else { return Some(instance.service.endpoint().port) };
    instance.service.ports().find(|(own, _)| same(own, name)).map(|(_, port)| port)
}
