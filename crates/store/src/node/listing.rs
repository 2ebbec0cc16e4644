//! The answers of this node to scans.

use std::ops::Range;

use super::Node;
use super::answering::Shown;
use crate::key::Filter;
use crate::message::{Answer, Outcome, Outline};
use crate::shelf::Size;
use crate::slot::Position;

impl Node {
    /// `only` has sorted hashes of keys.
    pub(super) fn list_records(
        &mut self,
        span: Range<Position>,
        size: Size,
        filter: Option<&Filter>,
        only: Option<&[u64]>,
    ) -> Outcome {
        let partition = span.start.partition();
        let mut test = filter.map(|filter| filter.test(self.shelf.sums.ring_id));
        let wanted = |(at, name): (Position, &[u8])| {
            test.as_mut().is_none_or(|test| test(name))
                && only.is_none_or(|only| only.binary_search(&at.key_hash().into()).is_ok())
        };

        let Shown { content: page, trust, vouched } =
            self.show(partition, |shelf| shelf.page(shelf.shorten(span), size, wanted))?;
        Ok(Answer::Page {
            records: page.records.into_iter().map(|found| (found.key, found.record)).collect(),
            end: page.end,
            trust,
            wall_ms: self.now.wall_ms,
            vouched,
            vouched_ms: self.standing(partition).stored.vouched_ms,
            progress: self.progress(partition),
        })
    }

    pub(super) fn list_outlines(
        &mut self,
        span: Range<Position>,
        size: Size,
        filter: &Filter,
    ) -> Outcome {
        let partition = span.start.partition();
        let mut test = filter.test(self.shelf.sums.ring_id);
        let occupied = self.occupied(&span, filter);

        let shown = self.show(partition, |shelf| {
            if occupied.is_empty() {
                return Ok((Vec::new(), span.end));
            }
            let page = shelf.page(shelf.shorten(occupied.clone()), size, |(_, name)| test(name))?;
            Ok((page.records, if page.end == occupied.end { span.end } else { page.end }))
        });

        let Shown { content: (records, end), trust, .. } = shown?;
        let outlines =
            records.into_iter().map(|found| Outline::of(found.key, &found.record)).collect();
        Ok(Answer::Outlines {
            outlines,
            end,
            trust,
            wall_ms: self.now.wall_ms,
            progress: self.progress(partition),
        })
    }

    /// The part of a span in which the counts of the slots leave room for a wanted record.
    pub(super) fn occupied(&self, span: &Range<Position>, filter: &Filter) -> Range<Position> {
        // While commits fail, the counts are ahead of the disk that is shown.
        let sums = &self.shelf.sums;
        let Some(database) =
            filter.database.filter(|_| sums.is_loaded() && !self.has_disk_failed())
        else {
            return span.clone();
        };

        let slots = sums.slots_with(span.start.partition(), database);
        let Some((&first, &last)) = slots.first().zip(slots.last()) else {
            return span.end..span.end;
        };
        span.start.max(Position::first_of(first))..span.end.min(Position::first_of(last + 1))
    }
}
