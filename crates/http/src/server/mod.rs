//! What all handlers share: state, errors, queries, limits and connections. It has no routes.

pub(super) mod answers;
pub(super) mod app;
pub(super) mod audited;
pub(super) mod blocking;
pub(super) mod body;
pub(super) mod budget;
mod caller;
pub(super) mod can_stop;
pub(super) mod chunks;
pub(super) mod claims;
pub(super) mod crossings;
pub(super) mod digests;
pub(super) mod error;
pub(super) mod feed;
pub(super) mod free_space;
pub(super) mod guard;
pub(super) mod gzip;
pub(super) mod hurried;
mod in_use;
pub(super) mod indexes;
pub(super) mod kept;
pub(super) mod keys;
pub(super) mod leave;
pub(super) mod lines;
pub(super) mod listing;
mod loops;
pub(super) mod materialized;
#[cfg(test)]
pub(super) mod mutations;
pub(super) mod page;
pub(super) mod pass;
pub(super) mod pipeline;
pub(super) mod polls;
pub(super) mod publication;
pub(super) mod query;
pub(super) mod receipt;
pub(super) mod releases;
pub(super) mod reload;
pub(super) mod renderings;
pub(super) mod reported;
pub(super) mod restart;
mod routes;
pub(super) mod samples;
pub(super) mod serve;
pub(super) mod session;
pub(super) mod stages;
pub(crate) mod staleness;
mod strangers;
pub(super) mod streamed;
pub(super) mod strong;
pub(super) mod sums;
pub(super) mod traffic;
mod unfinished;
pub(super) mod value;
pub(super) mod work;

pub use app::{AgentInfo, App, Setup};
pub(super) use body::{body_within, json, millis};
pub(super) use caller::Caller;
pub(super) use claims::Claim;
pub(super) use error::ApiError;
pub(super) use routes::{Need, Routes};

/// For the messages that clients behind a load balancer cause.
const SHARED_ADDRESS_GUIDE: &str = "docs/guides/shared-address.md";
