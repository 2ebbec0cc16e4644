//! Nodes with certificates, on the network in memory.

mod compromised;
#[cfg(unix)]
mod files;
mod fixture;
mod roles;
mod state;
mod transport;
