//! The setting `join_command`, a program that prints seeds. No flag or variable can name it.

use std::net::IpAddr;
use std::time::Duration;

use tidings_settings::duration;

use super::table::{Setting, setting};

pub(super) const KEY: &str = "join_command";
pub(super) const TIMEOUT_DEFAULT: Duration = Duration::from_secs(20);

pub(super) fn timeout_row() -> Setting {
    setting(
        "join_command_timeout",
        None,
        "a duration from 1ms to 1m",
        |s, text| {
            let timeout = duration::parse(text).filter(|it| (1..=60_000).contains(&it.as_millis()));
            timeout.map(|timeout| s.join_command_timeout = timeout)
        },
        |s| duration::show(s.join_command_timeout),
    )
}

/// Whether `HOST:PORT` is on loopback.
pub(crate) fn is_local(seed: &str) -> bool {
    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    let ip = host.trim_matches(['[', ']']).parse::<IpAddr>();
    ip.map_or(host.eq_ignore_ascii_case("localhost"), |ip| ip.to_canonical().is_loopback())
}
