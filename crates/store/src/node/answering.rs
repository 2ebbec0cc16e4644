//! The answers of this node to calls. Each comes with the commit that has to end before it is sent.

use std::ops::Range;

use tidings_proto::anti_entropy::merkle;
use tidings_proto::wire::record::Reader;

use super::{Node, Scope};
use crate::io::{Refusal, Report};
use crate::limits::KEY_BYTES_MAX;
use crate::message::{Answer, PartitionSum, Question, Trust};
use crate::record::Stamp;
use crate::ring::StoreId;
use crate::shelf::{Note, Size};
use crate::slot::{Partition, Position};

const PAGE_RECORDS_MAX: usize = 2048;
const PAGE_BYTES: usize = 256 << 10;
/// Twice what the caller puts into a span. If this node has more, copying it all is cheaper.
const WALK: Size = Size { records: 2048, bytes: 4 << 20 };
const WALK_ANSWER_BYTES: usize = 64 << 10;

impl Node {
    pub(super) fn answer(
        &mut self,
        scope: Option<Scope>,
        question: Question,
    ) -> Result<(Answer, u64), Refusal> {
        let Some(scope) = scope else {
            return Ok((self.answer_for_all(question)?, self.shelf.journal.last_commit()));
        };
        self.admit(scope)?;
        let (trust, wall_ms) = (self.trust(scope.partition), self.now.wall_ms);
        let (key, answer) = match question {
            Question::Read { key, known } => {
                let record = self.with_shelf(|shelf| shelf.get(&key))?;
                let is_known =
                    known.is_some() && known == record.as_ref().map(|it| it.digest(&key));
                (
                    key,
                    Answer::Record {
                        record: record.filter(|_| !is_known),
                        is_known,
                        trust,
                        wall_ms,
                    },
                )
            }
            Question::Write { key, record } | Question::Hand { key, record }
                if key.len() <= KEY_BYTES_MAX =>
            {
                let (old, _) = self.hold(scope, &key, &record)?;
                (key, Answer::Held { newest: old.map_or(Stamp::default(), |old| old.newest()) })
            }
            other => {
                return Ok((
                    self.answer_for_partition(scope, other)?,
                    self.shelf.journal.last_commit(),
                ));
            }
        };
        let notes =
            [Note::Ring, Note::Standing(scope.partition)].map(|it| self.shelf.commit_of_note(it));
        Ok((answer, self.with_shelf(|shelf| shelf.commit_of(&key))?.max(notes[0]).max(notes[1])))
    }

    fn answer_for_partition(
        &mut self,
        scope: Scope,
        question: Question,
    ) -> Result<Answer, Refusal> {
        let (partition, trust) = (scope.partition, self.trust(scope.partition));
        let within = |span: Range<Position>| {
            let all = partition.positions();
            let fits = all.start <= span.start && span.start < span.end && span.end <= all.end;
            fits.then_some(span).ok_or(Refusal::Invalid)
        };
        match question {
            Question::Scan { span, limit, only } => {
                let (span, records) = (within(span)?, limit.clamp(1, PAGE_RECORDS_MAX));
                let wanted = |at: Position| {
                    only.as_ref()
                        .is_none_or(|only| only.binary_search(&at.key_hash().into()).is_ok())
                };
                let size = Size { records, bytes: PAGE_BYTES };
                let page = self.with_shelf(|shelf| shelf.page(span, size, wanted))?;
                let records = page.records.into_iter().map(|it| (it.key, it.record)).collect();
                Ok(Answer::Page { records, end: page.end, trust, wall_ms: self.now.wall_ms })
            }
            Question::Slots => {
                self.require_sums()?;
                Ok(Answer::Sums {
                    sums: self.shelf.sums.slots(partition).map(|it| it.sum).into(),
                    trust,
                })
            }
            Question::Walk { span, page } => self.walk(within(span)?, &page),
            Question::Check { pass, dead } => self.check(partition, pass, &dead),
            Question::Promise { pass, time } => self.promise(partition, pass, time),
            Question::Settle { pass, time } => self.settle(partition, pass, time),
            Question::Remove { pass, dead } => self.remove(partition, pass, &dead),
            _ => Err(Refusal::Invalid),
        }
    }

