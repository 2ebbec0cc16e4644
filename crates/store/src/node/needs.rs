//! Lists what a step is about to read and the memory lacks, and lets a task wait for that.
//!
//! Whatever is missing from such a list is still read correctly, but holds up the whole node.

use std::ops::Range;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::answering::{PAGE_BYTES, PAGE_RECORDS_MAX, WALK};
use super::fetching::Waiter;
use super::{Node, Task};
use crate::abridged::Abridged;
use crate::ballot::{Batch, Change, Motion, Pending};
use crate::io::{Cold, Fetch, Refusal};
use crate::key::NAME_BYTES_MAX;
use crate::message::{Question, Wanted};
use crate::shelf::{Note, Page, Size, names};
use crate::slot::{Partition, Position};

pub(crate) struct Needs<'a> {
    node: &'a mut Node,
    cold: Cold,
    /// How long the fetch of a page may go on.
    patience: Duration,
    fetches: Vec<Fetch>,
}

/// Further keys of one step are not fetched.
const FETCHES_MAX: usize = 16_384;

impl Task {
    /// Waits until the memory has what `list` names. Anything may change meanwhile.
    pub(crate) async fn warm(&self, list: impl FnOnce(&mut Needs<'_>)) {
        self.warm_by(Time::NEVER, list).await.expect("it has no deadline");
    }

    /// The same, but it fails at that time.
    pub(crate) async fn warm_by(
        &self,
        until: Time,
        list: impl FnOnce(&mut Needs<'_>),
    ) -> Result<(), Refusal> {
        let cold = Needs::of(&mut self.node(), list);
        if cold.is_empty() {
            return Ok(());
        }

        let id = self.node().fetching.add(Waiter::Task(self.id()), cold, until);
        while self.node().fetching.is_waiting(id) {
            if self.now() >= until {
                self.node().fetching.cancel(id);
                return Err(Refusal::Busy);
            }
            self.wait(until).await;
        }
        Ok(())
    }

    /// The records at the start of a span. The page may end before it has that size.
    pub(crate) async fn page(&self, span: Range<Position>, size: Size) -> Result<Page, Refusal> {
        self.warm(|needs| needs.page(span.clone(), size)).await;
        self.node().with_shelf(|shelf| shelf.page(shelf.shorten(span), size, |_| true))
    }
}

impl Needs<'_> {
    /// The fetches for what `list` names.
    pub(crate) fn of(node: &mut Node, list: impl FnOnce(&mut Needs<'_>)) -> Vec<Fetch> {
        let cold = node.shelf.journal.cold();
        let mut needs = Needs { node, cold, patience: Duration::MAX, fetches: Vec::new() };
        if cold != Cold::Nothing {
            list(&mut needs);
        }
        needs.fetches
    }

    /// If not, the caller can save the work of naming keys.
    pub(crate) fn takes_keys(&self) -> bool {
        self.cold == Cold::PagesAndKeys && self.fetches.len() < FETCHES_MAX
    }

    /// A key as the disk names it.
    pub(crate) fn key(&mut self, name: &[u8]) {
        if self.takes_keys() && !self.node.shelf.journal.is_in_memory(name) {
            self.fetches.push(Fetch::Key(name.into()));
        }
    }

    pub(crate) fn note(&mut self, note: Note) {
        self.key(&names::note(note));
    }

    pub(crate) fn record(&mut self, key: &[u8]) {
        self.named(key, names::record);
    }

    /// The note of `node/fresh.rs`.
    pub(crate) fn fresh(&mut self, key: &[u8]) {
        self.named(key, names::fresh);
    }

    /// All that `Node::hold` reads.
    pub(crate) fn record_and_shadow(&mut self, key: &[u8]) {
        self.record(key);
        if self.takes_keys() && self.node.shadows.has_any(Partition::of(key)) {
            self.named(key, names::shadow);
        }
    }

    /// All that the write of a client reads.
    pub(crate) fn write(&mut self, key: &[u8]) {
        self.record_and_shadow(key);
        if !self.node.has_heard_all {
            self.fresh(key);
        }
    }

    pub(crate) fn changes(&mut self, changes: &[Change]) {
        changes.iter().for_each(|change| self.write(&change.key));
    }

    /// The unfinished batch of a partition, which is only on the disk after a start.
    pub(crate) fn batch(&mut self, partition: Partition) {
        if self.takes_keys() && self.node.unfinished.is_on_disk(partition) {
            self.note(Note::Pending(partition));
        }
    }

    /// The same, or its keys if it is in memory.
    pub(crate) fn keys_of_batch(&mut self, partition: Partition) {
        let before = self.fetches.len();
        self.batch(partition);

        // The step itself meets any error again.
        if self.takes_keys()
            && self.fetches.len() == before
            && let Ok(Some((changes, _))) = self.node.open_changes(partition)
        {
            self.changes(&changes);
        }
    }

    pub(crate) fn page(&mut self, span: Range<Position>, size: Size) {
        let Range { start, end } = names::records(&span);
        self.range(&start, &end, size);
    }

    pub(crate) fn shadows(&mut self, span: Range<Position>, count: usize) {
        let Range { start, end } = names::shadows(&span);
        self.range(&start, &end, Size { records: count, bytes: WALK.bytes });
    }

    /// The first keys of a range, as the disk names them.
    pub(crate) fn range(&mut self, start: &[u8], end: &[u8], size: Size) {
        let fetched = self.node.shelf.journal.fetched_until(start);
        if fetched.as_deref().unwrap_or(start) < end {
            self.fetches.push(Fetch::Page {
                start: start.into(),
                end: end.into(),
                keys: size.records,
                bytes: size.bytes,
                patience: self.patience,
            });
        }
    }

    /// All that the answer reads.
    pub(super) fn question(&mut self, partition: Option<Partition>, question: &Question) {
        // A short page is better than none in time.
        self.patience = self.node.config.timeout / 10;

        match (question, partition) {
            (Question::Scan { span, wanted, .. }, Some(partition)) => {
                self.keys_of_batch(partition);
                self.scan(span, wanted.0.as_ref());
            }
            (Question::Walk { span, .. }, _) => self.page(span.clone(), WALK),
            _ if !self.takes_keys() => {}
            (Question::Order(order), _) => {
                let ring_id = self.node.shelf.sums.ring_id;
                order.transaction.keys().for_each(|key| self.write(&key.name(ring_id)));
            }
            (_, Some(partition)) => self.question_about(partition, question),
            (_, None) => {}
        }
    }

    fn question_about(&mut self, partition: Partition, question: &Question) {
        match question {
            Question::Read { key, wants_shadow: false, .. } => {
                self.record(key);
            }
            Question::Read { key, .. }
            | Question::Hand { key, .. }
            | Question::Shadow { key, .. } => {
                self.record_and_shadow(key);
            }
            Question::Write { key, .. } => self.write(key),
            Question::Pieces { names, .. } => self.records(names),
            Question::Check { dead, .. } | Question::Remove { dead, .. } => self.records(dead),
            Question::Digests(records) => self.records(records),
            Question::Pending => self.note(Note::Pending(partition)),
            Question::Vote { motion, .. } => self.motion(partition, motion),
            _ => return,
        }
        self.batch(partition);
    }

    fn motion(&mut self, partition: Partition, motion: &Motion) {
        match motion {
            Motion::Prepare(_) => return self.note(Note::Pending(partition)),
            Motion::Read { keys, .. } => keys.iter().for_each(|(key, _)| self.write(key)),
            // The decision, after which the batch is written, is no call and cannot be parked.
            Motion::Accept(Pending { batch, .. })
            | Motion::AcceptAbridged(Abridged { batch, .. }) => {
                Batch::decode_keys(batch).iter().flatten().for_each(|key| self.write(key));
            }
            Motion::Write { changes, .. } => return self.changes(changes),
        }

        // The motion may show that the batch before it is decided.
        self.keys_of_batch(partition);
    }

    /// It fetches a whole page whatever the limit, and the next scans use the rest.
    fn scan(&mut self, span: &Range<Position>, wanted: Option<&Wanted>) {
        let span = match wanted {
            Some(Wanted::Outlines(filter)) => self.node.occupied(span, filter),
            _ => span.clone(),
        };
        if self.node.shelf.fetched_until(span.start).is_none() {
            self.page(span, Size { records: PAGE_RECORDS_MAX, bytes: PAGE_BYTES });
        }
    }

    fn records<T>(&mut self, keys: &[(Bytes, T)]) {
        keys.iter().for_each(|(key, _)| self.record(key));
    }

    fn named(&mut self, key: &[u8], name: fn(&[u8]) -> Vec<u8>) {
        if self.takes_keys() && key.len() <= NAME_BYTES_MAX {
            self.key(&name(key));
        }
    }
}
