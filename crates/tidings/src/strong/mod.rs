//! Locks, leader election, compare-and-set and transactions, on a Raft log.
//!
//! Three or five nodes, the *voters*, keep the log. It holds all keys under the *strong prefixes*.
//! Every node can use them while it reaches a majority of the voters. Everything else stays on
//! gossip, and needs no majority.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let network = tidings::testing::Network::seeded(1);
//! let start = |name| network.node(name).voter().data_dir("data").strong("jobs/").start();
//! let (a, b, c) = (start("a").await?, start("b").await?, start("c").await?);
//! tokio::time::sleep(std::time::Duration::from_secs(2)).await; // the nodes meet
//! a.strong().init(["a", "b", "c"]).await?; // once in the life of the cluster
//!
//! let first = a.strong().lock("jobs/report").await?;
//! assert!(b.strong().try_lock("jobs/report").await?.is_none());
//!
//! network.partition(["a"]);
//! let second = c.strong().lock("jobs/report").await?;
//! assert!(first.is_lost() && second.token() > first.token());
//! # Ok(()) }
//! ```
//!
//! | you want | use |
//! |---|---|
//! | one instance at a time to do a job | [`Strong::lock`] |
//! | the others to know which one that is | [`Strong::election`] |
//! | to change a key only if nobody else has | [`Strong::compare_and_set`] |
//! | to change several keys in one step, or only while you hold a lock | [`Strong::transaction`] |
//! | to follow changes | [`Strong::watch`], [`Strong::watch_prefix`] |
//!
//! Reads and writes are linearizable. Without a majority, they fail within 3 s, or 15 s with
//! [`Config::wan`](crate::Config::wan). After [`Error::NoQuorum`] nothing has happened. After
//! [`Error::OutcomeUnknown`], and after its future was dropped, a write may still take effect.
//!
//! These are the keys and locks that agents serve under `/v1/kv`.
//!
//! Agents can be the voters too, and backups of the log need an agent in the cluster. In your
//! program's logging, filter out the target `openraft`, which reports every lost message.

mod election;
mod error;
mod keeper;
mod keys;
mod lock;
mod operating;
mod transaction;
mod watch;

use std::fmt;
use std::time::Duration;

use tidings_consensus::Consensus;

pub use self::election::{Election, Leader, LeaderWatch};
pub use self::error::Error;
pub use self::keys::Entry;
pub use self::lock::{Lock, Locking};
pub use self::operating::{Prefix, Role, Status, Voter};
pub use self::transaction::{Committed, Transaction};
pub use self::watch::{KeyWatch, PrefixWatch};
use crate::driver::Handle;

/// The strong keys and locks of the cluster: a handle that is cheap to clone, and keeps its node
/// running.
#[derive(Clone)]
pub struct Strong {
    node: Handle,
}

impl Strong {
    pub(crate) fn new(node: Handle) -> Strong {
        Strong { node }
    }

    /// Keeps the node's runtime for the timers of a request, even if the node stops meanwhile.
    fn hosted<T>(
        &self,
        request: impl Future<Output = Result<T, tidings_consensus::Error>>,
    ) -> impl Future<Output = Result<T, Error>> {
        let hosted = self.node.hosted(request);
        async { hosted.await.map_err(Error::of) }
    }

    fn consensus(&self) -> &Consensus {
        crate::consensus::of(&self.node)
    }
}

impl fmt::Debug for Strong {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Strong").field("node", &self.node.name()).finish()
    }
}

/// A node that is cut off fails requests at once, so every repetition waits this long first.
const RETRY_AFTER: Duration = Duration::from_millis(250);
