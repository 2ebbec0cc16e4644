//! Follows strong keys with blocking reads.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_core::Stream;
use tidings_consensus::model::{self, List, Listing, Scope};
use tidings_consensus::service::{Consistency, Wait};

use super::{Entry, Error, RETRY_AFTER, Strong};
use crate::watch::steps::{Step, Steps};

/// Follows one strong key. A reader gets the latest state, so it can miss those in between.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
/// # node.joined().await?;
/// # node.strong().init(["a"]).await?;
/// let mut watch = node.strong().watch("config/mode");
/// assert_eq!(watch.next().await?, None);
///
/// node.strong().set("config/mode", "fast").await?;
/// assert_eq!(watch.next().await?.unwrap().value, b"fast");
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct KeyWatch(Steps<Follower>);

/// Follows the strong keys under a prefix, as [`KeyWatch`] follows one.
#[derive(Debug)]
pub struct PrefixWatch(Steps<Follower>);

impl Strong {
    /// Follows a key.
    pub fn watch(&self, key: impl AsRef<[u8]>) -> KeyWatch {
        let scope = Scope { key: key.as_ref().into(), is_prefix: false };
        KeyWatch(Steps::new(Follower::new(self, scope)))
    }

    /// Follows all strong keys that begin with these bytes.
    pub fn watch_prefix(&self, prefix: impl AsRef<[u8]>) -> PrefixWatch {
        let scope = Scope { key: prefix.as_ref().into(), is_prefix: true };
        PrefixWatch(Steps::new(Follower::new(self, scope)))
    }
}

impl KeyWatch {
    /// The first call reads the key, and so does the first after an error. The others wait until it
    /// differs from the last answer, and fail when the quorum is lost. Dropping the future loses no
    /// change.
    pub async fn next(&mut self) -> Result<Option<Entry>, Error> {
        self.0.next().await.map(only_entry)
    }
}

impl PrefixWatch {
    /// All the keys in order, at the same times as [`KeyWatch::next`].
    pub async fn next(&mut self) -> Result<Vec<Entry>, Error> {
        self.0.next().await.map(all_entries)
    }
}

impl Stream for KeyWatch {
    type Item = Result<Option<Entry>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_next(cx).map(|read| until_stopped(read.map(only_entry)))
    }
}

impl Stream for PrefixWatch {
    type Item = Result<Vec<Entry>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().0.poll_next(cx).map(|read| until_stopped(read.map(all_entries)))
    }
}

/// A stream ends with its node.
pub(super) fn until_stopped<T>(read: Result<T, Error>) -> Option<Result<T, Error>> {
    (!matches!(read, Err(Error::Stopped))).then_some(read)
}

fn only_entry(entries: List<model::Entry>) -> Option<Entry> {
    entries.first().map(|entry| Entry::of(entry))
}

fn all_entries(entries: List<model::Entry>) -> Vec<Entry> {
    entries.iter().map(|entry| Entry::of(entry)).collect()
}

#[derive(Debug)]
pub(super) struct Follower {
    strong: Strong,
    scope: Scope,
    last: Option<Listing>,
    has_failed: bool,
}

impl Follower {
    pub(super) fn new(strong: &Strong, scope: Scope) -> Follower {
        Follower { strong: strong.clone(), scope, last: None, has_failed: false }
    }

    /// Begins after a listing that the caller has already.
    pub(super) fn after(strong: &Strong, scope: Scope, listing: Listing) -> Follower {
        Follower { last: Some(listing), ..Follower::new(strong, scope) }
    }

    pub(super) async fn next(&mut self) -> Result<List<model::Entry>, Error> {
        let runtime = self.strong.node.runtime().clone();
        runtime.hosted(self.next_listing()).await
    }

    async fn next_listing(&mut self) -> Result<List<model::Entry>, Error> {
        if self.has_failed {
            tokio::time::sleep(RETRY_AFTER).await;
            self.has_failed = false;
        }
        loop {
            let wait = self.last.as_ref().map(|last| Wait { index: last.index, limit: WAIT });
            let consensus = self.strong.consensus();
            let read = consensus.read(self.scope.clone(), Consistency::Linearizable, wait).await;
            let before = self.last.take();
            self.has_failed = read.is_err();
            let now = self.last.insert(read.map_err(Error::of)?);
            if before.is_none_or(|before| before.entries != now.entries) {
                return Ok(now.entries.clone());
            }
        }
    }
}

impl Step for Follower {
    type Item = Result<List<model::Entry>, Error>;

    async fn step(&mut self) -> Self::Item {
        self.next().await
    }
}

/// The length of one blocking read.
const WAIT: Duration = Duration::from_secs(300);
