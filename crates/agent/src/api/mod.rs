//! The shapes of the JSON that handlers write and commands read.

pub(crate) mod conflict;
pub(crate) mod deprecated;
pub(crate) mod services;
pub(crate) mod watch;
