//! Searches a partition for dead records: tombstones, and values that have expired.

use std::collections::VecDeque;
use std::ops::Range;

use super::BREATH;
use crate::io::Refusal;
use crate::node::Task;
use crate::record::Record;
use crate::shelf::{Found, Size, Summary};
use crate::slot::{Partition, Position};

pub(super) struct Search {
    wanted: Wanted,
    /// What is left of the slots that may have such records.
    spans: VecDeque<Range<Position>>,
    found: VecDeque<Found>,
}

#[derive(Clone, Copy)]
pub(super) enum Wanted {
    Tombstones,
    /// The values that have expired by this time.
    Expired(u64),
    Both(u64),
}

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };
/// A group ends once it has so many records, or so many bytes of them.
const GROUP: Size = Size { records: 1024, bytes: 256 << 10 };

impl Search {
    pub(super) fn new(task: &Task, partition: Partition, wanted: Wanted) -> Search {
        let summaries = task.node().shelf.sums.slots(partition);
        let slots = partition.slots().zip(summaries).filter(|(_, slot)| wanted.may_be_in(slot));
        let spans = slots.map(|(slot, _)| Position::first_of(slot)..Position::first_of(slot + 1));
        Search { wanted, spans: spans.collect(), found: VecDeque::new() }
    }

    pub(super) async fn next_group(&mut self, task: &Task) -> Result<Option<Vec<Found>>, Refusal> {
        let mut group = Vec::new();
        let mut bytes = 0;
        while group.len() < GROUP.records && bytes <= GROUP.bytes {
            if let Some(found) = self.found.pop_front() {
                bytes += found.key.len() + found.record.bytes().len();
                group.push(found);
            } else if let Some(span) = self.spans.pop_front() {
                self.read_page(task, span).await?;
            } else {
                break;
            }
        }
        Ok((!group.is_empty()).then_some(group))
    }

    async fn read_page(&mut self, task: &Task, span: Range<Position>) -> Result<(), Refusal> {
        let page = task.page(span.clone(), PAGE).await?;
        if page.end < span.end {
            self.spans.push_front(page.end..span.end);
        }

        // The search takes a small share of the thread, however large the store is.
        task.pause(BREATH * (1 + page.records.len() as u32 / 64)).await;
        let records = page.records.into_iter();
        self.found.extend(records.filter(|found| self.wanted.includes(&found.record)));
        Ok(())
    }
}

impl Wanted {
    pub(super) fn may_be_in(self, summary: &Summary) -> bool {
        match self {
            Wanted::Tombstones => summary.tombstones > 0,
            Wanted::Expired(wall_ms) => summary.may_have_expired(wall_ms),
            Wanted::Both(wall_ms) => summary.tombstones > 0 || summary.may_have_expired(wall_ms),
        }
    }

    fn includes(self, record: &Record) -> bool {
        match self {
            Wanted::Tombstones => record.is_tombstone(),
            Wanted::Expired(wall_ms) => record.has_expired(wall_ms),
            Wanted::Both(wall_ms) => record.is_tombstone() || record.has_expired(wall_ms),
        }
    }
}
