//! Services and checks as users define them, over HTTP or in files.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tidings::services::{Check, Health, Weights};
use tidings::{Error, Service};

use super::{address, mesh, ports, probe, unsupported};
use crate::document::{Fields, short};
use crate::outbound::{Trust, Verification};

/// A service with the checks that its agent runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Definition {
    /// Without checks: those are in `checks`.
    pub service: Service,
    pub checks: Vec<CheckDefinition>,
}

/// One check: what to do, how often, and when its result counts.
#[derive(Clone, Debug, PartialEq)]
pub struct CheckDefinition {
    pub id: String,
    pub(crate) name: String,
    pub(crate) notes: String,
    pub(crate) probe: Probe,
    pub(crate) interval: Duration,
    pub(crate) timeout: Duration,
    /// The health until the first result.
    pub(crate) initial: Option<Health>,
    /// Results in a row that are needed before the health changes.
    pub(crate) passing_after: u16,
    pub(crate) warning_after: u16,
    pub(crate) critical_after: u16,
    /// Deregisters the service when it has been critical for this long.
    pub(crate) deregister_after: Option<Duration>,
}

/// Where a definition comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Http,
    /// The data directory, which has what was registered over HTTP.
    Saved,
    /// A service file. Only these can run scripts, and only if the agent's settings allow it.
    File {
        scripts: bool,
    },
}

/// What a check does.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Probe {
    /// The service reports by itself. It is critical if it does not for this long.
    Ttl(Duration),
    Http(Box<HttpProbe>),
    /// Connects to this address.
    Tcp(String, Option<Tls>),
    /// Runs a program with its arguments.
    Script(Vec<String>),
    /// Asks a server with the gRPC health protocol, as `HOST:PORT` or `HOST:PORT/SERVICE`.
    Grpc(String, Option<Tls>),
    /// Has the health of another service, on this node or the named one. Without a service, the
    /// health of the node.
    Alias {
        node: Option<String>,
        service: Option<String>,
    },
    /// A check from a file that this agent cannot run. It is always critical.
    Impossible {
        kind: &'static str,
        why: &'static str,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct HttpProbe {
    pub(crate) url: String,
    pub(crate) method: String,
    pub(crate) headers: Vec<(String, String)>,
    pub(crate) body: String,
    /// Whether the check follows redirects.
    pub(crate) redirects: bool,
    /// Applies to `https://`, also after a redirect.
    pub(crate) tls: Tls,
}

/// How a check verifies the certificate of its server.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Tls {
    pub(crate) skip_verify: bool,
    /// The name to ask for and to verify, instead of the host in the address.
    pub(crate) server_name: Option<String>,
}

impl Tls {
    pub(super) fn verification(&self) -> Verification<'_> {
        let trust = if self.skip_verify { Trust::AnyServer } else { Trust::System };
        Verification { trust, server_name: self.server_name.as_deref() }
    }
}

impl Probe {
    pub(super) fn needs_task(&self) -> bool {
        !matches!(self, Probe::Ttl(_) | Probe::Impossible { .. })
    }

    pub(super) fn is_periodic(&self) -> bool {
        !matches!(self, Probe::Ttl(_) | Probe::Alias { .. } | Probe::Impossible { .. })
    }

    /// As in Consul. Monitoring plugins often take 10 s to report their own timeout.
    fn default_timeout(&self) -> Duration {
        Duration::from_secs(if matches!(self, Probe::Script(_)) { 30 } else { 10 })
    }

    pub(super) fn tls(&self) -> Option<&Tls> {
        match self {
            Probe::Http(probe) => Some(&probe.tls),
            Probe::Tcp(_, tls) | Probe::Grpc(_, tls) => tls.as_ref(),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Probe::Ttl(_) => "ttl",
            Probe::Http(_) => "http",
            Probe::Tcp(..) => "tcp",
            Probe::Script(_) => "script",
            Probe::Grpc(..) => "grpc",
            Probe::Alias { .. } => "alias",
            Probe::Impossible { kind, .. } => kind,
        }
    }
}

