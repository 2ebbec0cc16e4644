//! A batch without the values that only get a new deadline. Each owner adds them from its records.
//!
//! This form only travels. Labels such as D1 name the rules of the model, in `models/README.md`.

use std::io;
use std::sync::Arc;

use tidings_proto::wire::record::{Bytes, Wire, record};

use crate::ballot::{Batch, Pending, Rank};
use crate::limits::BATCH_BYTES_MAX;
use crate::record::Encoded;
use crate::slot::hash;

#[derive(Clone, Debug)]
pub(crate) struct Abridged {
    pub(crate) rank: Rank,
    pub(crate) batch: Bytes,
    /// The places of the changes that lack their values.
    gaps: Vec<usize>,
    /// That of the whole batch.
    digest: u128,
}

/// A shorter record costs less to send than to restore.
const RECORD_BYTES_MIN: usize = 256;

impl Abridged {
    /// `pending` is the encoded batch, and `shared` gives the record that a quorum has for a key.
    /// Returns `None` if nothing can be left out.
    pub(crate) fn of<'a>(
        pending: &Pending,
        batch: &Batch,
        shared: impl Fn(&Bytes) -> Option<&'a Encoded>,
    ) -> Option<Abridged> {
        let renewals = batch.changes.iter().enumerate().filter(|(_, change)| {
            change.record.bytes().len() >= RECORD_BYTES_MIN
                && shared(&change.key).is_some_and(|old| change.record.only_renews(old))
        });
        let gaps = Vec::from_iter(renewals.map(|(place, _)| place));
        if gaps.is_empty() {
            return None;
        }

        let mut short = batch.clone();
        let changes = Arc::make_mut(&mut short.changes);
        for &place in &gaps {
            changes[place].record = Encoded::new(changes[place].record.deadline_alone());
        }

        let digest = hash(&[&pending.batch]);
        Some(Abridged { rank: pending.rank, batch: short.encode().into(), gaps, digest })
    }

    /// The leader's batch, byte for byte. Returns `None` if this owner has other values.
    pub(crate) fn restore(
        &self,
        mut own: impl FnMut(&[u8]) -> io::Result<Option<Encoded>>,
    ) -> io::Result<Option<Pending>> {
        let Ok(mut batch) = Batch::decode(&self.batch) else { return Ok(None) };
        let changes = Arc::make_mut(&mut batch.changes);
        let mut bytes = 0;

        for &place in &self.gaps {
            let Some(change) = changes.get_mut(place) else { return Ok(None) };
            let Some(record) = own(&change.key)? else { return Ok(None) };

            // A short message could otherwise name the same large value a million times.
            bytes += record.bytes().len() + change.record.bytes().len();
            if bytes > BATCH_BYTES_MAX {
                return Ok(None);
            }
            change.record = record.joined(&change.record);
        }

        // D1: otherwise a rank could name two batches, and a later leader could inherit either.
        let whole = batch.encode();
        let is_same = hash(&[&whole]) == self.digest;
        Ok(is_same.then(|| Pending { rank: self.rank, batch: whole.into() }))
    }
}

record!(Abridged { rank, batch, gaps, digest });

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;
    use crate::ballot::Change;
    use crate::record::{Record, Stamp, Value};

    fn session(time: u64) -> Encoded {
        let value = Value::Bytes(vec![7; 1000].into());
        Encoded::new(Record::holding(Stamp { time, tie: 1 }, &value, Some(100)))
    }

    fn renewal_of(old: &Encoded) -> (Pending, Abridged) {
        let mut renewed = Record::clone(old);
        renewed.set_deadline(Stamp { time: 9, tie: 1 }, Some(200));
        let record = Encoded::new(renewed);
        let change = Change {
            key: b"key"[..].into(),
            record,
            intent: None,
            is_fresh: true,
            follows_shadows: Default::default(),
        };
        let batch = Batch { changes: Arc::new(vec![change]), ..Batch::default() };

        let pending = Pending { rank: Rank::default(), batch: batch.encode().into() };
        let abridged = Abridged::of(&pending, &batch, |_| Some(old)).unwrap();
        (pending, abridged)
    }

    #[test]
    fn only_the_same_record_restores_a_batch() {
        let (pending, abridged) = renewal_of(&session(2));
        let restored = |own: Option<Encoded>| {
            abridged.restore(|_| Ok(own.clone())).unwrap().map(|whole| whole.batch)
        };

        assert_eq!(restored(Some(session(2))), Some(pending.batch));
        for other in [None, Some(session(1)), Some(session(3))] {
            assert_eq!(restored(other), None);
        }
    }

    #[test]
    fn both_forms_name_their_keys() {
        let (pending, abridged) = renewal_of(&session(2));
        for batch in [pending.batch, abridged.batch] {
            assert_eq!(Batch::decode_keys(&batch).unwrap(), [Bytes::from(&b"key"[..])]);
        }
    }

    #[test]
    fn a_damaged_message_restores_the_same_batch_or_none() {
        let (pending, abridged) = renewal_of(&session(2));
        let mut rng = Rng::from_u64(1);

        for _ in 0..2000 {
            let mut bytes = abridged.encode();
            let place = rng.index(bytes.len());
            bytes[place] = rng.u64() as u8;

            let Ok(damaged) = Abridged::decode(&bytes) else { continue };
            let restored = damaged.restore(|_| Ok(Some(session(2)))).unwrap();
            assert!(restored.is_none_or(|whole| whole.batch == pending.batch));
        }
    }
}
