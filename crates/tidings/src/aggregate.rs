//! Aggregates: numbers that are computed over all members.

use std::time::Duration;

pub use tidings_proto::aggregation::message::Extreme;
pub use tidings_proto::aggregation::tally::Outcome;
use tidings_proto::io::{Command, Contribution};
use tokio::sync::oneshot;

use crate::driver::{DriverRequest, Handle};
use crate::errors::{Error, Stopped};

/// The sum, mean, extremes, count and quantiles of the numbers that the members contribute under
/// one name. Each member contributes one number, which counts until the member withdraws it or
/// leaves.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
/// # b.joined().await?;
/// a.aggregate("load").put(0.25).await?;
/// b.aggregate("load").put(0.75).await?;
/// tokio::time::sleep(std::time::Duration::from_secs(10)).await;
///
/// let load = a.aggregate("load").read().await?.expect("two members contribute");
/// assert!(load.settled && (load.mean - 0.5).abs() < 0.01);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Aggregate {
    node: Handle,
    name: String,
    quantiles: bool,
    lifetime: Option<Duration>,
}

impl Aggregate {
    pub(crate) fn new(node: Handle, name: String) -> Aggregate {
        Aggregate { node, name, quantiles: false, lifetime: None }
    }

    /// Includes this node's number in the quantiles. All contributing members should do the same.
    pub fn with_quantiles(mut self) -> Aggregate {
        self.quantiles = true;
        self
    }

    /// Withdraws each number after this time, unless another one is put before.
    pub fn with_lifetime(mut self, lifetime: Duration) -> Aggregate {
        self.lifetime = Some(lifetime);
        self
    }

    /// Sets this node's number, which counts from the next epoch on.
    pub async fn put(&self, value: f64) -> Result<(), Error> {
        let own = Contribution { value, quantiles: self.quantiles };
        let Some(lifetime) = self.lifetime else { return self.contribute(Some(own)).await };

        let (reply, replied) = oneshot::channel();
        let request = DriverRequest::ContributeFor(self.name.clone(), own, lifetime, reply);
        self.node.send_request(request).await?;
        replied.await.map_err(|_| Error::Stopped)?.map(drop).map_err(Error::Refused)
    }

    /// Removes this node's number.
    pub async fn withdraw(&self) -> Result<(), Error> {
        self.contribute(None).await
    }

    /// The result as this node knows it, or `None` if it knows of no contribution.
    pub async fn read(&self) -> Result<Option<Outcome>, Stopped> {
        let name = self.name.clone();
        self.node.query(move |view, _| view.aggregate(&name)).await
    }

    async fn contribute(&self, own: Option<Contribution>) -> Result<(), Error> {
        self.node.command(Command::Contribute { name: self.name.clone(), own }).await.map(|_| ())
    }
}