impl Definition {
    pub fn read(fields: &Fields, source: Source) -> Result<Definition, String> {
        let Some(name) = fields.word("Name")? else {
            return Err(fields.refuse("Name", "the name of the service"));
        };
        unsupported::check_namespace(fields, source)?;
        let port = ports::service_port(fields, source)?;
        let id = match fields.word("ID")? {
            Some(id) => id,
            None => fields.word("Name")?.unwrap_or_default(),
        };
        let mut service = Service::new(name, port).id(&id);
        service.ports = ports::named_ports(fields);
        service.tags = fields.words("Tags")?;
        service.address = address::of_service(fields)?;
        service.meta = fields.map("Meta")?;
        service.tagged_addresses = tagged_addresses(fields)?;
        if let Some(weights) = fields.object("Weights")? {
            let weight = |name| Ok::<u16, String>(weights.number(name)?.unwrap_or(1));
            service.weights = Weights { passing: weight("Passing")?, warning: weight("Warning")? };
            weights.note_unused("Weights", "");
        }
        let (mut checks, mut ids) = (Vec::new(), BTreeSet::new());
        let all = [fields.objects("Check")?, fields.objects("Checks")?].concat();
        for (i, check) in all.iter().enumerate() {
            let number = if all.len() > 1 { format!(":{}", i + 1) } else { String::new() };
            let usual = format!("service:{id}{number}");
            let title = format!("Service '{}' check", service.name);
            if check.value("ServiceID").is_some_and(|owner| *owner != "" && *owner != *id) {
                check.warn("ServiceID", "the ID of the service that contains the check");
            }
            let read = CheckDefinition::read(check, source, &usual, &title)?;
            if !ids.insert(read.id.clone()) {
                fields.note(format!("check {:?} is defined twice: the last one counts", read.id));
            }
            checks.push(read);
        }
        checks.reverse();
        checks.retain(|check| ids.remove(&check.id));
        checks.reverse();

        let records = || checks.iter().map(|check| check.record(Health::Critical));
        mesh::read(fields, source, &mut service, |service| admit(service, records()).is_ok());
        if service.enable_tag_override && matches!(source, Source::File { .. }) {
            let why = "only this agent can change the tags, so `catalog/register` gets 400";
            fields.warn("EnableTagOverride", &format!("false: {why}"));
        }
        fields.note_unused("this agent", SERVICE_FIELDS);
        if source == Source::Http {
            warn_where_consul_refuses(fields, &service);
        }
        Ok(Definition { service, checks })
    }
}

impl CheckDefinition {
    /// The node and the id of the service whose health an alias check copies.
    pub fn alias(&self) -> Option<(Option<&str>, Option<&str>)> {
        let Probe::Alias { node, service } = &self.probe else { return None };
        Some((node.as_deref(), service.as_deref()))
    }

