//! The answers of this node to calls. Each comes with the commit that has to end before it is sent.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use tidings_proto::anti_entropy::merkle;
use tidings_proto::wire::record::{Appended, Bytes, Reader};

use super::standing::Stored;
use super::{Node, Scope};
use crate::config::Fault;
use crate::io::{Condition, Refusal, Report};
use crate::key::{Filter, NAME_BYTES_MAX};
use crate::message::{Answer, Mark, Outcome, PartitionSum, Question, Trust, Wanted};
use crate::record::{Encoded, Intent, Shadow};
use crate::ring::StoreId;
use crate::shelf::{Note, Shelf, Size};
use crate::slot::{Partition, Position};

pub(super) const PAGE_RECORDS_MAX: usize = 2048;
pub(super) const PAGE_BYTES: usize = 256 << 10;
/// Twice what the caller puts into a span. If this node has more, copying it all is cheaper.
pub(super) const WALK: Size = Size { records: 2048, bytes: 4 << 20 };
const WALK_ANSWER_BYTES: usize = 64 << 10;

/// What a read has found, and how far the caller may rely on it.
pub(super) struct Shown<T> {
    pub(super) content: T,
    pub(super) trust: Trust,
    pub(super) vouched: Mark,
}

impl Node {
    pub(super) fn answer(
        &mut self,
        scope: Option<Scope>,
        question: Question,
    ) -> Result<(Answer, u64), Refusal> {
        let Some(scope) = scope else {
            let waits = !(self.has_disk_failed() && matches!(question, Question::Count));
            let commit = if waits { self.shelf.journal.last_commit() } else { 0 };
            return Ok((self.answer_for_all(question)?, commit));
        };
        self.admit(scope)?;
        let is_read = matches!(question, Question::Read { .. } | Question::Scan { .. });
        let partition = scope.partition;
        let (answer, key) = match question {
            Question::Vote { motion, insists } => return self.vote(scope, motion, insists),
            Question::Pieces { names, .. } => return self.pieces(partition, &names),
            Question::Read { key, known, wants_shadow, .. } => {
                (self.read(partition, &key, known, wants_shadow)?, Some(key))
            }
            Question::Write { key, record, is_repair, intent } if key.len() <= NAME_BYTES_MAX => {
                let (old, _) = self.hold(scope, &key, &record)?;
                if !is_repair {
                    self.note_fresh(&key, &record)?;
                    let intent = intent.0.unwrap_or_default();
                    self.shadow_write(partition, &key, &record, old.as_ref(), &intent)?;
                }
                (self.held(partition, &key, old)?, Some(key))
            }
            Question::Hand { key, record, is_late } if key.len() <= NAME_BYTES_MAX => {
                (self.take_stray(scope, &key, &record, is_late)?, Some(key))
            }
            Question::Shadow { key, shadow }
                if key.len() <= NAME_BYTES_MAX && Partition::of(&key) == partition =>
            {
                self.admit_commit()?;
                match shadow {
                    Some(shadow) => {
                        self.add_to_shadow(partition, &key, Arc::unwrap_or_clone(shadow))?;
                    }
                    None => self.drop_shadow(partition, &key),
                }
                (Answer::Done, Some(key))
            }
            other => (self.answer_for_partition(scope, other)?, None),
        };
        let ring = self.shelf.commit_of_note(Note::Ring);
        let commit = match key {
            _ if is_read && self.has_disk_failed() => ring,
            None => self.shelf.journal.last_commit(),
            Some(key) => {
                let standing = self.shelf.commit_of_note(Note::Standing(scope.partition));
                let notes = standing.max(ring).max(self.commit_of_shadow(partition, &key));
                self.with_shelf(|shelf| shelf.commit_of(&key))?.max(notes)
            }
        };
        Ok((answer, commit))
    }

