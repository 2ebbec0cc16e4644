//! Keyspaces whose values have a Rust type.

use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Keyspace, Set, Token};
use crate::errors::Error;

/// A keyspace whose values have the type `T`. They are stored as JSON, so the command line and
/// programs in other languages can read and write them too.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let node = tidings::testing::Network::seeded(1).node("a").start().await?;
/// #[derive(Debug, PartialEq, serde::Serialize, serde::Deserialize)]
/// struct Quota {
///     requests_per_second: u32,
/// }
///
/// let quotas = node.keyspace("quotas").typed::<Quota>();
/// quotas.set("acme", &Quota { requests_per_second: 250 }).await?;
/// assert_eq!(quotas.get("acme").await?, Some(Quota { requests_per_second: 250 }));
/// # Ok(()) }
/// ```
///
/// During a rolling upgrade, two versions of your program read each other's values. Give new fields
/// a default with `#[serde(default)]`.
pub struct TypedKeyspace<T> {
    space: Keyspace,
    values: PhantomData<fn(T) -> T>,
}

impl Keyspace {
    /// Reads and writes the values of this keyspace as the type `T`.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> TypedKeyspace<T> {
        TypedKeyspace { space: self.clone(), values: PhantomData }
    }
}

impl<T: Serialize + DeserializeOwned> TypedKeyspace<T> {
    /// The value as this node knows it now, or `None` if the key does not exist. Fails with
    /// [`Error::Value`] if the key holds something else than a `T`.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<T>, Error> {
        let key = key.as_ref();
        self.space.get(key).await?.map(|value| self.decode(key, &value)).transpose()
    }

    /// All keys that start with `prefix`, sorted, with their values. Fails with [`Error::Value`] at
    /// the first key that holds something else than a `T`.
    pub async fn list(&self, prefix: impl AsRef<[u8]>) -> Result<Vec<(Vec<u8>, T)>, Error> {
        let mut pairs = Vec::new();
        for entry in self.space.list(prefix).await? {
            if let Some(value) = self.space.value_of(&entry)? {
                pairs.push((entry.key.to_vec(), self.decode(&entry.key, &value)?));
            }
        }
        Ok(pairs)
    }

    /// Sets a key, as [`Keyspace::set`] does. Fails with [`Error::Value`] if nobody could read the
    /// value back: JSON has no NaN, for example. Inside an `Option`, NaN becomes `None`.
    pub fn set(&self, key: impl AsRef<[u8]>, value: &T) -> Set {
        let key = key.as_ref();
        let json = serde_json::to_vec(value).map_err(|error| self.invalid(key, &error));
        self.space.set_encoded(key, json.and_then(|json| self.decode(key, &json).map(|_| json)))
    }

    /// Deletes a key.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Token, Error> {
        self.space.delete(key).await
    }

    fn decode(&self, key: &[u8], json: &[u8]) -> Result<T, Error> {
        serde_json::from_slice(json).map_err(|error| self.invalid(key, &error))
    }

    fn invalid(&self, key: &[u8], error: &serde_json::Error) -> Error {
        let reason = format!("expected {} as JSON: {error}", std::any::type_name::<T>());
        Error::Value { keyspace: self.space.name.clone(), key: key.to_vec(), reason }
    }
}

impl<T> Clone for TypedKeyspace<T> {
    fn clone(&self) -> TypedKeyspace<T> {
        TypedKeyspace { space: self.space.clone(), values: PhantomData }
    }
}

impl<T> fmt::Debug for TypedKeyspace<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedKeyspace").field(&self.space).finish()
    }
}
