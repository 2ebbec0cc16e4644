//! `/v1/tidings/verdict`: gathers the facts that `tidings_server::verdict` judges.
//!
//! That happens when somebody asks. By itself, an agent looks only at its own facts, in `announcing`.
//! One that votes or stores also asks the others that do, in `watching`.

mod access;
mod announcing;
mod causes;
mod log;
mod losses;
mod quorums;
mod sites;
mod watching;
mod zones;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::response::Response;
use tidings::Status;
use tidings::members::TagGroups;
use tidings::watch::Alarm;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{CommandError, JoinFailure, Ownership};
use tidings_proto::node::Majority;
use tidings_proto::trust::certificate::Role;
use tidings_proto::{ConnectionState, View};
use tidings_server::api::verdict::Verdict;
use tidings_server::verdict::facts::{Cut, Outnumbered, Overdue};
use tidings_server::verdict::facts::{Facts, Own, Services, SignedLag};
use tidings_server::verdict::{differences, judge_with};

pub(crate) use self::announcing::keep_announcing;
pub(super) use self::announcing::own_problems;
pub(crate) use self::watching::keep_watch;
use super::ready::why_outside;
use super::service_counts::ServiceCounts;
use crate::server::query::Query;
use crate::server::{ApiError, App, Caller, json};

/// A lag of signed state is a problem beyond both of these. A node waits up to 17 s by itself after
/// the largest change of a document.
const LAG_TOLERATED: Duration = Duration::from_secs(20);
const LAG_PERIODS: u32 = 10;

pub(super) async fn verdict(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    json(&super::redaction::verdict(&caller, current(&app).await?), query.pretty())
}

pub(super) async fn current(app: &App) -> Result<Verdict, ApiError> {
    judged(app, &ServiceCounts::of(app)).await
}

pub(super) async fn judged(app: &App, services: &ServiceCounts) -> Result<Verdict, ApiError> {
    let (facts, reports) = tokio::join!(gather(app, services), app.reported.reports(&app.node));
    Ok(judge_with(&facts?, &reports?))
}

/// This also ends the alarms whose cause is gone, so read those afterwards.
pub(super) async fn gather(app: &App, services: &ServiceCounts) -> Result<Facts, ApiError> {
    let quorums = quorums::known(app, &*app.polls.latest().await).await?;
    causes::review(app, &quorums).await?;

    let has_acls = app.acl().is_some();
    let mut facts = own_facts(app).await?;
    facts.access.gaps = app.node.with_tag_groups(access::gaps);
    facts.settings.differences = app.node.with_tag_groups(differing_settings);
    let facts = app.node.query(move |view, _| {
        facts.own.cut = cut(view);
        facts.own.is_isolated = matches!(view.connection(), ConnectionState::Isolated { .. });
        facts.own.outnumbered = outnumbered(view.majority());
        if facts.own.outnumbered.is_some() {
            let signing = (has_acls && cannot_sign_acls(view)).then_some(Overdue::SigningAcls);
            facts.own.overdue = signing.or_else(|| near_its_limit(view));
        }
        facts.own.owns_by_majority = view.config().split_policy == SplitPolicy::KeepMajority;
        facts.own.must_not_own = view.owning() == Ownership::No && !view.is_returning();
        facts
    });
    let facts = facts.await?;

    let members = facts.roster.clone();
    let expected = losses::expected(app, &members).await?;
    let counted = members
        .iter()
        .filter(|member| member.status != Status::Left && !expected.contains(&member.id));
    let failed = counted.clone().filter(|member| member.status == Status::Failed);
    Ok(Facts {
        members: counted.count(),
        failed: failed.map(|member| member.name.clone()).collect(),
        expected_losses: expected.len(),
        zones: zones::concentration(app, &members, &quorums),
        services: Services {
            total: services.total(),
            unavailable: services.unavailable.clone(),
            stranded: services.stranded,
            ailing: services.ailing.clone(),
        },
        external_checks: app.checker.facts(),
        queries: app.queries.facts(),
        quorums,
        alarms: open_alarms(app),
        ..facts
    })
}

