//! A network in memory, on which a program's own tests run real nodes.
//!
//! ```
//! use std::time::Duration;
//! use tidings::testing::Network;
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network = Network::seeded(1);
//! let a = network.node("a").start().await?;
//! let b = network.node("b").start().await?; // joins the nodes that run already
//! a.keyspace("config").set("greeting", "hello").await?;
//! tokio::time::sleep(Duration::from_secs(1)).await; // takes no real time
//! assert_eq!(b.keyspace("config").get("greeting").await?, Some(b"hello".to_vec()));
//! # Ok(()) }
//! ```
//!
//! Time is that of tokio. With `#[tokio::test(start_paused = true)]`, a test does not wait: when all
//! tasks are idle, the clock jumps to the next timer. The same seed then gives the same run, event
//! by event, as long as the test itself is deterministic. In particular, write `biased;` into
//! `tokio::select!`, which otherwise begins with a random branch. If several tasks wait for the same
//! `tokio::sync::watch`, such as [`Node::indexes`](crate::Node::indexes), tokio wakes them in a
//! random order.
//!
//! Sockets and files do not follow a paused clock. So call the routes of a web service directly, as
//! the example `greeter` does.
//!
//! [`check_transport`] tests a [transport](crate::transport) of your own.

mod conformance;

pub use self::conformance::{Abilities, BrokenRule, check_transport};
use crate::builder::Builder;
pub use crate::host::memory::Network;
#[cfg(all(feature = "_trials", feature = "store"))]
#[doc(hidden)]
pub use crate::host::memory::Snapshot;

impl Network {
    /// Describes a node on this network. [`Builder::start`] starts it.
    ///
    /// It joins the nodes that are running then, unless [`Builder::join`] names others, such as
    /// `"a:7946"` for the node `a`. Data directories are in memory, and belong to the machine. The
    /// network chooses the addresses, so only the port of [`Builder::bind`] counts, and
    /// [`Builder::advertise`] has no effect. All other settings work as in production.
    pub fn node(&self, name: impl Into<String>) -> Builder {
        let name = name.into();
        self.add_machine(&name); // so that a test can partition it before the node starts
        Builder::on_network(name, self.clone())
    }
}
