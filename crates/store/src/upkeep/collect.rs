//! Removes tombstones by agreement. The first owner of a partition leads four rounds among all members:
//!
//! 1. *Check*: every owner has the tombstone, and no other member has a record of the partition.
//!    Whatever is read from now on includes the tombstone.
//! 2. *Promise*: every member stamps its writes above a new time, and names that time in the calls of
//!    all that it begins from now on.
//! 3. *Settle*: every member refuses calls that name an earlier time, and confirms that it has had no
//!    record for others since the check. So nothing older than the tombstone is left, or on its way.
//!    An owner first fetches what it has missed (`vouch.rs`).
//! 4. *Remove*: the owners drop the tombstone.
//!
//! An expired record first has to become a tombstone (`bury.rs`).
//!
//! The partitions of a wave take each round at the same time, but each has its own calls, and
//! drops out alone if one of them fails.

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::dead::Wanted;
use super::survey::survey;
use super::waves::{Wave, Waves};
use super::{is_down, ready, upkeep_pause};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Task};
use crate::ring::{Member, Ring};
use crate::shelf::Found;
use crate::slot::Partition;

/// The rounds of one wave.
struct Rounds<'a> {
    task: &'a Task,
    ring: &'a Ring,
    waves: &'a mut Waves,
    /// Those that have passed all rounds so far.
    removals: Vec<Removal>,
}

/// The part of one partition in a wave.
struct Removal {
    partition: Partition,
    /// The time that the members promise.
    time: u64,
    /// Keys, with the digests of their records.
    dead: Vec<(Bytes, u128)>,
}

#[derive(PartialEq)]
enum Pass {
    /// It has removed tombstones, and no partition has dropped out.
    Complete,
    Incomplete,
}

/// So many tombstones are worth the commits of a wave, and the calls for one of its partitions.
const ENOUGH_FOR_WAVE: u64 = 64;
const ENOUGH_FOR_PARTITION: u64 = 16;

pub(crate) async fn run(task: Task) {
    let mut gathers_until = Time::ZERO;
    while !task.node().config.has(Fault::NeverCollects) {
        let pause = upkeep_pause(&mut task.node());
        let left = gathers_until.since(task.now());
        task.pause(if left.is_zero() { pause } else { pause.min(left) }).await;
        let ring = ready(&task).await;

        let mut partitions = led_here(&task.node(), &ring);
        if partitions.is_empty() || !can_collect(&task.node(), &ring) {
            continue;
        }

        let may_wait = task.now() < gathers_until;
        if may_wait && !any_member_lacks_room(&task).await {
            keep_worthwhile(&task.node(), &mut partitions);
            collect(&task, &ring, partitions).await;
        } else if collect(&task, &ring, partitions).await == Pass::Complete {
            let node = task.node();
            gathers_until = node.now.mono + node.config.gathering;
        }
    }
}

fn led_here(node: &Node, ring: &Ring) -> Vec<Partition> {
    let leads = |&it: &Partition| ring.layout.owners(it).next().is_some_and(|it| it.id == node.id);
    let has_dead = |&it: &Partition| Wanted::Tombstones.may_be_in(&node.shelf.sums.partition(it));
    node.shelf.sums.used().filter(leads).filter(has_dead).collect()
}

fn can_collect(node: &Node, ring: &Ring) -> bool {
    ring.change.is_none()
        && node.epoch() == ring.epoch
        && !ring.members().any(|it| is_down(node, it))
}

/// Asks the members. One that does not answer would fail the rounds anyway.
async fn any_member_lacks_room(task: &Task) -> bool {
    survey(task, Time::NEVER).await.is_ok_and(|survey| {
        let mut reports = survey.members.into_iter().filter_map(|(_, report)| report.ok());
        reports.any(|report| report.condition.room.is_low)
    })
}

fn keep_worthwhile(node: &Node, partitions: &mut Vec<Partition>) {
    let tombstones = |partition: &Partition| node.shelf.sums.partition(*partition).tombstones;
    partitions.retain(|partition| tombstones(partition) >= ENOUGH_FOR_PARTITION);
    if partitions.iter().map(tombstones).sum::<u64>() < ENOUGH_FOR_WAVE {
        partitions.clear();
    }
}

/// The next pass finds again what is left, and `tidings ring status` counts it.
async fn collect(task: &Task, ring: &Ring, partitions: Vec<Partition>) -> Pass {
    let mut waves = Waves::new(&mut task.node(), partitions);
    let mut ended = 0;
    let wanted = |node: &Node, _| can_collect(node, ring).then_some(Wanted::Tombstones);
    while let Some(wave) = waves.next(task, wanted).await {
        match Rounds::new(task, ring, &mut waves, wave).run().await {
            Ok(count) => ended += count,
            Err(_) => return Pass::Incomplete,
        }
    }

    let is_complete = ended > 0 && !waves.has_given_up && can_collect(&task.node(), ring);
    if is_complete { Pass::Complete } else { Pass::Incomplete }
}

