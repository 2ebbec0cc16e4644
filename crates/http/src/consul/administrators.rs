//! Where signatures are required, only administrators write to the catalog and to prepared queries.
//! Other agents pass these requests on, and the administrator answers with its ordinary routes.

use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidings_proto::base::searched::OUTCOME_UNKNOWN;
use tidings_server::acl::requests::{Passed, Reply, Request};

use crate::server::request::pipeline::Pipeline;
use crate::server::{ApiError, App, Caller};

const REPLY_BYTES_MAX: usize = 1 << 20;

/// Returns the body of the administrator's answer, or `None` if this agent has to write by itself.
pub(super) async fn pass_on(
    app: &App,
    caller: &Caller,
    (method, uri): (Method, &Uri),
    body: &[u8],
) -> Result<Option<String>, ApiError> {
    // Without a token, an administrator could not distinguish a client from a hacked member.
    let Some(acl) = app.acl().filter(|_| !caller.is_other_site()) else { return Ok(None) };
    if caller.rights().is_empty() || !acl.needs_administrator().await? {
        return Ok(None);
    }

    let body = String::from_utf8_lossy(body).into_owned();
    let request = Request { method: method.to_string(), path: uri.path().to_owned(), body };
    let Reply { status, body } = acl.pass_on(caller.secret(), request).await?;

    match StatusCode::from_u16(status).map_err(ApiError::internal)? {
        StatusCode::OK => Ok(Some(body)),
        refusal => Err(ApiError::new(refusal, body)),
    }
}

/// Answers what other members pass on, until the node stops.
pub(crate) async fn serve(app: Arc<App>) {
    let acl = app.acl.as_ref().filter(|_| app.about.signs);
    let Some(mut requests) = acl.and_then(|acl| acl.passed()) else { return };

    let writes = super::external::routes().merge(super::prepared::write_routes());
    let routes = Pipeline::new(Arc::clone(&app), writes, super::check_parameters, |_, _, _| None);
    let routes = Arc::new(routes);

    loop {
        tokio::select! {
            Some(passed) = requests.recv() => {
                crate::server::work::spawn(answer(Arc::clone(&routes), passed));
            }
            _ = app.node.stopped() => return,
        }
    }
}

async fn answer(routes: Arc<Pipeline>, Passed { request, from, caller, reply }: Passed) {
    let head = axum::http::Request::builder().method(&*request.method).uri(request.path);
    let response = match head.body(Body::from(request.body)) {
        Ok(request) => routes.answer_peer(request, &Caller::passed_on(caller), from, Ok(())).await,
        Err(error) => ApiError::bad(error.to_string()).into_response(),
    };
    let _ = reply.send(reply_of(response).await); // the agent is ending
}

async fn reply_of(response: Response) -> Reply {
    let status = response.status().as_u16();
    match to_bytes(response.into_body(), REPLY_BYTES_MAX).await {
        Ok(body) => Reply { status, body: String::from_utf8_lossy(&body).into_owned() },
        Err(error) => Reply { status: 500, body: format!("{OUTCOME_UNKNOWN}: {error}") },
    }
}
