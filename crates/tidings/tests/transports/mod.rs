//! Nodes on the transports of programs, and the check for such transports.

mod axum_port;
mod conformance;
mod cuttable;
mod five;
mod slow;
mod streams_only;
