//! The state of the ring: what its members report, and what waits for those that are silent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use tidings_server::api::consensus::Absence;
use tidings_server::api::ring as api;
use tidings_server::api::status::Store as Summary;
use tidings_server::health::log;
use tidings_server::health::nodes::{Nodes, STORELESS_REMEDY, Silence};
use tidings_server::health::ring::{missing_copies, remedy, survey, trouble};
use tidings_store::io::{Refusal, Report, Survey};
use tidings_store::ring::{Change, Layout, Member, Ring, Step, StoreId};
use tidings_store::slot::{PARTITIONS, Partition};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::native::{consensus, store};
use crate::server::message::query::Query;
use crate::server::{ApiError, App, json};

/// How long an answer is reused. Each new one asks all members.
const REUSE: Duration = Duration::from_secs(1);

/// The last answer, and when it came. Viewers wait here while one of them asks.
pub(super) type Recent = Arc<Mutex<Option<(api::Status, Instant)>>>;

pub(super) async fn status(
    State(app): State<Arc<App>>,
    Extension(recent): Extension<Recent>,
    query: Query,
) -> Result<Response, ApiError> {
    let epoch = super::current(&app)?.epoch;
    let mut last = recent.lock().await;
    let fresh = last.as_ref().filter(|(it, at)| it.epoch >= epoch && at.elapsed() < REUSE);
    let (status, _) = match fresh {
        Some(fresh) => fresh,
        None => last.insert((ask(&app).await?, Instant::now())),
    };
    json(status, query.pretty())
}

/// For the agent's own status. It asks no member.
pub(in crate::native) fn summary(app: &App) -> Option<Summary> {
    let Some(ring) = app.node.ring().current() else {
        return app.about.offers_store.then(|| Summary { offers: true, ..Summary::default() });
    };
    let names = BTreeSet::from_iter(ring.members().map(|member| &*member.name));
    let nodes = app.node.members();
    let alive = BTreeSet::from_iter(nodes.healthy().map(|node| &*node.name));
    let condition = app.node.store().report().map(|report| report.condition);
    let condition = condition.filter(|_| app.about.offers_store);
    Some(Summary {
        disk_bytes: condition.as_ref().map(|it| it.room.disk_bytes),
        free_bytes: condition.as_ref().map(|it| it.room.free_bytes),
        trouble: condition.as_ref().and_then(trouble).map(str::to_owned),
        epoch: Some(ring.epoch),
        offers: app.about.offers_store,
        member: names.contains(app.node.name()),
        members: names.len(),
        step: ring.step().map(step_name),
        absent: names.difference(&alive).map(ToString::to_string).collect(),
    })
}

async fn ask(app: &App) -> Result<api::Status, ApiError> {
    let survey = survey(&app.node).await.map_err(store::refusal)?;
    let mut status = shape(&survey, &Nodes::of(app).await?);
    for member in &mut status.members {
        if member.absence == Some(Absence::Silent) {
            member.absence = Some(consensus::why_silent(app, &member.name).await);
        }
    }

    if status.step.is_some() && log::summary(app).is_some_and(|log| !log.has_quorum()) {
        let text = "the change waits for a quorum of the Raft log: see `tidings consensus status`";
        status.warnings.push(text.to_owned());
    }
    Ok(status)
}

