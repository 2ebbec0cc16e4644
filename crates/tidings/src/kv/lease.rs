//! Leases: keys that are renewed while their holder lives, and deleted when it releases them.

use std::time::Duration;

use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use super::{Keyspace, Token};
use crate::errors::Error;

/// Renewals in the lifetime of a key, so two may fail.
const RENEWALS: u32 = 3;

/// A key that lives as long as its holder. It is deleted when the lease is dropped or released, or
/// when the node leaves. If the process dies, it expires. A lease shows that the holder was alive
/// recently, but it is not a lock: during a partition, both sides can hold the key. Later one of
/// them wins, and the other is reported as a conflict.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
/// use std::time::Duration;
///
/// let workers = node.keyspace("workers");
/// let lease = workers.lease("worker-1", "idle", Duration::from_secs(10)).await?;
/// tokio::time::sleep(Duration::from_secs(60)).await;
/// assert!(workers.get("worker-1").await?.is_some());
///
/// lease.release().await?;
/// assert!(workers.get("worker-1").await?.is_none());
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "the key is deleted when its lease is dropped"]
pub struct Lease {
    /// Dropping this releases the lease.
    held: Option<oneshot::Sender<()>>,
    renewing: JoinHandle<Result<(), Error>>,
}

impl Keyspace {
    /// Sets a key and renews it until the lease is dropped. If the holder dies, the key expires
    /// after `ttl`.
    pub async fn lease(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        ttl: Duration,
    ) -> Result<Lease, Error> {
        let (key, value) = (key.as_ref().to_vec(), value.as_ref().to_vec());
        let token = self.set(&key, &value).ttl(ttl).await?;
        let (held, dropped) = oneshot::channel();
        let renewing = tokio::spawn(hold(self.clone(), key, value, ttl, token, dropped));
        Ok(Lease { held: Some(held), renewing })
    }
}

impl Lease {
    /// Deletes the key. Completes when that is safe on this node.
    pub async fn release(mut self) -> Result<(), Error> {
        self.held.take();
        (&mut self.renewing).await.unwrap_or(Err(Error::Stopped))
    }
}

async fn hold(
    space: Keyspace,
    key: Vec<u8>,
    value: Vec<u8>,
    ttl: Duration,
    mut last: Token,
    mut dropped: oneshot::Receiver<()>,
) -> Result<(), Error> {
    let leaving = space.node().leaving();
    loop {
        tokio::select! {
            biased; // a random order would make runs on a test network differ
            _ = &mut dropped => break,
            () = leaving.begun() => break,
            () = tokio::time::sleep(ttl / RENEWALS) => {}
        }
        match space.set(&key, &value).ttl(ttl).await {
            Ok(token) => last = token,
            Err(Error::Stopped) => return Err(Error::Stopped),
            // The disk may recover before the key expires.
            Err(error) => tracing::warn!("a lease was not renewed: {error}"),
        }
    }
    // If another holder has taken the key, do not delete it.
    let standing = space.entry(&key).await?;
    if standing.is_some_and(|entry| entry.value.is_some() && last.dots.contains(&entry.dot)) {
        space.delete(&key).await?;
    }
    Ok(())
}
