//! The settings of a host, with the paths of the Debian package, and those of the operator's shell.

use std::net::SocketAddr;
use std::path::Path;

use serde_json::json;
use toml::{Table, Value};

use super::document;
use super::folder::{CLIENT_CERT, CLIENT_KEY, OPERATOR_TOKEN, TLS_CA, quoted};
use super::inventory::{Access, Group, Host, Inventory, SecretsFrom};

pub(super) const HEADING: &str =
    "# Written by `tidings setup`. Edit the copy in its folder, where your edits are kept.";
pub(super) const FORMER_HEADING: &str =
    "# Written by `tidings setup`, which never changes this file again.";

/// The settings of a host or of an image.
pub(super) struct Wanted {
    /// What every cluster gets, with comments.
    text: String,
    pub(super) usual: Table,
    /// What `setup.toml` adds or replaces.
    pub(super) chosen: Table,
}

impl Wanted {
    /// `seeds` are those of the pool.
    pub(super) fn of_host(inventory: &Inventory, host: &Host, seeds: Vec<String>) -> Wanted {
        let mut wanted = Wanted::new(of_agent(inventory, host, seeds), inventory, &host.settings);
        if let Some(zone) = &host.zone {
            let tags = Table::from_iter([("zone".to_owned(), zone.trim().into())]);
            overlay(&mut wanted.chosen, &Table::from_iter([("tags".to_owned(), tags.into())]));
        }
        if host.voter && !inventory.groups.is_empty() {
            wanted.chosen.insert("issuer_groups".to_owned(), "/etc/tidings/groups.json".into());
        }
        wanted
    }

    pub(super) fn of_group(inventory: &Inventory, group: &Group) -> Wanted {
        Wanted::new(of_image(inventory, group), inventory, &group.settings)
    }

    fn new(text: String, inventory: &Inventory, own: &Table) -> Wanted {
        let mut chosen = inventory.settings.clone();
        overlay(&mut chosen, own);
        Wanted { usual: text.parse().expect("all names in it are checked"), text, chosen }
    }

    pub(super) fn table(&self) -> Table {
        let mut all = self.usual.clone();
        overlay(&mut all, &self.chosen);
        all
    }

    pub(super) fn text(&self) -> String {
        document::change(&self.text, &self.usual, &self.table())
    }
}

/// Sections are merged key by key, and handlers add up.
fn overlay(lower: &mut Table, upper: &Table) {
    for (key, value) in upper {
        match (lower.get_mut(key), value) {
            (Some(Value::Table(section)), Value::Table(more)) => overlay(section, more),
            (Some(Value::Array(list)), Value::Array(more)) if key == "handlers" => {
                list.extend(more.iter().cloned());
            }
            _ => drop(lower.insert(key.clone(), value.clone())),
        }
    }
}

fn of_image(inventory: &Inventory, group: &Group) -> String {
    let cluster = &inventory.cluster;
    let chosen = group.settings.get("data_dir").or(inventory.settings.get("data_dir"));
    let usual = format!("/var/lib/tidings/cluster-{cluster}");
    let data_dir = chosen.and_then(Value::as_str).unwrap_or(&usual);
    let certificate = Value::from(format!("{data_dir}/node.cert"));

    let join = Value::from(Vec::from_iter(inventory.voters().map(|host| address(host, GOSSIP))));
    let enrol = Value::from(Vec::from_iter(inventory.voters().map(url)));
    let strong = Value::from(inventory.strong.clone());
    let secrets = match group.secrets {
        SecretsFrom::Image => {
            "keyring = \"/etc/tidings/keyring\"\nhttp_tokens = \"/etc/tidings/tokens\""
        }
        SecretsFrom::Issuer => "enrol_secrets = true",
    };

    // One ready seed admits a new host, so an image still works when most of its voters are replaced.
    let mut text = format!(
        r#"{HEADING}
cluster = "{cluster}"
data_dir = "{usual}"
join = {join}
strong = {strong}

# The agent has the name of its host, and writes its certificate itself.
signatures = "require"
certificate = {certificate}
authorities = "/etc/tidings/authorities.txt"
tls_ca_file = "/etc/tidings/tls-ca.pem"
enrol = {enrol}
enrol_token_file = "/etc/tidings/enrol.token"
enrol_succession = "/etc/tidings/succession.txt"
{secrets}

# For clients on this host, which need a token.
http = "127.0.0.1:8500"
acl_default_policy = "deny"
audit_log = "/var/log/tidings/audit.log"
"#
    );
    if inventory.recheck {
        text += "acl_recheck = \"require\"\n";
    }
    if let Some(site) = &inventory.datacenter {
        text += &format!("datacenter = \"{site}\"\n");
    }
    text
}

