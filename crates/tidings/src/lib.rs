//! Tidings as a library: membership, failure detection and shared state for a service, without a
//! coordinator.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let node = tidings::Node::builder("node-a")
//!     .bind("0.0.0.0:7946")
//!     .keyring("tidings.key") // the same file on all members, from `tidings keyring add`
//!     .join(["seed:7946"])
//!     .start()
//!     .await?;
//! node.joined().await?;
//! node.keyspace("config").set("feature/x", "on").await?;
//! let mut members = node.watch_members(); // a snapshot, then every change, none lost silently
//! while let Some(change) = members.next().await {
//!     println!("{change:?}");
//! }
//! # Ok(()) }
//! ```
//!
//! # Which mechanism for what
//!
//! | you want to share | use |
//! |---|---|
//! | what an instance is or does, such as its zone or load | tags: [`Node::set_tag`] |
//! | what an instance holds, such as its shards, and whether it is ready | [`member_keys`] |
//! | where a service is, and whether it is healthy | [`Node::services`], [`Node::discover`] |
//! | data that any instance may change | keys: [`Node::keyspace`], [`Keyspace::watch`] |
//! | a shared key that disappears with its holder | [`Keyspace::lease`] |
//! | the work on many keys or shards | [`Owners`] |
//! | shards that must never have two owners | [the example `handover`](owners#one-owner-for-each-shard) |
//! | a setting of the whole cluster | [`Node::flags`] |
//! | a number over all instances, such as a sum or a quantile | [`Node::aggregate`] |
//! | something that happened | events: [`Node::emit`], [`Node::watch_events`] |
//! | a question to one instance, and its answer | [`Node::ask_member`], [`Node::questions`] |
//! | a question to many instances, and their answers | [`Node::queries`] |
//! | a lock, a leader, or keys with compare-and-set and transactions | the module `strong` |
//! | more data than one node holds, such as sessions and carts | the module `store` |
//! | the services of another cluster | the module `sites` |
//!
//! A node uses UDP and TCP, unless you give it a [`transport`] of your own. With
//! [`Builder::own_thread`], it works beside any executor or none, and a busy program does not delay
//! it. It logs through `tracing`, in a span `node` that has its name.
//!
//! # Tests
//!
//! With the feature `testing`, the tests of a program run its nodes on a network in memory, without
//! sockets and without waiting: see the module `testing`.
//!
//! # Cancellation
//!
//! Any future can be dropped at any time, for example by `tokio::select!` or a timeout. The node
//! stays intact.
//!
//! - **A write may still happen** after its future was dropped. So a timeout does not mean that
//!   nothing was written. This concerns keys, tags, flags, events and leases; the key of a lease
//!   expires after its lifetime. A request for a lock leaves no lock behind.
//! - [`Watch::next`] and the `next` of all other watches lose no change: the next call returns it.
//! - Reads and waits, such as [`Keyspace::get`] and [`kv::Token::receipt`], have no effect.
//! - [`Node::leave`] and [`Node::stop`] may still take effect. Call them again to wait for the end.
//! - The program on the other node may still get the question of [`Node::ask_member`].
//! - If you drop the future of [`Builder::start`], the node ends. The next start with the same data
//!   directory waits until that directory is free.
//!
//! # Logging
//!
//! Set your subscriber of `tracing` before you start the node. Joins and leaves have the level
//! `info`, and changes of tags have the level `debug`.
//!
//! Each line is inside a span `node` with the field `name`, so a prefix such as
//! `node{name="web-1"}` distinguishes several nodes in one test. The span has the target `tidings`
//! and the level `error`, so the prefix also appears in a log that shows only warnings.
//!
//! # Features
//!
//! | feature | default | adds |
//! |---|---|---|
//! | `consensus` | no | the module `strong`: a Raft log on three or five of the nodes |
//! | `disk` | yes | [`Builder::data_dir`] |
//! | `encryption` | yes | [`Builder::keyring`] and [`Builder::keys`]; needs a C compiler |
//! | `serde` | no | `Keyspace::typed`, and `Serialize` for [`Members`] and [`stats::Stats`] |
//! | `sites` | no | the module `sites`: gateways to other clusters, and copies of their services |
//! | `store` | no | the module `store`: keys that are partitioned over the nodes; implies `consensus` |
//! | `testing` | no | the module `testing` |
//!
//! # Upgrades
//!
//! A data directory opens in every later release. A node works with the nodes of the previous
//! release, so you can upgrade a cluster one node at a time, and go back until the last member is
//! upgraded. The changelog lists each name that a release removes, with its replacement.
//!
//! The protocol itself is in [`tidings_proto`], without I/O; this crate runs it on tokio.

