//! The Tidings protocol: a state machine without I/O.
//!
//! Most programs use the crate [`tidings`](https://docs.rs/tidings), which runs this one on tokio.
//!
//! The caller passes each [`Input`](io::Input) to [`Node::handle`], drains the
//! [`Outbox`](io::Outbox), and calls again at [`Node::next_deadline`]. Time and randomness are
//! arguments, so equal inputs give equal outputs, byte for byte.
//!
//! Modules are layers. Each names only those in the rows above it.
//!
//! | module | contains |
//! |---|---|
//! | `base`, `limits` | time, random numbers, ids, hashes, version vectors; fixed limits |
//! | `config`, `flow`, `io` | settings; limits of traffic; inputs, outputs, commands and events |
//! | `wire` | packets, frames, batches and compression |
//! | `trust` | certificates, delegations, revocations and the proofs in member records |
//! | `membership` | member records, the member table, former seeds and the roll |
//! | `peers` | the choice of peers |
//! | `detection` | probes, suspicions, bad links, coordinates, and whether the node is isolated |
//! | `dissemination` | the broadcast tree, the queue of gossip, and events |
//! | `state` | entries, values that merge, and their format on disk |
//! | `signed` | documents under signed Merkle roots |
//! | `anti_entropy` | when and how two nodes sync |
//! | `aggregation`, `convergence` | sums and quantiles; receipts |
//! | `node` | the router and its components |
//! | `lookup`, `tuner` | which instances a lookup returns; the pace of gossip |

pub mod aggregation;
pub mod anti_entropy;
pub mod base;
pub mod config;
pub mod convergence;
pub mod detection;
pub mod dissemination;
pub mod flow;
pub mod io;
pub mod limits;
pub mod lookup;
pub mod membership;
pub mod node;
pub mod peers;
pub mod signed;
pub mod state;
pub mod trust;
mod tuner;
pub mod wire;

pub use base::id::NodeId;
pub use base::time::{Now, Time};
pub use base::token::Token;
pub use config::Config;
pub use detection::connection::ConnectionState;
pub use node::{Identity, Node, Snapshot, View};
pub use tuner::Tuner;
