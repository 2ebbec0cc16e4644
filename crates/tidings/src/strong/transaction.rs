//! Several reads and writes in one step, under conditions.

use tidings_consensus::model::{Failed, Operation, Transacted};

use super::error::text;
use super::{Entry, Error, Lock, Strong};

/// Reads and writes that happen in one step, or not at all. Conditions refer to the state before
/// the transaction; the other operations run in their order. There can be 128 of both together,
/// with 1 MiB of keys and values.
///
/// ```
/// # #[tokio::main(flavor = "current_thread", start_paused = true)]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let network = tidings::testing::Network::seeded(1);
/// # let node = network.node("a").voter().data_dir("data").strong("/").start().await?;
/// # node.joined().await?;
/// # node.strong().init(["a"]).await?;
/// use tidings::strong::Error;
///
/// let strong = node.strong();
/// let lock = strong.lock("report/lock").await?;
/// let write = strong.transaction().holding(&lock).set("report/text", "done").delete("report/draft");
/// write.clone().commit().await?;
///
/// lock.release().await?;
/// assert!(matches!(write.commit().await, Err(Error::LockLost { .. })));
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a transaction does nothing until it is committed"]
pub struct Transaction {
    strong: Strong,
    conditions: Vec<Operation>,
    steps: Vec<Operation>,
}

/// The result of a [`Transaction`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed {
    /// The index at which it took place. The keys that it has changed have this index now.
    pub index: u64,
    /// One answer for each [`Transaction::get`], in order.
    pub entries: Vec<Option<Entry>>,
}

impl Strong {
    /// Begins a transaction.
    pub fn transaction(&self) -> Transaction {
        Transaction { strong: self.clone(), conditions: Vec::new(), steps: Vec::new() }
    }
}

impl Transaction {
    /// Requires that this lock is still held; otherwise the commit fails with [`Error::LockLost`].
    /// The log checks that, so it is safe even if this process was paused. After [`Lock::lost`], a
    /// commit can still succeed for as long as nobody else can take the lock.
    pub fn holding(mut self, lock: &Lock) -> Transaction {
        let (key, session) = (lock.key.clone(), lock.holder.session);
        self.conditions.push(Operation::CheckSession { key, session });
        self
    }

    /// Requires that the key has this [index](Entry::index), or with `None` that it does not exist;
    /// otherwise the commit fails with [`Error::Unmet`].
    pub fn expect(mut self, key: impl AsRef<[u8]>, index: Option<u64>) -> Transaction {
        let key = key.as_ref().into();
        self.conditions.push(match index {
            Some(index) => Operation::CheckIndex { key, index },
            None => Operation::CheckNotExists { key },
        });
        self
    }

    /// Reads a key into [`Committed::entries`].
    pub fn get(self, key: impl AsRef<[u8]>) -> Transaction {
        self.step(Operation::GetOrEmpty { key: key.as_ref().into() })
    }

    /// Sets a key.
    pub fn set(self, key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Transaction {
        let (key, value) = (key.as_ref().into(), value.as_ref().into());
        self.step(Operation::Set { key, value, flags: 0 })
    }

    /// Deletes a key, if it exists.
    pub fn delete(self, key: impl AsRef<[u8]>) -> Transaction {
        self.step(Operation::Delete { key: key.as_ref().into() })
    }

    /// Deletes all strong keys that begin with these bytes.
    pub fn delete_prefix(self, prefix: impl AsRef<[u8]>) -> Transaction {
        self.step(Operation::DeleteTree { prefix: prefix.as_ref().into() })
    }

    /// Runs the transaction. One that only reads writes nothing to the log.
    ///
    /// # Errors
    ///
    /// Fails with [`Error::Unmet`] or [`Error::LockLost`] if a condition does not hold, with
    /// [`Error::NotStrong`] if a key is under no strong prefix, and with [`Error::NoQuorum`]
    /// without a majority of the voters. Nothing has happened then. After
    /// [`Error::OutcomeUnknown`], the writes may still take effect. [`Error`] has the rarer causes.
    pub async fn commit(self) -> Result<Committed, Error> {
        let operations = [self.conditions, self.steps].concat();
        let transacted =
            self.strong.hosted(self.strong.consensus().transact(operations.clone())).await;
        let (index, results) = match transacted? {
            Transacted::Done { index, results } => (index, results),
            Transacted::Failed(failed) => return Err(refusal(&operations, &failed)),
        };
        let has_result = |operation: &&Operation| {
            use Operation::{CheckNotExists, Delete, DeleteTree};
            !matches!(operation, CheckNotExists { .. } | Delete { .. } | DeleteTree { .. })
        };
        let entries = (operations.iter().filter(has_result).zip(results))
            .filter(|(operation, _)| matches!(operation, Operation::GetOrEmpty { .. }))
            .map(|(_, entry)| (entry.modify_index != 0).then(|| Entry::of(&entry)));
        Ok(Committed { index, entries: entries.collect() })
    }

    fn step(mut self, operation: Operation) -> Transaction {
        self.steps.push(operation);
        self
    }
}

/// A lost lock comes first, because reading again and repeating the transaction cannot help then.
fn refusal(operations: &[Operation], failed: &[Failed]) -> Error {
    let failed = failed.iter().filter_map(|failed| operations.get(failed.operation as usize));
    match failed.clone().find(|operation| matches!(operation, Operation::CheckSession { .. })) {
        Some(lock) => Error::LockLost { key: text(lock.key()) },
        None => Error::Unmet { keys: failed.map(|operation| text(operation.key())).collect() },
    }
}
