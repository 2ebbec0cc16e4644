//! The settings of the agent, each in one row. Those that a subsystem takes as a whole have their
//! rows beside this file, and those of the protocol in the crate `tidings-settings`.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use ipnet::IpNet;
use tidings::kv::Policy;
use tidings_proto::Config;
use tidings_proto::config::{SETTINGS as SETTINGS_OF_CORE, TakesEffect};
use tidings_proto::limits::NAME_BYTES_MAX;
use tidings_proto::lookup::GRACE_DEFAULT;
use tracing_subscriber::filter::LevelFilter;

use super::access::{self, DefaultPolicy, Recheck, TlsSettings};
use super::dns::DnsAnswers;
use super::handlers::Handler;
use super::interfaces::{self, Selector};
use super::kinds::{
    FILE, Form, KEYRING, Kind, boolean, choice, duration, exact, networks, path, port, secret_path,
    trimmed, word,
};
use super::mirror::MirrorSettings;
use super::redis::RedisMode;
use super::row::{Effect, Row, settings};
use super::signatures::SignatureSettings;
use super::sites::SiteSettings;
use super::{GOSSIP_PORT_DEFAULT, contact, data_dir, strong};
use crate::log::LogFormat;
use crate::{os, text};

settings! {
    /// The settings of a running agent.
    pub struct Settings [] {
        pub name: String = os::host_name().unwrap_or_default() => {
            "name", node_name(), Restart,
            flag("--name", "NAME",
                "Name of the node, unique in the cluster [default: the host name]"),
            about("The name of the node, which must be unique in the cluster. A voter or a \
                member of the store keeps its earlier name, from `name.json` in its data \
                directory, unless this setting gives another.")
        };
        pub bind: SocketAddr = ([0, 0, 0, 0], GOSSIP_PORT_DEFAULT).into(), rows: interfaces::rows();
        /// Without a port, that of `bind` applies.
        pub(crate) advertise: Option<(IpAddr, Option<u16>)>;
        /// An interface or a network in `bind`, until [`super::load`] has found its address.
        pub(super) bind_by: Option<Selector>;
        pub(super) advertise_by: Option<Selector>;

        pub http: Option<SocketAddr> = Some(([127, 0, 0, 1], 8500).into()) => {
            "http", port("IP:PORT such as 127.0.0.1:8500, or off", 8500), Restart,
            flag("--http", "IP[:PORT]", "Address for HTTP, or off [default: 127.0.0.1:8500]"),
            about("The address of the HTTP API. It can be `off` only if `https` is on.")
        };
        pub(crate) http_tokens: Option<PathBuf> => {
            "http_tokens", secret_path(FILE), Reload, fingerprint(),
            flag("--http-tokens", "FILE", "Token file for HTTP and Redis, with lines such as \
                `read TOKEN`; required beyond loopback"),
            about("The token file, which says who may use HTTP and the Redis port. It is \
                required for an address beyond loopback.")
        };
        pub http_hosts: Vec<String> => {
            "http_hosts", host_names(), Reload,
            about("Further host names that the agent accepts in the header `Host`.")
        };
        pub hashed_indexes: bool => {
            "hashed_indexes", boolean(), Restart,
            about("With `true`, the indexes of the catalog and of gossip keys are hashes. They \
                are short and equal on all agents, but can fall.")
        };
        pub https: Option<SocketAddr> => {
            "https", port("IP:PORT such as 0.0.0.0:8501, or off", 8501), Restart,
            flag("--https", "IP[:PORT]", "Address for HTTP with TLS [default: off]"),
            about("The address of the HTTP API with TLS. The port defaults to 8501.")
        };
        pub tls: TlsSettings, rows: TlsSettings::rows();

        /// Without one, policies are off.
        pub acl_default_policy: Option<DefaultPolicy>, rows: [access::policy_row()];
        /// Whether `acl_default_policy` was given, even as `off`.
        pub is_acl_chosen: bool;
        pub acl_recheck: Recheck = Recheck::Off => {
            "acl_recheck", word("require, send or off", Recheck::named), Restart,
            flag("--acl-recheck", "MODE", "send: forward the clients' tokens to voters and \
                replicas; require: also check them there [default: off]"),
            about("With `send`, the agent forwards the tokens of clients to voters and replicas. \
                With `require`, it also checks the tokens that others forward. Set `send` on all \
                agents before you set `require`.")
        };
        pub audit_log: Option<PathBuf> => {
            "audit_log", path(FILE), Restart,
            flag("--audit-log", "FILE",
                "Append a line to this file for each write, refusal, backup and reload"),
            about("The audit log, which gets a line for each write, refusal, backup and reload. \
                Every reload opens the file again.")
        };
        pub audit_store_writes: bool => {
            "audit_store_writes", boolean(), Restart,
            switch("--audit-store-writes",
                "Include the writes of the store's keys in the audit log"),
            about("Whether the audit log also records the writes of the store's keys.")
        };

        pub dns: Option<SocketAddr> = Some(([127, 0, 0, 1], 8600).into()) => {
            "dns", port("IP:PORT such as 127.0.0.1:8600, or off", 8600), Restart,
            flag("--dns", "IP[:PORT]",
                "Address for DNS, or off [default: 127.0.0.1:8600 if it is free]"),
            about("The address of the DNS server.")
        };
        pub dns_clients: Vec<IpNet> => {
            "dns_clients", networks(), Restart,
            about("The networks that may ask DNS, besides this host.")
        };
        pub dns_answers: DnsAnswers, rows: DnsAnswers::rows();

        pub redis: Option<SocketAddr> => {
            "redis", port(REDIS_PORT, 6379), Restart,
            flag("--redis", "IP[:PORT]",
                "Address at which the store serves Redis clients [default: off]"),
            about("The address at which the store serves Redis clients. The port defaults to \
                6379.")
        };
        pub redis_tls: Option<SocketAddr> => {
            "redis_tls", port(REDIS_PORT, 6380), Restart,
            flag("--redis-tls", "IP[:PORT]", "Address for Redis clients with TLS [default: off]"),
            about("The address for Redis clients with TLS. The port defaults to 6380.")
        };
        pub redis_users: Option<PathBuf> => {
            "redis_users", secret_path(FILE), Reload, fingerprint(),
            flag("--redis-users", "FILE",
                "Users of the Redis port, in the format of Valkey's aclfile"),
            about("The users of the Redis port, in the format of Valkey's `aclfile`.")
        };
        pub redis_mode: RedisMode => {
            "redis_mode", choice("standalone, cluster or both", RedisMode::WORDS), Restart,
            flag("--redis-mode", "MODE", "The clients that the Redis port is for: standalone, \
                cluster or both [default: both]"),
            about("Whether the Redis port is for standalone clients, for clients of Redis \
                Cluster, or for both.")
        };

        pub join: Vec<String> => {
            "join", trimmed("HOST:PORT such as 10.0.0.7:7946", contact).list(), Reload,
            flag("--join", "HOST:PORT", "A node to join through, retried forever; may be repeated"),
            about("The seeds, which are the addresses through which the agent joins its cluster. \
                It keeps trying them until one answers.")
        };
        /// A program that prints further seeds, and its arguments. Only the file names it.
        pub(crate) join_command: Vec<String>;
        pub(crate) join_command_timeout: Duration = Duration::from_secs(20) => {
            "join_command_timeout",
            duration("a duration from 1ms to 1m", Duration::from_millis(1)..=Duration::from_mins(1)),
            Reload,
            about("How long the program of `join_command` may run.")
        };
        pub gossip: Config = Config::lan(), rows: protocol_rows();
        pub profile: String = "lan".to_owned() => {
            "profile", word("local, lan or wan", profile_name), Reload,
            flag("--profile", "PROFILE", "Set of defaults: local, lan or wan [default: lan]"),
            about("The set of defaults for the section `[gossip]`.")
        };
        /// `None` is `off`, once [`super::load`] has chosen the default.
        pub data_dir: Option<PathBuf> => {
            "data_dir", data_dir::kind(), Restart,
            flag("--data-dir", "DIR", "Directory for the node's identity and data, or off to keep \
                nothing [default: ~/.local/state/tidings/CLUSTER/NAME]"),
            about("The directory for the identity and the data of the node. With `off`, the \
                agent keeps nothing.")
        };
        pub leave_on_terminate: bool = true => {
            "leave_on_terminate", boolean(), Reload,
            about("Whether SIGTERM makes the agent leave the cluster. With `false`, it stops \
                without leaving.")
        };

        pub voter: bool => {
            "voter", boolean(), Restart,
            switch("--voter",
                "Let this agent be a voter of the Raft log, or a spare voter; needs --data-dir"),
            about("Whether the agent can be a voter of the Raft log, or a spare voter. It needs \
                an explicit `data_dir`.")
        };
        pub(super) replace_failed_voter_after: Duration = Duration::from_mins(10) => {
            "replace_failed_voter_after", duration(WAIT, ..), Restart,
            about("How long after a voter has failed a spare voter replaces it.")
        };
        pub(super) replace_left_voter_after: Duration = Duration::from_mins(1) => {
            "replace_left_voter_after", duration(WAIT, ..), Restart,
            about("How long after a voter has left, for example on SIGTERM, a spare voter \
                replaces it.")
        };
        /// In order; `/` is all keys.
        pub strong: Vec<String> => {
            "strong", trimmed(strong::PREFIX_EXPECTED, strong::prefix).list().sorted(), Restart,
            flag("--strong", "PREFIX", "Keep the keys under PREFIX in the Raft log, or all with /; \
                may be repeated. Give it to every agent"),
            not_empty(),
            about("The prefixes whose keys are in the Raft log, where `/` stands for all keys. \
                Give every agent the same list.")
        };

        pub store: bool => {
            "store", boolean(), Restart,
            switch("--store", "Offer this agent's disk to the partitioned store; needs --data-dir"),
            about("Whether the agent offers its disk to the partitioned store. It needs an \
                explicit `data_dir`.")
        };
        pub store_weight: u64 = 1 => {
            "store_weight", weight(), Restart,
            about("This member's share of the store, in relation to the other members.")
        };
        pub store_assume_restored: bool => {
            "store_assume_restored", boolean(), Restart,
            switch("--store-assume-restored", "Use this after a restore or rollback of the disk: \
                the member counts in no quorum of the store until it has caught up"),
            about("Set this after a restore or a rollback of the disk. The member then counts in \
                no quorum of the store until it has caught up.")
        };

        pub log_level: LevelFilter = LevelFilter::INFO => {
            "log_level", choice("off, error, warn, info, debug or trace", LOG_LEVELS), Reload,
            flag("--log-level", "LEVEL", "off, error, warn, info, debug or trace [default: info]"),
            about("The least severe level that the log shows.")
        };
        pub log_format: LogFormat = LogFormat::Text => {
            "log_json", choice("true or false", LOG_FORMATS).written_as(Form::Switch), Restart,
            switch("--log-json", "Write each line of the log as a JSON object"),
            about("Whether each line of the log is a JSON object.")
        };

        pub keyring: Option<PathBuf> => {
            "keyring", path(KEYRING), Restart, fingerprint(),
            flag("--keyring", "FILE", "Encrypt with the keys of this file, the same for all nodes. \
                `tidings keyring add FILE` makes it"),
            about("The file with the keys that encrypt gossip, which is the same for all nodes. \
                Without it, only this host can reach the agent. A reload reads the file again, \
                although another path needs a restart.")
        };
        pub signatures: SignatureSettings, rows: SignatureSettings::rows();
        /// All networks, if it is empty.
        pub gossip_allow: Vec<IpNet> => {
            "gossip_allow", networks(), Reload,
            flag("--gossip-allow", "CIDR",
                "Gossip only with this network, such as 10.0.0.0/8; may be repeated [default: all]"),
            not_empty(),
            about("The networks that gossip may use.")
        };

        pub datacenter: String = "dc1".to_owned() => {
            "datacenter", site_name(), Restart,
            flag("--datacenter", "NAME", "Name of this site (datacenter), the same on all agents \
                of the cluster [default: dc1]"),
            about("The name of this site, under which clients of Consul and other sites know the \
                cluster. Give all agents of the cluster the same name.")
        };
        pub sites: SiteSettings, rows: SiteSettings::rows();

        pub services: Option<PathBuf> => {
            "services", path("the path of a file or directory"), Reload,
            flag("--services", "PATH", "File or directory that defines services and their checks"),
            about("A file or a directory that defines services and their checks.")
        };
        pub scripts: bool => {
            "scripts", boolean(), Reload,
            about("Whether service files may run programs as checks.")
        };
        pub last_known_instances: bool = true => {
            "last_known_instances", boolean(), Restart,
            about("Whether an agent that a network partition has isolated offers the last known \
                instances of services. With `false`, its lookups can be empty.")
        };
        pub last_known_limit: Duration = GRACE_DEFAULT => {
            "last_known_limit", duration("a duration, such as 10m", ..), Restart,
            about("For how long an agent offers the last known instances. The time runs only \
                while it hears some other member, and ends when a Raft leader or most seeds \
                answer. After the limit, lookups that need those instances fail; with `0s` they \
                do so at once.")
        };
        pub mirror: MirrorSettings, rows: MirrorSettings::rows();
        pub plaintext: bool => {
            "plaintext", boolean(), Restart,
            switch("--plaintext",
                "Let others reach this node without a keyring: they can read and write all data"),
            about("With `true`, other hosts may reach an agent that has no keyring. They can \
                then read and write all data.")
        };

        pub tags: BTreeMap<String, String>;
        /// Declarations of keyspaces, which apply unless the cluster has declared them already.
        pub keyspaces: BTreeMap<String, Policy>;
        /// Programs that run for queries, events and changes. Only the file names them.
        pub handlers: Vec<Handler>;
        /// Whether this is the throwaway agent of `--dev`, whose ports need no tokens.
        pub is_dev: bool;
    }
}

