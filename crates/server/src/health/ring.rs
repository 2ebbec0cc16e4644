//! The facts about the store for the verdict.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tidings::Stopped;
use tidings::{Members, Node};
use tidings_proto::base::shell::word;
use tidings_store::io::{Command, Condition, Error, Refusal, Reply, Report, Survey};
use tidings_store::outlook::Impasse;
use tidings_store::ring::{Member, Ring};
use tidings_store::slot::{PARTITIONS, Partition};

use super::nodes::{Nodes, Silence};
use super::readiness::why_down;
use crate::agent::AgentState;
use crate::verdict::facts::{self, Absent, Need, Tombstones};

type Answer = (Member, Result<Report, Refusal>);

pub(super) async fn ask(agent: &AgentState) -> Option<Survey> {
    agent.node.ring().current()?;
    let survey = survey(&agent.node).await;
    survey.inspect_err(|error| tracing::debug!("the store cannot be asked: {error}")).ok()
}

pub(super) async fn facts(
    agent: &AgentState,
    asked: Option<&Survey>,
) -> Result<Option<facts::Ring>, Stopped> {
    let Some(ring) = agent.node.ring().current() else { return Ok(None) };
    let (nodes, members) = (Nodes::of(agent).await?, agent.node.members());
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
    Some(&report.as_ref().ok()?.condition)
}

pub async fn survey(node: &Node) -> Result<Survey, Error> {
    let reply = node.store().send(Command::Survey).await?;
    let Reply::Survey(survey) = reply else { unreachable!("a survey has its own reply") };
    Ok(survey)
}

pub fn trouble(condition: &Condition) -> Option<&'static str> {
    let all = [
        (condition.has_disk_failed, "cannot use its disk"),
        (condition.is_stranger, "has lost its store"),
        (!condition.damaged.is_empty(), "is corrupt"),
        (!condition.lacking.is_empty(), "may have lost writes"),
        (condition.room.is_low, "refuses additions"),
    ];
    all.into_iter().find_map(|(holds, text)| holds.then_some(text))
}

/// The partitions with an owner that does not answer or count.
pub fn missing_copies(survey: &Survey) -> usize {
    let silent = survey.members.iter().filter(|(_, report)| report.is_err());
    let silent = BTreeSet::from_iter(silent.map(|(member, _)| member.id));
    let is_short = |&partition: &Partition| {
        let mut owners = survey.ring.read_layout().owners(partition);
        owners.any(|it| silent.contains(&it.id) || survey.lacks(it.id, partition))
    };
    Partition::all().filter(is_short).count()
}

/// What ends the wait of members that cannot repair their partitions.
pub fn remedy(survey: &Survey, nodes: &Nodes) -> Option<String> {
    let Impasse { partitions, silent, damaged } = survey.impasse();
    let names = |all: &[&Member]| Vec::from_iter(all.iter().map(|it| word(&it.name))).join(", ");
    // A commit replaces a wiped member by itself.
    let is_wiped =
        |it: &Member| nodes.offers.iter().any(|new| new.name == it.name && new.id != it.id);
    let absent: Vec<_> = silent.iter().copied().filter(|it| !is_wiped(it)).collect();
    let removals: String =
        absent.iter().map(|it| format!(" --remove {}", word(&it.name))).collect();
    let way_out = match (&absent[..], &damaged[..]) {
        _ if partitions == 0 => return remedy_for_wiped(survey, is_wiped),
        ([], []) => format!(
            "`tidings ring commit --force` gives up the writes that only {} had",
            names(&silent)
        ),
        ([], _) => {
            format!("`tidings ring commit --force` merges what is readable on {}", names(&damaged))
        }
        _ => format!(
            "start {}, or give up the writes that are only there with \
             `tidings ring commit{removals} --force`",
            names(&absent)
        ),
    };
    Some(format!("{partitions} partitions have too few whole owners to be repaired: {way_out}"))
}

/// A plain commit replaces wiped members only while the others have every write.
fn remedy_for_wiped(survey: &Survey, is_wiped: impl Fn(&Member) -> bool) -> Option<String> {
    let layout = survey.ring.read_layout();
    let is_awaited = |member: &&Member| is_wiped(member) && !survey.ring.has_abandoned(member.id);
    let wiped = Vec::from_iter(layout.members().iter().filter(is_awaited));
    let names = Vec::from_iter(wiped.iter().map(|member| word(&member.name))).join(", ");

    let is_short = |&partition: &Partition| {
        let whole = layout.owners(partition).filter(|owner| !wiped.contains(owner));
        whole.count() < layout.cover()
    };
    let partitions = Partition::all().filter(is_short).count();

    // A commit needs the Raft log, and only voters and members of the store watch that.
    let restore = match wiped.len() == layout.members().len() {
        true => {
            ". But if the store works at other agents, this one has missed a restore: only restart \
             it. If the Raft log is lost too, run `tidings restore FOLDER` with a backup instead"
        }
        false => "",
    };
    (partitions > 0).then(|| {
        format!(
            "{partitions} partitions have too few whole owners to be repaired: `tidings ring \
             commit --force` gives up the writes that only {names} had{restore}"
        )
    })
}
