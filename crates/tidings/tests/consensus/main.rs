//! The operation of the Raft log, and its place in a node. Nearly all of it runs on the test network.

mod cluster;
mod founding;
mod node;
mod prefixes;
mod recovery;
mod voters;
