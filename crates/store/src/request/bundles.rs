//! Reads small strings in bundles: one task and one question for all that go to the same owners.
//!
//! This node reads its own records, and the other owners of the quorum confirm them. Whatever they do
//! not confirm in time starts again as an ordinary read, which can merge, repair and name a failure.

use std::ops::RangeInclusive;
use std::sync::Arc;

use tidings_proto::Time;
use tidings_proto::wire::record::{Appended, Bytes};

use crate::config::Fault;
use crate::io::{Command, Copies, Done, Entry, Level, Operation, Output, Refusal, Reply};
use crate::key::Key;
use crate::limits::{BUNDLE_KEYS_MAX, BUNDLED_READS_MAX, KEY_BYTES_MAX};
use crate::message::{Answer, Claim, Question};
use crate::node::{Ask, Node, Task};
use crate::record::Record;
use crate::ring::{Member, Ring};
use crate::slot::Partition;

/// Those that begin at the end of this turn.
#[derive(Default)]
pub(crate) struct Bundles(Vec<Bundle>);

pub(crate) struct Bundle {
    ring: Arc<Ring>,
    level: Level,
    began: Time,
    /// With this node, they are a quorum for each key.
    others: Vec<Member>,
    /// Whether no owners can be nearer.
    is_nearest: bool,
    reads: Vec<Read>,
}

struct Read {
    id: u64,
    name: Bytes,
    partition: Partition,
}

impl Bundles {
    /// `None` if the command needs a task of its own.
    pub(crate) fn add(&mut self, node: &mut Node, id: u64, command: &Command) -> Option<()> {
        let Command::Key { key, operation: Operation::Get, level } = command else { return None };
        let ring = node.ring.as_ref().filter(|ring| ring.is_linearizable())?;
        let (name, partition) = (key.name(ring.id), Partition::of(&key.bytes));
        if level.is_sloppy
            || key.bytes.len() > KEY_BYTES_MAX
            || node.admission.bundled_reads >= BUNDLED_READS_MAX
            || !ring.read_layout().owns(node.id, partition)
            // The key may be large or changing, and its lane shares and paces such reads.
            || node.has_lane(&name, *level)
        {
            return None;
        }
        self.choose(node, ring, partition, *level)?.reads.push(Read { id, name, partition });
        node.admission.bundled_reads += 1;
        Some(())
    }

    pub(crate) fn take(&mut self) -> Vec<Bundle> {
        std::mem::take(&mut self.0)
    }

    /// A bundle for the nearest other owners. One that has begun saves a packet.
    fn choose(
        &mut self,
        node: &Node,
        ring: &Arc<Ring>,
        partition: Partition,
        level: Level,
    ) -> Option<&mut Bundle> {
        let layout = ring.read_layout();
        let fits = |it: &Bundle| {
            (it.ring.epoch, it.level) == (ring.epoch, level)
                && it.reads.len() < BUNDLE_KEYS_MAX
                && it.others.iter().all(|other| layout.owns(other.id, partition))
        };
        if let Some(place) = self.0.iter().position(|it| it.is_nearest && fits(it)) {
            return self.0.get_mut(place);
        }
        let owners = layout.owners(partition).filter(|it| it.id != node.id);
        let mut owners: Vec<_> = owners.filter_map(|it| Some((distance(node, it)?, it))).collect();
        owners.sort_by_key(|(distance, _)| *distance);
        let asked = level.read.or(node.config.has(Fault::ReadsOne).then_some(1));
        let nearest = owners.get(..asked.unwrap_or(layout.majority()).checked_sub(1)?)?;
        let others = || nearest.iter().map(|(_, member)| *member);
        if let Some(place) = self.0.iter().position(|it| fits(it) && others().eq(&it.others)) {
            return self.0.get_mut(place);
        }
        // An ordinary read names what is wrong with the level.
        level.write.is_none_or(|it| (1..=layout.copies()).contains(&it)).then_some(())?;
        self.0.push(Bundle {
            ring: Arc::clone(ring),
            level,
            began: node.now.mono,
            others: others().cloned().collect(),
            is_nearest: nearest.iter().all(|(distance, _)| *distance == 0),
            reads: Vec::new(),
        });
        self.0.last_mut()
    }
}

