//! The members, and the evidence for the status of each.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use tidings::{Member, NodeId};
use tidings_proto::node::{Contact, Evidence, SuspicionLevel};

use crate::api::members as api;
use crate::http::server::query::Query;
use crate::http::server::{ApiError, App, json, millis};

pub(super) async fn members(
    State(app): State<Arc<App>>,
    query: Query,
) -> Result<Response, ApiError> {
    let members: Vec<api::Member> = app.node.members().iter().map(Into::into).collect();
    json(&members, query.pretty())
}

pub(super) async fn why(
    State(app): State<Arc<App>>,
    Path(node): Path<String>,
    query: Query,
) -> Result<Response, ApiError> {
    let wanted = node.clone();
    let found = app
        .node
        .query(move |view, _| {
            let by_id = NodeId::parse(&wanted).and_then(|id| view.member_by_id(id));
            let member = view.member(&wanted).or(by_id)?;
            let level = view.level(member.id);
            Some((view.evidence(member.id), view.contact(member.id), level, member))
        })
        .await?;
    let Some((evidence, contact, level, member)) = found else {
        return Err(ApiError::new(StatusCode::NOT_FOUND, format!("no member is named {node:?}")));
    };
    let record = why_record(&member, evidence.as_ref(), contact.as_ref(), level.as_ref());
    json(&record, query.pretty())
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
    api::Why { member: member.into(), rtt_ms, suspicion, evidence }
}