    fn read(
        &mut self,
        partition: Partition,
        key: &[u8],
        known: Option<u128>,
        wants_shadow: bool,
    ) -> Result<Answer, Refusal> {
        let shown = self.show(partition, |shelf| unless_known(shelf, key, known))?;
        let Shown { content: (record, is_known), trust, .. } = shown;
        // While commits fail, nobody knows which state of the shadow will last.
        let shadow = || self.admit_commit().and_then(|()| self.shadow(partition, key));
        let shadow = wants_shadow.then(shadow).transpose()?.flatten().map(Arc::new);
        let progress = self.progress(partition);
        Ok(Answer::Record { record, is_known, trust, wall_ms: self.now.wall_ms, shadow, progress })
    }

    fn pieces(
        &mut self,
        partition: Partition,
        names: &[(Bytes, Option<u128>)],
    ) -> Result<(Answer, u64), Refusal> {
        let (mut found, mut bytes) = (Vec::new(), 0);
        let Shown { content: commit, trust, .. } = self.show(partition, |shelf| {
            let mut commit = shelf.commit_of_note(Note::Standing(partition));
            for (name, known) in names.iter().take(PAGE_RECORDS_MAX) {
                let (record, is_known) = unless_known(shelf, name, *known)?;
                commit = commit.max(shelf.commit_of(name)?);
                bytes += shelf.size(name)?;
                found.push((record, is_known));
                if bytes >= PAGE_BYTES {
                    break;
                }
            }
            Ok(commit)
        })?;
        let commit = if self.has_disk_failed() { 0 } else { commit };
        let answer = Answer::Pieces { found, trust, progress: self.progress(partition) };
        Ok((answer, commit.max(self.shelf.commit_of_note(Note::Ring))))
    }

    fn take_stray(
        &mut self,
        scope: Scope,
        key: &[u8],
        record: &Encoded,
        is_late: bool,
    ) -> Result<Answer, Refusal> {
        // The shadows went when its sender was removed, and it may bring what it was hiding.
        if is_late
            && Partition::of(key) == scope.partition
            && let Some(own) = self.with_shelf(|shelf| shelf.get(key))?
            && record.newest() > own.newest()
            && self.shadow(scope.partition, key)?.is_none()
        {
            self.admit_commit()?;
            self.add_to_shadow(scope.partition, key, Shadow::of(&own, &Intent::default()))?;
        }
        let (old, _) = self.hold(scope, key, record)?;
        self.held(scope.partition, key, old)
    }

    /// `old` is the record before the write.
    fn held(&mut self, partition: Partition, key: &[u8], old: Option<Encoded>) -> Outcome {
        // It may have lost a later timestamp, above which the writer would have to go.
        let trust = match self.trust(partition) {
            Trust::Lacking if !self.is_lacking(partition) => Trust::Whole,
            trust => trust,
        };
        // The writer also has to go above a batch that may have been acknowledged.
        let pending = self.unwritten(partition, |name| name == key)?;
        let newest = old.iter().chain(&pending).map(|record| record.newest()).max();
        Ok(Answer::Held { newest: newest.unwrap_or_default(), trust })
    }

