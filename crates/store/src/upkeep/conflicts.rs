//! Compares shadows with their records, once all owners answer.
//!
//! The shadows of a key together have every write that was acknowledged since the first blind one.
//! If the record agrees with them, they go. Otherwise something has won that no client has sent to
//! these owners. It can be a later write that was sloppy or has failed, or an earlier one that a
//! rollback has hidden. The disks can look the same in both cases, so all owners keep the shadow
//! until a client replaces the value or an operator decides.

use std::sync::Arc;
use std::time::Duration;

use tidings_proto::Time;
use tidings_proto::wire::record::Bytes;

use super::{BREATH, INTERVAL, is_down, ready, upkeep_pause};
use crate::io::{Conflict, Entry, Error, Refusal, Reply, Silent, Version};
use crate::message::{Answer, Question};
use crate::node::{Ask, Node, Task};
use crate::record::{Encoded, PIECES, Record, Selection, Shadow};
use crate::request::open;
use crate::ring::{Member, Ring};
use crate::slot::{Partition, Position};

/// Keys at a time. Their values may be large, so these are few.
const BATCH: usize = 32;

/// Those who may have a record or a shadow of a partition: its owners, and this node.
struct Holders<'a> {
    task: &'a Task,
    ring: &'a Ring,
    partition: Partition,
    members: Vec<Member>,
    /// When to give up on an answer.
    until: Time,
}

/// What they have of one key.
struct Sight {
    key: Bytes,
    record: Encoded,
    /// If that is a head, the same with the pieces that the shadow concerns.
    open: Option<Record>,
    shadow: Option<Arc<Shadow>>,
    /// The shadow of each holder.
    shadows: Vec<Option<Arc<Shadow>>>,
}

pub(crate) async fn run(task: Task) {
    let mut reported = None;
    loop {
        let ring = ready(&task).await;
        let partitions: Vec<_> = task.node().shadows.partitions().collect();
        for partition in partitions {
            let begins = begin_check(&mut task.node(), &ring, partition);
            if begins && check(&Holders::new(&task, &ring, partition, Time::NEVER)).await.is_err() {
                // The status names the owner that does not answer.
                task.node().shadows.postpone(partition, Time::ZERO);
            }
        }
        let trouble = task.node().shadows.trouble();
        if trouble != reported {
            trouble.iter().for_each(|it| task.node().report(it.clone()));
            reported = trouble;
        }
        task.rest(INTERVAL).await;
    }
}

/// Some of the conflicts in the first partition from this position on that has shadows here.
pub(crate) async fn list(task: &Task, from: Position) -> Result<Reply, Error> {
    let ring = task.node().ring.clone().ok_or(Error::NoRing)?;
    let Some(partition) = task.node().shadows.partitions().find(|it| it.positions().end > from)
    else {
        return Ok(Reply::Conflicts { conflicts: Vec::new(), next: Position::END });
    };
    let holders = Holders::new(task, &ring, partition, deadline(task));
    let (keys, next) = holders.own_keys(from).await.map_err(refused)?;
    let sights = holders.look(keys).await.map_err(refused)?;
    let wall_ms = task.node().now.wall_ms;
    let mut conflicts = Vec::new();
    for sight in sights.into_iter().filter(|it| it.expected(wall_ms).is_some()) {
        conflicts.extend(sight.conflict(task, wall_ms).await?);
    }
    Ok(Reply::Conflicts { conflicts, next })
}

pub(crate) async fn dismiss(task: &Task, key: Bytes) -> Result<Reply, Error> {
    let ring = task.node().ring.clone().ok_or(Error::NoRing)?;
    let holders = Holders::new(task, &ring, Partition::of(&key), deadline(task));
    let sights = holders.look(vec![key]).await.map_err(refused)?;
    let dropped = holders.drop_shadows(&sights).await;
    dropped.map(|()| Reply::Dismissed).map_err(|silent| Error::Unknown(vec![silent]))
}

/// Returns whether the partition is due, and all its owners are up.
fn begin_check(node: &mut Node, ring: &Ring, partition: Partition) -> bool {
    let is_due =
        node.shadows.is_due(partition, node.now.mono) || !node.standing(partition).is_owned;
    let begins = is_due && !ring.owners(partition).any(|owner| is_down(node, owner));
    if begins {
        let next = node.now.mono + upkeep_pause(node);
        node.shadows.postpone(partition, next);
    }
    begins
}

