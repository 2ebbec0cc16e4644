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
//!
//! ## What it costs
//!
//! Each write sends the whole merged value to every member, however little it changes. If each
//! member renews its row in one table, as in a hash ring, a member's traffic grows with the square
//! of their number. With rows of 528 bytes every 5 s, each of 60 members sends about 390 kB/s.
//!
//! So write one ordinary key for each row, such as `ring/web-1`, and read the table with
//! [`Keyspace::list`](crate::Keyspace::list). That costs about 8 kB/s, and a row with one writer
//! needs no merge. Keep your function for small values that several nodes change.
//!
//! Read those with [`Keyspace::get`](crate::Keyspace::get). The values in `list` and in
//! [`Event::Key`](crate::Event::Key) are the encoded siblings.

mod laws;

pub use tidings_proto::base::context::Context;
pub use tidings_proto::base::operation::{Kind, Operation, OperationError};
pub use tidings_proto::state::crdt::Merged;

pub use laws::{Broken, Law, check};
