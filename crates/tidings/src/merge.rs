//! Values that keep concurrent changes (CRDTs): counters, sets, registers, bounds and maps.
//!
//! ```
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let network = tidings::testing::Network::seeded(1);
//! # let (a, b) = (network.node("a").start().await?, network.node("b").start().await?);
//! # b.joined().await?;
//! use tidings::merge::{Kind, Operation};
//!
//! a.keyspace("stats").update("visits", Kind::Counter, Operation::Add(3)).await?;
//! b.keyspace("stats").update("visits", Kind::Counter, Operation::Add(4)).await?;
//! b.agreement().await?;
//!
//! let visits = a.keyspace("stats").merged("visits").await?;
//! assert_eq!(visits.and_then(|counter| counter.number()), Some(7));
//! # Ok(()) }
//! ```
//!
//! # Your own merge function
//!
//! With [`Builder::merge`](crate::Builder::merge), the cluster keeps concurrent writes side by side,
//! as siblings. Your function merges them when a node reads or writes the key. It runs on the task
//! of the caller, and it has to obey each [`Law`].
//!
//! No node stores a merged value by itself. So it does not matter which nodes have the function or
//! read first: equal siblings give equal values. A write merges the new value with the known
//! siblings and replaces only those; later siblings remain.

mod laws;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

pub use tidings_proto::base::context::Context;
pub use tidings_proto::base::operation::{Kind, Operation, OperationError};
use tidings_proto::io::{Alarm, Command};
use tidings_proto::limits::VALUE_BYTES_MAX;
pub use tidings_proto::state::crdt::Merged;

use crate::driver::DriverRequest;
use crate::errors::Error;
use crate::kv::{Keyspace, Token};
pub use laws::{Broken, Law, check};

/// A program's merge function for two values.
pub(crate) type Hook = Arc<dyn Fn(&[u8], &[u8]) -> Vec<u8> + Send + Sync>;

/// The merge functions of a node, by keyspace, and the number of failures.
#[derive(Default)]
pub(crate) struct Hooks {
    by_keyspace: BTreeMap<String, Hook>,
    failed: AtomicU64,
}

impl Hooks {
    pub(crate) fn new(by_keyspace: BTreeMap<String, Hook>) -> Hooks {
        Hooks { by_keyspace, failed: AtomicU64::new(0) }
    }

    pub(crate) fn of(&self, keyspace: &str) -> Option<&Hook> {
        self.by_keyspace.get(keyspace)
    }

    pub(crate) fn failed(&self) -> u64 {
        self.failed.load(Ordering::Relaxed)
    }
}

impl Keyspace {
    pub(crate) fn hook(&self) -> Option<&Hook> {
        self.node.hooks().of(&self.name)
    }

    /// Merges all siblings into one value. Without a merge function, returns the value as it is.
    pub(crate) async fn resolved(
        &self,
        hook: &Hook,
        key: &[u8],
        merged: Option<&Merged>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let Some(merged) = merged else { return Ok(None) };
        let mut siblings = merged.siblings();
        let Some(first) = siblings.next() else { return Ok(None) };
        let mut value = first.to_vec();
        for sibling in siblings {
            value = self.merge(hook, key, &value, sibling).await?;
        }
        Ok(Some(value))
    }

    /// Merges a value with the known siblings, and replaces exactly those.
    pub(crate) async fn set_merged(
        &self,
        hook: &Hook,
        key: &[u8],
        value: Vec<u8>,
    ) -> Result<Token, Error> {
        let name = (self.name.clone(), key.to_vec());
        let here = self.node.query(move |view, _| view.entry(&name.0, &name.1)).await?;
        let merged = here.and_then(|entry| entry.merged);
        let value = match self.resolved(hook, key, merged.as_deref()).await? {
            Some(here) => self.merge(hook, key, &here, &value).await?,
            None => value,
        };
        let read = Some(merged.map(|merged| merged.context().clone()).unwrap_or_default());
        self.written(Command::Update {
            keyspace: self.name.clone(),
            key: key.to_vec(),
            kind: Kind::Register,
            operation: Operation::Assign { value, read },
        })
        .await
    }

    /// Calls the merge function. Reports and counts its failures.
    async fn merge(&self, hook: &Hook, key: &[u8], a: &[u8], b: &[u8]) -> Result<Vec<u8>, Error> {
        let reason = match catch_unwind(AssertUnwindSafe(|| hook(a, b))) {
            Ok(value) if value.len() <= VALUE_BYTES_MAX => return Ok(value),
            Ok(value) => {
                format!("the merge gave {} bytes: expected at most {VALUE_BYTES_MAX}", value.len())
            }
            Err(panic) => {
                let said = panic.downcast_ref::<&str>().map(|said| (*said).to_owned());
                let said = said.or_else(|| panic.downcast_ref::<String>().cloned());
                format!("the merge panicked: {}", said.as_deref().unwrap_or("it did not say why"))
            }
        };
        self.node.hooks().failed.fetch_add(1, Ordering::Relaxed);
        let alarm = Alarm::MergeHook {
            keyspace: self.name.as_str().into(),
            key: key.into(),
            reason: reason.as_str().into(),
        };
        self.node.send_request(DriverRequest::Report(alarm)).await?;
        Err(Error::Merge { keyspace: self.name.clone(), key: key.to_vec(), reason })
    }
}