async fn check(holders: &Holders<'_>) -> Result<(), Silent> {
    let (task, span) = (holders.task, holders.partition.positions());
    let (mut from, mut conflicts) = (span.start, 0);
    while from < span.end {
        let (keys, next) = holders.own_keys(from).await?;
        let sights = holders.look(keys).await?;
        let wall_ms = task.node().now.wall_ms;
        let (doubtful, clear): (Vec<_>, Vec<_>) =
            sights.into_iter().partition(|sight| sight.expected(wall_ms).is_some());
        holders.drop_shadows(&clear).await?;
        conflicts += confirm(holders, doubtful).await?;
        from = next;
        task.pause(BREATH).await;
    }
    task.warm(|needs| needs.shadows(holders.partition.positions(), 1)).await;
    task.node().end_check(holders.partition, conflicts).map_err(|why| holders.own_refusal(why))
}

/// Counts the conflicts that last, and gives their shadows to all owners. A write that is under way
/// looks like a conflict only until it has reached a shadow.
async fn confirm(holders: &Holders<'_>, doubtful: Vec<Sight>) -> Result<u64, Silent> {
    if doubtful.is_empty() {
        return Ok(0);
    }
    let task = holders.task;
    let is_known = |it: &Sight| it.shadows.iter().all(|own| *own == it.shadow);
    let patience = task.node().config.patience;
    task.pause(if doubtful.iter().all(is_known) { Duration::ZERO } else { patience }).await;
    let again = holders.look(doubtful.iter().map(|it| it.key.clone()).collect()).await?;
    let wall_ms = task.node().now.wall_ms;
    let lasts = |(now, before): &(Sight, Sight)| {
        let Some((shadow, earlier)) = now.shadow.as_ref().zip(before.shadow.as_ref()) else {
            return false;
        };
        shadow.is_still_missing(earlier, now.present(), wall_ms)
    };
    let lasting: Vec<_> = again.into_iter().zip(doubtful).filter(lasts).map(|it| it.0).collect();
    let owns = |member: &Member| holders.ring.owns(member.id, holders.partition);
    // This node drops its own only afterwards, if it is no owner any more.
    holders.set_shadows(&lasting, |it, _, _| it.shadow.clone()).await?;
    holders.set_shadows(&lasting, |_, to, own| own.filter(|_| owns(to)).cloned()).await?;
    Ok(lasting.len() as u64)
}

