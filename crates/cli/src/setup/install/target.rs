//! Changes several files of `/etc/tidings` in one step, so that an agent can start at any moment.
//!
//! The changes go into a copy of hard links beside it, and then the two folders are exchanged.

use std::collections::BTreeMap;
use std::fs::{self, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown, lchown, symlink};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, RenameFlags, renameat_with};
use tidings_files::{DirectoryLock, if_present, private, sync_folder, sync_name};
use tidings_server::failure::Failure;

use crate::setup::folder::{create_folder, failed, read_if_present};

/// By their paths below the target. `None` deletes.
pub(super) type Changes = BTreeMap<PathBuf, Option<Entry>>;

#[derive(Clone, PartialEq)]
pub(super) struct Entry {
    pub(super) content: Content,
    pub(super) mode: u32,
    pub(super) owner: Owner,
}

#[derive(Clone, PartialEq)]
pub(super) enum Content {
    File(Vec<u8>),
    Folder,
    Link(PathBuf),
}

#[derive(Clone, Copy, PartialEq)]
pub(super) struct Owner {
    pub(super) user: u32,
    pub(super) group: u32,
}

pub(super) struct Target {
    root: PathBuf,
    /// It is private and on the same file system, and exists only for moments.
    copy: PathBuf,
    _lock: DirectoryLock,
}

const WORK_FOLDER: &str = ".tidings-install";
const DRAFT: &str = ".installing";

impl Target {
    pub(super) fn lock(root: &Path) -> Result<Target, Failure> {
        let root = root.canonicalize();
        let root = root.map_err(|error| {
            Failure::Failed(format!("/etc/tidings: {error}: install the package"))
        })?;

        let work = root.with_file_name(WORK_FOLDER);
        create_folder(&work)?;
        let lock = DirectoryLock::take(&work.join("lock")).map_err(failed(&work))?;

        // A command that was killed may have left old secrets there.
        let target = Target { root, copy: work.join("copy"), _lock: lock };
        target.delete_copy()?;
        Ok(target)
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        path.canonicalize().is_ok_and(|path| path.starts_with(&self.root))
    }

    pub(super) fn text(&self, name: &str) -> Result<Option<String>, Failure> {
        read_if_present(&self.root.join(name))
    }

    pub(super) fn entry(&self, name: &Path) -> Result<Option<Entry>, Failure> {
        let path = self.root.join(name);
        if_present(Entry::read(&path)).map_err(failed(&path))
    }

    /// The changes that would take these back.
    pub(super) fn undoing(&self, changes: &Changes) -> Result<Changes, Failure> {
        changes.keys().map(|name| Ok((name.clone(), self.entry(name)?))).collect()
    }

    /// Shows `look` a folder that reads as the target would after the changes.
    pub(super) fn try_out<T>(
        &self,
        changes: &Changes,
        look: impl FnOnce(&Path) -> io::Result<T>,
    ) -> Result<T, Failure> {
        let found = mirror(&self.root, &self.copy, |from, to| symlink(from, to))
            .and_then(|()| write_changes(&self.copy, changes))
            .and_then(|()| look(&self.copy));

        self.delete_copy()?;
        found.map_err(failed(&self.copy))
    }

    pub(super) fn apply(&self, changes: &Changes) -> Result<(), Failure> {
        if changes.is_empty() {
            return Ok(());
        }

        // A mount cannot be exchanged, so such a target gets one file after the other.
        let is_mount = |error: &io::Error| {
            [ErrorKind::CrossesDevices, ErrorKind::ResourceBusy, ErrorKind::InvalidInput]
                .contains(&error.kind())
        };
        let applied = match self.exchange(changes) {
            Ok(()) => sync_name(&self.root).and_then(|()| self.keep_others(Path::new(""), changes)),
            Err(error) if is_mount(&error) => write_changes(&self.root, changes),
            Err(error) => Err(error),
        };

        applied.map_err(failed(&self.root))?;
        self.delete_copy()
    }

    fn exchange(&self, changes: &Changes) -> io::Result<()> {
        mirror(&self.root, &self.copy, |from, to| fs::hard_link(from, to))?;
        write_changes(&self.copy, changes)?;
        Ok(renameat_with(CWD, &self.copy, CWD, &self.root, RenameFlags::EXCHANGE)?)
    }

    /// Another program may have written a service file into the old folder just before the exchange.
    fn keep_others(&self, folder: &Path, changes: &Changes) -> io::Result<()> {
        for entry in fs::read_dir(self.copy.join(folder))? {
            let entry = entry?;
            let name = folder.join(entry.file_name());
            let is_folder = entry.file_type()?.is_dir();

            if is_folder && self.root.join(&name).is_dir() {
                self.keep_others(&name, changes)?;
            } else if !changes.contains_key(&name) {
                // This does nothing if both are still the same file.
                fs::rename(entry.path(), self.root.join(&name))?;
            }
        }
        Ok(())
    }

    fn delete_copy(&self) -> Result<(), Failure> {
        if_present(fs::remove_dir_all(&self.copy)).map(drop).map_err(failed(&self.copy))
    }
}

