//! Lists keys with their values, a page of one partition at a time.

use std::collections::BTreeMap;
use std::ops::Range;

use tidings_proto::wire::record::Bytes;

use super::Request;
use super::quorum::Round;
use super::rounds::entry_of;
use crate::io::{Error, Level, Reply};
use crate::message::{Answer, Question, Trust};
use crate::node::Task;
use crate::record::Encoded;
use crate::ring::Member;
use crate::slot::Position;

struct Listing {
    /// It ends where the shortest page so far has ended.
    span: Range<Position>,
    limit: usize,
    records: BTreeMap<(Position, Bytes), Encoded>,
    wall_ms: u64,
}

pub(crate) async fn scan(
    task: &Task,
    from: Position,
    limit: usize,
    level: Level,
) -> Result<Reply, Error> {
    if from >= Position::END {
        return Ok(Reply::Page { entries: Vec::new(), next: Position::END });
    }
    let mut request = Request::new(task, from.partition(), level)?;
    loop {
        let span = from..from.partition().positions().end;
        let wall_ms = task.node().now.wall_ms;
        let mut listing = Listing { span, limit, records: BTreeMap::new(), wall_ms };
        let attempt = request.gather(&mut listing).await;
        if request.conclude(attempt)?.is_some() {
            let Listing { span, records, wall_ms, .. } = listing;
            let complete = records.into_iter().filter(|((position, _), _)| span.contains(position));
            let entries =
                complete.filter_map(|((_, key), it)| Some((key, entry_of(&it, wall_ms)?)));
            return Ok(Reply::Page { entries: entries.collect(), next: span.end });
        }
    }
}

impl Round for Listing {
    const WRITES: bool = false;

    fn question(&self) -> Question {
        Question::Scan { span: self.span.clone(), limit: self.limit, only: None }
    }

    fn take(&mut self, _: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Page { records, end, trust, wall_ms, .. } = answer else { return None };
        self.span.end = self.span.end.min(Some(end).filter(|&end| end > self.span.start)?);
        self.wall_ms = self.wall_ms.min(wall_ms);
        for (key, record) in records {
            let known = self.records.entry((Position::of(&key), key));
            known.and_modify(|known| *known = known.joined(&record)).or_insert(record);
        }
        Some(trust)
    }
}
