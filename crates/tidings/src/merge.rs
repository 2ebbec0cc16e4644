//! Values that keep concurrent changes (CRDTs): counters, sets, registers, bounds and maps.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! # b.joined().await?;
//! use tidings::merge::{Kind, Operation};
//!
//! a.keyspace("stats").update("visits", Kind::Counter, Operation::Add(3)).await?;
//! b.keyspace("stats").update("visits", Kind::Counter, Operation::Add(4)).await?;
//! b.agreement().await?;
//!
//! let visits = a.keyspace("stats").merged("visits").await?;
//! assert_eq!(visits.and_then(|counter| counter.number()), Some(7));
//! # Ok(()) }
//! ```
//!
//! # Your own merge function
//!
//! With [`Builder::merge`](crate::Builder::merge), the cluster keeps concurrent writes side by side,
//! as siblings. Your function merges them when a node reads or writes the key. It runs on the task
//! of the caller, and it has to obey each [`Law`].
//!
//! No node stores a merged value by itself. So it does not matter which nodes have the function or
//! read first: equal siblings give equal values. A write merges the new value with the known
//! siblings and replaces only those; later siblings remain.

mod laws;

pub use tidings_proto::base::context::Context;
pub use tidings_proto::base::operation::{Kind, Operation, OperationError};
pub use tidings_proto::state::crdt::Merged;

pub use laws::{Broken, Law, check};
