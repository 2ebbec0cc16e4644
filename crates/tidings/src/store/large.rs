//! Writes a whole set or hash that is too large for one request.

use tidings_store::io::{Command, Error, Level, Lifetime, Operation, Reply};
use tidings_store::key::Key;
use tidings_store::limits::{COLLECTION_BYTES_MAX, VALUE_BYTES_MAX};
use tidings_store::record::{Edit, EditError, Value, piece_of};
use tidings_store::transaction::{Action, Transacted, Transaction, Verdict};

use super::{Attached, Store};

pub(super) const CHUNK_BYTES: usize = 128 << 10;

/// These exist for the agent, so any release may change them.
#[doc(hidden)]
impl Store {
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
        self.run_steps(key, [Action::Tidy { recounts: false }]).await?;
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
