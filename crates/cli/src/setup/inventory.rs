//! The file `setup.toml`: the hosts of a cluster, and what they have in common. It holds no secret.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_proto::trust::delegation::ISSUER_BYTES_MAX;
use tidings_server::api::consensus::PREFIXES_MAX;
use tidings_server::config::is_datacenter;
use tidings_server::text;
use toml::Table;

use super::document;
use super::state::{EnrolTokens, Rotation, State};

pub(super) const VERSION: i64 = 1;
pub(super) const DAY: Duration = Duration::from_secs(86_400);
pub(super) const DAYS_MAX: u16 = 3650;
pub(super) const CLUSTER: &str = "production";
pub(super) const STRONG: [&str; 2] = ["locks/", "service/"];
/// The name of an issuer is that of its group, a dash, and so many random digits.
pub(super) const ISSUER_DIGITS: usize = 8;

#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Inventory {
    version: i64,
    /// It shows that the cluster has secrets already, also in a clone that lacks them.
    pub(super) id: Option<String>,
    /// A hash of the secrets with which the file was last applied, perhaps in another copy.
    pub(super) applied_with: Option<String>,
    #[serde(default = "usual_cluster")]
    pub(super) cluster: String,
    pub(super) datacenter: Option<String>,
    #[serde(default = "usual_prefixes")]
    pub(super) strong: Vec<String>,
    #[serde(default = "usual_days")]
    pub(super) days: u16,
    /// Whether the hosts get `acl_recheck`.
    pub(super) recheck: bool,
    /// It has no effect, but existing folders state it.
    pub(super) parallel_transactions: Option<bool>,
    pub(super) settings: Table,
    /// The rules of each.
    pub(super) redis_users: BTreeMap<String, String>,
    pub(super) wan: Option<Wan>,
    pub(super) hosts: Vec<Host>,
    pub(super) groups: Vec<Group>,

    // Releases before 0.6 kept their state here.
    founded: Option<bool>,
    has_rotated: bool,
    rotation: Option<Rotation>,

    /// The file with its comments, as it will be saved.
    #[serde(skip)]
    pub(super) text: String,
    #[serde(skip)]
    pub(super) state: State,
}

/// Hosts that start from one image, and enrol.
#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    pub(super) name: String,
    names: Option<String>,
    #[serde(default)]
    pub(super) services: BTreeSet<String>,
    #[serde(default)]
    pub(super) secrets: SecretsFrom,
    #[serde(default)]
    pub(super) settings: Table,
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum SecretsFrom {
    #[default]
    Image,
    Issuer,
}

/// What the gateways have in common.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wan {
    /// The folder that all sites share. A relative path begins at the folder of this site.
    pub(super) pool: PathBuf,
    #[serde(default)]
    pub(super) access: Access,
}

/// The setting `wan_access`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Access {
    #[default]
    Discovery,
    Read,
    Write,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) address: IpAddr,
    /// Further names and addresses in its TLS certificate.
    #[serde(default)]
    pub(super) aliases: Vec<String>,
    #[serde(default)]
    pub(super) voter: bool,
    #[serde(default)]
    pub(super) store: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) gateway: bool,
    pub(super) zone: Option<String>,
    /// Without them, it keeps those of its certificate.
    pub(super) services: Option<BTreeSet<String>>,
    #[serde(default, skip_serializing_if = "Table::is_empty")]
    pub(super) settings: Table,
    /// `tidings authority revoke` has shut it out, and `setup remove` has yet to delete it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) revoked: bool,
    /// The port of its setting `https`, if `setup.toml` has one that other hosts can reach.
    #[serde(skip)]
    pub(super) https_port: Option<u16>,
}

impl Inventory {
    pub(super) fn has_exposed_tokens(&self) -> bool {
        !self.groups.is_empty() && self.state.enrol_tokens == Some(EnrolTokens::Exposed)
    }

    pub(super) fn parse(text: &str) -> Result<Inventory, String> {
        let mut inventory: Inventory = parse_versioned(text)?;
        inventory.state = State {
            version: inventory.version,
            founded: inventory.founded == Some(true),
            has_rotated: inventory.has_rotated,
            rotation: inventory.rotation.take(),
            ..State::default()
        };

        let moved = ["founded", "has_rotated", "rotation"].into_iter();
        inventory.text = moved.fold(text.to_owned(), |text, key| document::set(&text, key, None));

        for host in &mut inventory.hosts {
            host.address = host.address.to_canonical();
            host.services = host.services.as_ref().map(trimmed);
            host.https_port = https_port(&host.settings, &inventory.settings);
        }
        for group in &mut inventory.groups {
            group.services = trimmed(&group.services);
        }
        Ok(inventory)
    }

    pub(super) fn has_own_state(&self) -> bool {
        self.founded.is_some()
    }

    /// Those of the hosts and of the groups.
    pub(super) fn names(&self) -> impl Iterator<Item = &String> {
        let hosts = self.hosts.iter().map(|host| &host.name);
        hosts.chain(self.groups.iter().map(|group| &group.name))
    }

