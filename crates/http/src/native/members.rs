//! The members, and the evidence for the status of each.

use std::cmp::Reverse;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use tidings::services::{Health, Host};
use tidings::{Member, NodeId, Status};
use tidings_proto::View;
use tidings_proto::node::{Contact, Evidence, PastSuspicion, SuspicionLevel};
use tidings_server::acl::Resource;
use tidings_server::api::members as api;
use tidings_server::api::take_over::TakeOver;
use tidings_server::checks::is_maintenance;
use tidings_server::health::reports;

use super::output::describe_check;
use super::service_counts::unhealthy_hosts;
use crate::server::caches::samples::Probed;
use crate::server::message::page::Page;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json, millis, releases};

/// In the order of a list with a limit: trouble first.
const STATUSES: [Status; 5] =
    [Status::Failed, Status::Suspect, Status::Leaving, Status::Alive, Status::Left];
/// The services of a member that `why` lists.
const SERVICES_MAX: usize = 100;

pub(super) async fn take_over(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let told = app.node.take_over().await?;
    json(&TakeOver::new(&told, |name| caller.sees(Resource::Node, name)), query.pretty())
}

pub(super) async fn members(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let (page, status, zone) = (Page::parse(&query)?, wanted_status(&query)?, query.text("zone"));
    if query.has("external") {
        if status.is_some() || zone.is_some() {
            return Err(ApiError::bad(
                "external: expected no status or zone, which only members have",
            ));
        }
        return external_nodes(&app, &caller, &page, &query);
    }
    let is_found = |member: &&Member| {
        caller.sees(Resource::Node, &member.name)
            && status.is_none_or(|status| member.status == status)
            && zone.as_ref().is_none_or(|zone| member.tag("zone").unwrap_or("") == zone)
            && page.searcher().finds_member(&member.name, &member.addr, &member.tags)
    };
    let members = app.node.members();
    let mut found: Vec<&Member> = members.iter().filter(is_found).collect();
    if !page.is_limited() {
        return json(&with_releases(&app, &page.cut(found).0), query.pretty());
    }
    let unhealthy = unhealthy_hosts(&app);
    found.sort_by_cached_key(|member| {
        let place = STATUSES.iter().position(|status| *status == member.status);
        let may_ail = member.status == Status::Alive
            && (unhealthy.binary_search(&member.id).is_ok()
                || !app.catalog.node_checks(member.id).is_empty());
        (place, Reverse(may_ail.then(|| worst_condition(&app, &caller, member.id)).flatten()))
    });
    let (listed, headers) = page.cut(found);
    let ids: Vec<NodeId> = listed.iter().map(|member| member.id).collect();
    let round_trips = app
        .node
        .query(move |view, _| Vec::from_iter(ids.into_iter().map(|id| view.contact(id)?.rtt)))
        .await?;
    let records = with_releases(&app, &listed).into_iter().zip(round_trips);
    let listed = listed.into_iter().zip(records).map(|(member, (record, rtt))| api::ListedMember {
        member: record,
        rtt_ms: rtt.map(millis),
        duties: duties(&app, &caller, member.id, &member.name),
    });
    Ok((headers, json(&Vec::from_iter(listed), query.pretty())?).into_response())
}

/// Those with trouble come first.
fn external_nodes(
    app: &App,
    caller: &Caller,
    page: &Page,
    query: &Query,
) -> Result<Response, ApiError> {
    let mut found = app.catalog.external_hosts();
    found.retain(|host| {
        caller.sees(Resource::Node, &host.name)
            && page.searcher().finds_member(&host.name, &host.address(), &host.tags)
    });
    found.sort_by_cached_key(|host| Reverse(worst_condition(app, caller, host.id)));
    let (listed, headers) = page.cut(found);
    let records = Vec::from_iter(listed.iter().map(|host| external_record(app, caller, host)));
    Ok((headers, json(&records, query.pretty())?).into_response())
}

fn external_record(app: &App, caller: &Caller, host: &Host) -> api::ExternalNode {
    api::ExternalNode {
        name: host.name.clone(),
        status: "external".to_owned(),
        addr: host.address(),
        tags: host.tags.clone(),
        condition: worst_condition(app, caller, host.id).map(|worst| worst.as_str().to_owned()),
        hosted: None,
    }
}

fn with_releases(app: &App, members: &[&Member]) -> Vec<api::Member> {
    let pairs = members.iter().zip(releases::announced(&app.node, members));
    pairs.map(|(member, release)| api::Member::with_release(member, release)).collect()
}

fn duties(app: &App, caller: &Caller, id: NodeId, name: &str) -> api::Duties {
    api::Duties {
        roles: roles(app, name),
        health: failing_check(app, caller, id).map(|health| health.as_str().to_owned()),
        condition: worst_condition(app, caller, id).map(|worst| worst.as_str().to_owned()),
    }
}

