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
use crate::io::Refusal;
use crate::message::{Answer, Question, Trust};
use crate::node::{Ask, Scope};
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
        task.pause(PAUSE * look).await;

        // A source that has become lacking in between may have lost what it vouched for.
        let trust = difference.narrow(source).await?;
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
    /// Drops the slots whose sums at the source are this node's before or after the call.
    async fn narrow(&mut self, source: &Source<'_>) -> Result<Trust, Refusal> {
        let scope = self.scope;
        let own = || source.task.node().shelf.sums.slots(scope.partition).map(|slot| slot.sum);

        let before = own();
        let Answer::Sums { sums, trust } = source.ask(Some(scope), Question::Slots).await? else {
            return Err(Refusal::Invalid);
        };
        let after = own();

        self.slots.retain(|&slot| {
            let place = usize::from(slot) % PARTITION_SLOTS;
            sums.get(place).is_none_or(|sum| ![0, before[place], after[place]].contains(sum))
        });
        Ok(trust)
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
            let question =
                Question::Hand { key: found.key, record: found.record, is_late: false.into() };
            Ask { to, epoch, scope: Some(self.scope), question }
        }));

        // The next look shows whether they were taken.
        task.transfer_all(asks).await;
        Ok(())
    }
}
