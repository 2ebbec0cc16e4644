//! Follows the keys of a keyspace that have one prefix.

use std::collections::VecDeque;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use super::Keyspace;
use crate::driver::prefixes::{CopiedValue, PrefixCopy};
use crate::errors::Error;

/// Reads what changes among the keys with one prefix. It keeps the node running.
///
/// A slow reader gets the latest values, and misses only those in between. Writes to other keys do
/// not concern it, and neither does a write of the same value, such as the renewal of a lease.
#[derive(Debug)]
pub struct KeyspaceWatch {
    view: KeyspaceView,
    /// The keys of the last changes whose merge function has failed.
    failures: VecDeque<Error>,
}

/// The keys with one prefix, for reads without `await`. It is cheap to clone, and keeps the node
/// running.
///
/// It is always up to date, even if nobody reads its [`KeyspaceWatch`], or that was dropped. Like
/// [`Keyspace::get`], its reads fail if the node has stopped, or if a merge function fails.
///
/// Its reads are not counted in a keyspace with `hot`, where the members that read a key often get
/// its updates first. Call [`Keyspace::count_read`] to count them.
#[derive(Clone)]
pub struct KeyspaceView {
    space: Keyspace,
    copy: Arc<PrefixCopy>,
}

/// A key has come, has changed or has gone.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyChange {
    /// The whole key, with the prefix.
    pub key: Vec<u8>,
    /// What [`Keyspace::get`] would return: `None` if the key was deleted or has expired.
    pub value: Option<Vec<u8>>,
}

impl Keyspace {
    /// Follows the keys that start with `prefix`. It fails where [`Keyspace::get`] would, so call it
    /// after [`Node::joined`](crate::Node::joined).
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
    /// let config = node.keyspace("config");
    /// let mut watch = config.watch("limit/").await?;
    /// let limits = watch.view();
    ///
    /// config.set("limit/acme", "250").await?;
    /// assert_eq!(limits.get("limit/acme")?, Some(b"250".to_vec()));
    ///
    /// while let Some(changes) = watch.next().await {
    ///     for change in changes? {
    ///         println!("{:?} is now {:?}", change.key, change.value);
    ///     }
    /// #   node.stop().await;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn watch(&self, prefix: impl AsRef<[u8]>) -> Result<KeyspaceWatch, Error> {
        let prefix = prefix.as_ref().to_vec();
        let prefixes = Arc::clone(&self.node.shared().mirror.prefixes);
        let added = self.read_at(prefix, move |view, name, prefix| {
            Ok(prefixes.add(view, name, prefix.to_vec()))
        });
        let copy = added.await?;

        let view = KeyspaceView { space: self.clone(), copy };
        Ok(KeyspaceWatch { view, failures: VecDeque::new() })
    }
}

impl KeyspaceWatch {
    /// The first call returns all keys at once, even if there are none. Later calls wait for changes.
    /// Keys are sorted, and those of an atomic group come together. Returns `None` once the node has
    /// stopped.
    ///
    /// Only a keyspace with [a merge function](crate::Builder::merge) has errors. If that fails for a
    /// key, [`Error::Merge`] follows the other changes, and the watch goes on.
    pub async fn next(&mut self) -> Option<Result<Vec<KeyChange>, Error>> {
        std::future::poll_fn(|cx| self.poll_changes(cx)).await
    }

    /// The same keys, for reads without `await`.
    pub fn view(&self) -> KeyspaceView {
        self.view.clone()
    }

    fn poll_changes(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Vec<KeyChange>, Error>>> {
        if let Some(failure) = self.failures.pop_front() {
            return Poll::Ready(Some(Err(failure)));
        }
        let Some(keys) = ready!(self.view.copy.poll_changes(cx)) else { return Poll::Ready(None) };

        let mut changes = Vec::with_capacity(keys.len());
        for (key, copied) in keys {
            match self.view.value_of(&key, copied) {
                Ok(value) => changes.push(KeyChange { key: key.to_vec(), value }),
                Err(failure) => self.failures.push_back(failure),
            }
        }
        Poll::Ready(Some(Ok(changes)))
    }
}

impl futures_core::Stream for KeyspaceWatch {
    type Item = Result<Vec<KeyChange>, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_changes(cx)
    }
}

impl Drop for KeyspaceWatch {
    fn drop(&mut self) {
        self.view.copy.forget_reader();
    }
}

impl KeyspaceView {
    /// The value of a key. Give the whole key, because one without the prefix is never found.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        let key = key.as_ref();
        self.value_of(key, self.copy.get(key)?)
    }

    /// All keys at one moment, sorted, with their values.
    ///
    /// This copies all keys of the prefix while it holds a lock that the node needs too. So use
    /// [`KeyspaceView::get`] for each request.
    pub fn list(&self) -> Result<Vec<(Vec<u8>, Vec<u8>)>, Error> {
        let mut pairs = Vec::new();
        for (key, copied) in self.copy.list()? {
            pairs.extend(self.value_of(&key, copied)?.map(|value| (key.to_vec(), value)));
        }
        Ok(pairs)
    }

    fn value_of(&self, key: &[u8], copied: Option<CopiedValue>) -> Result<Option<Vec<u8>>, Error> {
        let Some(copied) = copied else { return Ok(None) };
        match self.space.hook() {
            Some(hook) => self.space.resolved(hook, key, copied.merged.as_deref()),
            None => Ok(Some(copied.bytes.to_vec())),
        }
    }
}

impl fmt::Debug for KeyspaceView {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = String::from_utf8_lossy(&self.copy.prefix);
        f.debug_tuple("KeyspaceView").field(&self.space.name).field(&prefix).finish()
    }
}
