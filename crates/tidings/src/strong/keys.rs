//! Reads and writes of single strong keys.

use tidings_consensus::model::{self, Scope};
use tidings_consensus::service::Consistency;

use super::{Error, Strong};

/// A strong key with its value.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Entry {
    /// The whole key, with its prefix.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The index of the last change, which is the same on all nodes. Every change raises it; a write
    /// of the value that the key has already is none.
    pub index: u64,
    /// While the key is locked: the [token](super::Lock::token) of the holder.
    pub token: Option<u64>,
}

impl Strong {
    /// Reads a key. The answer includes every write that was complete before the call.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::NotStrong`] if the key is under no strong prefix, and with
    /// [`Error::NoQuorum`] if no majority of the voters answers in time. [`Error`] has the rarer causes.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        Ok(self.read(Scope { key: key.as_ref().into(), is_prefix: false }).await?.pop())
    }

    /// Reads all strong keys that begin with these bytes, at one moment and in order.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<Entry>, Error> {
        self.read(Scope { key: prefix.as_ref().into(), is_prefix: true }).await
    }

    /// Sets a key of at most 512 bytes to a value of at most 512 KiB. Completes when a majority of
    /// the voters has it on disk. A lock on the key neither prevents this nor ends.
    ///
    /// # Errors
    ///
    /// Fails as [a transaction](super::Transaction::commit) does.
    pub async fn set(&self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Result<(), Error> {
        self.transaction().set(key, value).commit().await.map(drop)
    }

    /// Deletes a key, if it exists. A lock on it is lost.
    ///
    /// # Errors
    ///
    /// Fails as [a transaction](super::Transaction::commit) does.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<(), Error> {
        self.transaction().delete(key).commit().await.map(drop)
    }

    /// Sets a key if it still has this [index](Entry::index); `None` means that it must not exist.
    /// Returns whether it did.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread", start_paused = true)]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let network = tidings::testing::Network::seeded(1);
    /// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
    /// # node.joined().await?;
    /// # node.strong().init(["a"]).await?;
    /// let strong = node.strong();
    /// assert!(strong.compare_and_set("users/ada", None, "first").await?);
    /// assert!(!strong.compare_and_set("users/ada", None, "second").await?);
    ///
    /// let seen = strong.get("users/ada").await?.map(|entry| entry.index);
    /// assert!(strong.compare_and_set("users/ada", seen, "third").await?);
    /// assert!(!strong.compare_and_set("users/ada", seen, "fourth").await?);
    /// # Ok(()) }
    /// ```
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        index: Option<u64>,
        value: impl AsRef<[u8]>,
    ) -> Result<bool, Error> {
        let transaction = self.transaction().expect(key.as_ref(), index).set(key, value);
        match transaction.commit().await {
            Ok(_) => Ok(true),
            Err(Error::Unmet { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    async fn read(&self, scope: Scope) -> Result<Vec<Entry>, Error> {
        let listing =
            self.hosted(self.consensus().read(scope, Consistency::Linearizable, None)).await;
        Ok(listing?.entries.iter().map(|entry| Entry::of(entry)).collect())
    }
}

impl Entry {
    pub(super) fn of(entry: &model::Entry) -> Entry {
        Entry {
            key: entry.key.to_vec(),
            value: entry.value.to_vec(),
            index: entry.modify_index,
            token: entry.holder.map(|holder| holder.token),
        }
    }
}
