//! Settings of Consul that do nothing unless another one turns their function on.

use super::access::HTTPS_OFF;
use super::rules::is_among;

/// Why a setting has no effect, given which others are on. `None` if it may have one.
pub(super) fn why_idle(key: &str, is_on: impl Fn(&str) -> bool) -> Option<&'static str> {
    let (_, switches, why) = DEPENDENT.iter().find(|(names, ..)| is_among(names, key))?;
    (!switches.split(' ').any(is_on)).then_some(*why)
}

/// The settings, those that turn them on, and what it means if none does.
const DEPENDENT: &[(&str, &str, &str)] = &[
    ("addresses.grpc", "ports.grpc", "`ports.grpc` is off"),
    ("addresses.grpc_tls", "ports.grpc_tls", "`ports.grpc_tls` is off"),
    (
        "ports.sidecar_* ports.expose_* ports.proxy_* enable_central_service_config xds",
        "connect ports.grpc ports.grpc_tls",
        "the service mesh is off",
    ),
    ("ca_path tls.* tls_*", "ports.https", HTTPS_OFF),
    (
        "advertise_addr_wan_* gossip_wan reconnect_timeout_wan primary_gateways_interval",
        "retry_join_wan start_join_wan primary_gateways translate_wan_addrs",
        "no setting joins another datacenter",
    ),
    ("acl.enable_* acl_enable_*", "acl.enabled acl_datacenter", "ACLs are off"),
    ("syslog_facility", "enable_syslog", "`enable_syslog` is off"),
    ("log_rotate_*", "log_file", "there is no `log_file`"),
];
