//! Remembers across restarts that a node has encrypted packets, and with which key.

use std::fs;
use std::io::{self, Write};
use std::path::Path;

use tidings_files::{if_present, private, sync_folder};

use super::{KeyId, LastKey};

pub(super) const FILE: &str = "encrypted";

/// `None`: the node has never encrypted a packet.
pub(super) fn read(dir: &Path) -> io::Result<Option<LastKey>> {
    let id = if_present(fs::read(dir.join(FILE)))?;
    Ok(id.map(|id| LastKey(str::from_utf8(&id).ok().and_then(KeyId::parse))))
}

/// Without a key, the node may send plaintext after a restart.
pub(super) fn write(dir: &Path, key: Option<LastKey>) -> io::Result<()> {
    let path = dir.join(FILE);
    let Some(LastKey(key)) = key else {
        return if_present(fs::remove_file(path)).map(drop);
    };
    // An empty file, as on a full disk, says that the node encrypts.
    let mut file = private::options().truncate(true).open(path)?;
    sync_folder(dir)?;
    file.write_all(key.map(|id| id.to_string()).unwrap_or_default().as_bytes())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_key_is_remembered_and_a_broken_file_still_counts() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(read(dir.path()).unwrap(), None);
        let key = Some(LastKey(KeyId::parse("5f0a1c")));
        write(dir.path(), key).unwrap();
        assert_eq!(read(dir.path()).unwrap(), key);
        fs::write(dir.path().join(FILE), "").unwrap();
        assert_eq!(read(dir.path()).unwrap(), Some(LastKey(None)));
        write(dir.path(), None).unwrap();
        write(dir.path(), None).unwrap();
        assert_eq!(read(dir.path()).unwrap(), None);
    }
}
