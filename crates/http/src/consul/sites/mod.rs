//! Requests with `?dc=` for another site, and those that other sites send here.
//!
//! | file | job |
//! |---|---|
//! | `target` | which routes cross between sites, and the `wan_access` that each needs |
//! | `message` | the encoding of a forwarded request and of its answer |
//! | `rights` | checks the caller of this agent, and filters what another site has answered |
//! | `forwarding`, `copies` | answer that caller: through the other site, or from a copy |
//! | `answering`, `keeping` | answer other sites, and the reads of kept prefixes |

mod answering;
mod copies;
mod forwarding;
mod keeping;
mod message;
mod rights;
mod target;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::response::Response;

pub(crate) use self::answering::serve;
pub(super) use self::forwarding::{change_catalog, failure};
pub use self::message::trial;
use self::target::Target;
use crate::server::message::query::Query;
use crate::server::request::guard;
use crate::server::{ApiError, App, Caller, Claim, Routes};

/// Answers the requests for which [`leads_abroad`].
pub(crate) fn routes() -> Routes {
    Routes::new().or_else(Claim::Relayed, answer)
}

/// Most requests name no site, and pass this without an allocation.
pub(crate) fn leads_abroad(app: &App, head: &Parts) -> bool {
    let query = head.uri.query().filter(|query| query.contains("dc=") || query.contains('%'));
    query.is_some_and(|query| other_site(app, &Query::parse(query)).is_some())
        && Target::of(&head.method, head.uri.path()).is_some()
        && app.node.sites().is_used()
}

/// All sites, with this one first. `None` in a cluster without gateways.
pub(super) async fn listed(app: &App) -> Result<Option<Vec<tidings::sites::Site>>, ApiError> {
    let sites = app.node.sites();
    // The reason names gateways, which the caller may not see.
    let lost = |_| ApiError::internal("No path to the gateways: `tidings sites` says why");
    if sites.has_gateways() { sites.list().await.map(Some).map_err(lost) } else { Ok(None) }
}

/// The other sites by their round trip. Without a gateway that answers, these are the remembered
/// ones: Nomad asks for the list before it looks for the servers of its own site.
pub(super) async fn other_names(app: &App) -> Vec<String> {
    let mut names = match listed(app).await {
        Ok(sites) => sites.into_iter().flatten().skip(1).map(|site| site.name).collect(),
        Err(_) => app.node.sites().remembered(),
    };
    names.retain(|name| !name.eq_ignore_ascii_case(app.datacenter()));
    names
}

pub(super) fn other_site(app: &App, query: &Query) -> Option<String> {
    query.text("dc").filter(|site| !site.is_empty() && !site.eq_ignore_ascii_case(app.datacenter()))
}

async fn answer(
    State(app): State<Arc<App>>,
    caller: Caller,
    request: Request,
) -> Result<Response, ApiError> {
    // What a read brings from there may have megabytes, which are filtered here.
    let is_copied =
        matches!(Target::of(request.method(), request.uri().path()), Some(Target::Service(_)));
    if request.method().is_safe() && !is_copied && app.acl().is_some() {
        return crate::server::work::beside(ask_site(app, caller, request)).await;
    }
    ask_site(app, caller, request).await
}

async fn ask_site(app: Arc<App>, caller: Caller, request: Request) -> Result<Response, ApiError> {
    let (head, body) = request.into_parts();
    let query = Query::parse(head.uri.query().unwrap_or_default());
    let found = other_site(&app, &query).zip(Target::of(&head.method, head.uri.path()));
    let (site, target) = found.ok_or_else(|| ApiError::internal("the request names no site"))?;
    let asked = forwarding::Asked { app: &app, caller: &caller, site: &site, head: &head, query };
    if let Err(refusal) = asked.check(target) {
        return Ok(guard::refuse(refusal, body).await);
    }
    match target {
        Target::Service(endpoint) => copies::look_up(asked, endpoint).await,
        _ => asked.forward(target, body).await,
    }
}
