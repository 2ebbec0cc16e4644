//! What all handlers share: state, errors, queries, limits and connections. It has no routes.

pub(super) mod app;
pub(super) mod caches;
pub(super) mod crossings;
pub(super) mod leave;
pub(super) mod message;
#[cfg(test)]
pub(super) mod mutations;
pub(super) mod releases;
pub(super) mod reload;
pub(super) mod request;
pub(super) mod strong;
pub(super) mod waiting;
pub(super) mod work;

pub use app::App;
pub(super) use message::body::{body_within, json, millis};
pub(super) use message::error::ApiError;
pub(super) use request::caller::Caller;
pub(super) use request::claims::Claim;
pub(super) use request::routes::{Need, Routes};

/// For the messages that clients behind a load balancer cause.
const SHARED_ADDRESS_GUIDE: &str = "docs/guides/shared-address.md";
