//! Nodes with certificates, on the network in memory.

mod compromised;
mod fixture;
mod state;
mod transport;
