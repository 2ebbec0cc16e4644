//! Writes the files that `setup` derives, and remembers them to recognise the edits of an operator.

use std::path::{Path, PathBuf};

use tidings::signatures::{Authority, Terms};
use tidings_server::failure::Failure;

use super::folder::{Folder, SECRET, create_folder, quoted, refused, set_mode};
use super::merging;

/// The folder with what was derived last. A `*` in a shell leaves it out.
const WRITTEN: &str = ".written";

pub(super) struct Files<'a> {
    folder: &'a Folder,
    root: PathBuf,
    /// The names of those with a new content.
    pub(super) changed: Vec<&'static str>,
}

impl<'a> Files<'a> {
    pub(super) fn open(folder: &'a Folder, root: &Path) -> Files<'a> {
        Files { folder, root: root.to_owned(), changed: Vec::new() }
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    pub(super) fn present(&self, name: &str) -> Result<Option<String>, Failure> {
        self.folder.load(&self.path(name))
    }

    /// `None` in a folder of release 0.4.
    pub(super) fn written(&self, name: &str) -> Result<Option<String>, Failure> {
        self.folder.load(&self.path(WRITTEN).join(name))
    }

    pub(super) fn forget(&self, name: &str) -> Result<(), Failure> {
        self.folder.delete(&self.path(WRITTEN).join(name))
    }

    pub(super) fn remember(&self, name: &str, derived: &str) -> Result<(), Failure> {
        self.folder.store(&self.path(WRITTEN).join(name), derived, SECRET)
    }

    /// Deletes a derived file that is no longer needed, because no rotation would reach its secrets.
    pub(super) fn discard(&mut self, name: &'static str) -> Result<(), Failure> {
        if self.written(name)?.is_none() {
            return Ok(());
        }
        if self.is_edited(name)? {
            self.set_aside(name, "is no longer needed")?;
        }

        self.folder.delete(&self.path(name))?;
        self.changed.push(name);
        self.forget(name)
    }

    /// Writes a certificate for signatures with a new key. A rehearsal needs no authority.
    pub(super) fn certify(
        &mut self,
        name: &'static str,
        by: Option<&Authority>,
        terms: &Terms,
    ) -> Result<(), Failure> {
        self.changed.push(name);
        self.folder.note_change();
        if self.folder.is_rehearsal() {
            return Ok(());
        }

        create_folder(&self.root)?;
        let authority = by.expect("the authority is opened when a certificate is due");
        authority.issue(terms, &self.path(name)).map_err(refused)?;
        set_mode(&self.path(name), SECRET)
    }

    pub(super) fn is_edited(&self, name: &str) -> Result<bool, Failure> {
        let both = self.present(name)?.zip(self.written(name)?);
        Ok(both.is_some_and(|(present, written)| {
            !present.split_whitespace().eq(written.split_whitespace())
        }))
    }

    /// `text` is `derived` together with the operator's edits.
    pub(super) fn put(
        &mut self,
        name: &'static str,
        text: &str,
        derived: &str,
        mode: u32,
    ) -> Result<(), Failure> {
        if self.present(name)?.as_deref() != Some(text) {
            self.folder.store(&self.path(name), text, mode)?;
            self.changed.push(name);
        }
        self.remember(name, derived)
    }

    /// For a file that has to be the same on all hosts.
    pub(super) fn copy(
        &mut self,
        name: &'static str,
        text: &str,
        mode: u32,
    ) -> Result<(), Failure> {
        if self.is_edited(name)? && self.present(name)?.as_deref() != Some(text) {
            self.set_aside(name, "has to be the same on all hosts, so your edit is undone")?;
        }
        self.put(name, text, text, mode)
    }

    /// `kinds` has the beginnings of the lines that release 0.4 has written, which kept no copy.
    pub(super) fn merge_lines(
        &self,
        name: &str,
        wanted: &str,
        kinds: &[&str],
    ) -> Result<Vec<String>, Failure> {
        let present = self.present(name)?.unwrap_or_else(|| wanted.to_owned());
        let present = Vec::from_iter(present.lines());
        let mut wanted = Vec::from_iter(wanted.lines());

        let written = self.written(name)?;
        let first_of = |kind: &&str| present.iter().copied().find(|line| line.starts_with(kind));
        let own = match &written {
            Some(written) => Vec::from_iter(written.lines()),
            None => Vec::from_iter(kinds.iter().filter_map(first_of)),
        };
        if written.is_none() && own.iter().any(|line| !wanted.contains(line)) {
            self.set_aside(
                name,
                "had lines that differ from the rest of the folder, and are replaced",
            )?;
        }

        // A deleted line must not return with the next secret.
        for kind in kinds {
            let has = |lines: &[&str]| {
                lines.iter().any(|line| {
                    line.split_whitespace().collect::<String>().starts_with(&kind.replace(' ', ""))
                })
            };
            if has(&own) && !has(&present) {
                wanted.retain(|line| !line.starts_with(kind));
            }
        }

        let merged = merging::items(&own, &present, &wanted);
        let is_same =
            merged.len() == present.len() && merged.iter().all(|line| present.contains(line));
        Ok(if is_same { present } else { merged }
            .into_iter()
            .map(|line| format!("{line}\n"))
            .collect())
    }

    /// Keeps a copy of a file that is about to lose an edit, and says so.
    pub(super) fn set_aside(&self, name: &str, why: &str) -> Result<(), Failure> {
        let copy = self.path(WRITTEN).join(format!("{name}.edited"));
        self.folder.store(&copy, &self.present(name)?.unwrap_or_default(), SECRET)?;
        self.warn(name, &format!("{why}; the earlier file is {}", quoted(&copy)));
        Ok(())
    }

    pub(super) fn warn(&self, name: &str, what: &str) {
        self.folder.warn(&format!("{} {what}", quoted(&self.path(name))));
    }
}
