//! Reads the parts of requests, and writes those of answers.

pub(crate) mod body;
pub(crate) mod chunks;
pub(crate) mod error;
pub(crate) mod gzip;
pub(crate) mod page;
pub(crate) mod query;
pub(crate) mod receipt;
pub(crate) mod session;
pub(crate) mod staleness;
pub(crate) mod streamed;
pub(crate) mod value;