impl Entry {
    fn read(path: &Path) -> io::Result<Entry> {
        let found = fs::symlink_metadata(path)?;
        let content = if found.is_dir() {
            Content::Folder
        } else if found.is_symlink() {
            Content::Link(fs::read_link(path)?)
        } else if found.is_file() {
            Content::File(fs::read(path)?)
        } else {
            return Err(io::Error::other("expected a regular file or a folder"));
        };
        Ok(Entry::like(&found, content))
    }

    fn like(found: &Metadata, content: Content) -> Entry {
        let owner = Owner { user: found.uid(), group: found.gid() };
        Entry { content, mode: found.mode() & 0o7777, owner }
    }

    /// It never writes through a link, because the file behind it may be the one in use.
    fn write(&self, path: &Path) -> io::Result<()> {
        let (user, group) = (Some(self.owner.user), Some(self.owner.group));
        let draft = path.with_file_name(DRAFT);
        if_present(fs::remove_file(&draft))?;

        match &self.content {
            Content::Folder => {
                private::create_folder(path)?;
                chown(path, user, group)?;
                return fs::set_permissions(path, Permissions::from_mode(self.mode));
            }
            Content::Link(destination) => {
                symlink(destination, &draft)?;
                lchown(&draft, user, group)?;
            }
            Content::File(bytes) => {
                let mut file = private::options().open(&draft)?;
                file.write_all(bytes)?;
                fchown(&file, user, group)?;
                file.set_permissions(Permissions::from_mode(self.mode))?;
                file.sync_all()?;
            }
        }
        fs::rename(&draft, path)?;
        sync_name(path)
    }
}

/// Makes the same folders, and has `link` stand for each file.
fn mirror(from: &Path, to: &Path, link: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
    let found = fs::metadata(from)?;
    Entry::like(&found, Content::Folder).write(to)?;

    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            mirror(&entry.path(), &copy, link)?;
        } else {
            link(&entry.path(), &copy)?;
        }
    }
    sync_folder(to)
}

/// A folder comes before its files, and is deleted after them unless it holds those of others.
fn write_changes(root: &Path, changes: &Changes) -> io::Result<()> {
    for (name, entry) in changes {
        entry.iter().try_for_each(|entry| entry.write(&root.join(name)))?;
    }

    for (name, _) in changes.iter().rev().filter(|(_, entry)| entry.is_none()) {
        let path = root.join(name);
        let Some(found) = if_present(fs::symlink_metadata(&path))? else { continue };
        if !found.is_dir() {
            fs::remove_file(&path)?;
        } else if fs::read_dir(&path)?.next().is_none() {
            fs::remove_dir(&path)?;
        }
        sync_name(&path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target_with(files: &[&str]) -> (tempfile::TempDir, Target) {
        let etc = tempfile::tempdir().unwrap();
        let root = etc.path().join("tidings");
        fs::create_dir_all(root.join("services")).unwrap();
        files.iter().for_each(|name| fs::write(root.join(name), "old").unwrap());

        let target = Target::lock(&root).unwrap();
        (etc, target)
    }

    fn changes(target: &Target) -> Changes {
        let file = Entry::like(&target.root.metadata().unwrap(), Content::File(b"new".to_vec()));
        let written = ["tls.key", "tls.pem"].map(|name| (name.into(), Some(file.clone())));
        let deleted = ["services", "services/web.json"].map(|name| (name.into(), None));
        written.into_iter().chain(deleted).collect()
    }

    #[test]
    fn a_trial_changes_nothing_and_an_undoing_restores_links_too() {
        let (etc, target) = target_with(&["tls.key", "services/web.json", "services/other.json"]);
        fs::write(etc.path().join("own.pem"), "own").unwrap();
        symlink("../own.pem", target.root.join("tls.pem")).unwrap();
        let texts = || {
            let names = ["tls.key", "tls.pem", "services/web.json", "services/other.json"];
            names.map(|name| target.text(name).unwrap().unwrap_or_default())
        };
        let changes = changes(&target);

        let tried = target.try_out(&changes, |trial| fs::read_to_string(trial.join("tls.pem")));
        assert_eq!(tried.unwrap(), "new");
        assert_eq!(texts(), ["old", "own", "old", "old"]);

        let undoing = target.undoing(&changes).unwrap();
        target.apply(&changes).unwrap();
        assert_eq!(texts(), ["new", "new", "", "old"]);

        target.apply(&undoing).unwrap();
        assert_eq!(texts(), ["old", "own", "old", "old"]);
        assert!(target.root.join("tls.pem").is_symlink() && !target.copy.exists());
    }

    #[test]
    fn a_file_that_another_program_writes_just_before_the_exchange_stays() {
        let (_etc, target) = target_with(&["services/web.json", "services/other.json"]);
        let changes = changes(&target);

        target.exchange(&changes).unwrap();
        fs::write(target.copy.join("services/late.json"), "late").unwrap();
        target.keep_others(Path::new(""), &changes).unwrap();

        assert_eq!(target.text("services/late.json").unwrap().unwrap(), "late");
        assert_eq!(target.text("services/web.json").unwrap(), None);
    }
}
