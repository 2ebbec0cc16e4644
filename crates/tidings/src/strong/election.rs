//! Leader election: a lock whose holder the other nodes follow.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_core::Stream;

use super::watch::until_stopped;
use super::{Entry, Error, KeyWatch, Lock, Strong};
use crate::watch::steps::{Step, Steps};

/// An election, in which the holder of one lock is the leader. This leader is your program's, and
/// has nothing to do with that of the voters.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
/// # node.joined().await?;
/// # node.strong().init(["a"]).await?;
/// let election = node.strong().election("service/scheduler");
/// let mut leaders = election.watch();
/// assert_eq!(leaders.next().await?, None);
///
/// let office = election.campaign("10.0.0.1:8080").await?;
/// assert_eq!(leaders.next().await?.unwrap().value, b"10.0.0.1:8080");
///
/// office.release().await?;
/// assert_eq!(leaders.next().await?, None);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct Election {
    strong: Strong,
    key: Vec<u8>,
}

/// The winner of an [`Election`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Leader {
    /// What it gave to [`Election::campaign`], unless the key was set since.
    pub value: Vec<u8>,
    /// The [token](Lock::token) of its lock. Each leader has a higher one than the last.
    pub token: u64,
}

/// Follows the leader of an [`Election`].
#[derive(Debug)]
pub struct LeaderWatch(Steps<FollowedElection>);

#[derive(Debug)]
struct FollowedElection {
    key: KeyWatch,
    /// The last answer, unless that was an error.
    last: Option<Option<Leader>>,
}

impl Strong {
    /// The election that is held on this strong key.
    pub fn election(&self, key: impl AsRef<[u8]>) -> Election {
        Election { strong: self.clone(), key: key.as_ref().to_vec() }
    }
}

impl Election {
    /// Waits, as [`Strong::lock`] does, until this candidate leads. It leads for as long as it holds
    /// the lock. The value shows the others who it is, for example with its address.
    pub async fn campaign(&self, value: impl AsRef<[u8]>) -> Result<Lock, Error> {
        self.strong.lock(&self.key).value(value).await
    }

    /// The present leader, if there is one.
    pub async fn leader(&self) -> Result<Option<Leader>, Error> {
        Ok(self.strong.get(&self.key).await?.and_then(Leader::of))
    }

    /// Follows the leader, without being a candidate.
    pub fn watch(&self) -> LeaderWatch {
        LeaderWatch(Steps::new(FollowedElection { key: self.strong.watch(&self.key), last: None }))
    }
}

impl LeaderWatch {
    /// The present leader at first and after an error, and otherwise the next change, as with
    /// [`KeyWatch::next`].
    pub async fn next(&mut self) -> Result<Option<Leader>, Error> {
        self.0.next().await
    }
}

impl Stream for LeaderWatch {
    type Item = Result<Option<Leader>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_next(cx).map(until_stopped)
    }
}

impl Step for FollowedElection {
    type Item = Result<Option<Leader>, Error>;

    async fn step(&mut self) -> Self::Item {
        loop {
            let entry = self.key.next().await.inspect_err(|_| self.last = None)?;
            let leader = entry.and_then(Leader::of);
            if self.last.replace(leader.clone()).as_ref() != Some(&leader) {
                return Ok(leader);
            }
        }
    }
}

impl Leader {
    fn of(entry: Entry) -> Option<Leader> {
        Some(Leader { token: entry.token?, value: entry.value })
    }
}
