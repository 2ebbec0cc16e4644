//! Two small files beside fjall's folder, which say what that folder has to contain.
//!
//! Each is four bytes that name its kind, a version, a record, and a checksum of all that.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::path::PathBuf;

use tidings_files::{Place, if_present, private};
use tidings_proto::wire::record::{Appended, Bytes, Reader, Wire, record};
use xxhash_rust::xxh3::xxh3_64;

use super::directory::{self, Directory};

/// Who the store is. It is written when the store is new, and after its files were copied.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Papers {
    /// A random number that is also in each commit, and tells these files from another store's.
    pub(super) mark: u64,
    /// Those of `notes::IDENTITY`, or none.
    pub(super) values: Vec<Bytes>,
    /// The file of the [`Head`]. Each commit changes it, so no program that restores files skips it.
    pub(super) head: Appended<Place>,
}

/// A commit that is durable. It is written after each one but not flushed, so it may be behind.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Head {
    pub(super) mark: u64,
    /// 0 before the first commit.
    pub(super) seqno: u64,
    /// The number of the journal that took the commit.
    pub(super) journal: u64,
}

/// The file of the [`Head`], which is overwritten in place. Its content fits in one sector.
pub(super) struct HeadFile(File);

pub(super) trait Sidecar: Wire {
    const NAME: &str;
    const KIND: [u8; 4];

    fn path(directory: &Directory) -> PathBuf {
        directory.path().join(Self::NAME)
    }

    /// `None` if it is missing or damaged. A later version is an error of the kind `Unsupported`.
    fn load(directory: &Directory) -> io::Result<Option<Self>> {
        directory::read(&Self::path(directory))?.map_or(Ok(None), |bytes| Self::parse(&bytes))
    }

    fn save(&self, directory: &Directory) -> io::Result<()> {
        directory::replace(&Self::path(directory), &self.to_bytes())
    }

    fn parse(bytes: &[u8]) -> io::Result<Option<Self>> {
        let checked =
            bytes.split_last_chunk().filter(|(body, sum)| xxh3_64(body).to_le_bytes() == **sum);
        match checked.and_then(|(body, _)| body.strip_prefix(&Self::KIND)?.split_first()) {
            Some((&VERSION, padded)) => Ok(Self::read(&mut Reader::new(padded)).ok()),
            Some((version, _)) => {
                let name = Self::NAME;
                let text =
                    format!("{name} has version {version}: expected {VERSION}, or a later release");
                Err(io::Error::new(io::ErrorKind::Unsupported, text))
            }
            None => Ok(None),
        }
    }

    fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = [&Self::KIND[..], &[VERSION], &self.encode()].concat();
        bytes.resize(bytes.len().max(PADDED_BYTES), 0);
        bytes.extend(xxh3_64(&bytes).to_le_bytes());
        bytes
    }
}

impl Sidecar for Papers {
    const NAME: &str = "identity";
    const KIND: [u8; 4] = *b"TSID";
}

impl Sidecar for Head {
    const NAME: &str = "head";
    const KIND: [u8; 4] = *b"TSHD";
}

impl Papers {
    /// Whether they were written beside another file of the [`Head`] than the present one.
    pub(super) fn are_copied(&self, directory: &Directory) -> io::Result<bool> {
        let present = if_present(Place::of(&Head::path(directory)))?;
        Ok(self.head.0.is_some_and(|noted| !present.is_some_and(|it| it.is(noted))))
    }
}

impl HeadFile {
    /// Creates the file if this store has none yet.
    pub(super) fn open(directory: &Directory, mark: u64) -> io::Result<HeadFile> {
        if Head::load(directory)?.is_none() {
            Head { mark, seqno: 0, journal: 0 }.save(directory)?;
        }
        private::options().open(Head::path(directory)).map(HeadFile)
    }

    pub(super) fn write(&mut self, head: Head) -> io::Result<()> {
        self.0.rewind()?;
        self.0.write_all(&head.to_bytes())
    }
}

record!(Papers { mark, values, head });
record!(Head { mark, seqno, journal });

const VERSION: u8 = 1;
/// Every head has this length, so that overwriting it never changes the size of its file.
const PADDED_BYTES: usize = 56;