fn shape(survey: &Survey, nodes: &Nodes) -> api::Status {
    let (ring, mut offers) = (&*survey.ring, nodes.offers.clone());
    let mut members =
        Vec::from_iter(survey.members.iter().map(|(it, of)| member(ring, it, of, nodes)));
    members.sort_by(|a, b| a.name.cmp(&b.name));
    offers.retain(|offer| ring.members().all(|member| member.id != offer.id));
    offers.sort_by(|a, b| a.name.cmp(&b.name));
    let offer = |Member { name, zone, weight, .. }| api::Offer {
        name: name.to_string(),
        zone: zone.to_string(),
        weight,
    };
    let silent = survey.members.iter().filter(|(_, report)| report.is_err());
    let silent = BTreeSet::from_iter(silent.map(|(member, _)| member.id));
    let remedy = remedy(survey, nodes);
    // Where a plain commit would be refused, the remedy names the one that works.
    let is_plain =
        |it: &&(Member, Result<_, _>)| remedy.is_none() || it.1 != Err(Refusal::Stranger);
    let delays = survey.members.iter().filter(is_plain).filter_map(|(member, report)| {
        Some(delay(ring, member, &nodes.silence(member, *report.as_ref().err()?), &silent))
    });
    api::Status {
        epoch: ring.epoch,
        copies: ring.read_layout().copies(),
        copies_wanted: ring.layout.copies_wanted(),
        partitions: PARTITIONS,
        databases: ring.has_databases(),
        linearizable: ring.is_linearizable(),
        step: ring.step().map(step_name),
        progress: ring.step().map(|_| progress(ring.epoch, &members)),
        without_quorum: survey.without_quorum(),
        missing_copies: missing_copies(survey),
        warnings: delays.chain(members.iter().filter_map(fullness)).chain(remedy.clone()).collect(),
        remedy,
        members,
        offers: offers.into_iter().map(offer).collect(),
    }
}

fn fullness(member: &api::Member) -> Option<String> {
    let remedy = "delete keys, enlarge the disk, or add a member";
    let is_full = member.report.as_ref()?.full;
    is_full.then(|| format!("{} {}: {remedy}", member.name, Refusal::Full))
}

fn member(
    ring: &Ring,
    member: &Member,
    report: &Result<Report, Refusal>,
    nodes: &Nodes,
) -> api::Member {
    let owned = || Partition::all().filter(|&partition| ring.layout.owns(member.id, partition));
    let (partitions, is_copying) = (owned().count(), ring.step() == Some(Step::Copying));
    let silence = report.as_ref().err().map(|&why| nodes.silence(member, why));
    let absence = match silence {
        Some(Silence::Refused(Refusal::Stranger)) => Some(Absence::Wiped),
        Some(Silence::Refused(Refusal::Silent)) => Some(Absence::Silent),
        _ => None,
    };

    api::Member {
        id: member.id.to_string(),
        name: member.name.to_string(),
        zone: member.zone.to_string(),
        weight: member.weight,
        partitions,
        share: partitions as f64 / PARTITIONS as f64,
        leaving: !ring.layout.has(member.id),
        moving: owned().filter(|&partition| is_copying && ring.moves(partition)).count(),
        silent: silence.map(|why| why.to_string()),
        absence,
        report: report.as_ref().ok().map(shape_report),
    }
}

fn shape_report(report: &Report) -> api::Report {
    let condition = &report.condition;
    api::Report {
        epoch: report.epoch,
        ready: report.is_loaded && report.is_warm,
        to_copy: report.to_copy,
        keys: report.keys,
        tombstones: report.tombstones,
        strays: report.strays,
        hints: report.hints,
        bytes: report.bytes,
        disk_bytes: Some(condition.room.disk_bytes),
        free_bytes: Some(condition.room.free_bytes),
        full: condition.room.is_low,
        lacking: condition.lacking.len(),
        damaged: !condition.damaged.is_empty(),
        rebuilt_percent: condition.rebuilt_percent,
    }
}

/// That of the slowest member, because the others mostly compare what they have already. One that
/// is silent, or has not heard of this step, has copied nothing.
fn progress(epoch: u64, members: &[api::Member]) -> f64 {
    let copied = |member: &api::Member| {
        let report = member.report.as_ref().filter(|report| report.epoch >= epoch);
        let left = report.map_or(member.moving, |report| report.to_copy.min(member.moving));
        1.0 - left as f64 / member.moving as f64
    };
    members.iter().filter(|member| member.moving > 0).map(copied).fold(1.0, f64::min)
}