/// All rows, and last those of the section `[gossip]`.
pub(super) static ROWS: LazyLock<Vec<Row>> = LazyLock::new(|| {
    Settings::rows().into_iter().chain(tidings_settings::SETTINGS.iter().map(gossip_row)).collect()
});

pub(super) fn row(key: &str) -> Option<&'static Row> {
    ROWS.iter().find(|row| row.key == key)
}

pub fn is_datacenter(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_".contains(&byte);
    (1..=64).contains(&text.len()) && text.bytes().all(is_allowed)
}

/// The settings of the protocol that stand outside `[gossip]`.
fn protocol_rows() -> [Row; 3] {
    macro_rules! row {
        ($field:ident, $kind:expr, $effect:ident) => {
            Row::new(
                stringify!($field),
                $kind,
                Effect::$effect,
                |all| &all.gossip.$field,
                |all| &mut all.gossip.$field,
            )
        };
    }

    let any_text = exact("1 to 128 bytes", |text| Some(text.to_owned()), String::clone);
    [
        row!(seed_majority, boolean(), Reload).switch(
            "--seed-majority",
            "Without data, start a cluster only if more than half of the nodes in --join answer. \
             This is the default",
        ).about(
            "Whether an agent without data waits for a majority of the addresses in `join` \
             before it starts a cluster.",
        ),
        row!(cluster, any_text, Restart).flag(
            "--cluster",
            "NAME",
            "Name of the cluster; nodes of other clusters are refused [default: tidings]",
        ).about("The name of the cluster. Nodes of other clusters are refused."),
        row!(unique_data_dir, boolean(), Reload).about(
            "With `true`, you declare that `data_dir` is never copied or restored. The agent \
             then still counts towards the majority of members after it has moved to a new \
             address.",
        ),
    ]
}

