//! Finds the slots in which another owner really has more, without reading any value.
//!
//! While clients write, the sums of two owners are seldom all equal at once. They need not be: if a
//! slot has had the other's sum at any moment, this owner has all that the other had in it when it
//! answered. So it looks several times, and only what differs each time has to be read.

use std::time::Duration;

use tidings_proto::Time;

use super::dead::{Search, Wanted};
use super::pull::Source;
use super::sources::Heard;
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Question, Trust};
use crate::node::{Ask, Node, Scope};
use crate::slot::{PARTITION_SLOTS, Partition};

pub(super) struct Difference {
    pub(super) scope: Scope,
    pub(super) slots: Vec<u16>,
}

const LOOKS: u32 = 5;
/// What still differs after so many looks is hardly a write on its way.
const LOOKS_BEFORE_HANDING: u32 = 3;
/// The pause grows by this with each look.
const PAUSE: Duration = Duration::from_millis(3);
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// Reading less is cheaper than looking again.
const CHEAP_BYTES: u64 = 16 << 10;
/// The same for a node that has just started. Most of its differences are real, and others wait.
const CHEAP_BYTES_AT_START: u64 = 1 << 20;
/// A pull waits a millisecond for hints for so many bytes that it would have to read.
const BYTES_PER_MS: u64 = 1 << 10;
/// Further tombstones are left to the pull.
const HANDED_MAX: usize = 32;

/// `None` if this node has all that the source had at the call. Like a pull, it takes the source's
/// fence and pledge first. It looks no further once it is `overdue`.
pub(super) async fn difference(
    source: &Source<'_>,
    partition: Partition,
    overdue: Time,
) -> Result<Option<Difference>, Refusal> {
    let task = source.task;
    let theirs = source.sums(&[partition]).await?.swap_remove(0);
    let is_equal = source.matches(partition, &theirs);
    source.pull_pledge(partition, theirs.pledge.0).await?;
    if is_equal {
        return Ok(None);
    }

    let scope = task.node().scope(partition);
    let mut difference = Difference { scope, slots: partition.slots().collect() };
    for look in 0..LOOKS {
        if look == LOOKS_BEFORE_HANDING {
            difference.hand_tombstones(source).await?;
        }

        // A source that has become lacking in between may have lost what it vouched for.
        let trust = difference.narrow(source, PAUSE * (look + 1)).await?;
        if trust == Trust::Lacking && Heard::new(source.member.id, &theirs).is_whole() {
            return Err(Refusal::Unready);
        }
        if difference.slots.is_empty() {
            return Ok(None);
        }
        if task.now() >= overdue {
            break;
        }
    }
    Ok(Some(difference))
}

impl Difference {
    /// The slots that a pull has to read, and the trust of the source.
    pub(super) async fn for_pull(
        source: &Source<'_>,
        partition: Partition,
    ) -> Result<(Difference, Trust), Refusal> {
        let scope = source.task.node().scope(partition);
        let mut difference = Difference { scope, slots: partition.slots().collect() };
        let trust = difference.narrow(source, Duration::ZERO).await?;

        let began = source.task.now();
        let mut look = 1;
        while difference.is_worth_a_look(&source.task.node(), look, began) {
            // A source that has become lacking may have lost what it had at the first look.
            if difference.narrow(source, PAUSE_MAX.min(PAUSE * look)).await? == Trust::Lacking {
                return Ok((difference, Trust::Lacking));
            }
            look += 1;
        }
        Ok((difference, trust))
    }

    fn is_worth_a_look(&self, node: &Node, look: u32, began: Time) -> bool {
        let bytes: u64 = self.slots.iter().map(|&slot| node.shelf.sums.slot(slot).bytes).sum();
        let cheap_bytes = if node.is_warm { CHEAP_BYTES } else { CHEAP_BYTES_AT_START };

        // A node that has to copy does lack records, and others wait for it.
        if bytes <= cheap_bytes || node.must_copy(self.scope.partition) {
            return false;
        }

        // One slot can hold the whole store, and hints bring only what one of the two has missed.
        let until = node.hints_due.min(began + Duration::from_millis(bytes / BYTES_PER_MS));
        let awaits_hints = node.config.hints && !node.config.has(Fault::AwaitsNoHints);
        look < LOOKS || awaits_hints && node.now.mono < until
    }

    /// Drops the slots whose sums at the source this node has at any moment of the call, or of a
    /// pause after it.
    async fn narrow(&mut self, source: &Source<'_>, pause: Duration) -> Result<Trust, Refusal> {
        let task = source.task;
        let partition = self.scope.partition;
        let secret = task.node().standing(partition).secret;

        task.node().shelf.watch(partition, task.id());
        let answer = source.ask(Some(self.scope), Question::Slots).await;
        let seen = task.node().shelf.unwatch(partition, task.id());
        let Answer::Sums { sums, trust, .. } = answer? else { return Err(Refusal::Invalid) };
        self.drop_seen(&sums, &seen);

        if !self.slots.is_empty() && !pause.is_zero() {
            task.node().shelf.watch(partition, task.id());
            task.pause(pause).await;
            self.drop_seen(&sums, &task.node().shelf.unwatch(partition, task.id()));
        }

        // After a loss of records, an earlier sum says nothing about what this node has.
        if task.node().standing(partition).secret != secret {
            self.slots = partition.slots().collect();
        }
        Ok(trust)
    }

    fn drop_seen(&mut self, theirs: &[u128], seen: &[(u16, u128)]) {
        self.slots.retain(|&slot| {
            let sum = theirs.get(usize::from(slot) % PARTITION_SLOTS);
            sum.is_none_or(|&sum| sum != 0 && !seen.contains(&(slot, sum)))
        });
    }

    /// The source does the same meanwhile, so slots that differ only in tombstones become equal.
    async fn hand_tombstones(&self, source: &Source<'_>) -> Result<(), Refusal> {
        let Source { task, member: to, epoch } = *source;
        let mut search = Search::new(task, self.scope.partition, Wanted::Tombstones);
        let mut group = search.next_group(task).await?.unwrap_or_default();
        group.retain(|found| self.slots.contains(&found.position.slot()));
        group.truncate(HANDED_MAX);

        // Outdated records must not spread before their review.
        task.node().admit(self.scope)?;
        let asks = Vec::from_iter(group.into_iter().map(|found| {
            let question = Question::Hand { key: found.key, record: found.record, is_late: false };
            Ask { to, epoch, scope: Some(self.scope), question }
        }));

        // The next look shows whether they were taken.
        task.transfer_all(asks).await;
        Ok(())
    }
}
