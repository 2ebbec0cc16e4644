//! The settings that an agent takes on the command line.

use std::path::PathBuf;

/// Settings of an agent. `config` checks their values, the same way for every source.
#[derive(clap::Args, Debug, Default, Clone)]
pub struct Agent {
    /// TOML file with settings; flags and TIDINGS_* variables override it.
    #[arg(long, env = "TIDINGS_CONFIG", value_name = "FILE", hide_env_values = true)]
    pub config: Option<PathBuf>,
    /// Run a throwaway agent with DNS, locks and the store, which needs no tokens.
    #[arg(long)]
    pub dev: bool,
    /// With --dev: the address for HTTP, DNS and Redis, such as 0.0.0.0 [default: 127.0.0.1].
    #[arg(long, value_name = "IP", requires = "dev", value_parser = super::dev::client_address)]
    pub client: Option<String>,
    /// The data directory of `--dev`, once the agent has made it.
    #[arg(skip)]
    pub temporary_dir: Option<PathBuf>,
    /// Name of the node, unique in the cluster [default: the host name].
    #[arg(long, value_name = "NAME")]
    pub name: Option<String>,
    /// Address, interface or network for gossip [default: 0.0.0.0:7946, without a keyring 127.0.0.1:7946].
    #[arg(long, value_name = "ADDR[:PORT]")]
    pub bind: Option<String>,
    /// Address, interface or network at which others reach this node [default: that of --bind, or towards --join].
    #[arg(long, value_name = "ADDR[:PORT]")]
    pub advertise: Option<String>,
    /// Address for HTTP, or off [default: 127.0.0.1:8500].
    #[arg(long, value_name = "IP[:PORT]")]
    pub http: Option<String>,
    /// Token file for HTTP and Redis, with lines such as `read TOKEN`; required beyond loopback.
    #[arg(long, value_name = "FILE")]
    pub http_tokens: Option<String>,
    /// Address for HTTP with TLS [default: off].
    #[arg(long, value_name = "IP[:PORT]")]
    pub https: Option<String>,
    /// The certificate of both TLS ports, followed by its chain, in PEM format.
    #[arg(long, value_name = "FILE")]
    pub tls_cert_file: Option<String>,
    /// The private key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub tls_key_file: Option<String>,
    /// The CAs that sign the TLS certificates of clients and of other agents.
    #[arg(long, value_name = "FILE")]
    pub tls_ca_file: Option<String>,
    /// Require a client certificate on both TLS ports; needs --tls-ca-file.
    #[arg(long)]
    pub tls_verify_clients: bool,
    /// deny or allow: turns ACLs on, and decides requests that no rule matches; off: applies none
    /// [default: as the administrators announce].
    #[arg(long, value_name = "POLICY")]
    pub acl_default_policy: Option<String>,
    /// send: forward the clients' tokens to voters and replicas; require: also check them there
    /// [default: off].
    #[arg(long, value_name = "MODE")]
    pub acl_recheck: Option<String>,
    /// Append a line to this file for each write, refusal, backup and reload.
    #[arg(long, value_name = "FILE")]
    pub audit_log: Option<String>,
    /// Include the writes of the store's keys in the audit log.
    #[arg(long)]
    pub audit_store_writes: bool,
    /// Address for DNS, or off [default: 127.0.0.1:8600 if it is free].
    #[arg(long, value_name = "IP[:PORT]")]
    pub dns: Option<String>,
    /// Address at which the store serves Redis clients [default: off].
    #[arg(long, value_name = "IP[:PORT]")]
    pub redis: Option<String>,
    /// Address for Redis clients with TLS [default: off].
    #[arg(long, value_name = "IP[:PORT]")]
    pub redis_tls: Option<String>,
    /// Users of the Redis port, in the format of Valkey's aclfile.
    #[arg(long, value_name = "FILE")]
    pub redis_users: Option<String>,
    /// The clients that the Redis port is for: standalone, cluster or both [default: both].
    #[arg(long, value_name = "MODE")]
    pub redis_mode: Option<String>,
    /// A node to join through, retried forever; may be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Vec<String>,
    /// Without data, start a cluster only if more than half of the nodes in --join answer. This is
    /// the default.
    #[arg(long)]
    pub seed_majority: bool,
    /// Set of defaults: local, lan or wan [default: lan].
    #[arg(long, value_name = "PROFILE")]
    pub profile: Option<String>,
    /// Directory for the node's identity and data, or off to keep nothing
    /// [default: ~/.local/state/tidings/CLUSTER/NAME].
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Let this agent be a voter of the Raft log, or a spare voter; needs --data-dir.
    #[arg(long)]
    pub voter: bool,
    /// Keep the keys under PREFIX in the Raft log, or all with /; may be repeated. Give it to every agent.
    #[arg(long, value_name = "PREFIX", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub strong: Vec<String>,
    /// Offer this agent's disk to the partitioned store; needs --data-dir.
    #[arg(long)]
    pub store: bool,
    /// Use this after a restore or rollback of the disk: the member counts in no quorum of the
    /// store until it has caught up.
    #[arg(long)]
    pub store_assume_restored: bool,
    /// A tag of this node; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub tag: Vec<String>,
    /// Name of the cluster; nodes of other clusters are refused [default: tidings].
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// off, error, warn, info, debug or trace [default: info].
    #[arg(long, value_name = "LEVEL")]
    pub log_level: Option<String>,
    /// Write each line of the log as a JSON object.
    #[arg(long)]
    pub log_json: bool,
    /// Encrypt with the keys of this file, the same for all nodes. `tidings keyring add FILE` makes
    /// it.
    #[arg(long, value_name = "FILE")]
    pub keyring: Option<String>,
    /// off, warn or require: whether members must prove with a certificate who they are [default: off].
    #[arg(long, value_name = "MODE")]
    pub signatures: Option<String>,
    /// The key and the certificate of this node. `tidings authority issue NAME` makes the file.
    #[arg(long, value_name = "FILE")]
    pub certificate: Option<String>,
    /// The authorities file: the trusted signing CAs and their revocations. `tidings authority
    /// init` makes the file.
    #[arg(long, value_name = "FILE")]
    pub authorities: Option<String>,
    /// Show in this keyspace only what a publisher has signed; may be repeated.
    #[arg(long, value_name = "KEYSPACE")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub protect: Vec<String>,
    /// Gossip only with this network, such as 10.0.0.0/8; may be repeated [default: all].
    #[arg(long, value_name = "CIDR")]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub gossip_allow: Vec<String>,
    /// Name of this site (datacenter), the same on all agents of the cluster [default: dc1].
    #[arg(long, value_name = "NAME")]
    pub datacenter: Option<String>,
    /// Be a gateway to other sites (WAN federation), at this address; needs --data-dir
    /// [default: off].
    #[arg(long, value_name = "IP[:PORT]")]
    pub wan: Option<String>,
    /// A gateway of another site, retried forever; may be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    pub wan_join: Vec<String>,
    /// Encrypt between gateways with the keys of this file, the same in all sites.
    #[arg(long, value_name = "FILE")]
    pub wan_keyring: Option<String>,
    /// File or directory that defines services and their checks.
    #[arg(long, value_name = "PATH")]
    pub services: Option<String>,
    /// Let others reach this node without a keyring: they can read and write all data.
    #[arg(long)]
    pub plaintext: bool,
    /// Exit when the process with this id, which must be the parent, exits.
    #[arg(long, hide = true, value_name = "PID")]
    pub die_with_parent: Option<u32>,
}
