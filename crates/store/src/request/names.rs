//! Lists keys without their values. Only a page on which the owners differ is read whole, and merged.

use std::ops::Range;

use super::Request;
use super::quorum::Round;
use super::scan::scan;
use crate::io::{Entry, Error, Level, Page};
use crate::key::{Filter, Key};
use crate::message::{Answer, Outline, Question, Trust, Wanted};
use crate::node::Task;
use crate::ring::Member;
use crate::slot::Position;

struct Outlining<'a> {
    /// It ends where the shortest page so far has ended.
    span: Range<Position>,
    limit: usize,
    filter: &'a Filter,
    ring_id: u64,
    answers: Vec<Vec<Outline>>,
    wall_ms: u64,
}

pub(crate) async fn names(
    task: &Task,
    from: Position,
    limit: usize,
    level: Level,
    filter: &Filter,
) -> Result<Page, Error> {
    if from >= Position::END {
        return scan(task, from, limit, level, None).await;
    }

    let mut request = Request::new(task, from.partition(), level)?;
    let ring_id = request.ring().id;
    loop {
        let span = from..from.partition().positions().end;
        let mut round =
            Outlining { span, limit, filter, ring_id, answers: Vec::new(), wall_ms: u64::MAX };
        let attempt = request.gather(&mut round).await;
        let Some(gathered) = request.conclude(attempt)? else { continue };

        round.wall_ms = request.time_of_read(round.wall_ms, gathered.copies);
        return match round.agreed_page() {
            Some(page) => Ok(page),
            None => scan(task, from, limit, level, Some(filter)).await,
        };
    }
}

impl Outlining<'_> {
    fn agreed_page(mut self) -> Option<Page> {
        for answer in &mut self.answers {
            answer.retain(|outline| self.span.contains(&Position::of(&outline.name)));
        }
        let agreed =
            self.answers.pop().filter(|last| self.answers.iter().all(|other| other == last))?;

        let entries =
            agreed.into_iter().filter_map(|Outline { name, kind, deadline_ms, .. }| {
                let left_ms =
                    deadline_ms.map(|deadline_ms| deadline_ms.saturating_sub(self.wall_ms));
                let entry = Entry { value: kind?, deadline_ms, left_ms, excerpt: None };
                (left_ms != Some(0)).then(|| (Key::named(name, self.ring_id), entry))
            });
        Some(Page { entries: entries.collect(), next: self.span.end, ..Page::default() })
    }
}

impl Round for Outlining<'_> {
    const WRITES: bool = false;

    fn question(&self, request: &Request<'_>) -> Question {
        Question::Scan {
            span: self.span.clone(),
            limit: self.limit,
            only: None,
            skips_pieces: true,
            is_weak: request.reads_weakly(),
            wanted: Wanted::Outlines(self.filter.clone()).into(),
        }
    }

    fn take(&mut self, _: &Member, answer: Answer) -> Option<Trust> {
        let Answer::Outlines { outlines, end, trust, wall_ms, .. } = answer else { return None };

        self.span.end = self.span.end.min(Some(end).filter(|&end| end > self.span.start)?);
        self.wall_ms = self.wall_ms.min(wall_ms);
        self.answers.push(outlines);
        Some(trust)
    }
}
