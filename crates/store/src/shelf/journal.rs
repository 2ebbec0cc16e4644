//! The disk, as it will be when all writes that wait for it are done.
//!
//! One commit runs at a time, and the next one takes everything that was written meanwhile. Nothing
//! is forgotten when a commit fails: it is tried again.

use std::collections::BTreeMap;
use std::io;
use std::ops::Bound;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use crate::io::{Cold, Disk};

type Changes = BTreeMap<Bytes, Option<Bytes>>;

pub(crate) struct Journal {
    /// A node without one only coordinates requests.
    disk: Option<Box<dyn Disk>>,
    staged: Batch,
    committing: Batch,
    /// The number of the last commit that has succeeded.
    done: u64,
    /// When the next commit should begin. Each change asks for that at once.
    pub(crate) due: Time,
    written_bytes: u64,
    /// While it is set, reads show only what is on the disk.
    pub(super) hides_unwritten: bool,
}

#[derive(Default)]
struct Batch {
    changes: Changes,
    bytes: usize,
}

impl Journal {
    pub(crate) fn new(disk: Option<Box<dyn Disk>>) -> Journal {
        Journal {
            disk,
            staged: Batch::default(),
            committing: Batch::default(),
            done: 0,
            due: Time::NEVER,
            written_bytes: 0,
            hides_unwritten: false,
        }
    }

    pub(crate) fn has_disk(&self) -> bool {
        self.disk.is_some()
    }

    pub(crate) fn cold(&self) -> Cold {
        self.disk.as_ref().map_or(Cold::Nothing, |disk| disk.cold())
    }

    pub(crate) fn is_in_memory(&mut self, key: &[u8]) -> bool {
        self.disk.as_mut().is_none_or(|disk| disk.is_in_memory(key)) || self.commit_of(key) > 0
    }

    /// As [`Disk::fetched_until`].
    pub(crate) fn fetched_until(&self, start: &[u8]) -> Option<Bytes> {
        self.disk.as_ref()?.fetched_until(start)
    }

    pub(crate) fn get(&mut self, key: &[u8]) -> io::Result<Option<Bytes>> {
        let unwritten = self.staged.changes.get(key).or_else(|| self.committing.changes.get(key));
        match unwritten.filter(|_| !self.hides_unwritten) {
            Some(value) => Ok(value.clone()),
            None => self.disk.as_mut().map_or(Ok(None), |disk| disk.get(key)),
        }
    }

    /// As [`Disk::get_all`], but without the keys that wait for the disk.
    pub(crate) fn visit_durable(
        &mut self,
        keys: &[&[u8]],
        mut visit: impl FnMut(usize, Option<&[u8]>),
    ) -> io::Result<()> {
        let Some(disk) = &mut self.disk else { return Ok(()) };
        let batches = [&self.committing, &self.staged];
        disk.get_all(keys, &mut |place, value| {
            if !batches.iter().any(|batch| batch.changes.contains_key(keys[place])) {
                visit(place, value);
            }
        })
    }

    /// As [`Disk::scan`].
    pub(crate) fn scan(
        &mut self,
        start: &[u8],
        end: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let Some(disk) = self.disk.as_mut().filter(|_| start < end) else { return Ok(()) };
        if self.hides_unwritten {
            return disk.scan(start, end, &mut visit);
        }
        let range = (Bound::Included(start), Bound::Excluded(end));
        let batches = [&self.committing, &self.staged];
        let changes: BTreeMap<_, _> =
            batches.iter().flat_map(|batch| batch.changes.range::<[u8], _>(range)).collect();
        let (mut changes, mut goes_on) = (changes.into_iter().peekable(), true);
        disk.scan(start, end, &mut |key, value| {
            while goes_on && let Some((new, changed)) = changes.next_if(|it| **it.0 <= *key) {
                goes_on = changed.as_ref().is_none_or(|changed| visit(new, changed));
                if **new == *key {
                    return goes_on;
                }
            }
            goes_on = goes_on && visit(key, value);
            goes_on
        })?;
        while goes_on && let Some((new, changed)) = changes.next() {
            goes_on = changed.as_ref().is_none_or(|changed| visit(new, changed));
        }
        Ok(())
    }

    pub(crate) fn put(&mut self, key: Bytes, value: Option<Bytes>) {
        if self.has_disk() {
            self.staged.put(key, value);
            self.due = Time::ZERO;
        }
    }

    /// Since the start.
    pub(crate) fn written_bytes(&self) -> u64 {
        self.written_bytes
    }

    pub(crate) fn unwritten_bytes(&self) -> usize {
        self.staged.bytes + self.committing.bytes
    }

    /// The number of the commit after which this key is durable as it is now; 0 if it is already.
    pub(crate) fn commit_of(&self, key: &[u8]) -> u64 {
        if self.staged.changes.contains_key(key) {
            return self.last_commit();
        }
        if self.committing.changes.contains_key(key) { self.done + 1 } else { 0 }
    }

    /// The same for all keys.
    pub(crate) fn last_commit(&self) -> u64 {
        self.done
            + [&self.committing, &self.staged].iter().filter(|it| !it.is_empty()).count() as u64
    }

    pub(crate) fn is_done(&self, commit: u64) -> bool {
        commit <= self.done
    }

    pub(super) fn can_begin_commit(&self) -> bool {
        self.committing.is_empty() && !self.staged.is_empty()
    }

    /// `None` if there is nothing to commit, or a commit runs.
    pub(crate) fn begin_commit(&mut self) -> Option<Vec<(Bytes, Option<Bytes>)>> {
        self.can_begin_commit().then(|| {
            self.committing = std::mem::take(&mut self.staged);
            self.due = Time::NEVER;
            self.committing
                .changes
                .iter()
                .map(|(key, value)| (key.clone(), value.clone()))
                .collect()
        })
    }

    pub(crate) fn end_commit(&mut self, has_succeeded: bool) {
        let ended = std::mem::take(&mut self.committing);
        if has_succeeded {
            self.done += u64::from(!ended.is_empty());
            self.written_bytes += ended.bytes as u64;
        } else {
            self.due = Time::ZERO;
            let later = std::mem::replace(&mut self.staged, ended);
            later.changes.into_iter().for_each(|(key, value)| self.staged.put(key, value));
        }
    }
}

impl Batch {
    fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }

    fn put(&mut self, key: Bytes, value: Option<Bytes>) {
        let key_bytes = key.len();
        let size = |value: &Option<Bytes>| key_bytes + value.as_ref().map_or(0, |it| it.len());
        self.bytes += size(&value);
        self.bytes -= self.changes.insert(key, value).map_or(0, |old| size(&old));
    }
}
