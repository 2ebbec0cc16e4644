//! Keys that are partitioned over the disks of the nodes, for data that outgrows one node.
//!
//! Nodes that were started with [`Builder::store`](crate::Builder::store) keep the keys. A *layout*
//! gives each key three of them as its *owners*. Any node can read and write any key while it
//! reaches two of these. The Raft log decides the layout, but no request waits for the log.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! use std::time::Duration;
//! use tidings::store::Change;
//!
//! let network = tidings::testing::Network::seeded(1);
//! let start = |name| network.node(name).voter().store().data_dir("data").start();
//! let (a, b, c) = (start("a").await?, start("b").await?, start("c").await?);
//! tokio::time::sleep(Duration::from_secs(2)).await; // the nodes meet
//! a.strong().init(["a", "b", "c"]).await?; // once in the life of the cluster
//! let plan = a.ring().plan(Change::new()).await?;
//! a.ring().commit(&plan).await?; // and again whenever the members shall change
//! tokio::time::sleep(Duration::from_secs(2)).await; // the layout spreads
//!
//! a.store().set_for("session/7", "ada", Duration::from_secs(3600)).await?;
//! network.crash("a");
//! assert_eq!(b.store().get("session/7").await?, Some(b"ada".to_vec()));
//! assert_eq!(c.store().add("visits", 1).await?.outcome, 1);
//! # Ok(()) }
//! ```
//!
//! | level | promise |
//! |---|---|
//! | the default | A write is on the disks of a majority of the owners. Each slot is linearizable. |
//! | [`Store::sloppy`] | A request succeeds while one member answers. Reads may be stale. |
//! | [`Store::read_quorum`], [`Store::write_quorum`] | Reads may be stale unless the two numbers add up to more than the copies. |
//!
//! After [`Error::Unknown`], and after its future was dropped, a write may still take effect.
//!
//! These are the keys that agents serve over the protocol of Redis, as database 0.

// What programs use.
mod error;
mod keys;
mod large;
mod options;
mod paging;
mod plan;
mod restoring;
mod ring;
mod status;
mod values;

// What runs the state machine of `tidings-store`.
mod attachment;
mod deciding;
mod driver;
mod files;
mod gossip;
mod inbox;
#[cfg(feature = "disk")]
mod keeper;
mod links;
mod migration;
mod start;

pub(crate) use self::attachment::{Attached, attach};
pub use self::error::{Error, RingError};
#[doc(hidden)]
pub use self::inbox::Pending;
pub use self::keys::{Scan, Store};
pub(crate) use self::options::Options;
pub use self::plan::{Change, Fate, Plan, PlannedMember, Warning};
#[doc(hidden)]
pub use self::restoring::Restored;
pub use self::ring::Ring;
pub use self::status::{Impasse, MemberStatus, Report, Status, Step};
pub use self::values::{Copies, Entry, Value, Written};
