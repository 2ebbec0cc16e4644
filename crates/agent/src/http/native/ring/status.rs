//! The state of the ring: what its members report, and what waits for those that are silent.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use tidings_store::io::{Command, Refusal, Reply, Report, Survey};
use tidings_store::ring::{Change, Layout, Member, Ring, Step, StoreId};
use tidings_store::slot::{PARTITIONS, Partition};
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::api::ring as api;
use crate::api::status::Store as Summary;
use crate::http::native::{consensus, store};
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json};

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
pub(in crate::http::native) fn summary(app: &App) -> Option<Summary> {
    let Some(ring) = app.node.ring().current() else {
        return app.about.offers_store.then(|| Summary { offers: true, ..Summary::default() });
    };
    let names = BTreeSet::from_iter(ring.members().map(|member| &*member.name));
    let nodes = app.node.members();
    let alive = BTreeSet::from_iter(nodes.healthy().map(|node| &*node.name));
    Some(Summary {
        epoch: Some(ring.epoch),
        offers: app.about.offers_store,
        member: names.contains(app.node.name()),
        members: names.len(),
        step: ring.step().map(step_name),
        absent: names.difference(&alive).map(ToString::to_string).collect(),
    })
}

async fn ask(app: &App) -> Result<api::Status, ApiError> {
    let reply = app.node.store().send(Command::Survey).await.map_err(store::refusal)?;
    let Reply::Survey(survey) = reply else { unreachable!("a survey has its own reply") };
    let mut status = shape(&survey, app.node.ring().offers().await?);
    if status.step.is_some() && consensus::summary(app).is_some_and(|log| !log.has_quorum()) {
        let text = "the change waits for a quorum of the Raft log: see `tidings consensus status`";
        status.warnings.push(text.to_owned());
    }
    Ok(status)
}

fn shape(survey: &Survey, mut offers: Vec<Member>) -> api::Status {
    let ring = &*survey.ring;
    let mut members = Vec::from_iter(survey.members.iter().map(|(it, of)| member(ring, it, of)));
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
    let lacks_quorum = |&partition: &Partition| {
        ring.write_layouts().any(|it| answering(it, partition, &silent) < it.majority())
    };
    let delays = survey
        .members
        .iter()
        .filter_map(|(member, report)| Some(delay(ring, member, *report.as_ref().err()?, &silent)));
    api::Status {
        epoch: ring.epoch,
        copies: ring.read_layout().copies(),
        copies_wanted: ring.layout.copies_wanted(),
        partitions: PARTITIONS,
        step: ring.step().map(step_name),
        progress: ring.step().map(|_| progress(ring.epoch, &members)),
        without_quorum: Partition::all().filter(lacks_quorum).count(),
        members,
        offers: offers.into_iter().map(offer).collect(),
        warnings: delays.collect(),
    }
}

fn member(ring: &Ring, member: &Member, report: &Result<Report, Refusal>) -> api::Member {
    let owned = || Partition::all().filter(|&partition| ring.layout.owns(member.id, partition));
    let (partitions, is_copying) = (owned().count(), ring.step() == Some(Step::Copying));
    api::Member {
        id: member.id.to_string(),
        name: member.name.to_string(),
        zone: member.zone.to_string(),
        weight: member.weight,
        partitions,
        share: partitions as f64 / PARTITIONS as f64,
        leaving: !ring.layout.has(member.id),
        moving: owned().filter(|&partition| is_copying && ring.moves(partition)).count(),
        silent: report.as_ref().err().map(ToString::to_string),
        report: report.as_ref().ok().map(|report| api::Report {
            epoch: report.epoch,
            ready: report.is_loaded && report.is_warm,
            to_copy: report.to_copy,
            keys: report.keys,
            tombstones: report.tombstones,
            strays: report.strays,
            hints: report.hints,
            bytes: report.bytes,
        }),
    }
}

/// A member that is silent, or has not heard of this step, counts as having copied nothing.
fn progress(epoch: u64, members: &[api::Member]) -> f64 {
    let copied = |member: &api::Member| {
        let report = member.report.as_ref().filter(|report| report.epoch >= epoch);
        report.map_or(0, |report| member.moving.saturating_sub(report.to_copy))
    };
    match members.iter().map(|member| member.moving).sum::<usize>() {
        0 => 1.0,
        all => members.iter().map(copied).sum::<usize>() as f64 / all as f64,
    }
}

fn answering(layout: &Layout, partition: Partition, silent: &BTreeSet<StoreId>) -> usize {
    layout.owners(partition).filter(|owner| !silent.contains(&owner.id)).count()
}

/// Says what waits for a silent member.
fn delay(ring: &Ring, member: &Member, why: Refusal, silent: &BTreeSet<StoreId>) -> String {
    let effect = match (is_awaited(ring, member.id, silent), ring.layout.has(member.id)) {
        (true, false) => {
            "the change waits for its data, unless a commit with --force gives that up"
        }
        (false, false) => "the change removes it",
        _ if why == Refusal::Stranger => "`tidings ring commit` replaces it",
        (true, true) => "the change waits, and tombstones stay, until it returns or is removed",
        (false, true) => "tombstones stay until it returns or is removed",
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
