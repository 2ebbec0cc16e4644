//! The file that describes a folder of `tidings backup`. It is written last, so a folder without it
//! is unfinished. Its first line is JSON, and its second the BLAKE3 hash of the first.

use std::io::{self, Read};

use serde::{Deserialize, Serialize};

use crate::text;

pub const FILE: &str = "manifest";
pub const CONSENSUS_FILE: &str = "consensus.backup";
pub const STORE_FILE: &str = "store.backup";
pub const SNAPSHOT_FILE: &str = "keys.snapshot";
pub const ACL_FILE: &str = "acl.snapshot";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    pub cluster: String,
    /// When the backup began, in milliseconds since 1970.
    pub taken_ms: u64,
    pub consensus: Option<Log>,
    pub store: Option<Store>,
    pub snapshot: Checksum,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub acl: Option<Checksum>,
    /// The names of the live members, if they require signatures. Any of them may survive the others
    /// with later signed state, which a restore would overwrite.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub members: Vec<String>,
    /// The agent was isolated, so the backup lacks what the other members had.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incomplete: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    pub file: Checksum,
    pub voters: Vec<String>,
    pub prefixes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Store {
    pub file: Checksum,
    pub copies: usize,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub databases: bool,
}

/// Unlike the checksums within a file, this also shows that a file is from another backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    pub bytes: u64,
    pub blake3: String,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: String,
    version: u32,
    #[serde(flatten)]
    content: T,
}

impl Manifest {
    pub fn encode(&self) -> String {
        let whole = Versioned { format: FORMAT.to_owned(), version: VERSION, content: self };
        let line = serde_json::to_string(&whole).expect("texts and numbers have a form in JSON");
        format!("{line}\n{}\n", blake3::hash(line.as_bytes()))
    }

    pub fn read(source: impl Read) -> Result<Manifest, String> {
        let text = text::read_from(source, BYTES_MAX).map_err(|error| error.to_string())?;
        let (line, hash) = text.trim().split_once('\n').unwrap_or((&text, ""));
        let damaged = |error: serde_json::Error| format!("it is corrupt: {error}");
        let Versioned { format, version, content } = serde_json::from_str(line).map_err(damaged)?;
        if format != FORMAT {
            return Err("expected a manifest of `tidings backup`".to_owned());
        }
        if version != VERSION {
            return Err(format!("it has version {version}: this release reads version {VERSION}"));
        }
        if hash.trim() != blake3::hash(line.trim().as_bytes()).to_string() {
            return Err("it is corrupt: its checksum does not match".to_owned());
        }
        serde_json::from_value(content).map_err(damaged)
    }

    /// The other files of the folder, by name.
    pub fn files(&self) -> impl Iterator<Item = (&'static str, &Checksum)> {
        let log = self.consensus.iter().map(|log| (CONSENSUS_FILE, &log.file));
        let store = self.store.iter().map(|store| (STORE_FILE, &store.file));
        let acl = self.acl.iter().map(|file| (ACL_FILE, file));
        log.chain(store).chain([(SNAPSHOT_FILE, &self.snapshot)]).chain(acl)
    }
}

impl Checksum {
    /// `progress` gets the number of bytes that have been read.
    pub fn of(mut source: impl Read, mut progress: impl FnMut(u64)) -> io::Result<Checksum> {
        let mut hasher = blake3::Hasher::new();
        loop {
            let bytes = hasher.count();
            let mut part = Vec::with_capacity(PART_BYTES);
            if source.by_ref().take(PART_BYTES as u64).read_to_end(&mut part)? == 0 {
                return Ok(Checksum { bytes, blake3: hasher.finalize().to_string() });
            }
            progress(hasher.update(&part).count());
        }
    }
}

const FORMAT: &str = "tidings-backup";
/// Raise it with the format of any file, so that an older release refuses the folder as a whole.
const VERSION: u32 = 1;
/// A longer manifest is refused.
const BYTES_MAX: u64 = 4 << 20;
const PART_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use tidings_proto::base::rng::Rng;

    use super::*;

    const VERSION_1: &str = include_str!("../../../../fuzz/corpus/backup_manifest/version-1");

    #[test]
    fn version_1_opens_also_after_an_editor_has_saved_it() {
        let manifest = Manifest::read(VERSION_1.as_bytes()).unwrap();
        assert_eq!((manifest.files().count(), manifest.encode()), (3, VERSION_1.to_owned()));
        let saved = format!("\u{feff}{}\r\n", VERSION_1.replace('\n', "\r\n"));
        assert_eq!(Manifest::read(saved.as_bytes()), Ok(manifest));
        let later = Manifest::read(&br#"{"format":"tidings-backup","version":2}"#[..]);
        assert!(later.unwrap_err().contains("version 2"));
    }

    #[test]
    fn any_names_survive_and_no_damage_changes_the_content() {
        let (mut rng, sample) =
            (Rng::from_seed([1; 32]), Manifest::read(VERSION_1.as_bytes()).unwrap());
        for _ in 0..2000 {
            let cluster = (0..8).map(|_| char::from(rng.below(256) as u8)).collect();
            let manifest = Manifest { cluster, ..sample.clone() };
            let mut file = manifest.encode().into_bytes();
            assert_eq!(Manifest::read(&file[..]).as_ref(), Ok(&manifest));
            let at = rng.below(file.len() as u64 - 1) as usize;
            assert!(Manifest::read(&file[..at]).is_err(), "cut at {at}");
            file[at] ^= 1 << rng.below(8);
            assert!(Manifest::read(&file[..]).is_err(), "changed at {at}");
        }
    }
}