fn of_agent(inventory: &Inventory, host: &Host, seeds: Vec<String>) -> String {
    let (Inventory { cluster, .. }, Host { name, voter, store, .. }) = (inventory, host);
    let [bind, redis] = [GOSSIP, REDIS_TLS].map(|port| address(host, port));
    let any = if host.address.is_ipv4() { "0.0.0.0" } else { "[::]" };
    let join = Vec::from_iter(inventory.voters().map(|it| address(it, GOSSIP)));
    let [join, strong] = [join, inventory.strong.clone()].map(Value::from);
    let mut text = format!(
        r#"{HEADING}
name = "{name}"
cluster = "{cluster}"
# The agent that the package starts at first keeps its data one level higher.
data_dir = "/var/lib/tidings/cluster-{cluster}"

# Between agents.
bind = "{bind}"
join = {join}
seed_majority = true
keyring = "/etc/tidings/keyring"
signatures = "require"
certificate = "/etc/tidings/node.cert"
authorities = "/etc/tidings/authorities.txt"

# For clients. Those on this host need a token too.
http = "127.0.0.1:8500"
https = "{any}:{HTTPS}"
tls_cert_file = "/etc/tidings/tls.pem"
tls_key_file = "/etc/tidings/tls.key"
tls_ca_file = "/etc/tidings/tls-ca.pem"
acl_default_policy = "deny"
http_tokens = "/etc/tidings/tokens"
audit_log = "/var/log/tidings/audit.log"

# Locks and the store.
strong = {strong}
voter = {voter}
store = {store}
"#
    );
    if inventory.recheck {
        text += "acl_recheck = \"require\"\n";
    }
    if *store {
        text += &format!("redis_tls = \"{redis}\"\nredis_users = \"/etc/tidings/redis-users\"\n");
    }
    if inventory.datacenter.is_some() || host.gateway {
        text += &format!("\n# Among other sites.\ndatacenter = \"{}\"\n", inventory.site());
    }
    if let Some(wan) = inventory.wan.as_ref().filter(|_| host.gateway) {
        text += &of_gateway(host, wan.access, seeds);
    }
    text
}

fn of_gateway(host: &Host, access: Access, seeds: Vec<String>) -> String {
    let (bind, seeds, access) = (address(host, WAN), Value::from(seeds), json!(access));
    format!(
        r#"wan = "{bind}"
wan_join = {seeds}
wan_access = {access}
wan_keyring = "/etc/tidings/wan-keyring"
wan_certificate = "/etc/tidings/wan.cert"
wan_authorities = "/etc/tidings/wan-authorities.txt"
"#
    )
}

/// The rules of the policy `wan-access`. With signatures, no other site can change the catalog.
pub(super) fn of_other_sites(access: Access) -> String {
    let more: &[_] = match access {
        Access::Discovery => &[],
        Access::Read => &[("key", "read"), ("session", "read")],
        Access::Write => &[("key", "write"), ("session", "write"), ("event", "write")],
    };
    let all = [("node", "read"), ("service", "read"), ("query", "read")].iter().chain(more);
    let rules = all.map(|(kind, right)| format!("{kind}_prefix \"\" {{ policy = \"{right}\" }}\n"));
    Vec::from_iter(rules).concat()
}

pub(super) fn of_shell(folder: &Path, inventory: &Inventory) -> String {
    let voters = Vec::from_iter(inventory.voters().map(url));
    let [ca, token] = [TLS_CA, OPERATOR_TOKEN].map(|name| quoted(&folder.join(name)));
    format!(
        "# Read this file with `.` to give commands the operator's access.\n\
         export TIDINGS_HTTP_ADDR='{}'\n\
         export TIDINGS_AGENTS='{}'\n\
         export TIDINGS_CACERT={ca}\n\
         export TIDINGS_TOKEN=\"$(cat {token})\"\n",
        voters.first().map_or("", String::as_str),
        voters.join(",")
    )
}

pub(super) fn of_client(folder: &Path) -> String {
    let [certificate, key] = [CLIENT_CERT, CLIENT_KEY].map(|name| quoted(&folder.join(name)));
    format!("export TIDINGS_CLIENT_CERT={certificate}\nexport TIDINGS_CLIENT_KEY={key}\n")
}

pub(super) fn url(host: &Host) -> String {
    format!("https://{}", https_address(host))
}

pub(super) fn https_address(host: &Host) -> String {
    address(host, host.https_port.unwrap_or(HTTPS))
}

fn address(host: &Host, port: u16) -> String {
    SocketAddr::new(host.address, port).to_string()
}

const GOSSIP: u16 = 7946;
pub(super) const WAN: u16 = 7947;
pub(super) const HTTPS: u16 = 8501;
const REDIS_TLS: u16 = 6380;
