//! What each setting of a Consul agent becomes here.

use self::Rule::{Becomes, Needless, Special, Unsupported};

#[derive(Clone, Copy)]
pub(super) enum Rule {
    /// This setting takes the same value.
    Becomes(&'static str),
    /// The value needs a conversion, or depends on other settings.
    Special(Kind),
    /// Why it is not needed.
    Needless(&'static str),
    /// What to do instead.
    Unsupported(&'static str),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Kind {
    Acl,
    Advertise,
    Bind,
    Client,
    DataDir,
    Datacenter,
    DefaultPolicy,
    Dns,
    Encrypt,
    Http,
    Https,
    Join,
    LogLevel,
    Meta,
    NegativeTtl,
    Scripts,
    ServiceTtl,
    Services,
    Terminate,
    TlsFile,
    TlsVersion,
    /// The word that begins its line in the file of tokens.
    Token(&'static str),
    VerifyClients,
    Wan,
    Watch,
}

/// The blocks whose keys have rules of their own.
pub(super) const BLOCKS: [&str; 10] = [
    "acl",
    "acl.tokens",
    "addresses",
    "dns_config",
    "dns_config.soa",
    "http_config",
    "ports",
    "tls",
    "tls.defaults",
    "tls.https",
];

pub(super) fn find(key: &str) -> Option<Rule> {
    RULES.iter().find(|(names, _)| is_among(names, key)).map(|(_, rule)| *rule)
}

pub(super) fn is_among(names: &str, key: &str) -> bool {
    let matches = |name: &str| name.strip_suffix('*').map_or(name == key, |it| key.starts_with(it));
    names.split(' ').any(matches)
}

/// The known setting whose name is closest to an unknown one, if any is close.
pub(super) fn meant(key: &str) -> Option<&'static str> {
    let names = RULES.iter().flat_map(|(names, _)| names.split(' ')).chain(BLOCKS);
    let distance = |name: &&str| strsim::damerau_levenshtein(key, name);
    names.min_by_key(distance).filter(|name| distance(name) <= 2)
}

/// The first match counts. A name that ends with `*` is a prefix.
const RULES: &[(&str, Rule)] = &[
    ("node_name", Becomes("name")),
    ("advertise_addr advertise_addr_ipv4", Special(Kind::Advertise)),
    ("domain", Becomes("dns_domain")),
    ("alt_domain", Becomes("dns_alt_domain")),
    ("recursors", Becomes("dns_recursors")),
    ("dns_config.only_passing", Becomes("dns_only_passing")),
    ("dns_config.node_ttl", Becomes("dns_node_ttl")),
    ("dns_config.recursor_timeout", Becomes("dns_recursor_timeout")),
    ("log_json", Becomes("log_json")),
    ("reconnect_timeout", Becomes("gossip.member_retention")),
    ("acl.enabled acl_datacenter", Special(Kind::Acl)),
    ("bind_addr serf_lan", Special(Kind::Bind)),
    ("client_addr", Special(Kind::Client)),
    ("data_dir", Special(Kind::DataDir)),
    ("datacenter", Special(Kind::Datacenter)),
    ("addresses.dns ports.dns", Special(Kind::Dns)),
    ("encrypt", Special(Kind::Encrypt)),
    ("addresses.http ports.http", Special(Kind::Http)),
    ("retry_join start_join", Special(Kind::Join)),
    ("log_level", Special(Kind::LogLevel)),
    ("node_meta", Special(Kind::Meta)),
    ("dns_config.soa.min_ttl", Special(Kind::NegativeTtl)),
    ("enable_script_checks enable_local_script_checks", Special(Kind::Scripts)),
    ("dns_config.service_ttl", Special(Kind::ServiceTtl)),
    ("service services check checks", Special(Kind::Services)),
    (
        "server",
        Needless(
            "discovery and ordinary keys need no servers; for locks and sessions, set `voter` on \
             three or five agents, and `strong` on all",
        ),
    ),
    (
        "bootstrap bootstrap_expect",
        Needless(
            "discovery waits for no leader; for locks and sessions, run `tidings consensus init` once",
        ),
    ),
    (
        "autopilot",
        Unsupported(
            "only a spare replaces a voter, so start the new agent with `voter` before the old one \
             goes; see `replace_left_voter_after` and `replace_failed_voter_after`",
        ),
    ),
    (
        "non_voting_server read_replica",
        Needless(
            "surplus agents with `voter` are spares, which replace a dead voter by themselves",
        ),
    ),
    (
        "performance raft_*",
        Needless("the `profile` sets the timers of Raft, and the rest is fixed"),
    ),
    (
        "ports.server server_name server_rejoin_age_max leave_drain_time rpc rpc_* \
         primary_datacenter protocol",
        Needless("all agents, voters too, reach each other on the gossip port"),
    ),
    (
        "retry_interval retry_max rejoin_after_leave",
        Needless("an agent tries the nodes of `join` until one answers"),
    ),
    ("ports.serf_lan", Needless("Tidings gossips on port 7946, so it can run beside Consul")),
    (
        "gossip_lan",
        Needless("the timers differ from Consul's; choose a `profile`, or tune `[gossip]`"),
    ),
    ("node_id disable_host_node_id", Needless("an agent keeps a random id in its data directory")),
    ("leave_on_terminate", Special(Kind::Terminate)),
    (
        "skip_leave_on_interrupt",
        Unsupported("SIGINT always leaves; use SIGTERM with `leave_on_terminate = false`"),
    ),
    (
        "encrypt_verify_* disable_keyring_file",
        Needless("the keyring file says whether plaintext is accepted, and no agent writes it"),
    ),
    (
        "verify_outgoing verify_incoming_rpc verify_server_hostname auto_encrypt tls.internal_rpc \
         tls.defaults.verify_outgoing tls.defaults.verify_server_hostname \
         tls.https.verify_outgoing",
        Needless("the keyring encrypts all traffic between agents"),
    ),
    (
        "auto_config",
        Unsupported(
            "new hosts get their certificates by enrolment, and their settings from `tidings setup`",
        ),
    ),
    (
        "advertise_reconnect_timeout",
        Unsupported("give this agent the tag `member-retention` with the same duration"),
    ),
    (
        "serf_lan_allowed_cidrs serf_wan_allowed_cidrs",
        Unsupported("only holders of the keyring can join; limit addresses with a firewall"),
    ),
    ("audit", Unsupported("set `audit_log`")),
    ("locality", Unsupported("give the agent tags, and select by them with `NodeMeta` in a query")),
    ("addresses.https ports.https", Special(Kind::Https)),
    (
        "cert_file key_file ca_file tls.defaults.cert_file tls.defaults.key_file \
         tls.defaults.ca_file tls.https.cert_file tls.https.key_file tls.https.ca_file",
        Special(Kind::TlsFile),
    ),
    (
        "verify_incoming verify_incoming_https tls.defaults.verify_incoming \
         tls.https.verify_incoming",
        Special(Kind::VerifyClients),
    ),
    (
        "tls_min_version tls.defaults.tls_min_version tls.https.tls_min_version",
        Special(Kind::TlsVersion),
    ),
    (
        "ca_path tls.defaults.ca_path tls.https.ca_path",
        Unsupported("join the files of this folder into one, and name it in `tls_ca_file`"),
    ),
    (
        "tls_cipher_suites tls.defaults.tls_cipher_suites tls.https.tls_cipher_suites",
        Unsupported("the ciphers are fixed: AES-GCM and ChaCha20, all with forward secrecy"),
    ),
    ("tls_prefer_server_cipher_suites", Needless("the agent offers no weak cipher")),
    ("tls.grpc", Needless("the agent has no port for gRPC")),
    ("acl.default_policy acl_default_policy", Special(Kind::DefaultPolicy)),
    (
        "acl.tokens.initial_management acl.tokens.master acl_master_token",
        Special(Kind::Token("management")),
    ),
    ("acl.tokens.default acl_token", Special(Kind::Token("default"))),
    ("acl.tokens.dns", Special(Kind::Token("dns"))),
    (
        "acl.tokens.agent acl.tokens.config_file_service_registration acl_agent_token",
        Needless("an agent needs no token for its own node and the services in its files"),
    ),
    (
        "acl.tokens.agent_recovery acl.tokens.agent_master acl_agent_master_token acl.down_policy \
         acl_down_policy acl.policy_ttl acl.role_ttl acl.token_ttl acl_ttl",
        Needless("every agent checks tokens against its own copy, also without a quorum"),
    ),
    (
        "acl.tokens.replication acl_replication_token acl.enable_token_replication \
         enable_acl_replication",
        Needless("policies and tokens reach every agent of the cluster, and no other cluster"),
    ),
    ("acl.enable_token_persistence", Needless("the agent's own tokens are in `http_tokens`")),
    ("acl_enforce_version_8", Needless("all kinds of rules always apply")),
    (
        "acl.enable_key_list_policy acl_enable_key_list_policy",
        Unsupported("a token can list the keys that it can read; deny those that it must not find"),
    ),
    (
        "dns_config.allow_stale dns_config.max_stale dns_config.use_cache dns_config.cache_max_age \
         discovery_max_stale cache use_streaming_backend http_config.use_cache",
        Needless("every agent answers from its own copy of the data"),
    ),
    (
        "dns_config.enable_truncate dns_config.udp_answer_limit dns_config.disable_compression",
        Needless("a DNS answer is always complete, or has the truncation flag"),
    ),
    ("dns_config.soa.*", Needless("no other server copies the zone")),
    ("dns_config.*", Unsupported("put a resolver such as Unbound in front of the agent")),
    (
        "http_config.* unix_sockets",
        Unsupported("put a proxy in front of the agent, or limit clients with `http_tokens`"),
    ),
    ("retry_join_wan start_join_wan advertise_addr_wan serf_wan", Special(Kind::Wan)),
    (
        "retry_interval_wan retry_max_wan ports.serf_wan",
        Needless("a gateway has the port 7947, and tries its seeds forever"),
    ),
    (
        "translate_wan_addrs",
        Unsupported(
            "other sites get the same address of a service as its own, and cannot reach it behind \
             NAT: route between the sites, or register an address that works in all of them",
        ),
    ),
    (
        "advertise_addr_wan_* gossip_wan reconnect_timeout_wan \
         primary_gateways* peering segment segments partition",
        Unsupported("run one cluster per datacenter, and join them with `wan` and `wan_join`"),
    ),
    (
        "advertise_addr_ipv6 tagged_addresses",
        Unsupported("a node has one address; give `tagged_addresses` to its services"),
    ),
    (
        "connect config_entries enable_central_service_config ports.grpc* addresses.grpc* \
         ports.sidecar_* ports.expose_* ports.proxy_* xds default_intention_policy \
         enable_xds_load_balancing",
        Unsupported("there is no service mesh; keep Consul for it"),
    ),
    (
        "ui ui_config ui_dir ui_content_path",
        Needless("an agent always serves its own page at its HTTP address"),
    ),
    ("telemetry", Unsupported("let Prometheus scrape /metrics")),
    ("watches", Special(Kind::Watch)),
    (
        "log_file log_rotate_* enable_syslog syslog_facility",
        Unsupported("the agent logs to standard error, which systemd or Docker collects"),
    ),
    ("pid_file", Unsupported("ask systemd, or read `pid` in `tidings status --json`")),
    (
        "enable_agent_tls_for_checks",
        Unsupported("checks send no client certificate; use a script check that does"),
    ),
    ("session_ttl_min", Unsupported("the TTL of a session is always at least 10s")),
    (
        "limits check_output_max_size default_query_time max_query_time",
        Unsupported("these limits are fixed; clients can shorten a query with `wait`"),
    ),
    (
        "check_update_interval discard_check_output",
        Needless("the output of a check stays on its agent, so a change of it costs nothing"),
    ),
    ("disable_coordinates", Needless("coordinates travel in the probes")),
    ("auto_reload_config", Unsupported("run `tidings reload` after a change")),
    (
        "disable_update_check disable_anonymous_signature disable_remote_exec enable_debug \
         disable_http_unprintable_char_filter license_path reporting cloud experiments \
         disable_kv_key_validation",
        Needless("the agent has no such function"),
    ),
];
