//! Backups: the data of users as records, the files that hold them, and the way back into a node.

pub(crate) mod capture;
pub(crate) mod consul;
pub(crate) mod file;
pub(crate) mod logical;
pub(crate) mod record;
pub(crate) mod restore;
#[cfg(feature = "store")]
pub(crate) mod store;
#[cfg(feature = "consensus")]
pub(crate) mod strong;
#[cfg(test)]
mod tests;
pub(crate) mod version;