    /// `id` and `name` apply if the document has none.
    pub fn read(
        fields: &Fields,
        source: Source,
        id: &str,
        name: &str,
    ) -> Result<CheckDefinition, String> {
        unsupported::check_namespace(fields, source)?;
        let probe = probe::read(fields, source)?;
        let id = match fields.word("CheckID")? {
            Some(id) => id,
            None => fields.word("ID")?.unwrap_or_else(|| id.to_owned()),
        };
        let initial = initial_health(fields, source)?;
        let interval = fields.duration("Interval")?;
        if interval.is_none() && probe.is_periodic() {
            return Err(fields.refuse("Interval", "the time between two checks, such as \"10s\""));
        }
        if interval.is_some() && matches!(probe, Probe::Ttl(_)) && source != Source::Saved {
            fields.warn("Interval", "none in a check with a TTL; it is ignored");
        }
        let count = |name| Ok::<u16, String>(fields.number(name)?.unwrap_or(0));
        let critical_after = count("FailuresBeforeCritical")?;
        let name = fields.word("Name")?.unwrap_or_else(|| name.to_owned());
        let notes = fields.text("Notes")?.unwrap_or_default();
        let bytes = id.len() + name.len() + notes.len();
        if bytes > TEXT_BYTES_MAX {
            let found = format!("ID, Name and Notes of a check have {bytes} bytes");
            return Err(format!("{found}: expected at most {TEXT_BYTES_MAX}"));
        }
        let timeout = fields.duration("Timeout")?.unwrap_or_else(|| probe.default_timeout());
        let check = CheckDefinition {
            id,
            name,
            notes,
            probe,
            interval: interval.unwrap_or_default().max(INTERVAL_MIN),
            timeout,
            initial,
            passing_after: count("SuccessBeforePassing")?,
            warning_after: fields.number("FailuresBeforeWarning")?.unwrap_or(critical_after),
            critical_after,
            deregister_after: fields.duration("DeregisterCriticalServiceAfter")?,
        };
        // The other fields of a check that cannot run make no difference.
        if !matches!(check.probe, Probe::Impossible { .. }) {
            let what = format!("a check of the type {}", check.probe.kind());
            fields.note_unused(&what, CHECK_FIELDS);
        }
        Ok(check)
    }

    /// Stands in for the check that an unknown field of this service may have been.
    pub(super) fn for_unknown_field(service: &str) -> CheckDefinition {
        let why = "its file has a field that is not understood, and no check: see `tidings status`";
        CheckDefinition {
            id: format!("_unknown_field:{service}"),
            name: "Unknown field".to_owned(),
            notes: why.to_owned(),
            probe: Probe::Impossible { kind: "", why },
            interval: INTERVAL_MIN,
            timeout: Duration::ZERO,
            initial: None,
            passing_after: 0,
            warning_after: 0,
            critical_after: 0,
            deregister_after: None,
        }
    }

    /// Whether both are periodic, and run the same probe at the same times.
    pub(super) fn probes_like(&self, other: &CheckDefinition) -> bool {
        self.probe.is_periodic()
            && self.probe == other.probe
            && (self.interval, self.timeout) == (other.interval, other.timeout)
    }

    /// For how long the check may be critical before its service is deregistered.
    pub(super) fn removal_wait(&self) -> Option<Duration> {
        let asked = self.deregister_after?;
        if matches!(self.probe, Probe::Ttl(_)) {
            return Some(asked); // the service can report at any time
        }

        // Otherwise one failed probe could remove a service that registers only at its start.
        let probes = u32::from(self.passing_after.max(1));
        let until_last_probe = self.interval.max(self.timeout).saturating_mul(probes);
        let recovery = until_last_probe.saturating_add(self.timeout);
        Some(asked.max(recovery).max(REMOVAL_WAIT_MIN))
    }

    /// The check as other nodes see it.
    pub(crate) fn record(&self, health: Health) -> Check {
        let mut check = Check::new(&self.id);
        check.name.clone_from(&self.name);
        check.notes.clone_from(&self.notes);
        check.kind = self.probe.kind().to_owned();
        check.health = health;
        check
    }
}

/// Refuses a service that is too large with these checks. Of equal ids, the last one counts.
pub(super) fn admit(service: &Service, checks: impl Iterator<Item = Check>) -> Result<(), Error> {
    let checks: BTreeMap<String, Check> = checks.map(|check| (check.id.clone(), check)).collect();
    Service { checks: checks.into_values().collect(), ..service.clone() }.check_limits()
}

/// Consul refuses an unknown status only over HTTP, and GitLab's files have the status `failing`.
fn initial_health(fields: &Fields, source: Source) -> Result<Option<Health>, String> {
    const EXPECTED: &str = "passing, warning or critical";
    let Some(text) = fields.text("Status")? else { return Ok(None) };
    match (Health::parse(&text.trim().to_lowercase()), source) {
        (Some(health), _) => Ok(Some(health)),
        (None, Source::File { .. }) => {
            fields.warn("Status", &format!("{EXPECTED}; the check starts as critical"));
            Ok(Some(Health::Critical))
        }
        (None, Source::Http | Source::Saved) => Err(fields.refuse("Status", EXPECTED)),
    }
}