    fn answer_for_all(&mut self, question: Question) -> Result<Answer, Refusal> {
        match question {
            Question::Report => return Ok(Answer::Report(self.own_report())),
            Question::Compare => {
                self.should_compare = true;
                self.tasks.rouse();
                return Ok(Answer::Done);
            }
            _ => self.require_sums()?,
        }
        let summary = |partition| self.shelf.sums.partition(partition);
        match question {
            Question::Total { with } => {
                Ok(Answer::Sums { sums: vec![self.total(with)], trust: Trust::Whole })
            }
            Question::Partitions(all) if all.len() <= crate::slot::PARTITIONS => {
                let sum = |it| PartitionSum {
                    sum: summary(it).sum,
                    fence: self.fence(it),
                    trust: self.trust(it),
                };
                Ok(Answer::Partitions(all.into_iter().map(sum).collect()))
            }
            Question::Count => {
                Ok(Answer::Counts(Partition::all().map(|it| summary(it).keys).collect()))
            }
            _ => Err(Refusal::Invalid),
        }
    }

    fn walk(&mut self, span: Range<Position>, request: &[u8]) -> Result<Answer, Refusal> {
        let request =
            merkle::Page::read(&mut Reader::new(request)).map_err(|_| Refusal::Invalid)?;
        let page = self.with_shelf(|shelf| shelf.page(span.clone(), WALK, |_| true))?;
        Ok(Answer::Walked((page.end == span.end).then(|| {
            let mut bytes = Vec::new();
            merkle::answer(&mut page.tree(), &request, WALK_ANSWER_BYTES).put(&mut bytes);
            bytes.into()
        })))
    }

    pub(crate) fn require_sums(&self) -> Result<(), Refusal> {
        self.shelf.sums.is_loaded().then_some(()).ok_or(Refusal::Unready)
    }

    /// The partitions that this node and another member own.
    pub(crate) fn shared_with(&self, other: StoreId) -> impl Iterator<Item = Partition> {
        Partition::all().filter(move |&it| self.standing(it).is_owned && self.owns(other, it))
    }

    pub(crate) fn total(&self, with: StoreId) -> u128 {
        let is_shared = |&it: &Partition| self.standing(it).is_owned && self.owns(with, it);
        self.shelf
            .sums
            .used()
            .filter(is_shared)
            .map(|it| self.shelf.sums.partition(it).sum)
            .fold(0, u128::wrapping_add)
    }

    /// Whether this node has to copy the partition from its other owners.
    pub(crate) fn must_copy(&self, partition: Partition) -> bool {
        self.trust(partition) == Trust::Lacking || self.to_copy.contains(&partition)
    }

    /// The partitions that it has to copy.
    pub(crate) fn missing(&self) -> Vec<Partition> {
        let lacks = |&it: &Partition| self.trust(it) == Trust::Lacking;
        let lost = Partition::all().filter(lacks).filter(|it| !self.to_copy.contains(it));
        lost.chain(self.to_copy.iter().copied()).collect()
    }

    pub(crate) fn own_report(&self) -> Report {
        let (is_loaded, is_warm) = (self.shelf.sums.is_loaded(), self.is_warm);
        let hints = self.hints.len();
        let mut report =
            Report { epoch: self.epoch(), is_loaded, is_warm, hints, ..Report::default() };
        report.to_copy = self.missing().len();
        for partition in self.shelf.sums.used() {
            let summary = self.shelf.sums.partition(partition);
            report.bytes += summary.bytes;
            if self.standing(partition).is_owned {
                report.keys += summary.keys;
                report.tombstones += summary.tombstones;
            } else {
                report.strays += summary.records();
            }
        }
        report
    }
}