fn answering(layout: &Layout, partition: Partition, silent: &BTreeSet<StoreId>) -> usize {
    layout.owners(partition).filter(|owner| !silent.contains(&owner.id)).count()
}

/// Says what waits for a silent member.
fn delay(ring: &Ring, member: &Member, why: &Silence, silent: &BTreeSet<StoreId>) -> String {
    let has_successor = ring.layout.members().iter().any(|it| it.name == member.name);
    let effect = match (is_awaited(ring, member.id, silent), ring.layout.has(member.id), why) {
        (true, false, Silence::Storeless) => {
            "the change waits for its data, so start it with --store"
        }
        (true, false, _) => {
            "the change waits for its data, unless a commit with --force gives that up"
        }
        (false, false, _) if has_successor => "the change replaces it",
        (false, false, _) => "the change removes it",
        (_, true, Silence::Storeless) => STORELESS_REMEDY,
        (_, true, Silence::Renamed(_)) => "`tidings ring commit` takes the new name",
        (_, true, Silence::Refused(Refusal::Stranger)) => "`tidings ring commit` replaces it",
        (true, true, _) => "the change waits, and tombstones stay, until it returns or is removed",
        (false, true, _) => "tombstones stay until it returns or is removed",
    };
    format!("{} {why}: {effect}", member.name)
}

/// Whether the present step needs a member as a new owner, or as one of too few old ones.
fn is_awaited(ring: &Ring, id: StoreId, silent: &BTreeSet<StoreId>) -> bool {
    let Some(Change { previous, step, .. }) = &ring.change else { return false };
    let needs = |partition| {
        let is_source = previous.owns(id, partition) && !ring.has_abandoned(id);
        *step == Step::Copying && ring.layout.owns(id, partition)
            || is_source && answering(previous, partition, silent) < previous.cover()
    };
    *step != Step::Releasing && Partition::all().filter(|&it| ring.moves(it)).any(needs)
}

fn step_name(step: Step) -> String {
    let name = match step {
        Step::Copying => "copying",
        Step::Switching => "switching",
        Step::Releasing => "releasing",
    };
    name.to_owned()
}

#[cfg(test)]
mod tests {
    use tidings_store::io::Condition;
    use tidings_store::ring::plan;

    use super::*;

    /// Each letter is a member.
    fn members(names: &str) -> Vec<Member> {
        let member = |name: char| Member {
            id: StoreId(name.into()),
            name: name.to_string().into(),
            zone: "".into(),
            weight: 1,
        };
        names.chars().map(member).collect()
    }

    fn first(names: &str) -> Ring {
        Ring::first(1, plan(None, members(names), 3).unwrap())
    }

    fn changed(from: &str, to: &str) -> Ring {
        let ring = first(from);
        ring.changed_to(plan(Some(&ring.layout), members(to), 3).unwrap(), Vec::new()).unwrap()
    }

    fn status(ring: Ring, silent: &str, to_copy: usize) -> api::Status {
        status_among(&Nodes { offers: members("az"), storeless: [].into() }, ring, silent, to_copy)
    }

    fn status_among(nodes: &Nodes, ring: Ring, silent: &str, to_copy: usize) -> api::Status {
        let answer = |member: &Member| match silent.contains(&*member.name) {
            true => Err(Refusal::Silent),
            false => Ok(Report { epoch: ring.epoch, to_copy, ..Report::default() }),
        };
        let answers = ring.members().map(|member| (member.clone(), answer(member))).collect();
        shape(&Survey { ring: Arc::new(ring), members: answers }, nodes)
    }