#![warn(missing_docs, missing_debug_implementations)]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[doc(hidden)]
pub mod acl;
pub mod aggregate;
#[doc(hidden)]
pub mod alarms;
#[cfg(feature = "consensus")]
#[doc(hidden)]
pub mod consensus;
pub mod errors;
pub mod flags;
pub mod kv;
pub mod member_keys;
pub mod members;
pub mod merge;
pub mod owners;
pub mod queries;
pub mod questions;
pub mod receipt;
#[cfg(feature = "store")]
#[doc(hidden)]
pub mod relay;
pub mod services;
pub mod session;
pub mod signatures;
#[cfg(feature = "sites")]
pub mod sites;
#[cfg(feature = "store")]
pub mod store;
#[cfg(feature = "consensus")]
pub mod strong;
#[cfg(feature = "testing")]
pub mod testing;
#[doc(hidden)]
pub mod threads;
pub mod transport;
pub mod watch;

mod builder;
mod driver;
mod host;
mod mutex;
mod node;
#[cfg(all(feature = "encryption", feature = "_trials"))]
#[doc(hidden)]
mod stand_in;
#[cfg(all(feature = "encryption", feature = "_trials"))]
#[doc(hidden)]
mod targets;

#[cfg(feature = "encryption")]
#[doc(hidden)]
pub mod trials {
    pub use crate::transport::secure::cost::exchange;
    #[cfg(feature = "_trials")]
    pub use crate::{
        stand_in::{Connector, Endpoint, Secrets, encode_service},
        targets::{TARGETS, Target, run},
        transport::secure::trials::Thief,
    };
}

#[doc(inline)]
pub use {
    builder::Builder,
    config::Config,
    errors::{Error, JoinError, StartError, Stopped},
    kv::Keyspace,
    members::{Member, Members, NodeId, Status},
    node::Node,
    owners::Owners,
    services::Service,
    watch::{Event, Watch},
};

/// The settings of the protocol. Start from a preset, and change only what you need.
///
/// ```
/// use tidings::config::{Config, PeerChoice};
///
/// let mut config = Config::wan();
/// config.peer_choice = PeerChoice::Zoned;
/// assert!(config.check().is_ok());
///
/// config.fanout = 0;
/// assert_eq!(config.check().unwrap_err().to_string(), "fanout = 0: expected 1 to 64");
/// ```
pub mod config {
    pub use tidings_proto::config::{
        Avoidance, Broadcast, Config, ConfigError, Damping, Detector, PeerChoice, PhiForm,
        ProbeOrder, Reconciliation, SplitPolicy, Zones,
    };
}

/// The keys that encrypt a cluster; see [`Builder::keyring`] and [`Builder::keys`].
pub mod keyring {
    pub use crate::errors::keyring::KeyringFault;
    pub use crate::transport::secure::keyring::{add_key, count_keys};
    pub use crate::transport::secure::keys::Keys;
    pub use crate::transport::secure::{KeyStatus, Rekeyed};
}

/// Counters for your metrics.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
/// node.keyspace("config").set("limit", "250").await?;
/// let stats = node.stats().await?;
/// assert_eq!(stats.writes, 1);
/// for (name, value) in stats.each() {
///     println!("tidings_{name}_total {value}");
/// }
/// # Ok(()) }
/// ```
pub mod stats {
    pub use tidings_proto::io::Stats;

    pub use crate::node::IoFaults;
}

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
