//! The shapes of the JSON that handlers write and commands read.
//!
//! Commands also read the answers of older agents, so a field that is added needs a default. With
//! `--json` they print the answer as it came, which keeps the fields of newer agents.

pub(crate) mod aggregate;
pub(crate) mod browse;
pub(crate) mod catalog;
pub(crate) mod conflict;
#[cfg(feature = "consensus")]
pub(crate) mod consensus;
pub(crate) mod deprecated;
pub(crate) mod events;
pub(crate) mod flags;
pub(crate) mod keyspace;
pub(crate) mod kv;
pub(crate) mod leave;
pub(crate) mod members;
pub(crate) mod overview;
pub(crate) mod query;
pub(crate) mod receipt;
pub(crate) mod reload;
pub(crate) mod remedies;
#[cfg(feature = "store")]
pub(crate) mod ring;
pub(crate) mod search;
pub(crate) mod security;
pub(crate) mod services;
pub(crate) mod signatures;
pub(crate) mod snapshot;
pub(crate) mod status;
#[cfg(feature = "store")]
pub(crate) mod store;
pub(crate) mod watch;
pub(crate) mod writers;

/// The default of a switch that older agents omit because it was always on.
fn yes() -> bool {
    true
}
