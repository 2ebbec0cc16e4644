//! The operation of the Raft log, its place in a node, and the store that builds on it. Nearly all of
//! it runs on the test network.

mod cluster;
mod founding;
mod indexes;
mod links;
mod migration;
mod node;
mod pauses;
mod prefixes;
mod recovery;
mod replacing;
mod restores;
mod ring;
mod sessions;
mod slow_links;
mod store;
mod voters;
