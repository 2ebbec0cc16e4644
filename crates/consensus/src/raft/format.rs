//! Our own encoding of Raft's values, so that neither files nor messages depend on openraft.
//!
//! In the terms of [`tidings_proto::wire::record`]:
//!
//! | value | encoding |
//! |---|---|
//! | log id | the term and the position |
//! | vote | a record of the term, the candidate's id, and whether a majority has granted it |
//! | membership | a record of the sets of voters (two in a joint change), and a map from id to name |
//! | entry | the log id, and a variant: 1 blank, 2 a command, 3 a membership |
//! | stored membership | a record of an optional log id and a membership |
//! | head of a snapshot | a record of an optional log id and a stored membership |

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};

use crate::model::{Command, Founding, Loss, VoterId};
use tidings_proto::wire::record::{
    self as wire, Bytes, DecodeError, Decoded, Reader, nested, put_nested, record, variants,
};

type Term = CommittedLeaderId<u64>;
/// Identifies an entry. It is openraft's `LogId`; ours identifies a whole log.
pub(crate) type EntryId = openraft::LogId<Term>;
pub(crate) type Vote = openraft::Vote<LeaderId<u64, VoterId>>;
pub(crate) type Entry = openraft::Entry<Term, Payload>;
pub(crate) type Payload = EntryPayload<Arc<Command>, Membership>;
pub(crate) type Membership = openraft::Membership<VoterId, String>;
pub(crate) type StoredMembership = openraft::StoredMembership<Term, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<Term, Membership>;
pub(crate) type Snapshot = openraft::Snapshot<Term, Membership, SnapshotData>;
/// BLAKE3.
pub(crate) type Checksum = [u8; 32];

/// The bytes of `State::encode`, with their checksum. Clones share the bytes.
#[derive(Clone)]
pub(crate) struct SnapshotData {
    bytes: Arc<Vec<u8>>,
    checksum: Checksum,
}

impl SnapshotData {
    /// Reads all the bytes, which is too slow for the async thread.
    pub(crate) fn new(bytes: Vec<u8>) -> SnapshotData {
        SnapshotData { checksum: blake3::hash(&bytes).into(), bytes: Arc::new(bytes) }
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub(crate) fn checksum(&self) -> Checksum {
        self.checksum
    }
}

/// Keys and values do not belong in logs.
impl fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a snapshot of {} bytes", self.bytes.len())
    }
}

/// A snapshot that arrives in parts. Each is hashed as it comes, so no step takes long.
#[derive(Default)]
pub(crate) struct SnapshotParts {
    bytes: Vec<u8>,
    hasher: blake3::Hasher,
}

impl SnapshotParts {
    /// The bytes so far.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(crate) fn push(&mut self, part: &[u8]) {
        self.hasher.update(part);
        self.bytes.extend_from_slice(part);
    }

    /// `None`: the parts do not have this checksum.
    pub(crate) fn finish(self, checksum: Checksum) -> Option<SnapshotData> {
        (self.hasher.finalize() == checksum)
            .then(|| SnapshotData { bytes: Arc::new(self.bytes), checksum })
    }
}

/// [`wire::Wire`] for what contains openraft's types, for which only a trait of this crate can be
/// implemented.
pub(crate) trait Format: Sized {
    fn put(&self, out: &mut Vec<u8>);
    fn read(from: &mut Reader<'_>) -> Decoded<Self>;

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    fn decode(bytes: &[u8]) -> Decoded<Self> {
        let mut from = Reader::new(bytes);
        let value = Self::read(&mut from)?;
        if from.is_empty() { Ok(value) } else { Err(DecodeError::TooLong("a message")) }
    }
}

macro_rules! as_on_the_wire {
    ($($name:ty),*) => {$(
        impl Format for $name {
            fn put(&self, out: &mut Vec<u8>) {
                wire::Wire::put(self, out);
            }

            fn read(from: &mut Reader<'_>) -> Decoded<Self> {
                wire::Wire::read(from)
            }
        }
    )*};
}

as_on_the_wire!(bool, u64, Bytes, Checksum, VoterId, Founding, Loss);
as_on_the_wire!(Arc<Command>, BTreeMap<VoterId, String>, Duration, wire::Appended<bool>);

impl<T: Format> Format for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Option<T>> {
        bool::read(from)?.then(|| T::read(from)).transpose()
    }
}

