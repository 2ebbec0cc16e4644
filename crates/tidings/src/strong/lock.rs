//! Locks as a program sees them. The work is done by a task, in `keeper.rs`.

use std::marker::PhantomData;
use std::pin::Pin;

use tidings_consensus::model::{Bytes, Holder};
use tokio::sync::{mpsc, oneshot};

use super::keeper::{self, Release};
use super::{Error, Strong};

/// A lock on a strong key. It renews itself, and keeps its node running. It is released when it is
/// dropped, and when the node leaves. If the node crashes or is cut off, the lock passes on once
/// gossip has found that out, and after 3 s at the earliest.
///
/// The key exists while the lock is held, and is deleted when the lock ends. So keep data in other
/// keys. A lock does not prevent writes, unless they use
/// [`Transaction::holding`](super::Transaction::holding).
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
/// # node.joined().await?;
/// # node.strong().init(["a"]).await?;
/// # async fn write_report(token: u64) -> std::io::Result<()> { Ok(()) }
/// let lock = node.strong().lock("locks/report").await?;
/// tokio::select! {
///     biased;
///     () = lock.lost() => return Err("the lock was lost".into()),
///     done = write_report(lock.token()) => done?,
/// }
/// lock.release().await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "the lock is released when it is dropped"]
pub struct Lock {
    strong: Strong,
    pub(super) key: Bytes,
    pub(super) holder: Holder,
    /// The keeper closes this when the lock is lost, and releases the lock when this is dropped.
    keeper: mpsc::Sender<Release>,
}

/// A request for a lock. Await it, with or without a value. If you drop the future, no lock stays
/// behind.
#[derive(Debug)]
#[must_use = "a request for a lock does nothing until it is awaited"]
pub struct Locking<T> {
    strong: Strong,
    key: Bytes,
    value: Bytes,
    answer: PhantomData<fn() -> T>,
}

impl Strong {
    /// Waits until this node holds the lock on a strong key. It also waits while there is no quorum,
    /// so add a timeout if you need one. Those who wait are served in no particular order, and a
    /// second call on the same node waits like any other.
    pub fn lock(&self, key: impl AsRef<[u8]>) -> Locking<Lock> {
        Locking::new(self, key.as_ref())
    }

    /// Takes the lock if it is free, and gives `None` otherwise. Without a quorum, it fails. After
    /// an error, nothing stays locked.
    pub fn try_lock(&self, key: impl AsRef<[u8]>) -> Locking<Option<Lock>> {
        Locking::new(self, key.as_ref())
    }
}

impl Lock {
    /// The fencing token, which is higher than that of every earlier holder. Send it with each write
    /// to the resource that the lock protects, and let that refuse tokens below the highest that it
    /// has seen.
    pub fn token(&self) -> u64 {
        self.holder.token
    }

    /// Completes when you must stop the work: the node has had no quorum for 2.5 s, has left or has
    /// stopped, or somebody has deleted the key or ended its session. A lost lock never comes back.
    ///
    /// A node that is cut off learns this before another gets the lock. A process that is paused
    /// cannot, which is why there is a [token](Lock::token).
    ///
    /// When another node can take the lock depends on the cause:
    ///
    /// - After a release or a leave, it can do so at once. Let [`Lock::release`] finish before you
    ///   stop the node.
    /// - After a stop, a crash, a pause or a network partition, it waits until gossip has reported
    ///   the failure, and 3 s have passed since the holder's last contact with the Raft leader. For
    ///   an isolated holder, gossip needs 6 to 10 s.
    /// - If the holder restarts before gossip notices, it waits until the lock's session expires,
    ///   for up to 20 s.
    /// - If the voters have no quorum, it waits for the quorum. After an outage of more than 10 s,
    ///   it waits for another 20 s.
    /// - If somebody deletes the key, it can take the lock at once, at about the time when the
    ///   holder learns of the loss.
    ///
    /// With [`Config::wan`](crate::Config::wan), the Raft leader waits 15 s instead of 3 s, and the
    /// holder gives up within 10 s.
    pub async fn lost(&self) {
        self.keeper.closed().await;
    }

    /// Whether [`Lock::lost`] would complete at once.
    pub fn is_lost(&self) -> bool {
        self.keeper.is_closed()
    }

    /// Releases the lock, and waits until others can take it. This works for a lost lock too. After
    /// an error, the lock ends all the same, once the voters have a quorum.
    pub async fn release(self) -> Result<(), Error> {
        let (reply, replied) = oneshot::channel();
        if self.keeper.try_send(reply).is_ok()
            && let Ok(released) = replied.await
        {
            return released;
        }
        self.strong.hosted(self.strong.consensus().destroy_session(self.holder.session)).await
    }
}

impl<T> Locking<T> {
    /// Gives the key this value while the lock is held. Without this, the value is empty.
    pub fn value(mut self, value: impl AsRef<[u8]>) -> Locking<T> {
        self.value = value.as_ref().into();
        self
    }

    fn new(strong: &Strong, key: &[u8]) -> Locking<T> {
        let (strong, value) = (strong.clone(), Bytes::default());
        Locking { strong, key: key.into(), value, answer: PhantomData }
    }

    async fn ask(self, waits: bool) -> Result<Option<Lock>, Error> {
        let Locking { strong, key, value, .. } = self;
        let (keeper, answer) = keeper::start(&strong, key.clone(), value, waits)?;
        let holder = answer.await.unwrap_or(Err(Error::Stopped))?;
        Ok(holder.map(|holder| Lock { strong, key, holder, keeper }))
    }
}

impl IntoFuture for Locking<Lock> {
    type Output = Result<Lock, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async { Ok(self.ask(true).await?.expect("a keeper that waits does not give up")) })
    }
}

impl IntoFuture for Locking<Option<Lock>> {
    type Output = Result<Option<Lock>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.ask(false))
    }
}
