//! Reads the small JSON files of the data directory, each of which has a field `version`.

use std::io::{self, ErrorKind};
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;

/// `None` if there is no such file. A start reports a directory that it cannot use.
pub(crate) fn read<T: DeserializeOwned>(path: &Path, known: u32) -> io::Result<Option<T>> {
    #[derive(Deserialize)]
    struct Versioned {
        version: u32,
    }

    let bytes = match std::fs::read(path) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(None);
        }
        other => other?,
    };
    match serde_json::from_slice(&bytes)? {
        Versioned { version } if version == known => Ok(Some(serde_json::from_slice(&bytes)?)),
        Versioned { version } => {
            Err(io::Error::other(format!("version {version} is of a later release")))
        }
    }
}
