//! Keeps split values in shape: it empties the backlogs of heads, corrects their tallies, and
//! deletes the pieces of values that are gone. The first owner of a partition looks after them.

use std::collections::BTreeMap;

use tidings_proto::Time;
use tidings_proto::wire::record::{Appended, Bytes};

use super::{BREATH, is_down, ready};
use crate::io::Refusal;
use crate::key::Family;
use crate::message::{Answer, Question, Trust};
use crate::node::{Ask, Scope, Task};
use crate::record::{Encoded, PIECES};
use crate::request::{barrier, tidy};
use crate::ring::Ring;
use crate::shelf::Size;

/// A flaw has to show in two passes in a row. Until then, a write or a read may be under way.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Finding {
    /// The head is not read again while its slot has this sum.
    InShape(u128),
    WrongTally,
    NoHead,
}

/// A longer backlog waits for the next pass. This is enough to visit all pieces of any value.
const BATCHES_MAX: usize = 256;
const PIECES_AT_ONCE: usize = 64;

pub(crate) async fn run(task: Task) {
    let (mut findings, mut due) = (BTreeMap::new(), Time::ZERO);
    loop {
        let ring = ready(&task).await;
        if task.now() >= due {
            findings = pass(&task, &ring, &findings).await;
            let node = task.node();
            due = node.now.mono + node.config.upkeep.max(node.config.timeout);
        }
        let untidy = task.node().splits.untidy.clone();
        for name in &untidy {
            // If it fails, the next edit asks again.
            let _ = tidy(&task, name, false).await;
            task.node().splits.untidy.remove(name);
        }
        if untidy.is_empty() {
            task.rest(due.since(task.now())).await;
        }
    }
}

async fn pass(
    task: &Task,
    ring: &Ring,
    earlier: &BTreeMap<Family, Finding>,
) -> BTreeMap<Family, Finding> {
    let (own, mut findings) = (task.node().id, BTreeMap::new());
    let first_owner = |it: &Family| ring.layout.owners(it.head.partition()).next().map(|it| it.id);
    let families =
        Vec::from_iter(task.node().shelf.sums.families().filter(|it| first_owner(it) == Some(own)));
    for family in families {
        let is_known = |finding| earlier.get(&family) == Some(&finding);
        let unchanged = in_shape(task, family);
        if is_known(unchanged) {
            findings.insert(family, unchanged);
            continue;
        }

        // The next pass finds again what has failed, and the status names a member that is down.
        let found = inspect(task, ring, family, is_known).await;
        findings.extend(found.ok().flatten().map(|it| (family, it)));
        task.pause(BREATH).await;
    }
    findings
}

async fn inspect(
    task: &Task,
    ring: &Ring,
    family: Family,
    is_known: impl Fn(Finding) -> bool,
) -> Result<Option<Finding>, Refusal> {
    let size = Size { records: 1, bytes: 1 };
    let page = task.page(family.span(), size).await?;
    let Some(head) = page.records.iter().find(|it| it.record.family(&it.key) == Some(family))
    else {
        let scope = task.node().scope(family.head.partition());
        require_gone(task, ring, scope, family).await?;
        if is_known(Finding::NoHead) {
            delete_pieces(task, ring, scope, family).await?;
        }
        return Ok(Some(Finding::NoHead));
    };
    let mut recounts = false;
    if head.record.backlog() == 0 {
        recounts = head.record.size_of_pieces().0 != task.node().shelf.sums.parts_of(family);
        if !recounts {
            return Ok(Some(in_shape(task, family)));
        } else if !is_known(Finding::WrongTally) {
            return Ok(Some(Finding::WrongTally));
        }
    }
    for batch in 0..BATCHES_MAX {
        if !tidy(task, &head.key, recounts && batch == 0).await.map_err(|_| Refusal::Unready)? {
            break;
        }
    }
    Ok(None)
}

fn in_shape(task: &Task, family: Family) -> Finding {
    Finding::InShape(task.node().shelf.sums.slot(family.head.slot()).sum)
}

/// Fails while an owner, a pending batch or a shadow may still have the head.
async fn require_gone(
    task: &Task,
    ring: &Ring,
    scope: Scope,
    family: Family,
) -> Result<(), Refusal> {
    task.warm(|needs| needs.shadows(family.span(), 1)).await;
    let is_calm = ring.change.is_none() && !ring.members().any(|it| is_down(&task.node(), it));
    if !is_calm || task.node().has_shadow_of(family)? {
        return Err(Refusal::Unready);
    }
    barrier(task, scope.partition, Vec::new()).await.map_err(|_| Refusal::Unready)?;
    let scan = Question::Scan {
        wanted: Appended(None),
        span: family.span(),
        limit: 1,
        only: None,
        skips_pieces: true,
        is_weak: false,
    };
    let lacks_it = |answer: &Answer| {
        let Answer::Page { records, trust: Trust::Whole, .. } = answer else { return false };
        records.iter().all(|(name, record)| record.family(name) != Some(family))
    };
    let answers = ask_owners(task, ring, scope, &[scan]).await?;
    answers.iter().all(lacks_it).then_some(()).ok_or(Refusal::Unready)
}

/// Their tombstones go as all others do.
async fn delete_pieces(
    task: &Task,
    ring: &Ring,
    scope: Scope,
    family: Family,
) -> Result<(), Refusal> {
    let names = Vec::<Bytes>::from_iter((0..PIECES).map(|it| family.name_of(it, ring.id)));
    for some in names.chunks(PIECES_AT_ONCE) {
        task.warm(|needs| some.iter().for_each(|name| needs.record(name))).await;
        let mut writes = Vec::new();
        for name in some {
            let piece = task.node().with_shelf(|shelf| shelf.get(name))?;
            writes.extend(piece.filter(|it| it.has_value()).map(|piece| Question::Write {
                key: name.clone(),
                record: Encoded::new(piece.buried()),
                is_repair: true,
                intent: Appended(None),
            }));
        }
        ask_owners(task, ring, scope, &writes).await?;
    }
    Ok(())
}

/// Fails unless all answer.
async fn ask_owners(
    task: &Task,
    ring: &Ring,
    scope: Scope,
    questions: &[Question],
) -> Result<Vec<Answer>, Refusal> {
    let mut asks = Vec::new();
    for to in ring.owners(scope.partition) {
        let ask = |question| Ask { to, epoch: ring.epoch, scope: Some(scope), question };
        asks.extend(questions.iter().cloned().map(ask));
    }
    task.ask_all(asks, Time::NEVER).await.into_iter().collect()
}