/// These work here, but not if the client ever meets Consul.
fn warn_where_consul_refuses(fields: &Fields, service: &Service) {
    let warn = |what: &str| fields.note(format!("{what}, which Consul would refuse"));
    if fields.value("Port").is_some_and(|port| port.is_string()) {
        warn("Port is a string");
    }
    if service.weights.passing == 0 {
        warn("Weights.Passing is 0");
    }
    if service.meta.len() > 64 {
        warn("Meta has more than 64 keys");
    }
    let given = fields.value("Meta").unwrap_or_default();
    for (key, value) in &service.meta {
        let is_letter = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        let fault = if !(1..=128).contains(&key.len()) || !key.chars().all(is_letter) {
            "a key that is not 1 to 128 letters, digits, - and _"
        } else if key.starts_with("consul-") {
            "a reserved key"
        } else if value.len() > 512 || !given[key].is_string() {
            "a value that is no string of at most 512 bytes"
        } else {
            continue;
        };
        warn(&format!("Meta.{} has {fault}", short(key)));
    }
}

fn tagged_addresses(fields: &Fields) -> Result<BTreeMap<String, (String, u16)>, String> {
    let Some(addresses) = fields.object("TaggedAddresses")? else { return Ok(BTreeMap::new()) };
    let address = |(tag, fields): (String, Fields)| {
        let port = fields.number("Port")?.unwrap_or(0);
        let address = address::tagged(&tag, &fields)?;
        fields.note_unused("a tagged address", "");
        Ok((tag, (address, port)))
    };
    addresses.members()?.into_iter().map(address).collect()
}

/// What Consul documents, and this agent does not always read.
const SERVICE_FIELDS: &str = "Token Locality SocketPath Ports";
const CHECK_FIELDS: &str = "ID ServiceID Token OutputMaxSize TTL HTTP Method Header Body \
    DisableRedirects TCP TCPUseTLS GRPC GRPCUseTLS TLSServerName TLSSkipVerify AliasNode \
    AliasService Args ScriptArgs Script Shell DockerContainerID UDP H2PING H2PingUseTLS OSService \
    ProxyHTTP ProxyGRPC";