    pub(super) fn add(&mut self, mut host: Host) -> Result<(), String> {
        host.https_port = https_port(&host.settings, &self.settings);
        let entry = toml::to_string(&host).map_err(|error| error.to_string())?;
        self.text = document::append(&self.text, &format!("[[hosts]]\n{entry}"));
        self.hosts.push(host);
        Ok(())
    }

    /// Removes a host or a group.
    pub(super) fn remove(&mut self, name: &str) {
        self.hosts.retain(|host| host.name != name);
        self.groups.retain(|group| group.name != name);
        for list in ["hosts", "groups"] {
            self.text = document::without_entry(&self.text, list, name);
        }
    }

    /// Fails unless the text has followed `add` and `remove`. A list in brackets does not.
    pub(super) fn check_text(&self) -> Result<(), String> {
        if Inventory::parse(&self.text).is_ok_and(|saved| saved.names().eq(self.names())) {
            return Ok(());
        }
        Err("only [[hosts]] and [[groups]] can be edited for you: make this change in the file, \
             and repeat the command"
            .to_owned())
    }

    pub(super) fn check(&self) -> Result<(), String> {
        check_name(&self.cluster)?;
        if !(1..=DAYS_MAX).contains(&self.days) {
            return Err(format!("days = {}: expected 1 to {DAYS_MAX}", self.days));
        }
        let first =
            self.hosts.iter().find(|host| host.voter).ok_or("expected at least one voter")?;
        let (mut names, mut addresses) = (BTreeSet::new(), BTreeSet::new());
        for host @ Host { name, address, .. } in &self.hosts {
            host.check()?;
            // Certificates and some file systems ignore the case.
            if !names.insert(name.to_ascii_lowercase()) {
                return Err(format!("two hosts have the name {name}: expected one"));
            }
            if !addresses.insert(address) {
                return Err(format!("two hosts have the address {address}: expected one"));
            }
            if address.is_ipv4() != first.address.is_ipv4() {
                return Err(format!("{address}: expected only IPv4 or only IPv6 addresses"));
            }
        }
        let prefixes = BTreeSet::from_iter(&self.strong).len();
        if prefixes > PREFIXES_MAX {
            return Err(format!("{prefixes} strong prefixes: expected at most {PREFIXES_MAX}"));
        }
        if !is_datacenter(self.site()) {
            return Err(format!("datacenter {:?}: expected a name such as east", self.site()));
        }
        for group in &self.groups {
            let refused = |why| format!("the group {:?}: expected {why}", group.name);
            if !names.insert(group.name.to_ascii_lowercase()) {
                return Err(refused("a name that no host or other group has".to_owned()));
            }
            self.check_group(group).map_err(refused)?;
        }
        self.gateways().try_for_each(|host| self.check_gateway(host))
    }

    fn check_group(&self, group: &Group) -> Result<(), String> {
        let most = ISSUER_BYTES_MAX - ISSUER_DIGITS - 1;
        let is_plain = |name: &str| check_name(name).is_ok() && !name.starts_with('_');
        if !is_plain(&group.name) || group.name.contains('.') || group.name.len() > most {
            return Err(format!("a name of up to {most} letters, digits and dashes"));
        }

        let names = group.names();
        if !names.strip_suffix('*').is_some_and(|start| is_plain(&format!("{start}1"))) {
            return Err(format!("names such as \"web-*\", not {names:?}"));
        }

        let others = self.groups.iter().filter(|other| other.name != group.name).map(Group::names);
        let mut taken = self.hosts.iter().map(|host| host.name.clone()).chain(others);
        match taken.find(|name| group.covers(name)) {
            Some(name) => Err(format!("names of its own, but {names} covers {name}")),
            None => Ok(()),
        }
    }

    fn check_gateway(&self, host: &Host) -> Result<(), String> {
        let expected = match &self.wan {
            None => "--pool FOLDER or `pool` in [wan] as well, which all sites share",
            Some(wan) if wan.access == Access::Write && (host.voter || host.store) => {
                "a host that neither votes nor stores, because those refuse writes of other sites"
            }
            _ if self.name_in_pool(host).len() > NAME_BYTES_MAX => {
                "at most 127 bytes together with the name of its site"
            }
            _ => return Ok(()),
        };
        Err(format!("the gateway {}: expected {expected}", host.name))
    }

    pub(super) fn site(&self) -> &str {
        self.datacenter.as_deref().unwrap_or("dc1")
    }

    pub(super) fn name_in_pool(&self, host: &Host) -> String {
        format!("{}.{}", host.name, self.site())
    }

    /// The hosts that are not revoked.
    pub(super) fn members(&self) -> impl Iterator<Item = &Host> {
        self.hosts.iter().filter(|host| !host.revoked)
    }

    pub(super) fn gateways(&self) -> impl Iterator<Item = &Host> {
        self.members().filter(|host| host.gateway)
    }

