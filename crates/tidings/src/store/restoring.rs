//! Brings back a saved value, unless its key has one.
//!
//! The owners check each condition in the order of all writes. A read from here would miss what a
//! client writes just after it.

use std::collections::BTreeSet;
use std::time::Duration;

use tidings_store::Bytes;
use tidings_store::io::{Command, Entry, Error, Lifetime, Reply};
use tidings_store::key::Key;
use tidings_store::record::{Edit, Selection, Value};
use tidings_store::transaction::{Action, If, Reservation, Revision, Transaction, Verdict, Yield};

use super::Store;
use super::large::{CHUNK_BYTES, needs_chunks};

/// What has become of a saved value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restored {
    /// The key had no value.
    Written,
    /// The key has this value already, and keeps its lifetime.
    Present,
    /// The key keeps another value.
    Superseded,
    /// The key has expired, or a client has taken it over, before the last chunk.
    Interrupted,
}

/// A large value whose first chunk is written.
struct Growing<'a> {
    store: &'a Store,
    key: &'a Key,
    reservation: u64,
    /// That of the key after the last chunk.
    revision: Option<Revision>,
    /// Edits keep this id, and whatever replaces the value has another.
    split: Option<u64>,
}

/// This exists for the agent, so any release may change it.
#[doc(hidden)]
impl Store {
    /// As [`Store::put`], but it replaces no value, and no field of a hash.
    pub fn put_if_absent(
        &self,
        key: Key,
        value: Value,
        lifetime: Lifetime,
    ) -> impl Future<Output = Result<Restored, Error>> {
        let create = || self.transact(steps(&key, creation(value.clone(), lifetime)));
        let sent = (!needs_chunks(&value)).then(create);
        async move {
            let Some(sent) = sent else { return Box::pin(self.grow(&key, &value, lifetime)).await };
            match sent.await?.expect(UNGUARDED).swap_remove(0).entry {
                Some(found) => self.compare(&key, found, &value).await,
                None => Ok(Restored::Written),
            }
        }
    }

    async fn grow(&self, key: &Key, value: &Value, lifetime: Lifetime) -> Result<Restored, Error> {
        let mut arranged = value.clone();
        self.prepare_chunks(key, &mut arranged).await?;
        let mut chunks = arranged.chunks(CHUNK_BYTES);
        let first = chunks.next().expect("a large value has elements");

        let random = self.node.shared().host.random();
        let random = random.map_err(|error| Error::Invalid(format!("no randomness: {error}")))?;
        let reservation = u64::from_le_bytes(random);
        let mut growing = Growing { store: self, key, reservation, revision: None, split: None };

        let mut created = growing.reserve(creation(first, lifetime)).await?;
        growing.revision = last_revision(&created);
        if let Some(found) = created.swap_remove(0).entry {
            growing.release().await?;
            return self.compare(key, found, value).await;
        }

        for chunk in chunks {
            if !growing.add(&chunk).await? {
                growing.release().await?;
                return Ok(Restored::Interrupted);
            }
        }
        Ok(Restored::Written)
    }

    async fn compare(&self, key: &Key, found: Entry, saved: &Value) -> Result<Restored, Error> {
        Ok(match self.pages(key, Some(found)).await? {
            Some(entry) if entry.value == *saved => Restored::Present,
            _ => Restored::Superseded,
        })
    }

    /// It is submitted before this returns. The result is `None` if a guard has failed.
    fn transact(
        &self,
        transaction: Transaction,
    ) -> impl Future<Output = Result<Option<Vec<Yield>>, Error>> + use<> {
        let reply = self.send(Command::Transact(transaction.into()));
        async move {
            let Reply::Transacted(done) = reply.await? else {
                unreachable!("a transaction has its own reply")
            };
            match done.verdict {
                Verdict::Ran(results) => Ok(Some(results.into_iter().collect::<Result<_, _>>()?)),
                Verdict::Changed(_) => Ok(None),
            }
        }
    }
}

impl Growing<'_> {
    /// Adds what the value lacks of a chunk. Returns false if the key may hold another value by now.
    async fn add(&mut self, chunk: &Value) -> Result<bool, Error> {
        for _ in 0..ATTEMPTS_MAX {
            let select = Action::Select(Selection::Names(fields_of(chunk)));
            let Yield { entry, revision, .. } = self.reserve([select]).await?.swap_remove(0);
            let Some((entry, revision)) = entry.zip(revision) else { return Ok(false) };

            let split = entry.excerpt.as_ref().map(|excerpt| excerpt.id);
            let is_only_edited = split.is_some() && split == self.split;
            if Some(revision) != self.revision && !is_only_edited {
                return Ok(false);
            }
            self.split = split;

            let guarded = Transaction {
                guards: vec![(self.key.clone(), revision)],
                reservation: Reservation::End { id: self.reservation }.into(),
                ..steps(self.key, [Action::Edit(addition(chunk, &entry.value)), Action::Watch])
            };
            if let Some(written) = self.store.transact(guarded).await? {
                self.revision = last_revision(&written);
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Other writers wait for the next chunk. Otherwise those of a busy key would break every guard.
    async fn reserve<const N: usize>(&self, actions: [Action; N]) -> Result<Vec<Yield>, Error> {
        let reservation = Reservation::Begin { id: self.reservation, time: RESERVATION }.into();
        let reserving = Transaction { reservation, ..steps(self.key, actions) };
        Ok(self.store.transact(reserving).await?.expect(UNGUARDED))
    }

    async fn release(&self) -> Result<(), Error> {
        let reservation = Reservation::End { id: self.reservation }.into();
        let releasing = Transaction { reservation, ..steps(self.key, [Action::Watch]) };
        self.store.transact(releasing).await.map(drop)
    }
}

fn steps<const N: usize>(key: &Key, actions: [Action; N]) -> Transaction {
    Transaction {
        steps: actions.map(|action| (key.clone(), action)).into(),
        ..Transaction::default()
    }
}

/// The first step yields the value that keeps the second from writing.
fn creation(value: Value, lifetime: Lifetime) -> [Action; 3] {
    [Action::Get, Action::Set { value, lifetime, only: If::Absent, gets: false }, Action::Watch]
}

fn last_revision(results: &[Yield]) -> Option<Revision> {
    results.last()?.revision
}

/// The names under which a client may have written something else. A set has none.
fn fields_of(value: &Value) -> Vec<Bytes> {
    let Value::Hash(fields) = value else { return Vec::new() };
    fields.iter().map(|(name, _)| name.clone()).collect()
}

fn addition(chunk: &Value, present: &Value) -> Edit {
    let taken = BTreeSet::from_iter(fields_of(present));
    match chunk {
        Value::Set(elements) => Edit::Insert(elements.clone()),
        Value::Hash(fields) => Edit::SetFields(
            fields.iter().filter(|(name, _)| !taken.contains(name)).cloned().collect(),
        ),
        Value::Bytes(_) | Value::Sorted(_) => unreachable!("only sets and hashes have chunks"),
    }
}

const UNGUARDED: &str = "a transaction without guards runs";
const RESERVATION: Duration = Duration::from_secs(1);
/// The restore of a value ends if writes that wait for no reservation break so many guards in a row.
const ATTEMPTS_MAX: usize = 16;
