//! Asks all members for their state, or for the number of their keys.

use std::sync::Arc;

use tidings_proto::Time;

use crate::io::{Error, Refusal, Silent, Survey};
use crate::key::{Database, KeyCounts};
use crate::message::{Answer, Outcome, Question};
use crate::node::{Ask, Task};
use crate::ring::Ring;
use crate::slot::Partition;

pub(crate) async fn survey(task: &Task, until: Time) -> Result<Survey, Error> {
    let (ring, outcomes) = ask_members(task, Question::Report, until).await?;
    let report = |outcome: Outcome| match outcome? {
        Answer::Report(report) => Ok(report),
        _ => Err(Refusal::Invalid),
    };
    let members = ring.members().cloned().zip(outcomes.into_iter().map(report)).collect();
    Ok(Survey { ring, members })
}

pub(crate) async fn count(task: &Task, until: Time) -> Result<KeyCounts, Error> {
    let (ring, outcomes) = ask_members(task, Question::Count, until).await?;
    let answers: Vec<_> = ring.members().zip(outcomes).collect();
    let own = task.node().id;
    let count = |partition: Partition| {
        let owners = || answers.iter().filter(|(it, _)| ring.read_layout().owns(it.id, partition));
        let counts = owners().filter_map(|(member, outcome)| match outcome {
            Ok(Answer::Counts { all, others }) => {
                Some((member.id != own, (*all.get(partition.index())?, others)))
            }
            _ => None,
        });
        // This node's own count includes what its clients have just written.
        counts.min_by_key(|(is_other, _)| *is_other).map(|(_, count)| count).ok_or_else(|| {
            let why = |outcome: &Outcome| *outcome.as_ref().err().unwrap_or(&Refusal::Invalid);
            Error::NoQuorum(
                owners()
                    .map(|(it, outcome)| Silent { name: it.name.clone(), why: why(outcome) })
                    .collect(),
            )
        })
    };
    let mut sums = KeyCounts::default();
    for partition in Partition::all() {
        let (mut rest, others) = count(partition)?;
        let others = others.range((partition, Database::ZERO)..);
        for ((_, database), &keys) in others.take_while(|((of, _), _)| *of == partition) {
            sums[database.index()] = sums[database.index()].saturating_add(keys);
            rest = rest.saturating_sub(keys);
        }
        sums[0] = sums[0].saturating_add(rest);
    }
    Ok(sums)
}

async fn ask_members(
    task: &Task,
    question: Question,
    until: Time,
) -> Result<(Arc<Ring>, Vec<Outcome>), Error> {
    let ring = task.node().ring.clone().ok_or(Error::NoRing)?;
    let asks = ring.members().map(|to| Ask {
        to,
        epoch: ring.epoch,
        scope: None,
        question: question.clone(),
    });
    let outcomes = task.ask_all(asks.collect(), until).await;
    Ok((ring, outcomes))
}