/// The facts that only this agent has. Their cost does not grow with the cluster.
async fn own_facts(app: &App) -> Result<Facts, ApiError> {
    let free_bytes = app.free_space.bytes().await;
    let settings = app.restart.facts.borrow().clone();
    let mirror_alarm = app.registrar.mirror_alarm();
    let (service_file_flaw, checker) = (app.registrar.file_flaw(), app.checker.own_facts());
    let store = app.node.store().report().and_then(|report| report.condition.0);
    let own = app.node.query(move |view, _| Own {
        name: view.me().name,
        outside: why_outside(view),
        is_seed_unresolved: matches!(
            view.why_not_synced(),
            Some(CommandError::NoSeed { reason: JoinFailure::Unresolved, .. })
        ),
        has_disk_failed: view.writes_refused(),
        free_bytes,
        lacks_threads: tidings::threads::are_refused(),
        slow_commit: store
            .as_ref()
            .and_then(|store| store.slow_disk.0?)
            .map(|slow| Duration::from_millis(slow.own_ms)),
        has_oversized_record: store.is_some_and(|store| store.has_oversized.0 == Some(true)),
        certificate_left: certificate_left(view),
        requires_signatures: view.trust().is_some_and(|trust| trust.requires),
        signed_lag: signed_lag(view),
        writers_waited: view.writers_waited(),
        mirror_alarm,
        service_file_flaw,
        checker,
        room: super::room::facts(view),
        ..Own::default()
    });

    Ok(Facts {
        own: own.await?,
        has_setup: app.has_setup,
        access: access::known(app).await?,
        settings,
        roster: app.node.members(),
        sites: sites::known(app).await,
        ..Facts::default()
    })
}

fn differing_settings(groups: &TagGroups) -> Vec<differences::Difference> {
    let one_of_each = groups.live().filter_map(|group| Some(("", group.tag(differences::TAG)?)));
    match differences::among(one_of_each) {
        none if none.is_empty() => none,
        _ => differences::among(groups.live_tags(differences::TAG)),
    }
}

fn open_alarms(app: &App) -> Vec<Alarm> {
    app.journal.open_alarms().into_iter().map(|record| record.alarm).collect()
}

fn outnumbered(majority: Majority) -> Option<Outnumbered> {
    let Majority { is_held, counted, present, unlisted, .. } = majority;
    (!is_held).then_some(Outnumbered { counted, missing: counted - present, unlisted })
}

fn cut(view: &View<'_>) -> Option<Cut> {
    let connectivity = view.connectivity();
    connectivity
        .is_cut_off()
        .then(|| Cut { silent: connectivity.silent.len(), alive: view.alive() })
}

fn cannot_sign_acls(view: &View<'_>) -> bool {
    view.trust().is_some_and(|trust| trust.certificate.has(Role::Administrator))
        && view.acl_obstacle().is_some()
}

fn near_its_limit(view: &View<'_>) -> Option<Overdue> {
    let config = view.config();
    let uses = [
        (Overdue::Adopting, view.vector().len(), config.limits.writers),
        (Overdue::Folding, view.largest_unfolded(), config.limits.value_bytes),
        (Overdue::ReleasingTombstones, view.tombstone_bytes(), config.tombstone_bytes_max),
    ];
    // With a limit of 0, tombstones wait for no absent member.
    uses.into_iter().find(|&(_, used, limit)| limit > 0 && used > limit / 2).map(|(work, ..)| work)
}

fn certificate_left(view: &View<'_>) -> Option<Duration> {
    view.trust()?.certificate.grant.left_if_due(view.now().wall_ms)
}

fn signed_lag(view: &View<'_>) -> Option<SignedLag> {
    let tolerated = LAG_TOLERATED.max(view.config().probe_period * LAG_PERIODS);
    let lasted = view.signed_lag().filter(|lag| *lag > tolerated)?;
    Some(SignedLag { lasted, author: view.awaited_author().map(str::to_owned) })
}
