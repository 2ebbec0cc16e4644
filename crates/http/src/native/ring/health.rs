//! The facts about the store for the verdict.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidings::Members;
use tidings::store::migration_obstacle;
use tidings_server::verdict::facts::{self, Absent, Need, Tombstones};
use tidings_store::io::{Condition, Refusal, Report, Survey};
use tidings_store::ring::{Member, Ring};
use tidings_store::slot::PARTITIONS;

use super::nodes::{Nodes, Silence};
use super::status::{missing_copies, remedy, survey, trouble};
use crate::native::ready::why_down;
use crate::server::{ApiError, App};

type Answer = (Member, Result<Report, Refusal>);

pub(in crate::native) async fn ask(app: &App) -> Option<Survey> {
    app.node.ring().current()?;
    let survey = survey(app).await;
    survey.inspect_err(|error| tracing::debug!("the store cannot be asked: {}", error.text)).ok()
}

pub(in crate::native) async fn facts(
    app: &App,
    asked: Option<&Survey>,
) -> Result<Option<facts::Ring>, ApiError> {
    let Some(ring) = app.node.ring().current() else { return Ok(None) };
    let (nodes, members) = (Nodes::of(app).await?, app.node.members());
    let survey = combined(ring, asked, &nodes, &members);
    let names = |holds: fn(&Answer) -> bool| {
        survey.members.iter().filter(|it| holds(it)).map(|it| it.0.name.to_string()).collect()
    };
    let absent = survey.members.iter().filter_map(|it| absence(it, &survey.ring, &nodes, &members));
    // A member that is replaced stands beside its successor.
    let absent = BTreeMap::from_iter(absent.map(|it| (it.name.clone(), it)));
    let mut facts = facts::Ring {
        partitions: PARTITIONS,
        copies: survey.ring.layout.copies(),
        copies_wanted: survey.ring.layout.copies_wanted(),
        absent: absent.into_values().collect(),
        full: names(|it| condition(it).is_some_and(|it| it.room.is_low)),
        failed_disks: names(|it| it.1 == Err(Refusal::Disk)),
        awaits_migration: !survey.ring.is_linearizable(),
        is_changing: survey.ring.step().is_some(),
        tombstones: survey.members.iter().filter_map(tombstones).collect(),
        ..facts::Ring::default()
    };
    if facts.awaits_migration {
        facts.migration_obstacle = app.node.query(|view, _| migration_obstacle(view)).await?;
    }
    if !facts.absent.is_empty() {
        facts.without_quorum = survey.without_quorum();
        facts.missing_copies = missing_copies(&survey);
        facts.remedy = remedy(&survey, &nodes);
    }
    Ok(Some(facts))
}

/// Gossip speaks for the members that were not asked, and for those that have stopped since.
fn combined(ring: Arc<Ring>, asked: Option<&Survey>, nodes: &Nodes, members: &Members) -> Survey {
    let answer = |member: &Member| {
        let mut offers = nodes.offers.iter().filter(|it| it.name == member.name);
        match asked.and_then(|all| all.members.iter().find(|it| it.0.id == member.id)) {
            _ if why_down(members, &member.name).is_some() => Err(Refusal::Silent),
            Some(it) if condition(it).is_some_and(|it| it.has_disk_failed) => Err(Refusal::Disk),
            Some((_, answer)) => answer.clone(),
            None if offers.clone().any(|it| it.id == member.id) => Ok(Report::default()),
            None => Err(offers.next().map_or(Refusal::Silent, |_| Refusal::Stranger)),
        }
    };
    Survey { members: ring.members().map(|it| (it.clone(), answer(it))).collect(), ring }
}

fn absence(answer: &Answer, ring: &Ring, nodes: &Nodes, members: &Members) -> Option<Absent> {
    let (member, report) = answer;
    let silence = report.as_ref().err().map(|why| nodes.silence(member, *why));
    let (why, need) = match (silence, why_down(members, &member.name)) {
        (None, _) => {
            let lacking = condition(answer).filter(|it| !it.lacking.is_empty())?;
            (trouble(lacking)?.to_owned(), Need::Look)
        }
        (Some(why @ Silence::Renamed(_)), _) => (why.to_string(), Need::Commit),
        (_, Some(why)) => (why.to_owned(), Need::Start),
        (Some(Silence::Refused(Refusal::Stranger)), _) => ("was wiped".to_owned(), Need::Commit),
        (Some(why @ Silence::Refused(Refusal::Silent)), _) => (why.to_string(), Need::Link),
        (Some(why), _) => (why.to_string(), Need::Look),
    };
    // A change that removes or replaces it is under way already.
    let need = if ring.layout.has(member.id) { need } else { Need::Look };
    Some(Absent { name: member.name.to_string(), why, need })
}

fn tombstones(answer: &Answer) -> Option<Tombstones> {
    let (member, report) = answer;
    let count = report.as_ref().ok()?.tombstones;

    // A member that has not measured its disk reports no room at all.
    let room =
        condition(answer).map(|condition| condition.room).filter(|room| room.disk_bytes > 0)?;
    Some(Tombstones { member: member.name.to_string(), count, free_bytes: room.free_bytes })
}

fn condition((_, report): &Answer) -> Option<&Condition> {
    report.as_ref().ok()?.condition.0.as_ref()
}
