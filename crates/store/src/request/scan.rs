//! Lists keys with their values, a page of one partition at a time.

use std::collections::BTreeMap;
use std::ops::Range;

use tidings_proto::wire::record::{Appended, Bytes};

use super::Request;
use super::quorum::Round;
use crate::io::{Entry, Error, Level, Page};
use crate::key::{Filter, Key};
use crate::message::{Answer, Question, Trust, Wanted};
use crate::node::Task;
use crate::record::Encoded;
use crate::ring::Member;
use crate::slot::Position;

struct Listing {
    /// It ends where the shortest page so far has ended.
    span: Range<Position>,
    limit: usize,
    /// Each with the number of answers that have agreed with those before them.
    records: BTreeMap<(Position, Bytes), (Encoded, usize)>,
    answers: usize,
    filter: Option<Filter>,
    wall_ms: u64,
}

pub(crate) async fn scan(
    task: &Task,
    from: Position,
    limit: usize,
    level: Level,
    filter: Option<&Filter>,
) -> Result<Page, Error> {
    if from >= Position::END {
        return Ok(Page { next: Position::END, ..Page::default() });
    }
    let mut request = Request::new(task, from.partition(), level)?;
    loop {
        let span = from..from.partition().positions().end;
        let mut listing = Listing {
            span,
            limit,
            records: BTreeMap::new(),
            answers: 0,
            filter: filter.cloned(),
            wall_ms: u64::MAX,
        };
        let attempt = request.gather(&mut listing).await;
        if let Some(gathered) = request.conclude(attempt)? {
            listing.wall_ms = request.time_of_read(listing.wall_ms, gathered.copies);
            return Ok(listing.into_page(request.ring().id));
        }
    }
}

impl Listing {
    fn into_page(self, ring_id: u64) -> Page {
        let mut page = Page { next: self.span.end, ..Page::default() };
        let complete = self.records.into_iter().filter(|((at, _), _)| self.span.contains(at));
        for ((_, name), (record, agreeing)) in complete {
            match Entry::of(&record, self.wall_ms) {
                Some(entry) => page.entries.push((Key::named(name, ring_id), entry)),
                None if agreeing < self.answers => page.doubtful.push(Key::named(name, ring_id)),
                None => {}
            }
        }
        page
    }
}

impl Round for Listing {
    const WRITES: bool = false;

    fn question(&self, request: &Request<'_>) -> Question {
        Question::Scan {
            span: self.span.clone(),
            limit: self.limit,
            only: None,
            skips_pieces: true,
            is_weak: request.reads_weakly(),
            wanted: Appended(self.filter.clone().map(Wanted::Records)),
        }
    }

    fn take(&mut self, _: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Page { records, end, trust, wall_ms, .. } = answer else { return None };
        self.span.end = self.span.end.min(Some(end).filter(|&end| end > self.span.start)?);
        self.wall_ms = self.wall_ms.min(wall_ms);
        for (key, record) in records {
            let known = self.records.entry((Position::of(&key), key));
            let (known, agreeing) = known.or_insert_with(|| (record.clone(), 0));
            if *known == record {
                *agreeing += 1;
            } else {
                *known = known.joined(&record);
            }
        }
        self.answers += 1;
        Some(trust)
    }
}
