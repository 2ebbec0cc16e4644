//! Expiry of entries with a lifetime. An expired entry becomes a delete.

use std::time::Duration;

use super::entry::Advert;
use super::lifetime::{Lifetime, millis_until};
use super::store::{EntrySlot, Store};
use crate::base::clocks::Dot;
use crate::base::time::{Now, Time};
use crate::limits::LIFETIME_MS_MAX;
use crate::wire::codec::{DecodeError, Decoded, Reader, put_varint};

/// What a node knows about the TTL of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TtlAnswer {
    /// It lacks the write, has another one, or has only an estimate itself.
    Unknown,
    /// It has applied the write, and no longer has the key at this time of its wall clock.
    Collected { wall_ms: u64 },
    /// So many milliseconds are left by monotonic clocks, and 0 after the expiry.
    Left(u64),
}

/// What readers notice of a change of a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Visibility {
    Unchanged,
    Changed,
}

impl TtlAnswer {
    pub fn put(self, out: &mut Vec<u8>) {
        match self {
            TtlAnswer::Unknown => put_varint(out, 0),
            TtlAnswer::Collected { wall_ms } => {
                put_varint(out, 1);
                put_varint(out, wall_ms);
            }
            TtlAnswer::Left(left_ms) => put_varint(out, 2 + left_ms),
        }
    }

    pub fn decode(body: &[u8]) -> Decoded<TtlAnswer> {
        let mut reader = Reader::new(body);
        match reader.varint("TTL")? {
            0 => Ok(TtlAnswer::Unknown),
            1 => Ok(TtlAnswer::Collected { wall_ms: reader.varint("wall time")? }),
            number if number - 2 <= LIFETIME_MS_MAX => Ok(TtlAnswer::Left(number - 2)),
            _ => Err(DecodeError::Invalid("TTL")),
        }
    }
}

impl Store {
    /// When the next entry expires.
    pub fn next_expiry(&self) -> Time {
        self.expirations.first().map_or(Time::NEVER, |&(expires_at, _)| expires_at)
    }

    /// Expires or hides the next entry if its time has come.
    pub fn expire_next(&mut self, now: Time) -> Option<(EntrySlot, Visibility)> {
        let &(_, slot) = self.expirations.first().filter(|&&(expires_at, _)| expires_at <= now)?;
        let lifetime = self.kept(slot).entry.fields.lifetime().expect("it is in the index");
        Some((slot, self.set_lifetime(slot, lifetime.hidden_from(now))))
    }

    pub fn ttl_of(&self, write: &Advert<'_>, now: Now) -> TtlAnswer {
        let Some(kept) = self.find(write.keyspace, write.key) else {
            let is_pruned = self.pruned(write.dot.origin).is_some_and(|last| last >= write.dot.seq);
            let is_applied = is_pruned || self.vector.covers(write.dot);
            let collected = TtlAnswer::Collected { wall_ms: now.wall_ms };
            return if is_applied { collected } else { TtlAnswer::Unknown };
        };

        match kept.entry.expires_at() {
            _ if kept.entry.dot != write.dot || kept.entry.has_estimated_ttl() => {
                TtlAnswer::Unknown
            }
            Some(expires_at) => TtlAnswer::Left(millis_until(expires_at, now.mono)),
            None if kept.entry.is_tombstone() => TtlAnswer::Left(0),
            None => TtlAnswer::Unknown,
        }
    }

    /// Replaces an estimate by what a peer knows of the same write.
    pub fn correct_ttl(&mut self, slot: EntrySlot, answer: TtlAnswer, now: Time) -> Visibility {
        let lifetime = self.kept(slot).entry.fields.lifetime();
        let Some(estimated) = lifetime.filter(Lifetime::is_estimated) else {
            return Visibility::Unchanged;
        };

        let written_ms = self.kept(slot).entry.timestamp.wall_ms();
        let expiry_ms = written_ms.saturating_add(estimated.whole.as_millis() as u64);

        let corrected = match answer {
            TtlAnswer::Unknown => return Visibility::Unchanged,
            // The key cannot have expired there, so that peer has lost it or has never had it.
            TtlAnswer::Collected { wall_ms } if wall_ms < expiry_ms => {
                return Visibility::Unchanged;
            }
            // That clock may be wrong too, and this may be the last copy.
            TtlAnswer::Collected { .. } => estimated.hidden_from(now),
            TtlAnswer::Left(0) => None,
            TtlAnswer::Left(left_ms) => {
                Some(estimated.confirmed(now + Duration::from_millis(left_ms)))
            }
        };
        self.set_lifetime(slot, corrected)
    }

    /// The writes with an estimated TTL whose key has changed its kind.
    pub fn estimates_with_generation(&self) -> impl Iterator<Item = Dot> + '_ {
        let census = self.census();
        let slots = census.estimated.iter().take_while(move |_| census.with_generation > 0);
        let entries = slots.map(|&slot| &self.kept(slot).entry);
        entries.filter(|entry| entry.fields.generation() > 0).map(|entry| entry.dot)
    }

    /// Has the entry written again, with what is left of its TTL now.
    pub fn save_ttl(&mut self, slot: EntrySlot) {
        self.touch(slot);
    }

    /// `None` turns the entry into a delete. Otherwise the remainder on the disk stays valid.
    fn set_lifetime(&mut self, slot: EntrySlot, lifetime: Option<Lifetime>) -> Visibility {
        let mut kept = self.entries[slot as usize].take().expect("an expiring entry exists");
        let was_live = kept.entry.is_live();

        self.count_out(slot, &kept);
        if lifetime.is_some() {
            kept.entry.fields.set_lifetime(lifetime);
        } else {
            kept.entry.expire();
            self.touch(slot);
        }
        kept.fingerprint = self.count_in(slot, &kept.entry);

        let has_changed = kept.entry.is_live() != was_live;
        if has_changed || lifetime.is_none() {
            self.by_order.remove(&kept.applied);
            kept.applied = self.append(slot);
        }

        self.entries[slot as usize] = Some(kept);
        if has_changed { Visibility::Changed } else { Visibility::Unchanged }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_answer_is_read_as_it_was_written(bytes: Vec<u8>) {
            if let Ok(answer) = TtlAnswer::decode(&bytes) {
                let mut again = Vec::new();
                answer.put(&mut again);
                prop_assert_eq!(TtlAnswer::decode(&again), Ok(answer));
            }
        }
    }
}