    /// Reads for another node. While commits fail, it shows what the disk has, so that one write
    /// which cannot be committed stops neither reads nor backups.
    pub(super) fn show<T>(
        &mut self,
        partition: Partition,
        reads: impl FnOnce(&mut Shelf) -> io::Result<T>,
    ) -> Result<Shown<T>, Refusal> {
        let (trust, vouched) = (self.trust(partition), self.standing(partition).stored.vouched);
        if !self.has_disk_failed() {
            return Ok(Shown { content: self.with_shelf(reads)?, trust, vouched });
        }
        let note = Note::Standing(partition);
        let stored = self.with_shelf(|shelf| shelf.durable(|it| it.note::<Stored>(note)))?;
        let stored = stored.unwrap_or_default();
        if stored.is_outdated || stored.fence.promised < self.fence(partition).settled {
            return Err(Refusal::Disk);
        }
        let content = match self.is_batch_ahead_of_disk(partition)? {
            true => self.with_shelf(reads)?,
            false => self.with_shelf(|shelf| shelf.durable(reads))?,
        };
        Ok(Shown {
            content,
            trust: if stored.is_lacking { Trust::Lacking } else { trust },
            vouched: vouched.min(stored.vouched),
        })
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
            Question::Scan { span, limit, only, skips_pieces, wanted, .. } => {
                let size = Size { records: limit.clamp(1, PAGE_RECORDS_MAX), bytes: PAGE_BYTES };
                let filter = match wanted.0 {
                    Some(Wanted::Outlines(filter)) => {
                        return self.list_outlines(within(span)?, size, &filter);
                    }
                    Some(Wanted::Records(filter)) => Some(filter),
                    None => skips_pieces.then(Filter::default),
                };
                self.list_records(within(span)?, size, filter.as_ref(), only.as_deref())
            }
            Question::Slots => {
                self.require_sums()?;
                Ok(Answer::Sums {
                    sums: self.shelf.sums.slots(partition).map(|it| it.sum).into(),
                    trust,
                })
            }
            // Unlike a read, this waits for all commits, and so gets no answer while they fail.
            Question::Digests(records) => {
                let mut matches = Vec::with_capacity(records.len());
                for (key, digest) in &records {
                    matches.push(self.unchanged(key, *digest)?.is_some());
                }
                Ok(Answer::Matched(matches))
            }
            Question::Pending => self.pending(partition).map(Answer::Pending),
            Question::Walk { span, page } => self.walk(within(span)?, &page),
            Question::Check { pass, dead } => self.check(partition, pass, &dead),
            Question::Promise { pass, time } => self.promise(partition, pass, time),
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
                    vouched: self.standing(it).stored.vouched,
                    is_damaged: self.standing(it).stored.is_damaged,
                    pledge: Appended(
                        Some(self.pledge(it)).filter(|it| self.is_in_force(it.promised)),
                    ),
                };
                Ok(Answer::Partitions(all.into_iter().map(sum).collect()))
            }
            Question::Count => Ok(Answer::Counts {
                all: Partition::all().map(|it| summary(it).keys).collect(),
                others: self.shelf.sums.others(),
            }),
            _ => Err(Refusal::Invalid),
        }
    }

    fn walk(&mut self, span: Range<Position>, request: &[u8]) -> Result<Answer, Refusal> {
        let request =
            merkle::Page::read(&mut Reader::new(request)).map_err(|_| Refusal::Invalid)?;
        let page =
            self.with_shelf(|shelf| shelf.page(shelf.shorten(span.clone()), WALK, |_| true))?;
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
        let is_shown = !self.config.has(Fault::CountsLackingAsWhole);
        let lacking: Vec<_> =
            Partition::all().filter(|&it| is_shown && self.is_lacking(it)).collect();
        let damaged = lacking.iter().copied().filter(|&it| self.standing(it).stored.is_damaged);
        let condition = Condition {
            room: self.room,
            has_disk_failed: self.has_disk_failed(),
            damaged: damaged.collect(),
            is_stranger: !self.is_member()
                && self
                    .ring
                    .iter()
                    .flat_map(|it| it.members())
                    .any(|it| it.name == *self.peers.name()),
            lacking,
            conflicts: self.shadows.conflicts(),
            split_values: self.shelf.sums.family_count() as u64,
            unfinished_batches: self.count_earlier_batches(),
            has_oversized: self.oversized_key().is_some(),
            slow_disk: self.speeds.trouble(),
            rebuilt_percent: self.shelf.rebuilt_percent(),
        };
        report.condition = condition;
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
        // A member that leaves has to hand these over too.
        let foreign = self.shadows.partitions().filter(|&it| !self.standing(it).is_owned);
        report.strays += foreign.count() as u64;
        report
    }
}

/// The record of a key unless it has the digest that the reader knows, and whether it has.
fn unless_known(
    shelf: &mut Shelf,
    key: &[u8],
    known: Option<u128>,
) -> io::Result<(Option<Encoded>, bool)> {
    let is_known = known.is_some() && shelf.digest(key)? == known;
    Ok((if is_known { None } else { shelf.get(key)? }, is_known))
}
