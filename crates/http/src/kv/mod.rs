//! Keys over HTTP: Consul's `/v1/kv`, and every keyspace under `/v1/tidings/kv`.
//!
//! Both have the same rules for keys on gossip. Only `/v1/kv` reaches strong keys.

pub(super) mod browse;
pub(super) mod claims;
pub(super) mod consul;
pub(super) mod copied;
mod gossip;
pub(super) mod native;
mod render;
mod spanning;
pub(crate) mod strong;

/// The keyspace that `/v1/kv` uses.
const CONSUL_KEYSPACE: &str = "kv";