impl Bundle {
    pub(crate) async fn run(mut self, task: Task) {
        let reads = std::mem::take(&mut self.reads);
        let (reads, claims) = self.read_own(&mut task.node(), reads);
        if reads.is_empty() {
            return;
        }
        let claims = Arc::new(claims);
        let (agreed, clocks) = self.ask_others(&task, &claims).await;
        let node = &mut *task.node();
        let copies = Copies { epoch: self.ring.epoch, owners: 1 + self.others.len(), hints: 0 };
        for (((read, record), claim), agrees) in reads.into_iter().zip(&*claims).zip(agreed) {
            let needs_burial = record.has_expired(*clocks.end());
            // A later fence may show that these owners were rolled back.
            if agrees && !needs_burial && node.fence(read.partition) == claim.fence {
                let done = Done { entry: Entry::of(&record, *clocks.start()), number: 0, copies };
                node.outputs.push(Output::Reply { id: read.id, result: Ok(Reply::Done(done)) });
                node.admission.bundled_reads -= 1;
                node.stats.requests += 1;
                node.stats.confirmed_reads += 1;
            } else {
                self.give_up(node, read);
            }
        }
    }

    /// Returns the reads that stay in the bundle.
    fn read_own(&self, node: &mut Node, reads: Vec<Read>) -> (Vec<(Read, Record)>, Vec<Claim>) {
        let names = Vec::from_iter(reads.iter().map(|read| &*read.name));
        let mut found = vec![None; reads.len()];
        let visited = node.visit_small(&names, |place, bytes, digest| {
            found[place] = bytes.map_or(Some(Record::default()), Record::plain).zip(Some(digest));
        });
        let is_valid = visited.is_ok() && node.epoch() == self.ring.epoch;
        let mut kept = Vec::with_capacity(reads.len());
        let mut claims = Vec::with_capacity(reads.len());
        for (read, found) in reads.into_iter().zip(found) {
            match found {
                Some((record, digest))
                    if is_valid && node.is_sure_of(read.partition, &read.name) =>
                {
                    let fence = node.fence(read.partition);
                    let progress = node.progress(read.partition).0;
                    let rank = Appended(progress.map(|progress| progress.rank));
                    claims.push(Claim { key: read.name.clone(), digest, fence, rank });
                    kept.push((read, record));
                }
                _ => self.give_up(node, read),
            }
        }
        (kept, claims)
    }

    /// Whether all agree with each claim, and the range of their clocks and this node's.
    async fn ask_others(
        &self,
        task: &Task,
        claims: &Arc<Vec<Claim>>,
    ) -> (Vec<bool>, RangeInclusive<u64>) {
        let (epoch, until) = (self.ring.epoch, self.began + task.node().config.hedge);
        let (mut all, mut slowest_ms) = (vec![true; claims.len()], task.node().now.wall_ms);
        let mut fastest_ms = slowest_ms;
        let ask = |to| Ask { to, epoch, scope: None, question: Question::Confirm(claims.clone()) };
        let outcomes = task.ask_all(self.others.iter().map(ask).collect(), until).await;
        for (member, outcome) in self.others.iter().zip(outcomes) {
            match outcome {
                Ok(Answer::Confirmed { agreed, wall_ms }) if agreed.len() == all.len() => {
                    all.iter_mut().zip(agreed).for_each(|(all, agrees)| *all &= agrees);
                    slowest_ms = slowest_ms.min(wall_ms);
                    fastest_ms = fastest_ms.max(wall_ms);
                }
                Err(Refusal::Silent) => {
                    // So the ordinary reads ask another owner first.
                    task.node().peers.note_slow(&member.name);
                    all.fill(false);
                }
                _ => all.fill(false),
            }
        }
        (all, slowest_ms..=fastest_ms)
    }

    fn give_up(&self, node: &mut Node, read: Read) {
        let key = Key::named(read.name, self.ring.id);
        let command = Command::Key { key, operation: Operation::Get, level: self.level };
        node.unconfirmed.push_back((read.id, command, self.began));
        node.admission.bundled_reads -= 1;
    }
}

/// The round trip in whole milliseconds; `None` if an answer may well come too late.
fn distance(node: &Node, member: &Member) -> Option<u128> {
    let health = node.peers.health(&member.name);
    let rtt = health.rtt.unwrap_or_default();
    let is_prompt = !health.is_slow && !health.is_down(node.now.mono);
    (is_prompt && rtt < node.config.hedge / 2).then_some(rtt.as_millis())
}
