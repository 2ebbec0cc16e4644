//! Searches the index of a partition for dead records: tombstones, and values that have expired.

use std::collections::VecDeque;

use super::BREATH;
use crate::io::Refusal;
use crate::node::Task;
use crate::record::Record;
use crate::shelf::{Cursor, Entry, Found, List, Size, Summary};
use crate::slot::Partition;

pub(super) struct Search {
    wanted: Wanted,
    cursor: Cursor,
    /// Their records are not read yet.
    entries: VecDeque<Entry>,
}

#[derive(Clone, Copy)]
pub(super) enum Wanted {
    Tombstones,
    /// The values that have expired by this time.
    Expired(u64),
}

/// So many records are fetched together.
const RECORDS_AT_ONCE: usize = 16;
/// A group ends once it has so many records, or so many bytes of them.
const GROUP: Size = Size { records: 1024, bytes: 256 << 10 };

impl Search {
    pub(super) fn new(task: &Task, partition: Partition, wanted: Wanted) -> Search {
        let (list, until_ms) = match wanted {
            Wanted::Tombstones => (List::Tombstones, u64::MAX),
            Wanted::Expired(wall_ms) => (List::Deadlines, wall_ms),
        };
        let cursor = task.node().shelf.cursor(list, partition, until_ms);
        Search { wanted, cursor, entries: VecDeque::new() }
    }

    pub(super) async fn next_group(&mut self, task: &Task) -> Result<Option<Vec<Found>>, Refusal> {
        let mut group = Vec::new();
        let mut bytes = 0;
        let mut warm = 0;
        while group.len() < GROUP.records && bytes <= GROUP.bytes && self.has_entry(task).await? {
            if warm == 0 {
                warm = self.entries.len().min(RECORDS_AT_ONCE);
                let next = || self.entries.iter().take(warm);
                task.warm(|needs| next().for_each(|entry| needs.record(&entry.key))).await;
            }

            warm -= 1;
            let entry = self.entries.pop_front().expect("it has one");
            let found = task.node().with_shelf(|shelf| shelf.listed(entry))?;
            if let Some(found) = found.filter(|found| self.wanted.includes(&found.record)) {
                bytes += found.key.len() + found.record.bytes().len();
                group.push(found);
            }
        }
        Ok((!group.is_empty()).then_some(group))
    }

    /// Reads the index until it has one.
    async fn has_entry(&mut self, task: &Task) -> Result<bool, Refusal> {
        let cursor = &mut self.cursor;
        while self.entries.is_empty() {
            let Some(names) = task.node().shelf.names_ahead(cursor) else { break };
            task.pause(BREATH).await;
            task.warm(|needs| needs.range(&names.start, &names.end, cursor.page)).await;
            self.entries = task.node().with_shelf(|shelf| shelf.entries(cursor))?.into();
        }
        Ok(!self.entries.is_empty())
    }
}

impl Wanted {
    pub(super) fn may_be_in(self, summary: &Summary) -> bool {
        match self {
            Wanted::Tombstones => summary.tombstones > 0,
            Wanted::Expired(_) => summary.deadlines > 0,
        }
    }

    fn includes(self, record: &Record) -> bool {
        match self {
            Wanted::Tombstones => record.is_tombstone(),
            Wanted::Expired(wall_ms) => record.has_expired(wall_ms),
        }
    }
}
