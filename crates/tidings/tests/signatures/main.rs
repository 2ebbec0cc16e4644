//! Nodes with certificates, on the network in memory.

mod fixture;
mod transport;