fn roles(app: &App, name: &str) -> Vec<String> {
    let log = app.node.consensus().directory();
    let ring = app.node.ring().current();
    let roles = [
        ("voter", log.is_some_and(|log| log.voters.iter().any(|it| it.name == name))),
        ("store", ring.is_some_and(|ring| ring.members().any(|it| *it.name == *name))),
    ];
    roles.iter().filter(|(_, has)| *has).map(|(role, _)| (*role).to_owned()).collect()
}

/// The worst result among the checks of a member and of its services, unless all of them pass.
fn failing_check(app: &App, caller: &Caller, id: NodeId) -> Option<Health> {
    let instances = app.catalog.packed_on_node(id);
    let visible = instances.iter().filter(|instance| caller.sees_instance(instance));
    let of_services = visible.map(|instance| instance.health);
    let own = app.catalog.node_checks(id).into_iter().map(|check| check.health);
    of_services.chain(own).max().filter(|worst| *worst != Health::Passing)
}

/// Why a member or one of its services is not passing, from the mildest reason to the worst.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Condition {
    Maintenance,
    Failing(Health),
}

impl Condition {
    fn as_str(&self) -> &'static str {
        match self {
            Condition::Maintenance => "maintenance",
            Condition::Failing(health) => health.as_str(),
        }
    }
}

/// `None` if all checks pass. As in the verdict, those of what is in maintenance do not count.
fn worst_condition(app: &App, caller: &Caller, id: NodeId) -> Option<Condition> {
    let own = app.catalog.node_checks(id);
    if own.iter().any(|check| is_maintenance(&check.id)) {
        return Some(Condition::Maintenance);
    }

    let failing = |health| (health != Health::Passing).then_some(Condition::Failing(health));
    let instances = app.catalog.packed_on_node(id);
    let ailing = instances
        .iter()
        .filter(|instance| caller.sees_instance(instance) && instance.health != Health::Passing);
    let of_services = ailing.map(|instance| {
        match instance.service.results().any(|(check, _)| is_maintenance(check)) {
            true => Condition::Maintenance,
            false => Condition::Failing(instance.health),
        }
    });
    of_services.chain(own.iter().filter_map(|check| failing(check.health))).max()
}

fn wanted_status(query: &Query) -> Result<Option<Status>, ApiError> {
    let Some(text) = query.text("status").filter(|text| !text.is_empty()) else { return Ok(None) };
    let status = STATUSES.into_iter().find(|status| status.as_str().eq_ignore_ascii_case(&text));
    status.map(Some).ok_or_else(|| {
        ApiError::bad(format!("status {text:?}: expected alive, suspect, failed, leaving or left"))
    })
}

pub(super) async fn why(
    State(app): State<Arc<App>>,
    caller: Caller,
    Path(node): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let (wanted, shared) = (node.clone(), Arc::clone(&app));
    let found = app.node.query(move |view, _| {
        let (id, mut why, probed) = of_core(view, &wanted)?;
        // A moment later, the journal could list the join of a successor beside this identity.
        let mut changes = shared.journal.changes_of(&why.member.name);
        add_earlier_failure(&mut changes, &why.details.suspicions);
        why.details.changes = changes
            .into_iter()
            .map(|(at_ms, it)| api::Change { at_ms, change: it.into() })
            .collect();
        Some((id, why, probed))
    });
    let found = found.await?;
    let sees = |name: &str| caller.sees(Resource::Node, name);
    let found = found.filter(|(_, why, _)| sees(&why.member.name));
    let Some((id, mut why, probed)) = found else {
        let external = query.has("external").then(|| app.catalog.external_host(&node)).flatten();
        let host = external.filter(|host| sees(&host.name)).ok_or_else(|| {
            ApiError::new(StatusCode::NOT_FOUND, format!("no member is named {node:?}"))
        })?;
        let hosted = Some(hosted(&app, &caller, host.id));
        let record = api::ExternalNode { hosted, ..external_record(&app, &caller, &host) };
        return json(&record, query.pretty());
    };
    why.evidence.iter_mut().for_each(|it| it.accusers.retain(|it| sees(&it.name)));
    let details = &mut why.details;
    details.suspicions.iter_mut().for_each(|it| it.accusers.retain(|it| sees(&it.name)));
    details.duties = duties(&app, &caller, id, &why.member.name);
    details.round_trips = app.samples.round_trips(id, &probed);
    if app.about.signs {
        let flaw =
            app.node.query(move |view, _| view.flaw_of(&*view.facts(id)?, view.now().wall_ms));
        details.uncertified = flaw.await?.map(|flaw| flaw.to_string());
    }
    details.hosted = hosted(&app, &caller, id);
    if why.member.status == Status::Alive.as_str() {
        add_outputs(&app, id, &mut details.hosted).await;
    }
    json(&why, query.pretty())
}

