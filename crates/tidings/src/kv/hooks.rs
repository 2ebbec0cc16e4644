//! Calls the program's own merge functions when a key is read or written.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tidings_proto::io::{Alarm, Command};
use tidings_proto::limits::VALUE_BYTES_MAX;

use super::{Keyspace, Token};
use crate::driver::DriverRequest;
use crate::errors::Error;
use crate::merge::{Kind, Merged, Operation};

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
        self.node.shared().state::<Hooks>().of(&self.name)
    }

    /// Merges all siblings into one value. Without a merge function, returns the value as it is.
    pub(crate) fn resolved(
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
            // Concurrent writes have no common limit, and all of them must be readable.
            value = self.merge(hook, key, &value, sibling, usize::MAX)?;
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
        let value = match self.resolved(hook, key, merged.as_deref())? {
            Some(here) => self.merge(hook, key, &here, &value, VALUE_BYTES_MAX)?,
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
    fn merge(
        &self,
        hook: &Hook,
        key: &[u8],
        a: &[u8],
        b: &[u8],
        bytes_max: usize,
    ) -> Result<Vec<u8>, Error> {
        let reason = match catch_unwind(AssertUnwindSafe(|| hook(a, b))) {
            Ok(value) if value.len() <= bytes_max => return Ok(value),
            Ok(value) => {
                format!("the merge gave {} bytes: expected at most {bytes_max}", value.len())
            }
            Err(panic) => {
                let said = panic.downcast_ref::<&str>().map(|said| (*said).to_owned());
                let said = said.or_else(|| panic.downcast_ref::<String>().cloned());
                format!("the merge panicked: {}", said.as_deref().unwrap_or("it did not say why"))
            }
        };
        self.node.shared().state::<Hooks>().failed.fetch_add(1, Ordering::Relaxed);
        let alarm = Alarm::MergeHook {
            keyspace: self.name.as_str().into(),
            key: key.into(),
            reason: reason.as_str().into(),
        };
        // A view cannot wait for a full queue. The error and the count still report the failure.
        let _ = self.node.shared().driver_requests.try_send(DriverRequest::Report(alarm));
        Err(Error::Merge { keyspace: self.name.clone(), key: key.to_vec(), reason })
    }
}
