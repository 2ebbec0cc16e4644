//! Fetches what another owner has and this node lacks.
//!
//! The sums of partitions, and then of slots, show where the two differ. A walk through Merkle
//! trees, which both build for the occasion, finds the keys.

use std::ops::Range;

use tidings_proto::anti_entropy::merkle::{self, HashRange, TreeWalk};
use tidings_proto::wire::record::Appended;
use tidings_proto::wire::record::Reader;

use super::BREATH;
use super::differing::Difference;
use super::sources::Heard;
use crate::ballot::Pledge;
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Outcome, PartitionSum, Question, Trust};
use crate::node::{Arrival, Ask, Scope, Task};
use crate::ring::Member;
use crate::shelf::{Page, Size};
use crate::slot::{Partition, Position};

/// The records of this node that one walk compares.
const SPAN: Size = Size { records: 1024, bytes: 2 << 20 };
const WALK_REQUEST_BYTES: usize = 16 << 10;
/// A pull waits while more than this waits for the disk, so that it leaves room for clients.
const UNWRITTEN_BYTES: usize = 4 << 20;

/// Another owner, under one epoch of the ring.
pub(super) struct Source<'a> {
    pub(super) task: &'a Task,
    pub(super) member: &'a Member,
    pub(super) epoch: u64,
}

