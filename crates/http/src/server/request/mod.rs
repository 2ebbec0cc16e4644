//! The stages of every request, from its connection to its line in the audit log.

pub(crate) mod audited;
pub(crate) mod budget;
pub(crate) mod caller;
pub(crate) mod claims;
pub(crate) mod guard;
pub(crate) mod pass;
pub(crate) mod pipeline;
pub(crate) mod routes;
pub(crate) mod serve;
pub(crate) mod strangers;
pub(crate) mod traffic;
pub(crate) mod unfinished;
