//! Makes the agent leave for good, and finds out what that costs the Raft log and the store.

use std::sync::Arc;

use tidings::errors::CommandError;
use tidings::{Error, Node};
use tidings_server::api::leave::Left;

use crate::server::{ApiError, App};

/// Without `force`, the agent stays and answers 409 if a quorum would end with it. The work goes on
/// if the client disconnects.
pub(crate) async fn leave(app: Arc<App>, force: bool) -> Result<Left, ApiError> {
    let leaving = tokio::spawn(async move {
        let warnings = prepare(&app.node, force).await?;
        warnings.iter().for_each(|warning| tracing::warn!("leave: {warning}"));
        let result = match app.node.leave().await {
            // An agent's member keys are results of external checks, which end with it anyway.
            Err(Error::KeysNotDelivered) => Ok(()),
            result => result,
        };
        if let Ok(()) | Err(Error::Refused(CommandError::NotHandedOver { .. })) = result {
            app.leaving.notify_one();
        }
        result?;
        Ok::<_, ApiError>(Left { warnings })
    });
    leaving.await.map_err(ApiError::internal)?
}

/// Ends the sessions of nodes that an operator has removed. The leader would wait a minute for their
/// return, and does so if this fails.
pub(crate) async fn end_sessions(app: &App, nodes: Vec<String>) {
    use tidings_consensus::service::{Consistency, SessionScope};

    let log = app.node.consensus();
    let ending = async {
        for node in nodes.into_iter().filter(|_| log.directory().is_some()) {
            // A live member can have the name of an external node, or of its own earlier identity.
            if app
                .node
                .members()
                .get(&node)
                .is_some_and(|member| member.status != tidings::Status::Left)
            {
                continue;
            }

            let scope = SessionScope::Node(node);
            let found = log.sessions(scope, Consistency::Linearizable, None).await?;
            for session in found.sessions.iter() {
                log.destroy_session(session.id).await?;
            }
        }
        Ok::<_, tidings_consensus::Error>(())
    };

    if let Err(error) = ending.await {
        tracing::warn!("the sessions of a removed node may last another minute: {error}");
    }
}

/// Gives the place of a voter to a spare, and returns the warnings.
async fn prepare(node: &Node, force: bool) -> Result<Vec<String>, ApiError> {
    let (log, mut costs) = (node.consensus(), Vec::new());
    costs.extend(cost_for_store(node).await);
    if !force {
        let unhelped = log.remainder().await?.filter(|it| !it.has_spare);
        let certain = [costs.clone(), Vec::from_iter(unhelped.and_then(cost_for_log))].concat();
        if !certain.is_empty() {
            return Err(refusal(&certain));
        }
    }
    let failure = log.retire().await.err().map(|error| format!("no spare has taken over: {error}"));
    costs.extend(failure);
    let Some(remainder) = log.remainder().await? else { return Ok(costs) };
    let cost = cost_for_log(remainder);
    let must_stay = cost.is_some() && !force;
    costs.push(cost.unwrap_or_else(|| STILL_VOTER.to_owned()));
    if must_stay {
        log.cancel_retirement().await?;
        return Err(refusal(&costs));
    }
    Ok(costs)
}

fn refusal(costs: &[String]) -> ApiError {
    ApiError::new(axum::http::StatusCode::CONFLICT, costs.join("\n"))
}

fn cost_for_log(left: tidings_consensus::service::Remainder) -> Option<String> {
    (!left.has_quorum()).then(|| {
        format!(
            "the Raft log has no quorum without this agent, as only {} of its {} voters would work: \
             keep its data directory, and start the missing voters or a spare with --voter",
            left.working, left.voters
        )
    })
}

async fn cost_for_store(node: &Node) -> Option<String> {
    let reason = tidings_server::health::can_stop::store::obstacle(node, node.name()).await?.reason;
    Some(format!("{reason}; keep the data directory of this agent"))
}

const STILL_VOTER: &str = "this agent stays one of the voters until a spare takes its place: \
    start one with --voter before the next voter stops";
