//! What must hold for any bytes that are read from the files of a voter. The fuzz target
//! `raft_file` and the tests call this. The state in a snapshot has a target of its own.

use std::fmt::Debug;

use super::snapshot;
use crate::model::{Founding, Loss, VoterId};
use crate::raft::format::{Entry, EntryId, Format, Snapshot, SnapshotData, SnapshotMeta, Vote};
use crate::raft::storage::disk::{Batch, decoded};
use tidings_files::Place;
use tidings_proto::wire::record::{Reader, Wire};

/// Reads the bytes as each stored value, as a list of entries, and as a snapshot. Returns whether
/// they are one of these, and panics on a fault.
pub fn run(data: &[u8]) -> bool {
    let readers = [
        value::<Entry>,
        value::<Vote>,
        value::<EntryId>,
        value::<Founding>,
        value::<Loss>,
        place,
        entries,
        snapshot_file,
    ];
    readers.map(|reader| reader(data)).contains(&true)
}

fn value<T: Format + PartialEq + Debug>(data: &[u8]) -> bool {
    match decoded::<T>(Some(data)) {
        Ok(value) => {
            let value = value.expect("there are bytes");
            assert_eq!(T::decode(&value.encode()), Ok(value));
            true
        }
        Err(error) => {
            assert!(!error.is_damage, "the files of a later release would be set aside");
            false
        }
    }
}

fn place(data: &[u8]) -> bool {
    let Ok(place) = Place::decode(data) else { return false };
    assert_eq!(Place::decode(&place.encode()), Ok(place));
    true
}

/// Each entry comes after a byte with its length.
fn entries(mut data: &[u8]) -> bool {
    let (mut batch, mut bytes) = (Batch::new(BATCH_BYTES), 0);
    while let Some((&length, rest)) = data.split_first()
        && let Some((entry, rest)) = rest.split_at_checked(length.into())
        && batch.decode(entry) == Ok(true)
    {
        (data, bytes) = (rest, bytes + entry.len());
    }
    let entries = batch.entries;
    assert!(entries.len() == 1 || bytes <= BATCH_BYTES, "{bytes} bytes");
    assert!(entries.windows(2).all(|pair| pair[0].log_id.index + 1 == pair[1].log_id.index));
    !entries.is_empty()
}

/// No fuzzer finds a checksum, so this also puts the bytes into files that have the right ones.
fn snapshot_file(data: &[u8]) -> bool {
    for file in [data, &snapshot::sealed(data)] {
        assert!(snapshot::read(file, VOTER).err().is_none_or(|error| error.is_damage));
    }
    let Ok(meta) = SnapshotMeta::read(&mut Reader::new(data)) else { return false };
    let saved = Snapshot { meta, snapshot: SnapshotData::new(data.to_vec()) };
    let mut file = [&snapshot::front(VOTER, &saved)[..], data].concat();
    let found = snapshot::read(&file[..], VOTER).expect("a voter reads what it has written");
    assert_eq!((&found.meta, found.snapshot.bytes()), (&saved.meta, data));

    let is_refused = |file: &[u8], voter| snapshot::read(file, voter).is_err_and(|e| e.is_damage);
    assert!(is_refused(&file, VoterId(VOTER.0 + 1)), "it is of another voter");
    let [low, high, bit, ..] = saved.snapshot.checksum();
    let at = usize::from(u16::from_le_bytes([low, high])) % file.len();
    assert!(is_refused(&file[..at], VOTER), "it ends at {at}");
    file[at] ^= 1 << (bit % 8);
    assert!(is_refused(&file, VOTER), "byte {at} has changed");
    true
}

const VOTER: VoterId = VoterId(1);
const BATCH_BYTES: usize = 64;