fn gossip_row(setting: &'static tidings_settings::Setting) -> Row {
    let is_live = SETTINGS_OF_CORE.contains(&(setting.name, TakesEffect::Live));
    let read = |all: &mut Settings, typed: &str| {
        let text = if setting.is_list { text::trimmed(typed) } else { text::word(typed) };
        (setting.read)(&mut all.gossip, &text)
    };

    Row {
        about: setting.about,
        form: if setting.is_list { Form::List } else { Form::Number },
        effect: if is_live { Effect::Reload } else { Effect::Restart },
        copy: Box::new(|to, from| (setting.copy)(&mut to.gossip, &from.gossip)),
        ..Row::joint(setting.key, setting.expected, read, |all| (setting.show)(&all.gossip))
    }
}

/// Spaces are part of a name, because a cluster may have run under it. A line end never is.
fn node_name() -> Kind<String> {
    let read = |typed: &str| {
        let name = if typed.contains(char::is_control) { text::trim(typed) } else { typed };
        let fits = (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control);
        fits.then(|| name.to_owned())
    };
    exact("1 to 128 bytes without control characters", read, String::clone)
}

fn host_names() -> Kind<Vec<String>> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let read = move |name: &str| name.bytes().all(is_allowed).then(|| name.to_owned());
    trimmed("names of hosts without ports, such as tidings.example", read).list()
}

fn site_name() -> Kind<String> {
    let read = |name: &str| is_datacenter(name).then(|| name.to_owned());
    trimmed("1 to 64 letters, digits, dashes and underscores", read)
}

fn profile_name(name: &str) -> Option<String> {
    tidings_settings::profile(name).map(|_| name.to_owned())
}

fn weight() -> Kind<u64> {
    let read = |text: &str| text.parse().ok().filter(|weight| (1..=1_000_000).contains(weight));
    word("a whole number from 1 to 1000000", read).written_as(Form::Number)
}

const REDIS_PORT: &str = "IP:PORT such as 127.0.0.1:6379, or off";
const WAIT: &str = "a duration such as 90s or 10m";
const LOG_FORMATS: &[(&str, LogFormat)] = &[("true", LogFormat::Json), ("false", LogFormat::Text)];
const LOG_LEVELS: &[(&str, LevelFilter)] = &[
    ("off", LevelFilter::OFF),
    ("error", LevelFilter::ERROR),
    ("warn", LevelFilter::WARN),
    ("info", LevelFilter::INFO),
    ("debug", LevelFilter::DEBUG),
    ("trace", LevelFilter::TRACE),
];

#[cfg(test)]
mod tests;
