//! The handle for reads and writes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use tidings_store::Bytes;
use tidings_store::access::{Login, Resolvers};
use tidings_store::io::{self, Command, Done, Level, Lifetime, Operation, Reply};
use tidings_store::key::{Database, Key};
use tidings_store::record::{self, Edit, Selection};
use tidings_store::slot::Position;
use tidings_store::transaction::{Action, If, Transacted, Transaction, Verdict};

use super::Attached;
use super::{Entry, Error, Pending, Value, Written, start};
use crate::consensus;
use crate::driver::Handle;
use crate::mutex::locked;
use crate::signatures::Role;

/// The keys of the store: a handle that is cheap to clone, and keeps its node running.
///
/// A key has at most 4 KiB, and a value or a change at most 512 KiB. Plain bytes may have 1.5 MiB,
/// and a set or a hash can grow to 32 MiB. A request ends within 3 s, unless it needs much of such
/// a value.
#[derive(Clone)]
pub struct Store {
    pub(super) node: Handle,
    level: Level,
    sends_logins: bool,
}

/// All keys of the store, in no useful order; see [`Store::scan`].
#[derive(Debug)]
pub struct Scan {
    store: Store,
    page: std::vec::IntoIter<(Key, io::Entry)>,
    next: Position,
}

impl Store {
    pub(crate) fn new(node: Handle) -> Store {
        let sends_logins = consensus::of(&node).access().sends;
        Store { node, level: Level::default(), sends_logins }
    }

    /// A handle whose reads need so many owners: R, from 1 to the number of copies.
    #[must_use]
    pub fn read_quorum(&self, owners: usize) -> Store {
        Store { level: Level { read: Some(owners), ..self.level }, ..self.clone() }
    }

    /// A handle whose writes need so many owners: W, from 1 to the number of copies.
    #[must_use]
    pub fn write_quorum(&self, owners: usize) -> Store {
        Store { level: Level { write: Some(owners), ..self.level }, ..self.clone() }
    }

    /// A handle for which other members stand in for silent owners, and one answer is enough if
    /// there are no more. It works on both sides of a partition, and its reads may be stale.
    #[must_use]
    pub fn sloppy(&self) -> Store {
        Store { level: Level { is_sloppy: true, ..self.level }, ..self.clone() }
    }

    /// The value of a key, of any kind, with its lifetime.
    pub async fn entry(&self, key: impl AsRef<[u8]>) -> Result<Option<Entry>, Error> {
        let first = self.select(key.as_ref(), Selection::Whole).await?;
        let key = Bytes::from(key.as_ref()).into();
        Ok(self.whole(&key, first, self.level).await?.map(Entry::of))
    }