    pub(super) fn voters(&self) -> impl Iterator<Item = &Host> {
        self.members().filter(|host| host.voter)
    }

    /// Lifetimes differ, by a week in a year, so that a forgotten renewal first costs only one voter.
    pub(super) fn lifetime(&self, host: &Host) -> Duration {
        let alike = self.hosts.iter().filter(|it| it.voter == host.voter);
        let place = alike.take_while(|it| it.name != host.name).count() % 7;
        DAY * self.days.into() / 52 * (52 - place as u32)
    }
}

impl Group {
    pub(super) fn names(&self) -> String {
        self.names.clone().unwrap_or_else(|| format!("{}-*", self.name))
    }

    pub(super) fn covers(&self, host: &str) -> bool {
        covers(&self.names(), host)
    }
}

/// Beside Consul, the usual port is taken.
fn https_port(own: &Table, common: &Table) -> Option<u16> {
    let text = own.get("https").or(common.get("https"))?.as_str()?;
    let addr: SocketAddr = text::trim(text).parse().ok()?;
    Some(addr.port()).filter(|port| *port > 0 && !addr.ip().is_loopback())
}

impl Host {
    pub(super) fn new(name: &str, address: IpAddr) -> Host {
        Host {
            name: name.to_owned(),
            address: address.to_canonical(),
            aliases: Vec::new(),
            voter: false,
            store: false,
            gateway: false,
            zone: None,
            services: None,
            settings: Table::new(),
            revoked: false,
            https_port: None,
        }
    }

    /// Whether this entry says all that a command line says of a host.
    pub(super) fn is_as(&self, typed: &Host) -> bool {
        let roles = |host: &Host| [host.voter, host.store, host.gateway, host.revoked];
        self.name == typed.name
            && self.address == typed.address
            && self.aliases == typed.aliases
            && roles(self) == roles(typed)
            && (self.services.is_none() || self.services == typed.services)
    }

    /// Reads `NAME=IP[,ALIAS...]`.
    pub(super) fn parse(typed: &str) -> Result<Host, String> {
        let expected = "expected NAME=IP without a port, such as db-1=10.0.0.1";
        let (name, rest) = typed.split_once('=').ok_or(expected)?;
        let mut rest = rest.split(',').map(text::trim);
        let address: IpAddr = rest.next().and_then(|it| it.parse().ok()).ok_or(expected)?;
        let aliases = rest.map(str::to_owned).collect();
        let host = Host { aliases, ..Host::new(text::trim(name), address) };
        host.check().map(|()| host)
    }

    fn check(&self) -> Result<(), String> {
        if self.address.is_unspecified() || self.address.is_multicast() {
            return Err(format!("{}: expected the address of one host", self.address));
        }
        let aliases = self.aliases.iter().filter(|it| it.parse::<IpAddr>().is_err());
        aliases.chain([&self.name]).try_for_each(|it| check_name(it))
    }
}

pub(super) fn parse_versioned<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let explain = |error: toml::de::Error| explain(text, &error);
    let table: Table = toml::from_str(text).map_err(explain)?;
    if table.get("version").and_then(toml::Value::as_integer) != Some(VERSION) {
        return Err(format!("expected version = {VERSION}; a higher one needs a later release"));
    }
    toml::from_str(text).map_err(explain)
}

pub(super) fn explain(text: &str, error: &toml::de::Error) -> String {
    match error.span().and_then(|span| text.get(..span.start)) {
        Some(before) => format!("line {}: {}", before.matches('\n').count() + 1, error.message()),
        None => error.message().to_owned(),
    }
}

pub(super) fn name(typed: &str) -> Result<String, String> {
    let name = text::trim(typed);
    check_name(name).map(|()| name.to_owned())
}

/// `names` ends with `*`. Issuers ignore the case.
pub(super) fn covers(names: &str, host: &str) -> bool {
    host.to_ascii_lowercase().starts_with(&names.trim_end_matches('*').to_ascii_lowercase())
}

pub(super) fn trimmed<'a>(names: impl IntoIterator<Item = &'a String>) -> BTreeSet<String> {
    names.into_iter().map(|name| text::trim(name).to_owned()).collect()
}

fn usual_cluster() -> String {
    CLUSTER.to_owned()
}

fn usual_prefixes() -> Vec<String> {
    STRONG.map(str::to_owned).into()
}

fn usual_days() -> u16 {
    365
}

/// Names become folders, settings and parts of certificates, so they are those of DNS.
pub(super) fn check_name(name: &str) -> Result<(), String> {
    let is_label = |label: &str| {
        (1..=63).contains(&label.len())
            && label.trim_matches('-') == label
            && label.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it))
    };
    if name.len() <= NAME_BYTES_MAX && name.split('.').all(is_label) {
        return Ok(());
    }
    Err(format!("{name:?}: expected a name as in DNS, such as db-1, of at most 128 bytes"))
}