fn hosted(app: &App, caller: &Caller, id: NodeId) -> api::Hosted {
    let mut instances = app.catalog.packed_on_node(id);
    instances.retain(|instance| caller.sees_instance(instance));
    instances.sort_by_key(|instance| Reverse(instance.health));
    let services = instances.iter().take(SERVICES_MAX).map(|instance| api::Offer {
        name: instance.service.name().to_owned(),
        id: instance.id().to_owned(),
        status: instance.health.as_str().to_owned(),
    });
    let mut checks = app.catalog.node_checks(id);
    checks.sort_by_key(|check| Reverse(check.health));
    api::Hosted {
        checks: checks.iter().map(|check| describe_check(check, false)).collect(),
        checks_error: None,
        services: services.collect(),
        services_total: instances.len(),
    }
}

/// Only its own agent has the output of a check. It is asked if one does not pass.
async fn add_outputs(app: &App, member: NodeId, hosted: &mut api::Hosted) {
    if hosted.checks.iter().all(|check| check.status == Health::Passing.as_str()) {
        return;
    }
    match reports::of_member(app, member).await {
        Err(error) => hosted.checks_error = Some(error),
        Ok(report) => {
            for check in &mut hosted.checks {
                if let Some(output) = report.outputs.get(&check.id).filter(|it| !it.is_empty()) {
                    check.output.clone_from(output);
                }
            }
        }
    }
}

/// The journal begins with this process, so only the report of a peer dates an earlier failure.
fn add_earlier_failure(changes: &mut Vec<(u64, &str)>, suspicions: &[api::PastSuspicion]) {
    let Some(report) = suspicions.first().filter(|first| first.outcome == "reported") else {
        return;
    };

    match changes.first_mut() {
        Some((at_ms, _)) if *at_ms <= report.at_ms => {}
        Some((at_ms, "failed")) => *at_ms = report.at_ms,
        _ => changes.insert(0, (report.at_ms, "failed")),
    }
}

/// What the core knows about the member with this name or id.
fn of_core(view: &View<'_>, wanted: &str) -> Option<(NodeId, api::Why, Probed)> {
    let by_id = NodeId::parse(wanted).and_then(|id| view.member_by_id(id));
    let member = view.member(wanted).or(by_id)?;
    let id = member.id;
    let (evidence, contact, level) = (view.evidence(id), view.contact(id), view.level(id));
    let mut why = why_record(&member, evidence.as_ref(), contact.as_ref(), level.as_ref());
    why.details.avoided = view.avoided().contains(&id);
    why.details.held_back = view.held_back().any(|member| member == id);
    why.details.estimate_ms = view.rtt(view.me().id, id).map(|known| millis(known.estimate));
    why.details.suspicions = view.past_suspicions(&member.name).into_iter().map(past).collect();
    Some((id, why, Probed::read(view)))
}

fn past(suspicion: PastSuspicion) -> api::PastSuspicion {
    let accusers = suspicion.accusers.into_iter().map(|(name, cause, at_ms)| api::PastAccuser {
        name,
        how: cause.as_str().to_owned(),
        at_ms,
    });
    api::PastSuspicion {
        at_ms: suspicion.at_ms,
        incarnation: suspicion.incarnation,
        accusers: accusers.collect(),
        outcome: suspicion.outcome.to_owned(),
        ended_ms: suspicion.ended_ms,
        refuted_incarnation: suspicion.refuted_incarnation,
    }
}

fn why_record(
    member: &Member,
    evidence: Option<&Evidence>,
    contact: Option<&Contact>,
    level: Option<&SuspicionLevel>,
) -> api::Why {
    let suspicion = level.map(|level| api::Suspicion {
        detector: level.detector.to_string(),
        // The level of Akka's formula can be infinite; a JSON number cannot.
        level: level.level.min(1e9),
        threshold: level.threshold,
        silent_ms: millis(level.silence),
    });
    let evidence = evidence.map(|e| {
        let heard = contact.and_then(|c| c.last_heard).filter(|at| *at <= e.first_accused);
        let accusers = e.accusers.iter().cloned();
        api::Evidence {
            outcome: e.outcome.to_owned(),
            incarnation: e.incarnation,
            accusers: accusers.map(|(name, how)| api::Accuser { name, how: how.into() }).collect(),
            silent_before_ms: heard.map(|at| millis(e.first_accused.since(at))),
            decided_after_ms: e.decided.map(|at| millis(at.since(e.first_accused))),
        }
    });
    let rtt_ms = contact.and_then(|c| c.rtt).map(millis);

    let mut member = member.clone();
    let release = releases::take(&mut member);
    let member = api::Member::with_release(&member, release);
    api::Why { member, rtt_ms, suspicion, evidence, details: Default::default() }
}