    /// The bytes of a key. A set or a hash gives [`Error::WrongKind`].
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        match self.run(key.as_ref(), Operation::Get).await?.entry.map(|entry| entry.value) {
            None => Ok(None),
            Some(record::Value::Bytes(bytes)) => Ok(Some(bytes.to_vec())),
            Some(_) => Err(Error::WrongKind),
        }
    }

    /// Replaces the value of a key, whatever its kind, and lets it stay.
    pub async fn set(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
    ) -> Result<Written<()>, Error> {
        self.replace(key.as_ref(), value.as_ref(), Lifetime::Unlimited).await
    }

    /// As [`Store::set`], but the key expires after this time, by the clocks of its owners.
    pub async fn set_for(
        &self,
        key: impl AsRef<[u8]>,
        value: impl AsRef<[u8]>,
        lifetime: Duration,
    ) -> Result<Written<()>, Error> {
        self.replace(key.as_ref(), value.as_ref(), lasting(lifetime)).await
    }

    /// Sets a key only if it has the `expected` bytes, or no value for `None`, and yields whether it
    /// did. The key then expires after `lifetime`, or stays for `None`.
    ///
    /// Of concurrent calls that change the same expected value, one succeeds. This needs
    /// a handle with strict majorities.
    ///
    /// ```
    /// # async fn report(store: tidings::store::Store) -> Result<(), tidings::store::Error> {
    /// let minute = Some(std::time::Duration::from_secs(60));
    /// if store.compare_and_set("lock/report", None, "worker-7", minute).await?.outcome {
    ///     store.compare_and_delete("lock/report", "worker-7").await?;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn compare_and_set(
        &self,
        key: impl AsRef<[u8]>,
        expected: Option<&[u8]>,
        value: impl AsRef<[u8]>,
        lifetime: Option<Duration>,
    ) -> Result<Written<bool>, Error> {
        let action = Action::Set {
            value: record::Value::Bytes(value.as_ref().into()),
            lifetime: lifetime.map_or(Lifetime::Unlimited, lasting),
            only: expected.map_or(If::Absent, |bytes| If::Equal(bytes.into())),
            gets: false,
        };
        self.attempt(key.as_ref(), action).await
    }

    /// Deletes a key only if it has the `expected` bytes, and yields whether it did. See
    /// [`Store::compare_and_set`].
    pub async fn compare_and_delete(
        &self,
        key: impl AsRef<[u8]>,
        expected: impl AsRef<[u8]>,
    ) -> Result<Written<bool>, Error> {
        let only = If::Equal(expected.as_ref().into());
        self.attempt(key.as_ref(), Action::Delete { only, gets: false }).await
    }

    /// Deletes a key of any kind. Yields whether it had a value.
    pub async fn delete(&self, key: impl AsRef<[u8]>) -> Result<Written<bool>, Error> {
        self.confirm(key.as_ref(), Operation::Delete).await
    }

    /// Lets a key of any kind expire after this time. Yields whether it has a value.
    pub async fn expire(
        &self,
        key: impl AsRef<[u8]>,
        lifetime: Duration,
    ) -> Result<Written<bool>, Error> {
        self.confirm(key.as_ref(), Operation::Expire(lasting(lifetime))).await
    }

    /// Lets a key stay. Yields whether it was to expire.
    pub async fn persist(&self, key: impl AsRef<[u8]>) -> Result<Written<bool>, Error> {
        self.confirm(key.as_ref(), Operation::Expire(Lifetime::Unlimited)).await
    }

    /// The count of a counter; 0 if the key has no value.
    pub async fn counter(&self, key: impl AsRef<[u8]>) -> Result<i64, Error> {
        self.get(key).await?.map_or(Ok(0), |bytes| record::integer(&bytes).ok_or(Error::NotInteger))
    }

    /// Adds to a counter, and yields the new count. Concurrent calls all count. Sloppy and weak ones
    /// may yield the same number.
    pub async fn add(&self, key: impl AsRef<[u8]>, step: i64) -> Result<Written<i64>, Error> {
        let done = self.run(key.as_ref(), Operation::Edit(Edit::Add(step))).await?;
        Ok(Written::of(&done, done.number))
    }

    /// The elements of a set; none if the key has no value.
    pub async fn elements(&self, key: impl AsRef<[u8]>) -> Result<BTreeSet<Vec<u8>>, Error> {
        match self.entry(key).await?.map(|entry| entry.value) {
            None => Ok(BTreeSet::new()),
            Some(Value::Set(elements)) => Ok(elements),
            Some(_) => Err(Error::WrongKind),
        }
    }

    /// Whether a set has this element. It reads only a small part of a large set.
    pub async fn contains(
        &self,
        key: impl AsRef<[u8]>,
        element: impl AsRef<[u8]>,
    ) -> Result<bool, Error> {
        let element = Bytes::from(element.as_ref());
        let found = self.select(key.as_ref(), Selection::Names(vec![element.clone()])).await?;
        match found.map(|entry| entry.value) {
            None => Ok(false),
            Some(record::Value::Set(some)) => Ok(some.contains(&element)),
            Some(_) => Err(Error::WrongKind),
        }
    }

    /// Adds elements to a set, and yields how many are new. This wins over a concurrent removal.
    pub async fn insert(
        &self,
        key: impl AsRef<[u8]>,
        elements: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Written<usize>, Error> {
        self.edit(key.as_ref(), Edit::Insert(copied(elements))).await
    }

    /// Removes elements from a set, and yields how many it had.
    pub async fn remove(
        &self,
        key: impl AsRef<[u8]>,
        elements: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Written<usize>, Error> {
        self.edit(key.as_ref(), Edit::Remove(copied(elements))).await
    }

    /// The fields of a hash with their values; none if the key has no value.
    pub async fn fields(&self, key: impl AsRef<[u8]>) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, Error> {
        match self.entry(key).await?.map(|entry| entry.value) {
            None => Ok(BTreeMap::new()),
            Some(Value::Hash(fields)) => Ok(fields),
            Some(_) => Err(Error::WrongKind),
        }
    }

    /// The value of one field. It reads only a small part of a large hash.
    pub async fn field(
        &self,
        key: impl AsRef<[u8]>,
        name: impl AsRef<[u8]>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let name = Bytes::from(name.as_ref());
        let found = self.select(key.as_ref(), Selection::Names(vec![name.clone()])).await?;
        match found.map(|entry| entry.value) {
            None => Ok(None),
            Some(record::Value::Hash(some)) => {
                Ok(some.iter().find(|it| it.0 == name).map(|it| it.1.to_vec()))
            }
            Some(_) => Err(Error::WrongKind),
        }
    }

    /// Sets fields of a hash, and yields how many are new. Of concurrent values of one field, one
    /// wins.
    pub async fn set_fields(
        &self,
        key: impl AsRef<[u8]>,
        fields: impl IntoIterator<Item = (impl AsRef<[u8]>, impl AsRef<[u8]>)>,
    ) -> Result<Written<usize>, Error> {
        let fields =
            fields.into_iter().map(|(name, it)| (name.as_ref().into(), it.as_ref().into()));
        self.edit(key.as_ref(), Edit::SetFields(fields.collect())).await
    }

    /// Removes fields from a hash, and yields how many it had.
    pub async fn remove_fields(
        &self,
        key: impl AsRef<[u8]>,
        names: impl IntoIterator<Item = impl AsRef<[u8]>>,
    ) -> Result<Written<usize>, Error> {
        self.edit(key.as_ref(), Edit::RemoveFields(copied(names))).await
    }

    /// Lists all keys. Each key that exists during the whole scan appears once.
    pub fn scan(&self) -> Scan {
        Scan { store: self.clone(), page: Vec::new().into_iter(), next: Position(0) }
    }

    async fn replace(
        &self,
        key: &[u8],
        value: &[u8],
        lifetime: Lifetime,
    ) -> Result<Written<()>, Error> {
        let value = record::Value::Bytes(value.into());
        Ok(Written::of(&self.run(key, Operation::Set { value, lifetime }).await?, ()))
    }

    async fn attempt(&self, key: &[u8], action: Action) -> Result<Written<bool>, Error> {
        let transaction = Transaction::of(Bytes::from(key).into(), action, self.level);
        match self.send(Command::Transact(transaction.into())).await? {
            Reply::Transacted(Transacted { verdict: Verdict::Ran(mut results), copies }) => {
                let number = results.remove(0).map_err(io::Error::Edit)?.number;
                Ok(Written::of(&Done { entry: None, number, copies }, number > 0))
            }
            other => unreachable!("a step without guards is not answered by {other:?}"),
        }
    }

    async fn select(&self, key: &[u8], selection: Selection) -> Result<Option<io::Entry>, Error> {
        Ok(self.run(key, Operation::Select(selection)).await?.entry)
    }

    async fn confirm(&self, key: &[u8], operation: Operation) -> Result<Written<bool>, Error> {
        let done = self.run(key, operation).await?;
        Ok(Written::of(&done, done.number > 0))
    }

    async fn edit(&self, key: &[u8], edit: Edit) -> Result<Written<usize>, Error> {
        let done = self.run(key, Operation::Edit(edit)).await?;
        Ok(Written::of(&done, usize::try_from(done.number).unwrap_or(0)))
    }

    async fn run(&self, key: &[u8], operation: Operation) -> Result<Done, Error> {
        let key = Bytes::from(key).into();
        match self.send(Command::Key { key, operation, level: self.level }).await? {
            Reply::Done(done) => Ok(done),
            other => unreachable!("an operation on a key is not answered by {other:?}"),
        }
    }
}

/// These exist for the agent, so any release may change them.
#[doc(hidden)]
impl Store {
    /// Submits the command before it returns, so calls keep their order.
    pub fn send(&self, command: Command) -> Pending {
        let secret = || consensus::of(&self.node).access().secret();
        self.send_as(|| Some(Login { user: None, secret: secret()?.text }), command)
    }

    /// The same with this login in place of the task's token, if the owners need one. Unless
    /// signatures are required, every node has the role, so only proven members get a secret.
    pub fn send_as(&self, login: impl FnOnce() -> Option<Login>, mut command: Command) -> Pending {
        if self.sends_logins
            && !self.node.shared().mirror.has_role(Role::Store)
            && let Some(login) = login()
        {
            command = command.with_login(login);
        }
        start::running(&self.node);
        Attached::of(self.node.shared()).inbox.submit(command)
    }

    /// Whether requests may need a login.
    pub fn sends_logins(&self) -> bool {
        self.sends_logins
    }

    /// `None` unless this node requires logins.
    pub fn resolvers(&self) -> Option<&Resolvers> {
        Attached::of(self.node.shared()).config.get()?.resolvers.as_deref()
    }

    /// The store's own thread. Its tasks are dropped when the node stops.
    pub fn runtime(&self) -> tokio::runtime::Handle {
        start::running(&self.node).clone()
    }

    /// `None` while the store does not run.
    pub fn stats(&self) -> Option<io::Stats> {
        locked(&Attached::of(self.node.shared()).shown).as_ref().map(|(stats, _)| *stats)
    }

    /// `None` while the store does not run. It may be 100 ms old.
    pub fn report(&self) -> Option<io::Report> {
        locked(&Attached::of(self.node.shared()).shown).as_ref().map(|(_, report)| report.clone())
    }
}

impl Scan {
    /// The next key with its entry; `None` at the end. After an error, and after its future was
    /// dropped, the next call goes on at the same place.
    pub async fn next(&mut self) -> Result<Option<(Vec<u8>, Entry)>, Error> {
        loop {
            self.fill().await?;
            let Some((key, entry)) = self.page.as_slice().first().cloned() else { return Ok(None) };
            let entry = self.store.whole(&key, Some(entry), self.store.level).await?;
            self.page.next();
            if let Some(entry) = entry {
                return Ok(Some((key.bytes.to_vec(), Entry::of(entry))));
            }
        }
    }

    async fn fill(&mut self) -> Result<(), Error> {
        while self.page.as_slice().is_empty() && self.next < Position::END {
            let scan = Command::Scan { from: self.next, limit: PAGE_KEYS, level: self.store.level };
            match self.store.send(scan).await? {
                Reply::Page(io::Page { mut entries, next, .. }) => {
                    entries.retain(|(key, _)| key.database == Database::ZERO);
                    (self.page, self.next) = (entries.into_iter(), next);
                }
                other => unreachable!("a scan is not answered by {other:?}"),
            }
        }
        Ok(())
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("node", &self.node.name())
            .field("level", &self.level)
            .finish()
    }
}

/// Rounds up, because a lifetime of 0 deletes the key.
fn lasting(lifetime: Duration) -> Lifetime {
    Lifetime::For { ms: lifetime.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX) }
}

fn copied(all: impl IntoIterator<Item = impl AsRef<[u8]>>) -> Vec<Bytes> {
    all.into_iter().map(|it| it.as_ref().into()).collect()
}

const PAGE_KEYS: usize = 256;
