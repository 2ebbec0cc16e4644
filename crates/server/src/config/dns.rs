//! The settings that shape answers to DNS queries.

use std::net::SocketAddr;
use std::time::Duration;

use tidings_settings::duration;

use super::{Loaded, Settings, bare_ip};
use crate::failure::Failure;

/// What the agent answers, as opposed to where it listens and who may ask.
#[derive(Clone, Debug)]
pub struct DnsAnswers {
    /// In lower case, without a dot at its end.
    pub domain: String,
    pub alt_domain: Option<String>,
    /// Whether instances with a warning are left out.
    pub only_passing: bool,
    /// Names of services in lower case, each with its TTL. A name that ends with `*` is a prefix.
    pub service_ttl: Vec<(String, Duration)>,
    pub node_ttl: Duration,
    /// How long clients may remember that a name or a record does not exist.
    pub negative_ttl: Duration,
    /// Servers that resolve all other names, tried in this order.
    pub recursors: Vec<SocketAddr>,
    pub recursor_timeout: Duration,
}

impl Default for DnsAnswers {
    fn default() -> DnsAnswers {
        DnsAnswers {
            domain: "consul".to_owned(),
            alt_domain: None,
            only_passing: false,
            service_ttl: Vec::new(),
            node_ttl: Duration::ZERO,
            negative_ttl: Duration::ZERO,
            recursors: Vec::new(),
            recursor_timeout: Duration::from_secs(2),
        }
    }
}

impl Loaded {
    /// Refuses a port that is open to everybody, and an agent that would ask itself.
    pub fn check_dns(&self) -> Result<(), Failure> {
        let settings = &self.settings;
        let Some(addr) = settings.dns else { return Ok(()) };
        if !addr.ip().to_canonical().is_loopback() && settings.dns_clients.is_empty() {
            let expected = "`dns_clients` as well, the networks that may ask, such as 10.0.0.0/8, \
                or a loopback address";
            return Err(self.refuse("dns", &addr.to_string(), expected));
        }
        if let Some(own) = settings.dns_answers.recursors.iter().find(|r| reaches(**r, addr)) {
            let expected = "another server than this agent";
            return Err(self.refuse("dns_recursors", &own.to_string(), expected));
        }
        Ok(())
    }
}

/// Whether a query to `server` certainly arrives at a socket that is bound to `bound`.
fn reaches(server: SocketAddr, bound: SocketAddr) -> bool {
    let is_local = server.ip().is_loopback() && server.is_ipv4() == bound.is_ipv4();
    server == bound || (is_local && bound.ip().is_unspecified() && server.port() == bound.port())
}

/// A key, the values that it accepts, and how it is read and shown.
type Row = (&'static str, &'static str, fn(&mut Settings, &str) -> Option<()>, Show);
type Show = fn(&Settings) -> String;

pub(super) const ROWS: [Row; 8] = [
    (
        "dns_domain",
        DOMAIN_EXPECTED,
        |s, text| domain(text).map(|domain| s.dns_answers.domain = domain),
        |s| s.dns_answers.domain.clone(),
    ),
    ("dns_alt_domain", DOMAIN_EXPECTED, read_alt_domain, |s| {
        s.dns_answers.alt_domain.clone().unwrap_or_default()
    }),
    (
        "dns_only_passing",
        super::table::BOOLEAN_EXPECTED,
        |s, text| text.parse().ok().map(|only| s.dns_answers.only_passing = only),
        |s| s.dns_answers.only_passing.to_string(),
    ),
    ("dns_service_ttl", SERVICE_TTL_EXPECTED, read_service_ttl, |s| {
        let rule = |(name, ttl): &(String, Duration)| format!("{name}={}", duration::show(*ttl));
        s.dns_answers.service_ttl.iter().map(rule).collect::<Vec<_>>().join(",")
    }),
    (
        "dns_node_ttl",
        TTL_EXPECTED,
        |s, text| ttl(text).map(|ttl| s.dns_answers.node_ttl = ttl),
        |s| duration::show(s.dns_answers.node_ttl),
    ),
    (
        "dns_negative_ttl",
        TTL_EXPECTED,
        |s, text| ttl(text).map(|ttl| s.dns_answers.negative_ttl = ttl),
        |s| duration::show(s.dns_answers.negative_ttl),
    ),
    ("dns_recursors", RECURSORS_EXPECTED, read_recursors, |s| {
        s.dns_answers.recursors.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(",")
    }),
    ("dns_recursor_timeout", "a duration from 1ms to 30s", read_recursor_timeout, |s| {
        duration::show(s.dns_answers.recursor_timeout)
    }),
];

