//! The setting `join_command`, a program that prints seeds. No flag or variable can name it.

use std::net::IpAddr;

pub(super) const KEY: &str = "join_command";
pub(super) const ABOUT: &str = "A program that prints further seeds, with its arguments. It has \
    no flag and no variable.";

/// Whether `HOST:PORT` is on loopback.
pub(crate) fn is_local(seed: &str) -> bool {
    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host.eq_ignore_ascii_case("localhost"), |ip| ip.to_canonical().is_loopback())
}
