//! The file `setup.toml`: the hosts of a cluster, and what they have in common. It holds no secret.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_server::api::consensus::PREFIXES_MAX;
use tidings_server::config::is_datacenter;
use tidings_server::text;

pub(super) const VERSION: i64 = 1;
pub(super) const DAY: Duration = Duration::from_secs(86_400);

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Inventory {
    pub(super) version: i64,
    pub(super) cluster: String,
    pub(super) datacenter: Option<String>,
    pub(super) strong: Vec<String>,
    pub(super) days: u16,
    /// Whether the hosts get `acl_recheck`.
    #[serde(default)]
    pub(super) recheck: bool,
    /// From then on, `finish` founds nothing.
    pub(super) founded: bool,
    /// Whether a backup may have earlier tokens than this folder.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_rotated: bool,
    pub(super) rotation: Option<Rotation>,
    pub(super) wan: Option<Wan>,
    pub(super) hosts: Vec<Host>,
}

/// A change of secrets that is under way.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Rotation {
    pub(super) what: Vec<Secret>,
    pub(super) step: Step,
    /// Whether the folder has all files of this step. An interrupted step is repeated.
    pub(super) is_written: bool,
    /// The hosts that were removed since it began.
    #[serde(default)]
    pub(super) removed: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Step {
    /// The hosts accept the old and the new.
    Add,
    /// They get certificates of the new authorities.
    Reissue,
    /// They accept only the new.
    Drop,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Secret {
    Keyring,
    OperatorToken,
    RecoveryToken,
    MetricsToken,
    DnsToken,
    RedisPassword,
    Authority,
    TlsAuthority,
    All,
}

/// What the gateways have in common.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Wan {
    /// The folder that all sites share.
    pub(super) pool: PathBuf,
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
    pub(super) aliases: Vec<String>,
    pub(super) voter: bool,
    pub(super) store: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) gateway: bool,
    /// `tidings authority revoke` has shut it out, and `setup remove` has yet to delete it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) revoked: bool,
}

impl Inventory {
    pub(super) fn parse(text: &str) -> Result<Inventory, String> {
        let inventory: Inventory = parse_versioned(text)?;
        inventory.check().map(|()| inventory)
    }

    pub(super) fn check(&self) -> Result<(), String> {
        check_name(&self.cluster)?;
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
        self.gateways().try_for_each(|host| self.check_gateway(host))
    }

    fn check_gateway(&self, host: &Host) -> Result<(), String> {
        let expected = match &self.wan {
            None => "--pool FOLDER as well, which all sites share",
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

impl Rotation {
    pub(super) fn has(&self, secret: Secret) -> bool {
        self.what.contains(&secret) || self.what.contains(&Secret::All)
    }

    /// Whether these are its secrets, in any order.
    pub(super) fn replaces_just(&self, what: &[Secret]) -> bool {
        BTreeSet::from_iter(what) == BTreeSet::from_iter(&self.what)
    }

    /// That of its step among all, from 0.
    pub(super) fn place(&self) -> usize {
        self.steps().iter().position(|step| *step == self.step).unwrap_or(0)
    }

    pub(super) fn steps(&self) -> &'static [Step] {
        match self.has(Secret::Authority) || self.has(Secret::TlsAuthority) {
            true => &[Step::Add, Step::Reissue, Step::Drop],
            false => &[Step::Add, Step::Drop],
        }
    }
}

impl Host {
    /// Reads `NAME=IP[,ALIAS...]`.
    pub(super) fn parse(typed: &str) -> Result<Host, String> {
        let expected = "expected NAME=IP without a port, such as db-1=10.0.0.1";
        let (name, rest) = typed.split_once('=').ok_or(expected)?;
        let mut rest = rest.split(',').map(text::trim);
        let address: IpAddr = rest.next().and_then(|it| it.parse().ok()).ok_or(expected)?;
        let host = Host {
            name: text::trim(name).to_owned(),
            address: address.to_canonical(),
            aliases: rest.map(str::to_owned).collect(),
            voter: false,
            store: false,
            gateway: false,
            revoked: false,
        };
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
    let table: toml::Table = toml::from_str(text).map_err(explain)?;
    if table.get("version").and_then(toml::Value::as_integer) != Some(VERSION) {
        return Err(format!("expected version = {VERSION}; a higher one needs a later release"));
    }
    table.try_into().map_err(explain)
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

/// Names become folders, settings and parts of certificates, so they are those of DNS.
fn check_name(name: &str) -> Result<(), String> {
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
