//! Decides what becomes of the records of a node that has missed a removal of tombstones.
//!
//! Some of them may have been deleted, and others may be last copies. The node that has named the
//! later fence proves nothing, because it may hold no records, or be rolled back itself. So this node
//! changes nothing until enough owners have answered. It then drops a part of a value only if an
//! owner vouches for a later mark and lacks that part. Everything else stays, tombstones too.

use std::collections::BTreeMap;
use std::ops::Range;

use tidings_proto::Time;
use tidings_proto::wire::record::Appended;
use tidings_proto::wire::record::Bytes;

use super::pull::Source;
use super::sources::{Answers, Heard, Progress, verdict};
use super::{BREATH, is_down};
use crate::config::Fault;
use crate::io::Refusal;
use crate::message::{Answer, Mark, Question, Trust};
use crate::node::{Ask, Task};
use crate::record::Encoded;
use crate::ring::{Member, Ring};
use crate::shelf::{Found, Size};
use crate::slot::{Partition, Position};

const PAGE: Size = Size { records: 1024, bytes: 1 << 20 };

/// A partition in which other owners know of deletes that this node has missed.
struct Case<'a> {
    partition: Partition,
    /// The owners whose records have followed those deletes.
    witnesses: Vec<&'a Member>,
    /// The latest mark for which one of them vouches.
    mark: Mark,
    /// Tombstones up to this time may be gone without this node having seen them.
    removed_upto: u64,
    /// No write that this node has acknowledged since its disk went back is stamped below the mark.
    is_fenced: bool,
}

/// What other owners have of the keys of a span.
struct Evidence {
    records: BTreeMap<Bytes, Encoded>,
    /// It is complete up to here.
    end: Position,
    /// The latest mark for which one of them vouches.
    vouched: Mark,
    /// When each of them last vouched, by its own clock.
    vouched_ms: Vec<u64>,
}

/// Reviews outdated partitions. What fails stays outdated, and is tried again.
pub(super) async fn review(task: &Task, ring: &Ring, group: &[Partition], progress: &mut Progress) {
    let mut answers = ask_owners(task, ring, group).await;
    for &partition in group {
        let before = *task.node().standing(partition);
        let settled = before.stored.fence.settled;
        let mut answers = answers.remove(&partition).unwrap_or_default();
        // Such an owner was rolled back too, and did not know it when it answered.
        let behind = answers.heard.iter_mut().filter(|it| it.promised < settled);
        behind.for_each(|it| it.trust = Trust::Lacking);
        let is_empty = !task.node().shelf.sums.has_records(partition);
        let verdict = verdict(&task.node(), ring, partition, &answers);
        let heard = answers.heard;
        let is_hasty = task.node().config.has(Fault::DiscardsFirst);
        if !is_empty && !is_hasty && !progress.accepts(partition, verdict) {
            continue;
        }
        let latest = heard.iter().map(|it| it.vouched).max().unwrap_or_default();
        let has_missed_deletes = latest > before.stored.reviewed;

        // The owners may be about to vouch and remove. Unless this node takes their tombstones now,
        // it would later pass on the deleted values under the new fence.
        let is_removal_open = latest < settled && heard.iter().any(Heard::is_whole);
        if !is_empty && (has_missed_deletes || is_removal_open || is_hasty) {
            let knows =
                |owner: &&Heard| owner.is_whole() || has_missed_deletes && owner.vouched == latest;
            let knowing = Vec::from_iter(heard.iter().filter(knows).filter(|_| !is_hasty));
            let mark = knowing.iter().map(|owner| owner.vouched).max().unwrap_or_default();
            let is_witness = |member: &&Member| knowing.iter().any(|owner| owner.id == member.id);
            let witnesses = ring.read_layout().owners(partition).filter(is_witness).collect();

            // With so many whole owners, every acknowledged write has passed the fence.
            let is_fenced =
                heard.iter().filter(|it| it.is_whole()).count() >= ring.read_layout().cover();
            let removed_upto = if has_missed_deletes { latest.time } else { 0 };
            let case = Case { partition, witnesses, mark, removed_upto, is_fenced };
            if drop_deleted(task, ring, case, progress).await.is_err() {
                continue;
            }
        }
        let mut node = task.node();
        if node.fence(partition).settled == settled && node.shelf.sums.is_loaded() {
            node.change(partition, |stored| stored.is_outdated = false);
            let is_known = latest >= settled || heard.iter().any(Heard::is_whole);
            progress.uncertain.extend((!is_empty && !is_known).then_some(partition));
        }
    }
}