impl<'a> Holders<'a> {
    fn new(task: &'a Task, ring: &'a Ring, partition: Partition, until: Time) -> Holders<'a> {
        let mut members: Vec<_> = ring.owners(partition).cloned().collect();
        let node = task.node();
        if !ring.owns(node.id, partition) && node.shelf.journal.has_disk() {
            let name = node.peers.name().clone();
            members.push(Member { id: node.id, name, zone: "".into(), weight: 0 });
        }
        Holders { task, ring, partition, members, until }
    }

    /// The next keys of which this node has a shadow, and where the ones after them begin.
    async fn own_keys(&self, from: Position) -> Result<(Vec<Bytes>, Position), Silent> {
        let all = self.partition.positions();
        let span = from.max(all.start)..all.end;
        let warmed = self.task.warm_by(self.until, |needs| needs.shadows(span.clone(), BATCH));
        warmed.await.map_err(|why| self.own_refusal(why))?;

        let keys = self.task.node().with_shelf(|shelf| shelf.shadowed(span, BATCH));
        keys.map_err(|why| self.own_refusal(why))
    }

    async fn look(&self, keys: Vec<Bytes>) -> Result<Vec<Sight>, Silent> {
        let read = |key: &Bytes| Question::Read {
            key: key.clone(),
            known: None,
            wants_shadow: true,
            is_weak: true,
        };
        let calls = keys.iter().flat_map(|key| self.members.iter().map(move |to| (to, read(key))));
        let mut answers = self.ask_all(calls.collect()).await?.into_iter();
        let mut sights = Vec::with_capacity(keys.len());
        for key in keys {
            let record = Encoded::new(Record::default());
            let mut sight = Sight { key, record, open: None, shadow: None, shadows: Vec::new() };
            for (from, answer) in self.members.iter().zip(&mut answers) {
                let Answer::Record { record, shadow, .. } = answer else {
                    return Err(Silent { name: from.name.clone(), why: Refusal::Invalid });
                };
                sight.record = record.iter().fold(sight.record, |a, b| a.joined(b));
                let both = sight.shadow.into_iter().chain(shadow.clone());
                sight.shadow = both.reduce(|a, b| Arc::new(Arc::unwrap_or_clone(a).joined(&b)));
                sight.shadows.push(shadow);
            }
            if let Some(shadow) = sight.shadow.as_ref().filter(|_| sight.record.is_split()) {
                let pieces = sight.record.pieces_for(&Selection::Names(shadow.names()));
                let opened = open(self.task, &sight.key, &sight.record, &pieces).await;
                sight.open = Some(opened.map_err(|error| match error {
                    Error::NoQuorum(silent) if !silent.is_empty() => silent[0].clone(),
                    _ => self.own_refusal(Refusal::Unready),
                })?);
            }
            sights.push(sight);
        }
        Ok(sights)
    }

    /// All have to release theirs first. One that stayed alone would miss writes, and take them for
    /// conflicts.
    async fn drop_shadows(&self, sights: &[Sight]) -> Result<(), Silent> {
        let released = |own: &Arc<Shadow>| {
            let mut shadow = Shadow::clone(own);
            shadow.is_released = true;
            Arc::new(shadow)
        };
        self.set_shadows(sights, |_, _, own| own.map(released)).await?;
        self.set_shadows(sights, |_, _, _| None).await
    }

    /// Changes the shadows that differ from the wanted ones.
    async fn set_shadows(
        &self,
        sights: &[Sight],
        wanted: impl Fn(&Sight, &Member, Option<&Arc<Shadow>>) -> Option<Arc<Shadow>>,
    ) -> Result<(), Silent> {
        let mut calls = Vec::new();
        for sight in sights {
            for (to, own) in self.members.iter().zip(&sight.shadows) {
                let shadow = wanted(sight, to, own.as_ref());
                if *own != shadow {
                    calls.push((to, Question::Shadow { key: sight.key.clone(), shadow }));
                }
            }
        }
        self.ask_all(calls).await.map(drop)
    }

    /// Fails unless all answer.
    async fn ask_all(&self, calls: Vec<(&Member, Question)>) -> Result<Vec<Answer>, Silent> {
        let (epoch, scope) = (self.ring.epoch, Some(self.task.node().scope(self.partition)));
        let asked: Vec<_> = calls.iter().map(|(to, _)| *to).collect();
        let asks = calls.into_iter().map(|(to, question)| Ask { to, epoch, scope, question });
        let outcomes = self.task.ask_all(asks.collect(), self.until).await;
        let named = |(to, outcome): (&Member, Result<_, _>)| {
            outcome.map_err(|why| Silent { name: to.name.clone(), why })
        };
        asked.into_iter().zip(outcomes).map(named).collect()
    }

    fn own_refusal(&self, why: Refusal) -> Silent {
        Silent { name: self.task.node().peers.name().clone(), why }
    }
}

impl Sight {
    fn present(&self) -> &Record {
        self.open.as_ref().unwrap_or(&self.record)
    }

    /// `None` if there is no conflict.
    fn expected(&self, wall_ms: u64) -> Option<Record> {
        self.shadow
            .as_ref()
            .filter(|shadow| !shadow.is_released)?
            .missing_in(self.present(), wall_ms)
    }

    /// Both values are whole, because an operator may write one of them back.
    async fn conflict(mut self, task: &Task, wall_ms: u64) -> Result<Option<Conflict>, Error> {
        let all = (0..PIECES).collect();
        self.open = Some(open(task, &self.key, &self.record, &all).await?);
        let Some(expected) = self.expected(wall_ms) else { return Ok(None) };
        let expected = open(task, &self.key, &expected, &all).await?;
        let [acknowledged, present] = [&expected, self.present()].map(|it| Version {
            entry: Entry::selected(it, &Selection::Whole, it, wall_ms),
            stamp_ms: it.newest().time >> 16,
        });
        Ok(Some(Conflict { key: self.key, acknowledged, present }))
    }
}

fn deadline(task: &Task) -> Time {
    let node = task.node();
    node.now.mono + node.config.timeout
}

fn refused(silent: Silent) -> Error {
    Error::NoQuorum(vec![silent])
}
