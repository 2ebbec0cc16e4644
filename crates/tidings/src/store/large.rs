//! Reads and writes a whole set or hash that is too large for one request.

use std::collections::{BTreeMap, BTreeSet};

use tidings_store::io::{Command, Done, Entry, Error, Level, Lifetime, Operation, Overload, Reply};
use tidings_store::key::Key;
use tidings_store::limits::{COLLECTION_BYTES_MAX, VALUE_BYTES_MAX};
use tidings_store::record::{Edit, EditError, PIECES, Selection, Value, piece_of};
use tidings_store::transaction::{Action, Transacted, Transaction, Verdict};

use super::{Attached, Pending, Store};

/// Further reads of large values wait for these, which limits their memory.
pub(super) const READS_MAX: usize = 2;
/// A read gives up if its value is replaced so often meanwhile.
const RESTARTS_MAX: usize = 3;
pub(super) const CHUNK_BYTES: usize = 128 << 10;

/// These exist for the agent, so any release may change them.
#[doc(hidden)]
impl Store {
    /// Reads the rest of an entry that a scan, [`Operation::Get`] or [`Selection::Whole`] has
    /// yielded. An element that stays the same meanwhile is in the result.
    pub async fn whole(
        &self,
        key: &Key,
        entry: Option<Entry>,
        level: Level,
    ) -> Result<Option<Entry>, Error> {
        self.whole_by(|command| self.send(command), key, entry, level).await
    }

    pub async fn whole_by(
        &self,
        send: impl Fn(Command) -> Pending,
        key: &Key,
        mut entry: Option<Entry>,
        level: Level,
    ) -> Result<Option<Entry>, Error> {
        let select =
            |it| send(Command::Key { key: key.clone(), operation: Operation::Select(it), level });
        let (mut pages, mut id, mut restarts, mut turn) = (Vec::new(), None, 0, None);
        loop {
            let Some(Entry { value, excerpt: Some(excerpt), deadline_ms, left_ms }) = entry else {
                return Ok(entry);
            };
            if excerpt.next == 0 || id.replace(excerpt.id).is_some_and(|id| id != excerpt.id) {
                if restarts > RESTARTS_MAX {
                    return Err(Error::Busy(Overload::Replacements));
                }
                (pages, id, restarts) = (Vec::new(), None, restarts + 1);
                entry = entry_in(select(Selection::Whole).await?);
                continue;
            }
            pages.push(value);
            if excerpt.next >= PIECES {
                // The caller may be on the thread of the store, and sorting can take a second.
                let value = self.node.hosted(crate::threads::run(move || joined(pages))).await;
                return Ok((value.parts() > 0).then_some(Entry {
                    value,
                    deadline_ms,
                    left_ms,
                    excerpt: None,
                }));
            }
            if turn.is_none() {
                turn = Some(Attached::of(self.node.shared()).large_reads.acquire().await);
            }
            // An owner can answer itself at once, and the sockets need their turn too.
            tokio::task::yield_now().await;
            entry =
                entry_in(select(Selection::Page { from: excerpt.next, count: usize::MAX }).await?);
        }
    }

    /// Replaces the value of a key. A small one is submitted before this returns. Readers can see
    /// a large one grow, and a failure can leave a part of it.
    pub fn put(
        &self,
        key: Key,
        value: Value,
        lifetime: Lifetime,
    ) -> impl Future<Output = Result<(), Error>> {
        let sent = match needs_chunks(&value) {
            true => Err((key, value)),
            false => {
                let operation = Operation::Set { value, lifetime };
                Ok(self.send(Command::Key { key, operation, level: Level::default() }))
            }
        };
        async move {
            match sent {
                Ok(reply) => reply.await.map(drop),
                Err((key, value)) => Box::pin(self.put_in_chunks(&key, value, lifetime)).await,
            }
        }
    }

    async fn put_in_chunks(
        &self,
        key: &Key,
        mut value: Value,
        lifetime: Lifetime,
    ) -> Result<(), Error> {
        self.prepare_chunks(key, &mut value).await?;
        for (place, chunk) in value.chunks(CHUNK_BYTES).enumerate() {
            let write = match chunk {
                Value::Set(all) if place > 0 => Operation::Edit(Edit::Insert(all)),
                Value::Hash(all) if place > 0 => Operation::Edit(Edit::SetFields(all)),
                value => Operation::Set { value, lifetime },
            };
            // The key may have expired since the last chunk.
            self.run_steps(key, [write.into(), Operation::Expire(lifetime).into()]).await?;
        }
        Ok(())
    }

    pub(super) async fn prepare_chunks(&self, key: &Key, value: &mut Value) -> Result<(), Error> {
        // What would fail halfway has to fail before the old value is gone.
        if value.bytes() > COLLECTION_BYTES_MAX {
            return Err(EditError::TooLarge.into());
        } else if value.chunks(CHUNK_BYTES).any(|it| it.bytes() > VALUE_BYTES_MAX) {
            return Err(Error::Invalid(format!(
                "an element or field has more than {VALUE_BYTES_MAX} bytes"
            )));
        }
        match self.run_steps(key, [Action::Tidy { recounts: false }]).await {
            Err(Error::OrderingOff) => return Err(EditError::TooLarge.into()),
            other => other?,
        }
        // In this order, each piece is written once.
        let ring_id = Attached::of(self.node.shared()).ring().ok_or(Error::NoRing)?.id;
        match value {
            Value::Set(all) => all.sort_by_cached_key(|name| piece_of(name, ring_id)),
            Value::Hash(all) => all.sort_by_cached_key(|(name, _)| piece_of(name, ring_id)),
            Value::Bytes(_) | Value::Sorted(_) => {}
        }
        Ok(())
    }

    async fn run_steps<const N: usize>(
        &self,
        key: &Key,
        actions: [Action; N],
    ) -> Result<(), Error> {
        let steps = actions.map(|action| (key.clone(), action)).into();
        match self
            .send(Command::Transact(Transaction { steps, ..Transaction::default() }.into()))
            .await?
        {
            Reply::Transacted(Transacted { verdict: Verdict::Ran(results), .. }) => {
                Ok(results.into_iter().try_for_each(|result| result.map(drop))?)
            }
            other => unreachable!("steps without guards are not answered by {other:?}"),
        }
    }
}

pub(super) fn needs_chunks(value: &Value) -> bool {
    value.parts() > 1 && value.bytes() > VALUE_BYTES_MAX
}

/// The pages belong to one value, so they are all of a set or all of a hash.
fn joined(pages: Vec<Value>) -> Value {
    let mut elements = Vec::new();
    let mut fields = Vec::new();
    for page in pages {
        match page {
            Value::Set(some) => elements.extend(some),
            Value::Hash(some) => fields.extend(some),
            Value::Bytes(_) | Value::Sorted(_) => {}
        }
    }

    match fields.is_empty() {
        true => Value::Set(Vec::from_iter(BTreeSet::from_iter(elements))),
        false => Value::Hash(Vec::from_iter(BTreeMap::from_iter(fields))),
    }
}

fn entry_in(reply: Reply) -> Option<Entry> {
    let Reply::Done(Done { entry, .. }) = reply else {
        unreachable!("a selection gets `Reply::Done`")
    };
    entry
}
