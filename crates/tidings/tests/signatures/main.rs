//! Nodes with certificates, on the network in memory.

mod compromised;
mod fixture;
mod roles;
mod state;
mod transport;