impl<T: Format> Format for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u64).put(out);
        self.iter().for_each(|item| item.put(out));
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Vec<T>> {
        (0..from.count(usize::MAX, 1, "a list")?).map(|_| T::read(from)).collect()
    }
}

impl Format for EntryId {
    fn put(&self, out: &mut Vec<u8>) {
        self.leader_id.term.put(out);
        self.index.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<EntryId> {
        Ok(EntryId::new_term_index(counter(from, "a term")?, counter(from, "a position")?))
    }
}

impl Format for Vote {
    fn put(&self, out: &mut Vec<u8>) {
        put_nested(out, |out| {
            self.leader_id.term.put(out);
            self.leader_id.voted_for.put(out);
            self.committed.put(out);
        });
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Vote> {
        let from = &mut nested(from, "a vote")?;
        let vote = Vote::new(counter(from, "a term")?, VoterId::read(from)?);
        Ok(Vote { committed: bool::read(from)?, ..vote })
    }
}

impl Format for Membership {
    fn put(&self, out: &mut Vec<u8>) {
        let sets = self.get_joint_config().iter().map(|set| set.iter().copied().collect());
        let names = self.nodes().map(|(id, name)| (*id, name.clone()));
        put_nested(out, |out| {
            sets.collect::<Vec<Vec<VoterId>>>().put(out);
            names.collect::<BTreeMap<_, _>>().put(out);
        });
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Membership> {
        let from = &mut nested(from, "a membership")?;
        let sets = Vec::<Vec<VoterId>>::read(from)?;
        // No majority of an empty set exists, so nobody could ever lead again.
        if sets.iter().any(Vec::is_empty) {
            return Err(DecodeError::Invalid("a membership"));
        }

        let sets = sets.into_iter().map(BTreeSet::from_iter).collect();
        Membership::new(sets, BTreeMap::<VoterId, String>::read(from)?)
            .map_err(|_| DecodeError::Invalid("a membership"))
    }
}

impl Format for Entry {
    fn put(&self, out: &mut Vec<u8>) {
        self.log_id.put(out);
        self.payload.put(out);
    }

    fn read(from: &mut Reader<'_>) -> Decoded<Entry> {
        let entry = Entry { log_id: Format::read(from)?, payload: Format::read(from)? };
        match &entry.payload {
            // Without any set of voters, every node would be a majority.
            EntryPayload::Membership(voters) if voters.get_joint_config().is_empty() => {
                Err(DecodeError::Invalid("a membership"))
            }
            _ => Ok(entry),
        }
    }
}

impl Format for StoredMembership {
    fn put(&self, out: &mut Vec<u8>) {
        put_nested(out, |out| {
            self.log_id().put(out);
            self.membership().put(out);
        });
    }

    fn read(from: &mut Reader<'_>) -> Decoded<StoredMembership> {
        let from = &mut nested(from, "a stored membership")?;
        Ok(StoredMembership::new(Format::read(from)?, Format::read(from)?))
    }
}

variants!(Format for Payload { 1 Blank, 2 Normal(command), 3 Membership(membership) });
record!(Format for SnapshotMeta { last_log_id, last_membership });

/// Raft adds to terms and positions, which must not overflow.
fn counter(from: &mut Reader<'_>, what: &'static str) -> Decoded<u64> {
    Some(from.varint(what)?).filter(|&number| number < 1 << 62).ok_or(DecodeError::Invalid(what))
}