const DOMAIN_EXPECTED: &str = "a domain of at most 128 bytes, such as consul or sd.example.com";
const TTL_EXPECTED: &str = "a duration of at most 7d, such as 5s";
const SERVICE_TTL_EXPECTED: &str =
    "a duration of at most 7d, or SERVICE=DURATION such as web=5s, db*=10s or *=1s";
const RECURSORS_EXPECTED: &str = "at most 8 addresses, as IP or IP:PORT";
const TTL_MAX: Duration = Duration::from_secs(7 * 86_400);
const RECURSORS_MAX: usize = 8;

fn read_alt_domain(settings: &mut Settings, text: &str) -> Option<()> {
    settings.dns_answers.alt_domain = if text.is_empty() { None } else { Some(domain(text)?) };
    Some(())
}

fn read_service_ttl(settings: &mut Settings, text: &str) -> Option<()> {
    let rule = |item: &str| {
        let (name, time) = item.rsplit_once('=').unwrap_or(("*", item));
        let name = name.trim();
        let is_pattern = !name.is_empty() && name.find('*').is_none_or(|at| at == name.len() - 1);
        Some((is_pattern.then(|| name.to_lowercase())?, ttl(time.trim())?))
    };
    settings.dns_answers.service_ttl = items(text).map(rule).collect::<Option<_>>()?;
    Some(())
}

fn read_recursors(settings: &mut Settings, text: &str) -> Option<()> {
    let recursor = |item: &str| {
        let addr = item.parse().ok().or_else(|| Some(SocketAddr::new(bare_ip(item)?, 53)))?;
        let is_host = !addr.ip().is_unspecified() && !addr.ip().is_multicast();
        (is_host && addr.port() != 0).then_some(addr)
    };
    let recursors: Vec<_> = items(text).map(recursor).collect::<Option<_>>()?;
    settings.dns_answers.recursors = (recursors.len() <= RECURSORS_MAX).then_some(recursors)?;
    Some(())
}

fn read_recursor_timeout(settings: &mut Settings, text: &str) -> Option<()> {
    let allowed = Duration::from_millis(1)..=Duration::from_secs(30);
    settings.dns_answers.recursor_timeout =
        duration::parse(text).filter(|t| allowed.contains(t))?;
    Some(())
}

fn items(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim).filter(|item| !item.is_empty())
}

fn ttl(text: &str) -> Option<Duration> {
    duration::parse(text).filter(|ttl| *ttl <= TTL_MAX)
}

/// Leaves room in a name for the labels of a service or an IPv6 address.
fn domain(text: &str) -> Option<String> {
    let text = text.strip_suffix('.').unwrap_or(text);
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    (text.len() <= 128 && text.split('.').all(is_label)).then(|| text.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_people_write_them_or_refused() {
        for (key, text, shown) in [
            ("dns_domain", "SD.Example.com.", Some("sd.example.com")),
            ("dns_domain", "", None),
            ("dns_domain", "a..b", None),
            ("dns_alt_domain", "", Some("")),
            ("dns_alt_domain", "a b", None),
            ("dns_service_ttl", "5s", Some("*=5s")),
            ("dns_service_ttl", "Web = 1m, db*=0", Some("web=1m,db*=0s")),
            ("dns_service_ttl", "*db=1s", None),
            ("dns_service_ttl", "web", None),
            ("dns_node_ttl", "8d", None),
            ("dns_recursors", "10.0.0.1, ::1,[::1]:54", Some("10.0.0.1:53,[::1]:53,[::1]:54")),
            ("dns_recursors", "0.0.0.0", None),
            ("dns_recursors", "resolver.test", None),
            ("dns_recursor_timeout", "0", None),
        ] {
            let (_, _, read, show) = ROWS.iter().find(|row| row.0 == key).unwrap();
            let mut settings = Settings::defaults();
            let found = read(&mut settings, text).map(|()| show(&settings));
            assert_eq!(found.as_deref(), shown, "{key} = {text:?}");
        }
    }
}
