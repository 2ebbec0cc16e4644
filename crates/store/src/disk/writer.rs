//! Commits changes, keeps the sidecars up to date, and waits while the worker is behind.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use fjall::AbstractTree;
use tidings_files::Place;

use super::engine::Engine;
use super::sidecars::{Head, HeadFile, Papers, Sidecar};
use super::space::is_full;
use super::tree::{self, MEMTABLE_BYTES};
use super::worker::Worker;
use super::{Shared, named};
use crate::Bytes;
use crate::io::Room;
use crate::io::notes::{DAMAGE_FOUND, DAMAGE_UNDER_REPAIR, IDENTITY};

pub struct Writer {
    worker: Worker,
    mark: u64,
    /// `None` until the disk has had room for it.
    head: Option<HeadFile>,
    /// What its file says.
    papers: Option<Papers>,
    /// The papers go on showing that until the store has noted it, which its first commit does.
    pub(super) is_copy: bool,
    engine: Arc<Engine>,
    shared: Arc<Shared>,
}

impl Writer {
    pub(super) fn start(engine: Arc<Engine>, shared: Arc<Shared>, mark: u64) -> io::Result<Writer> {
        let papers = Papers::load(&engine.directory)?.filter(|papers| papers.mark == mark);
        let is_copy = papers.as_ref().map_or(Ok(false), |it| it.are_copied(&engine.directory))?;
        let worker = Worker::start(engine.clone())?;
        let mut writer = Writer { worker, mark, head: None, papers, is_copy, engine, shared };
        // This seals what an earlier release has written. On a full disk, reads work without it.
        if let Err(error) = writer.commit(&[]) {
            tracing::warn!("the store cannot write yet: {error}");
        }
        // Unless this is noted, the next check would trust the stamp of a decayed table again.
        writer.forget_damage().inspect_err(|error| writer.engine.note(error))?;
        Ok(writer)
    }

    /// Writes all changes or none, with one fsync; `None` deletes. After an error, they may or may
    /// not be there. A later call succeeds once the disk works and has room, unless
    /// [`Writer::look`] fails.
    pub fn commit(&mut self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
        let mut result = tree::check(changes).and_then(|()| self.write(changes));
        if result.as_ref().is_err_and(is_full) {
            let released = self.engine.space().release(2 * tree::bytes_of(changes));
            result = released.and_then(|()| self.write(changes));
        }
        result.map_err(|error| {
            // A device that fails a write may well be readable, so only other errors count.
            if error.raw_os_error().is_none() {
                self.engine.note(&error);
            }
            let directory = &self.engine.directory;
            named(directory.path(), &directory.check_in_place().err().unwrap_or(error))
        })
    }

    /// Measures the room; call it about once a second. An error means that the files may be damaged
    /// or gone: call [`Writer::close`], and open them again.
    pub fn look(&mut self) -> io::Result<Room> {
        let engine = &self.engine;
        self.shared.look(&engine.tree);
        let room = engine.directory.check_in_place().and_then(|()| {
            engine.check_trusted()?;
            engine.tree.check_in_place()?;
            engine.space().measure(&engine.tree)
        });
        room.map_err(|error| named(engine.directory.path(), &error))
    }

    /// Closes the files now, although the reader still exists. Its reads fail from here on.
    pub fn close(self) {
        self.shared.close();
    }

    fn write(&mut self, changes: &[(Bytes, Option<Bytes>)]) -> io::Result<()> {
        self.engine.check_trusted()?;
        self.keep_pace()?;
        let head_file = match self.head.take() {
            Some(file) => file,
            None => HeadFile::open(&self.engine.directory, self.mark)?,
        };
        let head_file = self.head.insert(head_file);
        let head = self.engine.tree.commit(changes)?;
        self.shared.view().commit(changes);
        head_file.write(head)?;
        let notes = || changes.iter().filter(|(key, _)| key[0] == 0xFF);
        let lacks_values = self.papers.as_ref().is_none_or(|papers| papers.values.is_empty());
        let are_papers_due = match changes {
            [] => !self.is_copy,
            _ => self.is_copy || self.papers.is_none() || lacks_values && notes().next().is_some(),
        };
        if are_papers_due {
            self.copy_identity()?;
            self.is_copy = false;
        }
        if notes().any(|(key, value)| **key == DAMAGE_UNDER_REPAIR && value.is_none()) {
            self.forget_damage()?;
        }
        Ok(())
    }

    /// Seals a full memtable, and waits while the worker is behind.
    fn keep_pace(&self) -> io::Result<()> {
        let (engine, tree) = (&self.engine, &self.engine.tree);
        let is_full = tree.active_bytes() >= MEMTABLE_BYTES;
        while tree.inner().sealed_memtable_count() + usize::from(is_full) > SEALED_MAX
            || engine.has_many_runs()
        {
            self.worker.nudge();
            engine.check_trusted()?;
            if self.worker.has_ended() {
                return Err(io::Error::new(
                    io::ErrorKind::InvalidData,
                    "a compaction has panicked",
                ));
            }
            // Only deletes can end a lack of room, so the memtable grows for them.
            match engine.stall().clone() {
                Some(_) if tree.active_bytes() < OVERDRAFT_BYTES => return Ok(()),
                Some(reason) => return Err(io::Error::other(reason)),
                None => {}
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        if is_full {
            tree.seal()?;
            self.worker.nudge();
        }
        Ok(())
    }

    fn copy_identity(&mut self) -> io::Result<()> {
        let values = IDENTITY.iter().map(|key| self.engine.tree.get(key));
        let values = values.collect::<io::Result<Option<Vec<Bytes>>>>()?.unwrap_or_default();
        let head = Place::of(&Head::path(&self.engine.directory))?.into();
        let papers = Papers { mark: self.mark, values, head };
        if self.papers.as_ref() != Some(&papers) {
            papers.save(&self.engine.directory)?;
            self.papers = Some(papers);
        }
        Ok(())
    }

    /// Removes the files that were set aside, unless the store may still need them.
    fn forget_damage(&self) -> io::Result<()> {
        let Engine { tree, directory, .. } = &*self.engine;
        let is_repaired = tree.get(&DAMAGE_FOUND)?.or(tree.get(&DAMAGE_UNDER_REPAIR)?).is_none();
        if is_repaired && let Err(error) = directory.remove_damaged() {
            tracing::warn!("{}: cannot remove damaged/: {error}", directory.path().display());
        }
        Ok(())
    }
}

/// A commit waits rather than seal more memtables.
const SEALED_MAX: usize = 2;
/// While the worker cannot write tables, commits fail once the memtable has this size.
const OVERDRAFT_BYTES: u64 = 8 * MEMTABLE_BYTES;
