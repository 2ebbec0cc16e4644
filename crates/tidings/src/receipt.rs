//! Receipts: proof of which members have applied a write.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! # b.joined().await?;
//! use tidings::receipt::Receipt;
//!
//! let token = b.keyspace("config").set("limit", "250").await?;
//! let receipt = token.receipt(Receipt::All).await?;
//! assert_eq!(receipt.have.len(), 2);
//! assert!(a.keyspace("config").get("limit").await?.is_some());
//! # Ok(()) }
//! ```

use std::future::IntoFuture;
use std::pin::Pin;
use std::time::Duration;

use tidings_proto::base::clocks::{Dot, Hlc, Run};
use tidings_proto::io::{Awaited, Command, Reply};
pub use tidings_proto::io::{
    Certificate, Holder, Missing, MissingReason, Path, Receipt, Receipted,
};

use crate::driver::Handle;
use crate::errors::Error;

/// A wait that starts when it is awaited. Returns the members that have the data, or
/// [`CommandError::NotEnough`](crate::errors::CommandError::NotEnough), which names those that do not.
///
/// Failed members do not count, and [`Receipted::failed`] names them. The wait fails with
/// [`CommandError::Isolated`](crate::errors::CommandError::Isolated) as soon as this node is
/// isolated; a write stays valid then, and spreads later. A node that is joining first waits for its
/// cluster, and fails with [`CommandError::NotSynced`](crate::errors::CommandError::NotSynced) if
/// the time is up before.
#[derive(Clone, Debug)]
#[must_use = "a wait begins when it is awaited"]
pub struct Waiting {
    node: Handle,
    what: Awaited,
    need: Receipt,
    durable: bool,
    timeout: Option<Duration>,
}

impl Waiting {
    pub(crate) fn new(node: &Handle, what: Awaited, need: Receipt) -> Waiting {
        Waiting { node: node.clone(), what, need, durable: false, timeout: None }
    }

    /// How long to wait, at most ten minutes. Default: three times what an update takes to reach
    /// all nodes.
    pub fn timeout(mut self, timeout: Duration) -> Waiting {
        self.timeout = Some(timeout);
        self
    }

    /// Counts only members that have the data on disk.
    pub fn durable(mut self) -> Waiting {
        self.durable = true;
        self
    }
}

impl IntoFuture for Waiting {
    type Output = Result<Receipted, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<Receipted, Error>> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Waiting { node, what, need, durable, timeout } = self;
        Box::pin(async move {
            receipted(node.command(Command::Await { what, need, durable, timeout }).await?)
        })
    }
}

/// The version of a key to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Version {
    /// This write, or one that replaced it.
    Write(Run),
    /// Any write with at least this timestamp, even a future one.
    Timestamp(Hlc),
}

impl From<Dot> for Version {
    fn from(dot: Dot) -> Version {
        Version::Write(dot.into())
    }
}

impl From<Hlc> for Version {
    fn from(timestamp: Hlc) -> Version {
        Version::Timestamp(timestamp)
    }
}

pub(crate) fn receipted(reply: Reply) -> Result<Receipted, Error> {
    match reply {
        Reply::Receipted(receipted) => Ok(*receipted),
        other => unreachable!("a wait is answered by a receipt, not {other:?}"),
    }
}
