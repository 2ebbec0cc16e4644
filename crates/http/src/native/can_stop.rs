//! `/v1/tidings/can-stop`: whether a member may stop now.

use std::sync::Arc;

use axum::extract::State;
use axum::response::Response;
use tidings_server::acl::Resource;
use tidings_server::agent::restart::{CHECK_WAIT, Outlook};
use tidings_server::api::can_stop::CanStop;
use tidings_server::health::can_stop::{Obstacle, obstacles};
use tidings_server::health::readiness::why_not_ready;
use tidings_server::health::reported::{Inquiry, inquire};

use super::redaction::withhold;
use crate::server::message::query::Query;
use crate::server::{ApiError, App, Caller, json};

pub(super) async fn can_stop(
    State(app): State<Arc<App>>,
    caller: Caller,
    query: Query,
) -> Result<Response, ApiError> {
    let name = query.text("name").unwrap_or_else(|| app.node.name().to_owned());

    // This comes first, so that the answers of the quorums are as recent as possible.
    let Outlook { failure, loss, warnings } = outlook(&app, &caller, &name).await;
    let mut found = match app.node.query(|view, _| why_not_ready(view)).await? {
        Some(why) => {
            vec![Obstacle::passing(format!("this agent cannot know, as it is not ready: {why}"))]
        }
        None if app.node.members().get(&name).is_none() => {
            let roles: &[(bool, &str)] = &[
                (is_voter(&app, &name), "a voter"),
                (is_owner(&app, &name), "an owner in the store"),
            ];
            return Err(ApiError::bad(match roles.iter().find(|(has, _)| *has) {
                Some((_, role)) => {
                    format!("{name:?} is {role}, but is down or isolated: see `tidings status`")
                }
                None => format!("{name:?} is no member: see `tidings members`"),
            }));
        }
        None => obstacles(&app.node, &name).await,
    };
    found.extend(tidings_server::health::can_stop::gateways::obstacle(&app.node, &name).await?);
    found.extend(failure.map(|why| Obstacle {
        reason: format!("it could not start again: {why}"),
        is_lasting: true,
    }));
    found.extend(loss.map(|why| Obstacle {
        reason: format!("it has no data directory, and {why}"),
        is_lasting: app.node.members().len() == 1,
    }));

    let (can_stop, lasting) = (found.is_empty(), found.iter().any(|it| it.is_lasting));
    let reasons = found.into_iter().map(|it| it.reason).collect();
    json(&CanStop { name, can_stop, reasons, lasting, warnings }, query.pretty())
}

/// A program and a member that is down say nothing about their files.
async fn outlook(app: &App, caller: &Caller, name: &str) -> Outlook {
    if name == app.node.name() {
        return app.restart.outlook(&app.node).await;
    }
    if !app.node.members().healthy().any(|member| member.name == name) {
        return Outlook::default();
    }

    let asked = inquire(&app.node, name, Inquiry::Restart, CHECK_WAIT * 4 / 3).await;
    let mut outlook: Outlook = asked.unwrap_or_default();
    if !caller.sees(Resource::Agent, name) {
        let Outlook { failure, loss, warnings } = &mut outlook;
        failure.iter_mut().chain(loss).chain(warnings).for_each(withhold);
    }
    outlook
}

fn is_voter(app: &App, name: &str) -> bool {
    app.node.consensus().directory().is_some_and(|log| log.voters.iter().any(|it| it.name == name))
}

fn is_owner(app: &App, name: &str) -> bool {
    app.node.ring().current().is_some_and(|ring| ring.members().any(|it| *it.name == *name))
}
