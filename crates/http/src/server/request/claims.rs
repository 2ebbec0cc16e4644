//! What a route claims about the cluster, and whether the agent's connection state allows that.

use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidings::errors::CommandError;
use tidings::members::ConnectionState;

use crate::server::message::query::Query;
use crate::server::message::staleness;
use crate::server::{ApiError, App};

/// How long a request waits for the join, so that an ordinary start fails none.
const JOIN_WAIT: Duration = Duration::from_secs(3);
const RETRY_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Claim {
    /// It describes or steers this agent, and works in every state.
    Local,
    /// It changes the services, checks or maintenance of this agent. That works in every state,
    /// but before the join it is held back until its caller can be checked.
    Own,
    /// It reads this agent's copy. An isolated agent states the age, and refuses `consistent`.
    Replica,
    /// It makes a change that gossip spreads. An isolated agent refuses a `receipt`.
    Spreads,
    /// It is true only if this agent is connected.
    Current,
    /// The same, but an isolated agent still applies it, because it takes a right away.
    Revokes,
    /// Other members or sites answer it, and it fails by itself without them.
    Relayed,
    /// The same for the Raft log. Its refusal is 500, because clients abandon locks after 503.
    Raft,
    /// Its handler waits for the join for as long as the client does.
    AfterJoin,
    /// The request decides. The result is none of `Local`, `Own`, `AfterJoin` and `Varies`.
    Varies(fn(&App, &Uri) -> Claim),
}

/// The extension of a request whose caller was identified before the join. The cluster's policy
/// may be missing from its rights, so it counts as early even if the join has ended meanwhile.
#[derive(Clone, Copy)]
pub(crate) struct BeforeJoin;

/// What is left to do with the answer. A blocking read can begin before a cut, and end behind it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Review {
    Nothing,
    StateAge,
    RequireCurrent,
    ReportRevocation,
}

impl Claim {
    pub(crate) fn waits_for_join(self) -> bool {
        !matches!(self, Claim::Local | Claim::AfterJoin)
    }

    /// The claim of this request.
    pub(crate) fn of(self, app: &App, uri: &Uri) -> Claim {
        match self {
            Claim::Varies(decide) => decide(app, uri),
            fixed => fixed,
        }
    }

    /// The status with which a joining agent refuses it.
    pub(crate) fn refusal_while_joining(self) -> Option<StatusCode> {
        match self {
            Claim::Local | Claim::Own | Claim::AfterJoin => None,
            Claim::Raft => Some(StatusCode::INTERNAL_SERVER_ERROR),
            _ => Some(StatusCode::SERVICE_UNAVAILABLE),
        }
    }

    /// Refuses what an isolated agent must not begin.
    pub(crate) fn admit(self, state: ConnectionState, uri: &Uri) -> Result<Review, ApiError> {
        let is_isolated = matches!(state, ConnectionState::Isolated { .. });
        match self {
            Claim::Replica if !has(uri, "consistent") => Ok(Review::StateAge),
            Claim::Replica if is_isolated => Err(isolated(NOT_CONSISTENT)),
            Claim::Replica => Ok(Review::RequireCurrent),
            Claim::Spreads if is_isolated && has(uri, "receipt") => {
                Err(isolated("no receipt is possible, and nothing was changed"))
            }
            Claim::Current if is_isolated => Err(isolated("the request needs other members")),
            Claim::Revokes => Ok(Review::ReportRevocation),
            _ => Ok(Review::Nothing),
        }
    }
}

impl Review {
    pub(crate) fn apply(self, state: ConnectionState, mut response: Response) -> Response {
        let status = response.status();
        let Some(age) = staleness::age_in(state) else { return response };
        // That a key is missing is an answer too.
        let is_answer = status.is_success() || status == StatusCode::NOT_FOUND;
        match self {
            Review::StateAge if is_answer => {
                staleness::mark(response.headers_mut(), age);
                response
            }
            Review::RequireCurrent if is_answer => isolated(NOT_CONSISTENT).into_response(),
            Review::ReportRevocation if status.is_success() => {
                let mut failure = isolated(ONLY_HERE).into_response();
                // The audit log takes the change from these.
                *failure.extensions_mut() = std::mem::take(response.extensions_mut());
                failure
            }
            _ => response,
        }
    }
}

/// Whether every claim is allowed, and needs no review.
pub(crate) fn is_connected(app: &App) -> bool {
    app.node.connection() == ConnectionState::Connected
}

/// Whether the agent still lacks the data of its cluster, or has yet to apply its policy.
pub(crate) fn is_joining(app: &App) -> bool {
    !*app.knows_policy.borrow() || app.node.connection() == ConnectionState::Joining
}

/// Completes when the agent has joined or stopped.
pub(crate) async fn joined(app: &App) {
    // The query returns after the step of the node that ends the join, with all that it publishes.
    if app.node.joined().await.is_ok() && app.node.query(|_, _| ()).await.is_ok() {
        let mut knows_policy = app.knows_policy.subscribe();
        tokio::select! {
            biased;
            _ = knows_policy.wait_for(|knows| *knows) => {}
            _ = app.node.stopped() => {}
        }
    }
}

pub(crate) async fn wait_briefly(app: &App) {
    let _ = tokio::time::timeout(JOIN_WAIT, joined(app)).await; // the route decides what follows
}

/// Says why this agent has not joined.
pub(crate) async fn refuse_joining(app: &App, status: StatusCode, body: Body) -> Response {
    let why = match app.node.query(|view, _| view.why_not_synced()).await {
        Ok(why) => why.unwrap_or(CommandError::NotSynced).to_string(),
        Err(stopped) => stopped.to_string(),
    };
    let refusal = ApiError::new(status, format!("this agent has not joined its cluster: {why}"));
    crate::server::request::guard::refuse(
        ApiError { retry_after: Some(RETRY_AFTER), ..refusal },
        body,
    )
    .await
}

/// Most requests lack the parameter, and pass this without an allocation.
fn has(uri: &Uri, parameter: &str) -> bool {
    let query = uri.query().filter(|query| query.contains(parameter) || query.contains('%'));
    query.is_some_and(|query| Query::parse(query).has(parameter))
}

fn isolated(consequence: &str) -> ApiError {
    ApiError::internal(format!("{consequence}: {}", CommandError::Isolated))
}

const NOT_CONSISTENT: &str = "?consistent is refused";
const ONLY_HERE: &str = "the token is deleted here, but still works at the agents that are out of \
    reach, so delete it there too";