/// The texts of one check. Longer ones are refused, because other nodes could not read them.
const TEXT_BYTES_MAX: usize = 16 * 1024 - 16;
/// As in Consul. Many programs ask for a few seconds, and rely on getting this.
const REMOVAL_WAIT_MIN: Duration = Duration::from_secs(60);
/// A shorter interval is raised to this.
const INTERVAL_MIN: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checks::store::StoredService;

    fn read(text: &str) -> Result<Definition, String> {
        Definition::read(&Fields::parse(text.as_bytes()).unwrap(), Source::Http)
    }

    #[test]
    fn a_file_with_an_invalid_named_port_is_refused() {
        let text = br#"{"name": "web", "ports": [{"port": 70000, "default": true}]}"#;
        let source = Source::File { scripts: false };
        let error = Definition::read(&Fields::parse(text).unwrap(), source).err().unwrap();
        assert!(error.contains("65535"), "{error}");
    }

    #[test]
    fn only_a_script_gets_thirty_seconds_by_default() {
        let source = Source::File { scripts: true };
        for (mut check, seconds) in [
            (json!({ "Args": ["true"] }), 30),
            (json!({ "Args": ["true"], "Timeout": "5s" }), 5),
            (json!({ "HTTP": "http://x/" }), 10),
            (json!({ "TCP": "x:1" }), 10),
            (json!({ "GRPC": "x:1" }), 10),
        ] {
            check["Interval"] = "1m".into();
            let fields = Fields::of("", check.clone()).unwrap();
            let read = CheckDefinition::read(&fields, source, "id", "name").unwrap();
            assert_eq!(read.timeout, Duration::from_secs(seconds), "{check}");
        }
    }

    #[test]
    fn a_check_gets_the_probes_that_it_needs_before_its_service_is_removed() {
        for (mut check, asked, seconds) in [
            (json!({ "TTL": "10s" }), "5s", 5),
            (json!({ "AliasService": "db" }), "5s", 60),
            (json!({ "TCP": ":1", "Interval": "10s" }), "5s", 60),
            (json!({ "TCP": ":1", "Interval": "10s" }), "5m", 300),
            (json!({ "TCP": ":1", "Interval": "2m" }), "1m", 130),
            (json!({ "TCP": ":1", "Interval": "30s", "SuccessBeforePassing": 3 }), "1m", 100),
            (json!({ "TCP": ":1", "Interval": "1s", "Timeout": "1m" }), "5s", 120),
        ] {
            check["DeregisterCriticalServiceAfter"] = asked.into();
            let service = read(&json!({ "Name": "web", "Check": check }).to_string()).unwrap();

            let wait = service.checks[0].removal_wait();
            assert_eq!(wait, Some(Duration::from_secs(seconds)), "{check}");
        }
    }

    #[test]
    fn documents_of_both_spellings_give_the_same_definition() {
        let short =
            r#"{"name": "web", "port": 80, "check": {"ttl": "10s"}, "enabletagoverride": false}"#;
        let long =
            r#"{"Name": "web", "ID": "web", "Port": 80, "Checks": [{"TTL": "10s"}], "Check": {}}"#;
        let definition = read(short).unwrap();
        assert_eq!(definition, read(long).unwrap());
        let check = &definition.checks[0];
        assert_eq!(
            (check.id.as_str(), check.name.as_str()),
            ("service:web", "Service 'web' check")
        );
    }

    #[test]
    fn definitions_round_trip_through_documents() {
        let http = r#"{"HTTP": "http://x/", "Header": {"A": ["1", "2"]}, "Interval": "5s",
            "DisableRedirects": true}"#;
        let checks = [
            http,
            r#"{"HTTP": "https://x/", "Interval": "5s", "TLSServerName": "y"}"#,
            r#"{"GRPC": "x:1", "Interval": "5s", "GRPCUseTLS": true, "TLSSkipVerify": true}"#,
            r#"{"TCP": "x:1", "Interval": "5s", "TCPUseTLS": true}"#,
            r#"{"TTL": "10s", "Status": "passing", "DeregisterCriticalServiceAfter": "1m"}"#,
            r#"{"GRPC": "x:1/web", "Interval": "5s", "FailuresBeforeCritical": 3}"#,
            r#"{"AliasService": "db", "Notes": "n"}"#,
        ];
        let text = format!(
            r#"{{"Name": "web", "Tags": ["a"], "Meta": {{"k": "v"}}, "Weights": {{"Passing": 5}},
                "Kind": "connect-proxy", "Proxy": {{"local_service_port": 1}},
                "Ports": [{{"Name": "a", "Port": 1}}, {{"Name": "b", "Port": 2, "Default": true}}],
                "Connect": {{"Native": true}}, "EnableTagOverride": true,
                "TaggedAddresses": {{"wan": {{"Address": "1.1.1.1", "Port": 1}}}}, "Checks": [{}]}}"#,
            checks.join(",")
        );
        let definition = read(&text).unwrap();
        assert_eq!(definition.service.proxy, r#"{"LocalServicePort":1}"#);
        assert_eq!((definition.service.port, definition.service.ports.len()), (2, 2));
        let stored = StoredService::new(&definition.service, definition.checks.iter());
        let fields = Fields::parse(&serde_json::to_vec(&stored).unwrap()).unwrap();
        assert_eq!(Definition::read(&fields, Source::Saved).unwrap(), definition);
        assert_eq!(fields.warnings(), [""; 0]);
    }

    #[test]
    fn what_only_consul_refuses_is_kept_with_a_warning() {
        for (given, expected) in [
            (json!({ "Port": "80" }), "Port is a string"),
            (json!({ "Weights": { "Passing": 0 } }), "Weights.Passing is 0"),
            (json!({ "Meta": { "a.b": "c" } }), "Meta.a.b has a key"),
            (json!({ "Meta": { "consul-a": "c" } }), "Meta.consul-a has a reserved key"),
            (json!({ "Meta": { "a": 1 } }), "Meta.a has a value"),
            (json!({ "Check": { "TTL": "1s", "Interval": "1s" } }), "Check.Interval"),
            (json!({ "Port": 1, "Ports": [{ "Port": 2 }] }), "Ports = "),
            (json!({ "Port": 1, "Ports": [{ "Name": "a" }] }), "Ports[0].Port is missing"),
            (json!({ "Locality": { "Zone": "a" } }), "Locality is ignored"),
            (json!({ "Check": { "TTL": "1s", "OutputMaxSize": 1 } }), "Check.OutputMaxSize is"),
            (json!({ "Proxy": { "Mode": "c".repeat(20_000) } }), "Kind, Proxy, Connect"),
        ] {
            let mut document = given;
            document["Name"] = "web".into();
            let fields = Fields::of("", document).unwrap();
            Definition::read(&fields, Source::Http).unwrap().service.check_limits().unwrap();
            assert_eq!(fields.refuse_flaws(), Ok(()));
            let warnings = fields.warnings();
            assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
        }
    }

    #[test]
    fn a_service_with_deep_fields_is_readable_after_a_restart() {
        for (levels, is_kept) in [(122, true), (123, false), (124, false)] {
            let deep = format!("{}{}", "[".repeat(levels), "]".repeat(levels));
            let text = format!(r#"{{"Name": "web", "Proxy": {{"Config": {{"a": {deep}}}}}}}"#);
            let service = read(&text).unwrap().service;
            assert_eq!(!service.proxy.is_empty(), is_kept, "{levels}");
            let stored = json!({ "services": [StoredService::new(&service, [].iter())] });
            Fields::parse(stored.to_string().as_bytes()).unwrap();
        }
    }

    #[test]
    fn a_check_with_an_empty_target_or_the_longest_duration_is_readable_after_a_restart() {
        for check in [
            json!({ "TCP": "[]", "Interval": "1s" }),
            json!({ "GRPC": "[]", "Interval": "1s" }),
            json!({ "TTL": "18446744073709549568s2047s999ms" }),
        ] {
            let first = read(&json!({ "Name": "web", "Check": check }).to_string()).unwrap();
            let stored = StoredService::new(&first.service, first.checks.iter());
            let fields = Fields::parse(&serde_json::to_vec(&stored).unwrap()).unwrap();
            assert_eq!(Definition::read(&fields, Source::Saved), Ok(first));
        }
    }

    #[test]
    fn errors_name_the_field() {
        let error = |text: &str| read(text).unwrap_err();
        assert_eq!(error("{}"), "Name is missing: expected the name of the service");
        assert!(error(r#"{"Name": "x", "Port": 70000}"#).starts_with("Port = 70000: expected"));
        let check = |text: &str| error(&format!(r#"{{"Name": "x", "Checks": [{text}]}}"#));
        assert!(check(r#"{"TCP": "x:1"}"#).starts_with("Checks[0].Interval is missing: expected"));
        let long = json!({ "TTL": "1s", "Notes": "n".repeat(20_000) });
        assert!(check(&long.to_string()).contains("Notes of a check have"));
        assert!(check(r#"{"UDP": "x:1"}"#).contains("one of TTL, HTTP, TCP"));
        assert!(check(r#"{"Args": ["id"]}"#).contains("service file"));
        assert!(check(r#"{"TTL": "1s", "Status": "ok"}"#).contains("passing, warning or critical"));
    }
}