async fn ask_owners(task: &Task, ring: &Ring, group: &[Partition]) -> BTreeMap<Partition, Answers> {
    let (layout, own) = (ring.read_layout(), task.node().id);
    let mut answers = BTreeMap::<_, Answers>::new();
    for member in layout.members().iter().filter(|member| member.id != own) {
        let owned: Vec<_> =
            group.iter().copied().filter(|&it| layout.owns(member.id, it)).collect();
        if owned.is_empty() || is_down(&task.node(), member) {
            continue;
        }
        let source = Source { task, member, epoch: ring.epoch };
        let sums = match source.sums(&owned).await {
            Ok(sums) => sums,
            Err(why) => {
                owned
                    .iter()
                    .for_each(|&it| answers.entry(it).or_default().add(member.id, Err(why)));
                continue;
            }
        };
        for (partition, sum) in owned.into_iter().zip(sums) {
            task.node().observe(partition, ring.epoch, sum.fence);
            let scope = task.node().scope(partition);
            if sum.fence.promised < task.node().fence(partition).settled {
                // The fence in this call makes it review its own records, so it will refuse.
                let _ = source.ask(Some(scope), Question::Slots).await;
            }
            answers.entry(partition).or_default().add(member.id, Ok(Heard::new(member.id, &sum)));
        }
    }
    answers
}

/// Each record changes in one step to what the witnesses have and what is too new to be deleted. So a
/// crash in between loses nothing.
async fn drop_deleted(
    task: &Task,
    ring: &Ring,
    Case { partition, witnesses, mark, removed_upto, is_fenced }: Case<'_>,
    progress: &mut Progress,
) -> Result<(), Refusal> {
    let mut span = partition.positions();
    while !span.is_empty() {
        let own = task.page(span.clone(), PAGE).await?;
        task.warm(|needs| own.records.iter().for_each(|found| needs.fresh(&found.key))).await;
        let evidence = gather(task, ring, &witnesses, span.start..own.end, &own.records).await?;
        let time = {
            let node = task.node();
            node.admit_commit()?;
            match node.config.has(Fault::DiscardsFirst) {
                true => node.fence(partition).settled.time,
                // Since its first answer, a witness was rolled back, or has removed further tombstones.
                false if evidence.vouched != mark => return Err(Refusal::Unready),
                false => removed_upto,
            }
        };
        span.start = evidence.end;
        for Found { key, record, .. } in own.records.iter().filter(|it| it.position < span.start) {
            let time = if is_fenced {
                time
            } else {
                task.node().covered(key, time, &evidence.vouched_ms)?
            };
            let rest = remainder(record, evidence.records.get(key), time);
            if rest.as_ref() != Some(record) {
                let has_lost = rest.as_ref().is_none_or(|rest| rest.joined(record) != *rest);
                progress.reduced += u64::from(has_lost);
                task.node().reduce(key, rest)?;
            }
        }
        task.pause(BREATH).await;
    }
    Ok(())
}

/// Asks the witnesses for their records of these keys.
async fn gather(
    task: &Task,
    ring: &Ring,
    witnesses: &[&Member],
    span: Range<Position>,
    own: &[Found],
) -> Result<Evidence, Refusal> {
    let scope = task.node().scope(span.start.partition());
    let mut only: Vec<u64> = own.iter().map(|it| it.position.key_hash().into()).collect();
    only.sort_unstable();
    let question = Question::Scan {
        wanted: Appended(None),
        span: span.clone(),
        limit: PAGE.records,
        only: Some(only),
        skips_pieces: false,
        is_weak: true,
    };
    let ask = |&to| Ask { to, epoch: ring.epoch, scope: Some(scope), question: question.clone() };
    let (records, vouched, vouched_ms) = Default::default();
    let mut evidence = Evidence { records, end: span.end, vouched, vouched_ms };
    for outcome in task.ask_all(witnesses.iter().map(ask).collect(), Time::NEVER).await {
        let Answer::Page { records, end, vouched, vouched_ms, .. } = outcome? else {
            return Err(Refusal::Invalid);
        };
        if end <= span.start {
            return Err(Refusal::Invalid);
        }
        evidence.vouched = evidence.vouched.max(vouched);
        evidence.vouched_ms.push(vouched_ms);
        evidence.end = evidence.end.min(end);
        for (key, record) in records {
            let known = evidence.records.entry(key);
            known.and_modify(|known| *known = known.joined(&record)).or_insert(record);
        }
    }
    Ok(evidence)
}

/// What is left of a record if tombstones up to `time` were removed, and the witnesses have `theirs`.
fn remainder(own: &Encoded, theirs: Option<&Encoded>, time: u64) -> Option<Encoded> {
    // Until this node vouches, its tombstone is its only proof of the delete.
    if own.is_tombstone() {
        return Some(theirs.map_or_else(|| own.clone(), |theirs| own.joined(theirs)));
    }
    let Some(theirs) = theirs else { return own.after(time).map(Encoded::new) };
    // A tombstone that covered anything later would have covered a part of their record too.
    let time = theirs.oldest_write().map_or(time, |it| time.min(it.time.saturating_sub(1)));
    let rest = own.after(time);
    Some(rest.map_or_else(|| theirs.clone(), |rest| Encoded::new(rest).joined(theirs)))
}
