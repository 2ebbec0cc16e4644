//! Gathers the facts that `verdict` judges.

use std::time::Duration;

use tidings::Status;
use tidings::Stopped;
use tidings::members::TagGroups;
use tidings::watch::Alarm;
use tidings_proto::config::SplitPolicy;
use tidings_proto::io::{CommandError, JoinFailure, Ownership};
use tidings_proto::node::Majority;
use tidings_proto::trust::certificate::Role;
use tidings_proto::{ConnectionState, View};

use super::readiness::why_outside;
use super::{Monitor, access, causes, losses, quorums, room, sites, zones};
use crate::agent::AgentState;
use crate::verdict::differences;
use crate::verdict::facts::{Cut, Outnumbered, Overdue};
use crate::verdict::facts::{Facts, Own, Services, SignedLag};

/// A lag of signed state is a problem beyond both of these. A node waits up to 17 s by itself after
/// the largest change of a document.
const LAG_TOLERATED: Duration = Duration::from_secs(20);
const LAG_PERIODS: u32 = 10;

pub(super) async fn gather(monitor: &Monitor, services: Services) -> Result<Facts, Stopped> {
    let agent = &monitor.agent;
    let quorums = quorums::known(agent, &*monitor.polls.latest().await).await?;
    causes::review(monitor, &quorums).await?;

    let has_acls = agent.acl().is_some();
    let mut facts = own_facts(monitor).await?;
    facts.access.gaps = agent.node.with_tag_groups(access::gaps);
    facts.settings.differences = agent.node.with_tag_groups(differing_settings);
    let facts = agent.node.query(move |view, _| {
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
    let expected = losses::expected(agent, &members).await?;
    let counted = members
        .iter()
        .filter(|member| member.status != Status::Left && !expected.contains(&member.id));
    let failed = counted.clone().filter(|member| member.status == Status::Failed);
    Ok(Facts {
        members: counted.count(),
        failed: failed.map(|member| member.name.clone()).collect(),
        expected_losses: expected.len(),
        zones: zones::concentration(agent, &members, &quorums),
        services,
        external_checks: agent.checker.facts(),
        queries: agent.queries.facts(),
        quorums,
        alarms: open_alarms(agent),
        ..facts
    })
}

/// The facts that only this agent has. Their cost does not grow with the cluster.
pub(super) async fn own_facts(monitor: &Monitor) -> Result<Facts, Stopped> {
    let agent = &monitor.agent;
    let free_bytes = monitor.free_space.bytes().await;
    let settings = agent.restart.facts.borrow().clone();
    let mirror_alarm = agent.registrar.mirror_alarm();
    let (service_file_flaw, checker) = (agent.registrar.file_flaw(), agent.checker.own_facts());
    let store = agent.node.store().report().map(|report| report.condition);
    let own = agent.node.query(move |view, _| Own {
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
            .and_then(|store| store.slow_disk)
            .map(|slow| Duration::from_millis(slow.own_ms)),
        has_oversized_record: store.is_some_and(|store| store.has_oversized),
        certificate_left: certificate_left(view),
        requires_signatures: view.trust().is_some_and(|trust| trust.requires),
        signed_lag: signed_lag(view),
        writers_waited: view.writers_waited(),
        mirror_alarm,
        service_file_flaw,
        checker,
        room: room::facts(view),
        ..Own::default()
    });

    Ok(Facts {
        own: own.await?,
        has_setup: agent.has_setup,
        access: access::known(agent).await?,
        settings,
        roster: agent.node.members(),
        sites: sites::known(agent).await,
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

pub(super) fn open_alarms(agent: &AgentState) -> Vec<Alarm> {
    agent.journal.open_alarms().into_iter().map(|record| record.alarm).collect()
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

pub(super) fn certificate_left(view: &View<'_>) -> Option<Duration> {
    view.trust()?.certificate.grant.left_if_due(view.now().wall_ms)
}

fn signed_lag(view: &View<'_>) -> Option<SignedLag> {
    let tolerated = LAG_TOLERATED.max(view.config().probe_period * LAG_PERIODS);
    let lasted = view.signed_lag().filter(|lag| *lag > tolerated)?;
    Some(SignedLag { lasted, author: view.awaited_author().map(str::to_owned) })
}