    #[test]
    fn a_partition_lacks_a_quorum_once_two_of_its_owners_are_silent() {
        let one = status(first("abcd"), "d", 0);
        assert_eq!((one.without_quorum, one.progress), (0, None));
        assert_eq!(
            one.warnings,
            ["d does not answer: tombstones stay until it returns or is removed"]
        );
        assert_eq!(Vec::from_iter(one.offers.iter().map(|it| &*it.name)), ["z"]);
        assert_eq!(status(first("abcd"), "cd", 0).without_quorum, PARTITIONS / 2);
        // A write needs a majority in both layouts.
        assert_eq!(status(changed("abc", "abd"), "ac", 0).without_quorum, PARTITIONS);
    }

    #[test]
    fn a_change_waits_for_new_owners_and_for_the_last_old_ones() {
        let warning = |silent| status(changed("abc", "abd"), silent, 0).warnings.pop().unwrap();
        assert!(warning("d").starts_with("d does not answer: the change waits,"));
        assert_eq!(warning("c"), "c does not answer: the change removes it");
        assert!(warning("ac").starts_with("c does not answer: the change waits for its data"));
    }

    #[test]
    fn a_member_that_runs_without_its_store_or_under_another_name_is_explained() {
        let renamed = Member { name: "new".into(), ..members("c").remove(0) };
        let nodes = Nodes { offers: vec![renamed], storeless: ["b".to_owned()].into() };
        let warnings = [
            "b runs without a store: start it with --store, or remove it; \
             but if it has just started, let it check its files first",
            "c runs under the name new: `tidings ring commit` takes the new name",
        ];
        assert_eq!(status_among(&nodes, first("abc"), "bc", 0).warnings, warnings);
    }

    #[test]
    fn a_member_with_a_successor_of_its_name_is_replaced() {
        let (ring, mut next) = (first("abc"), members("abc"));
        next[2].id = StoreId(1);
        let ring = ring.changed_to(plan(Some(&ring.layout), next, 3).unwrap(), Vec::new()).unwrap();
        let why = Silence::Refused(Refusal::Stranger);
        let text = delay(&ring, &members("c")[0], &why, &BTreeSet::new());
        assert!(text.ends_with("wiped: the change replaces it"), "{text}");
    }

    #[test]
    fn an_impasse_has_no_quorum_and_names_the_command_that_ends_it() {
        let shown = |silent: &str, lacking: &str, damaged: &str| {
            let answer = |member: &Member| {
                let of = |names: &str| {
                    Vec::from_iter(Partition::all().filter(|_| names.contains(&*member.name)))
                };
                let condition = Condition {
                    lacking: of(lacking),
                    damaged: of(damaged),
                    ..Condition::default()
                };
                let report = Report { condition, ..Report::default() };
                if silent.contains(&*member.name) { Err(Refusal::Silent) } else { Ok(report) }
            };
            let ring = Arc::new(first("abc"));
            let answers = ring.members().map(|member| (member.clone(), answer(member))).collect();
            let nodes = Nodes { offers: Vec::new(), storeless: [].into() };
            let status = shape(&Survey { ring, members: answers }, &nodes);
            (status.without_quorum, status.remedy.unwrap_or_default())
        };
        assert_eq!(shown("", "c", "c"), (0, String::new()));
        assert_eq!(shown("", "abc", ""), (PARTITIONS, String::new()));
        let (without_quorum, remedy) = shown("b", "c", "");
        assert_eq!(without_quorum, PARTITIONS);
        assert!(remedy.ends_with("`tidings ring commit --remove b --force`"), "{remedy}");
        let remedy = shown("", "bc", "c").1;
        assert!(remedy.ends_with("commit --force` merges what is readable on c"), "{remedy}");
    }

    #[test]
    fn progress_is_that_of_the_slowest_member() {
        assert_eq!(status(changed("abc", "abd"), "", PARTITIONS / 4).progress, Some(0.75));
        assert_eq!(status(changed("abc", "abd"), "d", 0).progress, Some(0.0));
        assert_eq!(status(changed("abc", "abd").advanced(), "", 0).progress, Some(1.0));
    }
}
