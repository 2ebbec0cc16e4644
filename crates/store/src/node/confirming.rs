//! The records that an owner can confirm at once, for the bundles of `request/bundles.rs`.

use super::{Needs, Node};
use crate::io::{Cold, Refusal};
use crate::limits::{BUNDLE_KEYS_MAX, BUNDLED_RECORD_BYTES_MAX};
use crate::message::{Answer, Claim, Outcome, Trust};
use crate::shelf::Note;
use crate::slot::{Partition, hash};

impl Node {
    /// Whether an ordinary read would get a durable record of this key at once, with full trust.
    pub(crate) fn is_sure_of(&mut self, partition: Partition, key: &[u8]) -> bool {
        let notes = [Note::Ring, Note::Standing(partition)];
        self.standing(partition).is_owned
            && self.trust(partition) == Trust::Whole
            && self.admit(self.scope(partition)).is_ok()
            && !self.has_disk_failed()
            && notes.into_iter().all(|note| self.shelf.commit_of_note(note) == 0)
            && self.commit_of_shadow(partition, key) == 0
            && !(self.unfinished.is_on_disk(partition)
                && self.shelf.journal.cold() == Cold::PagesAndKeys)
            && self.may_miss_write(partition, |name| name == key) == Ok(false)
    }

    /// Visits the keys that are durably absent or small, by their places, with the bytes and the
    /// digest of each record. It leaves out cold keys, which would hold up the others.
    pub(crate) fn visit_small(
        &mut self,
        keys: &[&[u8]],
        mut visit: impl FnMut(usize, Option<&[u8]>, Option<u128>),
    ) -> Result<(), Refusal> {
        self.with_shelf(|shelf| {
            shelf.visit_durable(keys, |place, record| {
                if record.is_none_or(|it| it.len() <= BUNDLED_RECORD_BYTES_MAX) {
                    visit(place, record, record.map(|it| hash(&[keys[place], it])));
                }
            })
        })
    }

    /// Another fence is left to the ordinary read, from which both nodes learn.
    pub(super) fn confirm(&mut self, claims: &[Claim]) -> Outcome {
        if claims.len() > BUNDLE_KEYS_MAX {
            return Err(Refusal::Invalid);
        }
        let keys = Vec::from_iter(claims.iter().map(|claim| &*claim.key));
        let mut agreed = vec![false; claims.len()];
        self.visit_small(&keys, |place, _, digest| agreed[place] = digest == claims[place].digest)?;
        for (agrees, Claim { key, fence, rank, .. }) in agreed.iter_mut().zip(claims) {
            if !*agrees {
                // The ordinary read may ask another owner, and the key would stay cold here.
                let cold = Needs::of(self, |needs| needs.record(key));
                cold.into_iter().for_each(|fetch| self.fetching.suggest(fetch));
                continue;
            }

            let partition = Partition::of(key);
            *agrees &= *fence == self.fence(partition) && self.is_sure_of(partition, key);

            // B14: the caller has read first, perhaps before a batch that was dropped here.
            if let Some((rank, progress)) = rank.0.zip(self.progress(partition).0) {
                *agrees &= rank >= progress.gap;
            }
        }
        Ok(Answer::Confirmed { agreed, wall_ms: self.now.wall_ms })
    }
}
