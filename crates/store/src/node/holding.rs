//! Holds back the answer to a read while an unfinished batch has one of its keys (rule B13).
//!
//! The owner waits instead of the reader, because only it knows of the batch.

use std::collections::BTreeMap;

use tidings_proto::Time;

use super::{Caller, Node, Scope};
use crate::config::Fault;
use crate::io::Refusal;
use crate::limits::HELD_READS_MAX;
use crate::message::Question;
use crate::slot::{Partition, Position};

#[derive(Default)]
pub(super) struct Holding {
    reads: BTreeMap<Partition, Vec<Asked>>,
    count: usize,
}

struct Asked {
    caller: Caller,
    scope: Scope,
    question: Question,
    epoch: u64,
    /// It is refused by then. Otherwise its caller would take this owner for silent.
    overdue: Time,
}

impl Holding {
    pub(super) fn partitions(&self) -> Vec<Partition> {
        self.reads.keys().copied().collect()
    }

    pub(super) fn has(&self, partition: Partition) -> bool {
        self.reads.contains_key(&partition)
    }
}

impl Node {
    /// Answers a question about a partition, now or when the batch with its keys is finished.
    pub(super) fn answer_in_order(&mut self, caller: Caller, scope: Scope, question: Question) {
        let overdue = self.now.mono + self.config.timeout / 2;
        self.answer_or_hold(Asked { caller, scope, question, epoch: self.epoch(), overdue });
    }

    /// Answers the reads that need not wait any longer.
    pub(super) fn release_reads(&mut self, partition: Partition) {
        let reads = self.holding.reads.remove(&partition).unwrap_or_default();
        self.holding.count -= reads.len();

        for asked in reads {
            if asked.epoch == self.epoch() {
                self.answer_or_hold(asked);
            } else {
                self.reply(asked.caller, Err(Refusal::Epoch));
            }
        }
    }

    /// Whether a read of the `wanted` keys could miss a decided write here.
    pub(crate) fn may_miss_write(
        &mut self,
        partition: Partition,
        wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<bool, Refusal> {
        Ok(self.unwritten(partition, wanted)?.is_some() && !self.config.has(Fault::NoHolding))
    }

    fn answer_or_hold(&mut self, asked: Asked) {
        match self.must_wait(asked.scope, &asked.question) {
            Ok(false) => self.answer_now(asked.caller, Some(asked.scope), asked.question),
            Ok(true) if self.now.mono < asked.overdue && self.holding.count < HELD_READS_MAX => {
                self.holding.reads.entry(asked.scope.partition).or_default().push(asked);
                self.holding.count += 1;
                self.watch_read();
            }
            Ok(true) => self.reply(asked.caller, Err(Refusal::Busy)),
            Err(refusal) => self.reply(asked.caller, Err(refusal)),
        }
    }

    fn must_wait(&mut self, scope: Scope, question: &Question) -> Result<bool, Refusal> {
        let partition = scope.partition;
        let Some(since) = self.unfinished.since(partition) else { return Ok(false) };

        // Such an owner can finish no batch, and `answering.rs` says how far its answer counts.
        if self.admit(scope).is_err() || self.is_lacking(partition) || self.has_disk_failed() {
            return Ok(false);
        }
        // A weak read has to work without a majority, so it waits only as long as batches take.
        if question.is_weak_read() && self.now.mono >= since + self.config.heartbeat {
            return Ok(false);
        }

        match question {
            Question::Read { key, .. } => self.may_miss_write(partition, |name| *name == **key),
            Question::Pieces { names, .. } => self
                .may_miss_write(partition, |name| names.iter().any(|(piece, _)| **piece == *name)),
            // Repair asks for the pieces too. It must not wait, since a quorum may depend on it.
            Question::Scan { span, skips_pieces: true, .. } => {
                self.may_miss_write(partition, |name| span.contains(&Position::of(name)))
            }
            _ => Ok(false),
        }
    }
}
