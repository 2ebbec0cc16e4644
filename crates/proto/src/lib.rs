//! The Tidings protocol: a state machine without I/O.
//!
//! Most programs use the crate [`tidings`](https://docs.rs/tidings), which runs this one on tokio.
//!
//! The caller passes each [`Input`](io::Input) to [`Node::handle`], drains the
//! [`Outbox`](io::Outbox), and calls again at [`Node::next_deadline`]. Time and randomness are
//! arguments, so equal inputs give equal outputs, byte for byte.
//!
//! Modules are layers, and a lower layer never names a higher one:
//! `base -> wire -> trust -> membership -> peers -> detection -> dissemination -> state -> signed ->
//! anti_entropy -> aggregation, convergence -> node -> lookup, tuner`.
//! `config`, `limits`, `flow` and the plain types of `io` stand beside `base`; every layer may use
//! them.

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
