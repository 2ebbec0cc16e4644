//! What the port keeps, so that many readers cost as much as one.

pub(crate) mod answers;
pub(crate) mod digests;
pub(crate) mod in_use;
pub(crate) mod indexes;
pub(crate) mod kept;
pub(crate) mod keys;
pub(crate) mod listing;
pub(crate) mod materialized;
pub(crate) mod renderings;
pub(crate) mod samples;
pub(crate) mod stages;
pub(crate) mod sums;
pub(crate) mod window;