impl Source<'_> {
    /// For each partition, what the source has said of its copy, once this node has all of its records.
    pub(super) async fn pull(
        &self,
        partitions: &[Partition],
    ) -> Result<Vec<Result<Heard, Refusal>>, Refusal> {
        let sums = self.sums(partitions).await?;
        let mut outcomes = Vec::with_capacity(sums.len());
        for (&partition, theirs) in partitions.iter().zip(sums) {
            let is_equal = self.matches(partition, &theirs);
            let secret = self.task.node().standing(partition).secret;
            let outcome = match self.pull_pledge(partition, theirs.pledge.0).await {
                Ok(()) if is_equal => Ok(theirs.trust),
                Ok(()) => self.pull_slots(partition).await,
                Err(why) => Err(why),
            };
            if outcome.is_ok() && self.task.node().standing(partition).secret == secret {
                self.task.node().note_pulled(partition, self.epoch, self.member.id);
            }
            if let Err(why @ (Refusal::Silent | Refusal::Epoch | Refusal::Disk)) = outcome {
                return Err(why);
            }
            // A source that has become lacking in between may have lost what it vouched for.
            let heard = Heard::new(self.member.id, &theirs);
            outcomes.push(outcome.and_then(|trust| match trust {
                Trust::Lacking if heard.is_whole() => Err(Refusal::Unready),
                _ => Ok(heard),
            }));
        }
        Ok(outcomes)
    }

    /// Learns the source's fence, and returns whether this node has the same records.
    pub(super) fn matches(&self, partition: Partition, theirs: &PartitionSum) -> bool {
        let mut node = self.task.node();
        node.observe(partition, self.epoch, theirs.fence);
        let is_current = node.admit(Scope { partition, promised: theirs.fence.promised }).is_ok();
        is_current && node.shelf.sums.partition(partition).sum == theirs.sum
    }

    pub(super) async fn sums(&self, of: &[Partition]) -> Result<Vec<PartitionSum>, Refusal> {
        match self.ask(None, Question::Partitions(of.to_vec())).await? {
            Answer::Partitions(sums) if sums.len() == of.len() => Ok(sums),
            _ => Err(Refusal::Invalid),
        }
    }

    pub(super) async fn ask(&self, scope: Option<Scope>, question: Question) -> Outcome {
        let ask = Ask { to: self.member, epoch: self.epoch, scope, question };
        self.task.transfer_all(vec![ask]).await.swap_remove(0)
    }

    /// Takes the promise and the pending batch of the source, where they are higher.
    pub(super) async fn pull_pledge(
        &self,
        partition: Partition,
        theirs: Option<Pledge>,
    ) -> Result<(), Refusal> {
        let task = self.task;
        let is_wanted = !task.node().config.has(Fault::CopiesNoPledge);
        let Some(theirs) = theirs.filter(|_| is_wanted) else { return Ok(()) };
        task.node().raise_promise(partition, theirs.promised);
        if theirs.rank <= task.node().pledge(partition).rank {
            return Ok(());
        }
        let scope = task.node().scope(partition);
        task.node().admit_commit()?;
        let Answer::Pending(found) = self.ask(Some(scope), Question::Pending).await? else {
            return Err(Refusal::Invalid);
        };
        let Some(pending) = found else { return Ok(()) };

        // No hint brings a batch that this node had accepted before it stopped. If that batch were
        // displaced unwritten, only reading its slots would find the records.
        task.warm(|needs| needs.batch(partition)).await;
        task.warm(|needs| needs.keys_of_batch(partition)).await;
        let mut node = task.node();
        if node.admit_voting(partition).is_ok() {
            node.learn_from_proposal(partition, pending.rank);
        }
        node.keep_pending(partition, &pending, Arrival::Pulled)
    }

    async fn pull_slots(&self, partition: Partition) -> Result<Trust, Refusal> {
        let (Difference { scope, slots }, trust) = Difference::for_pull(self, partition).await?;
        self.fetch_slots(scope, &slots).await.map(|()| trust)
    }

    /// Both nodes read all records of these slots.
    pub(super) async fn fetch_slots(&self, scope: Scope, slots: &[u16]) -> Result<(), Refusal> {
        self.task.node().stats.slots_pulled += slots.len() as u64;
        let mut spans: Vec<Range<Position>> = Vec::new();
        for &slot in slots {
            let span = Position::first_of(slot)..Position::first_of(slot + 1);
            match spans.last_mut() {
                Some(last) if last.end == span.start => last.end = span.end,
                _ => spans.push(span),
            }
        }
        let mut outcome = Ok(());
        for mut span in spans {
            while !span.is_empty() {
                let own = self.task.page(span.clone(), SPAN).await?;
                let part = span.start..own.end;
                span.start = own.end;
                let only = self.differences(scope, part.clone(), own).await?;
                match self.fetch(scope, part, only).await {
                    Err(why @ (Refusal::Full | Refusal::Invalid)) => outcome = Err(why),
                    fetched => fetched?,
                }
            }
        }
        outcome
    }

    /// The hashes of the keys of which the source has another record; `None` for all keys.
    async fn differences(
        &self,
        scope: Scope,
        span: Range<Position>,
        own: Page,
    ) -> Result<Option<Vec<u64>>, Refusal> {
        if own.records.is_empty() {
            return Ok(None);
        }
        let mut tree = own.tree();
        let mut walk = TreeWalk::new(&tree, HashRange::ALL);
        while !walk.is_done() {
            let mut page = Vec::new();
            walk.request(&mut tree, WALK_REQUEST_BYTES).put(&mut page);
            let question = Question::Walk { span: span.clone(), page: page.into() };
            let Answer::Walked(Some(page)) = self.ask(Some(scope), question).await? else {
                return Ok(None);
            };
            let page = merkle::Page::read(&mut Reader::new(&page)).map_err(|_| Refusal::Invalid)?;
            if walk.answered(&mut tree, &page).is_err() {
                return Ok(None);
            }
        }
        let mut hashes: Vec<_> = walk.theirs().iter().map(|head| head >> 32).collect();
        hashes.sort_unstable();
        Ok(Some(hashes))
    }

    /// A full node skips additions and goes on, because the deletes among the rest make room. Any
    /// node skips a record that is too large to merge. In both cases, the pull is not complete.
    async fn fetch(
        &self,
        scope: Scope,
        mut span: Range<Position>,
        only: Option<Vec<u64>>,
    ) -> Result<(), Refusal> {
        let mut outcome = Ok(());
        while !span.is_empty() && only.as_ref().is_none_or(|only| !only.is_empty()) {
            let question = Question::Scan {
                wanted: Appended(None),
                span: span.clone(),
                limit: SPAN.records,
                only: only.clone(),
                skips_pieces: false,
                is_weak: true,
            };
            let records = match self.ask(Some(scope), question).await? {
                Answer::Page { records, end, .. } if end > span.start => {
                    span.start = end;
                    records
                }
                _ => return Err(Refusal::Invalid),
            };
            self.task
                .warm(|needs| records.iter().for_each(|(key, _)| needs.record_and_shadow(key)))
                .await;
            for (key, record) in &records {
                let mut node = self.task.node();
                match node.hold(scope, key, record) {
                    Err(why @ (Refusal::Full | Refusal::Invalid)) => outcome = Err(why),
                    held => node.stats.records_pulled += u64::from(held?.1),
                }
            }
            while self.task.node().shelf.journal.unwritten_bytes() > UNWRITTEN_BYTES {
                self.task.node().admit_write(scope)?;
                self.task.pause(10 * BREATH).await;
            }
        }
        outcome
    }
}