impl<'a> Rounds<'a> {
    fn new(task: &'a Task, ring: &'a Ring, waves: &'a mut Waves, wave: Wave) -> Rounds<'a> {
        let removals = wave.iter().map(|(partition, found)| Removal::new(*partition, found));
        Rounds { task, ring, waves, removals: removals.collect() }
    }

    /// Returns how many removals have passed all rounds. It fails if further waves are of no use.
    async fn run(mut self) -> Result<usize, Refusal> {
        let ring = self.ring;
        let pass = self.task.node().rng.u64();

        let checks =
            self.round(|removal, to| Question::Check { pass, dead: removal.dead_at(ring, to) });
        for (answers, removal) in checks.await?.into_iter().zip(&mut self.removals) {
            removal.keep_agreed(ring, answers);
        }
        self.removals.retain(|removal| !removal.dead.is_empty());

        self.barriers().await;
        self.round(|removal, _| Question::Promise { pass, time: removal.time }).await?;
        // After these, only a rollback can make a batch with an earlier promise the last.
        self.barriers().await;

        // Ordered results go above what is vouched for, so no earlier write may arrive after that.
        let settle = |time, is_early: bool| Question::Settle { pass, time, is_early };
        self.round(|removal, _| settle(removal.time, true)).await?;
        self.round(|removal, _| settle(removal.time, false)).await?;

        self.round(|removal, to| Question::Remove { pass, dead: removal.dead_at(ring, to) })
            .await?;
        Ok(self.removals.len())
    }

    /// Asks all members about each removal. It keeps those for which all have answered, and returns
    /// their answers.
    async fn round(
        &mut self,
        question: impl Fn(&Removal, &Member) -> Question,
    ) -> Result<Vec<Vec<Answer>>, Refusal> {
        let ring = self.ring;
        let mut asks = Vec::new();
        for removal in &self.removals {
            let scope = Some(self.task.node().scope(removal.partition));
            for to in ring.members() {
                asks.push(Ask { to, epoch: ring.epoch, scope, question: question(removal, to) });
            }
        }
        let mut outcomes = self.task.ask_all(asks, Time::NEVER).await.into_iter();

        let mut all = Vec::new();
        let mut obstacle = None;
        for removal in std::mem::take(&mut self.removals) {
            // All are taken first, or those after a refusal would count for the next partition.
            let own = Vec::from_iter(outcomes.by_ref().take(ring.members().count()));
            match own.into_iter().collect() {
                Ok(answers) => {
                    all.push(answers);
                    self.removals.push(removal);
                }
                Err(why @ (Refusal::Stranger | Refusal::Disk)) => obstacle = Some(why),
                Err(_) => self.waves.give_up(removal.partition),
            }
        }
        assert!(outcomes.next().is_none(), "each outcome belongs to a removal");
        obstacle.filter(|_| all.is_empty()).map_or(Ok(all), Err)
    }

    /// S4: no batch from before this moment stays pending.
    async fn barriers(&mut self) {
        if self.task.node().config.has(Fault::NoBarrier) {
            return;
        }

        let batches = self.removals.iter().map(|removal| (removal.partition, Vec::new())).collect();
        let failed = self.waves.decide_batches(self.task, batches).await;
        self.removals.retain(|removal| !failed.contains(&removal.partition));
    }
}

impl Removal {
    fn new(partition: Partition, group: &[Found]) -> Removal {
        let time = group.iter().map(|found| found.record.newest().time).max().unwrap_or(0);
        let dead = group.iter().map(|found| (found.key.clone(), found.record.digest(&found.key)));
        Removal { partition, time, dead: dead.collect() }
    }

    fn dead_at(&self, ring: &Ring, member: &Member) -> Vec<(Bytes, u128)> {
        if ring.owns(member.id, self.partition) { self.dead.clone() } else { Vec::new() }
    }

    /// Takes the answers to the check, in the order of the members.
    fn keep_agreed(&mut self, ring: &Ring, answers: Vec<Answer>) {
        let mut unanimous = vec![true; self.dead.len()];
        for (member, answer) in ring.members().zip(answers) {
            let Answer::Checked { promised, agreed } = answer else { return self.dead.clear() };
            self.time = self.time.max(promised.saturating_add(1));
            if ring.owns(member.id, self.partition) {
                for (place, all_agree) in unanimous.iter_mut().enumerate() {
                    *all_agree &= agreed.get(place) == Some(&true);
                }
            }
        }

        let mut unanimous = unanimous.into_iter();
        self.dead.retain(|_| unanimous.next() == Some(true));
    }
}
