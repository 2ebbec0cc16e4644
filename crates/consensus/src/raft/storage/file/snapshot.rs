//! The file `consensus.snapshot`. It is apart from the log, so that writing it holds no lock there.
//!
//! ```text
//! 16 bytes  "tidings snapshot"
//!  4 bytes  the format, little-endian
//!  4 bytes  the length of the head, little-endian
//!           the head: a record of the voter's id, Raft's head of the snapshot, and the
//!           checksum of the state
//! 32 bytes  the checksum of the head
//!           the state, to the end of the file
//! ```

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;

use super::database::FORMAT;
use super::directory::{self, SNAPSHOT};
use crate::model::VoterId;
use crate::raft::format::{Checksum, Format, Snapshot, SnapshotData, SnapshotMeta};
use crate::raft::storage::disk::{DiskError, damaged, failed};
use tidings_proto::wire::record::record;

struct Head {
    voter: VoterId,
    meta: SnapshotMeta,
    checksum: Checksum,
}

record!(Format for Head { voter, meta, checksum });

pub(super) fn save(directory: &Path, voter: VoterId, snapshot: &Snapshot) -> io::Result<()> {
    let data = &snapshot.snapshot;
    let draft = directory::replacement(directory, SNAPSHOT)?;
    let mut file = draft.file();
    file.write_all(&front(voter, snapshot))?;
    for (number, part) in data.bytes().chunks(FLUSH_BYTES).enumerate() {
        if number > 0 {
            file.sync_data()?;
        }
        file.write_all(part)?;
    }
    draft.finish()
}

pub(super) fn load(directory: &Path, voter: VoterId) -> Result<Option<Snapshot>, DiskError> {
    match File::open(directory.join(SNAPSHOT)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        file => read(file.map_err(failed)?, voter).map(Some),
    }
}

/// All of the file before the state.
pub(super) fn front(voter: VoterId, snapshot: &Snapshot) -> Vec<u8> {
    let checksum = snapshot.snapshot.checksum();
    sealed(&Head { voter, meta: snapshot.meta.clone(), checksum }.encode())
}

pub(super) fn sealed(head: &[u8]) -> Vec<u8> {
    let (format, length) = (FORMAT.to_le_bytes(), (head.len() as u32).to_le_bytes());
    [&MAGIC[..], &format, &length, head, blake3::hash(head).as_bytes()].concat()
}

pub(super) fn read(mut file: impl Read, voter: VoterId) -> Result<Snapshot, DiskError> {
    if take(&mut file)? != *MAGIC {
        return Err(damaged("it is no snapshot"));
    }
    // The database has been opened, and it has the same format.
    let format = u32::from_le_bytes(take(&mut file)?);
    if format != FORMAT {
        return Err(damaged(format_args!("it has format {format}, expected {FORMAT}")));
    }
    let (length, mut head) = (u32::from_le_bytes(take(&mut file)?), Vec::new());
    file.by_ref().take(length.into()).read_to_end(&mut head).map_err(failed)?;
    if blake3::hash(&head) != take::<32>(&mut file)? {
        return Err(damaged("its head has the wrong checksum"));
    }
    let head = Head::decode(&head).map_err(damaged)?;
    if head.voter != voter {
        return Err(damaged(format_args!("it is of the voter {}, expected {voter}", head.voter)));
    }
    let mut state = Vec::new();
    file.read_to_end(&mut state).map_err(failed)?;
    let data = SnapshotData::new(state);
    if data.checksum() != head.checksum {
        return Err(damaged("its state has the wrong checksum"));
    }
    Ok(Snapshot { meta: head.meta, snapshot: data })
}

fn take<const N: usize>(file: &mut impl Read) -> Result<[u8; N], DiskError> {
    let mut bytes = [0; N];
    match file.read_exact(&mut bytes) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Err(damaged("it ends early")),
        read => read.map(|()| bytes).map_err(failed),
    }
}

const MAGIC: &[u8; 16] = b"tidings snapshot";
/// A flush of the log can have to wait for one of this file, so none may be large.
const FLUSH_BYTES: usize = 4 * 1024 * 1024;
