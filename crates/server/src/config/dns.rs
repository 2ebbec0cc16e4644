//! The settings that shape answers to DNS queries.

use std::net::SocketAddr;
use std::time::Duration;

use super::kinds::{Kind, boolean, duration, exact, word};
use super::row::settings;
use super::{Loaded, bare_ip};
use crate::failure::Failure;
use crate::text;

settings! {
    /// What the agent answers, as opposed to where it listens and who may ask.
    pub struct DnsAnswers [dns_answers] {
        /// In lower case, without a dot at its end.
        pub domain: String = "consul".to_owned() => {
            "dns_domain", domain(), Restart,
            about("The domain of all names.")
        };
        pub alt_domain: Option<String> => {
            "dns_alt_domain", domain().or_none(""), Restart,
            about("A second domain with the same names.")
        };
        pub only_passing: bool => {
            "dns_only_passing", boolean(), Restart,
            about("Whether DNS also leaves out the instances that have a warning.")
        };
        pub service_ttl: Vec<(String, Duration)> => {
            "dns_service_ttl", service_ttls(), Restart,
            about("How long clients may keep the records of services. Give one duration, or a \
                list such as `[\"web=1s\", \"db*=30s\", \"*=5s\"]`. A service gets the TTL of \
                the entry with its own name, or else that of the longest prefix that matches, or \
                else 0.")
        };
        pub node_ttl: Duration => {
            "dns_node_ttl", ttl(), Restart,
            about("How long clients may keep the records of nodes and addresses. PTR records \
                always have a TTL of 0.")
        };
        pub negative_ttl: Duration => {
            "dns_negative_ttl", ttl(), Restart,
            about("How long clients may remember that a name or a record does not exist.")
        };
        pub recursors: Vec<SocketAddr> => {
            "dns_recursors", recursors(), Restart,
            about("The servers to which the agent forwards queries for names outside its \
                domains, in this order. Without them, it refuses such names.")
        };
        pub recursor_timeout: Duration = Duration::from_secs(2) => {
            "dns_recursor_timeout",
            duration("a duration from 1ms to 30s", Duration::from_millis(1)..=Duration::from_secs(30)),
            Restart,
            about("How long the agent waits for each of `dns_recursors`.")
        };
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

fn ttl() -> Kind<Duration> {
    duration("a duration of at most 7d, such as 5s", ..=Duration::from_hours(7 * 24))
}

fn service_ttls() -> Kind<Vec<(String, Duration)>> {
    let Kind { read: read_ttl, show: show_ttl, .. } = ttl();
    let read = move |item: &str| {
        let (name, time) = item.rsplit_once('=').unwrap_or(("*", item));
        let name = text::word(name);
        let is_pattern = !name.is_empty() && name.find('*').is_none_or(|at| at == name.len() - 1);
        is_pattern.then_some(name).zip(read_ttl(time))
    };
    let expected = "a duration of at most 7d, or SERVICE=DURATION such as web=5s, db*=10s or *=1s";
    exact(expected, read, move |(name, ttl)| format!("{name}={}", show_ttl(ttl))).list()
}

fn recursors() -> Kind<Vec<SocketAddr>> {
    let read = |item: &str| {
        let addr = item.parse().ok().or_else(|| Some(SocketAddr::new(bare_ip(item)?, 53)))?;
        let is_host = !addr.ip().is_unspecified() && !addr.ip().is_multicast();
        (is_host && addr.port() != 0).then_some(addr)
    };
    let recursors = word("at most 8 addresses, as IP or IP:PORT", read).list();
    recursors.checked(|all| (all.len() <= 8).then_some(all))
}

/// Leaves room in a name for the labels of a service or an IPv6 address.
fn domain() -> Kind<String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
    };
    word("a domain of at most 128 bytes, such as consul or sd.example.com", move |text| {
        let text = text.strip_suffix('.').unwrap_or(text);
        (text.len() <= 128 && text.split('.').all(is_label)).then(|| text.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use crate::config::row::Row;
    use crate::config::{Settings, table};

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
            let Row { read, show, .. } = table::row(key).unwrap();
            let mut settings = Settings::default();
            let found = read(&mut settings, text).map(|()| show(&settings));
            assert_eq!(found.as_deref(), shown, "{key} = {text:?}");
        }
    }
}
