//! The steps of every request: the guard, its handler within the budget, and the audit log.
//!
//! They are plain calls, because each layer of the router costs several allocations per request.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Router};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tidings_server::acl::{Acl, Resource};
use tidings_server::api::members::NODE_HEADER;

use crate::server::message::error;
use crate::server::message::staleness;
use crate::server::request::audited::Audited;
use crate::server::request::budget::{Budget, without_blocking};
use crate::server::request::claims::{self, BeforeJoin, Claim};
use crate::server::request::guard;
use crate::server::request::pass;
use crate::server::request::routes::{Terms, is_read};
use crate::server::request::strangers;
use crate::server::request::traffic::RouteTraffic;
use crate::server::{ApiError, App, Caller, Routes, work};

/// The request line and the headers. If they are longer, the answer is 431.
pub(crate) const HEAD_BYTES_MAX: usize = 64 * 1024;

const FILTERED: HeaderName = HeaderName::from_static("x-consul-results-filtered-by-acls");
const NEEDS_TOKEN: HeaderName = HeaderName::from_static("x-tidings-needs-token");

/// Refuses a request for its parameters.
type Check = fn(&Parts) -> Result<(), ApiError>;

/// Gives a small answer to a GET without the router, if it can.
type Shortcut = fn(&App, &Caller, &Uri) -> Option<Response>;

/// Whether a request is for another site.
type Turn = fn(&App, &Parts) -> bool;

/// Answers requests, wherever they come from.
pub struct Pipeline {
    app: Arc<App>,
    check: Check,
    shortcut: Shortcut,
    budget: Budget,
    router: TowerToHyperService<Router>,
    /// By the number of the route.
    terms: Vec<Terms>,
    detour: Option<(Turn, TowerToHyperService<Router>)>,
    /// `None` if the requests come from other agents, which have counted them.
    traffic: Option<RouteTraffic>,
}

impl Pipeline {
    pub(crate) fn new(app: Arc<App>, routes: Routes, check: Check, shortcut: Shortcut) -> Pipeline {
        let terms = routes.terms();
        let router = TowerToHyperService::new(routes.served_by(&app));
        Pipeline {
            app,
            check,
            shortcut,
            budget: Budget::new(),
            router,
            terms,
            detour: None,
            traffic: None,
        }
    }

    pub(crate) fn counted_in(self, traffic: RouteTraffic) -> Pipeline {
        Pipeline { traffic: Some(traffic), ..self }
    }

    pub(crate) fn node(&self) -> &tidings::Node {
        &self.app.node
    }

    pub(crate) fn count_unreadable(&self) {
        if let Some(traffic) = &self.traffic {
            traffic.count_unreadable();
        }
    }

    /// After the guard, the requests that take this turn go to these routes.
    pub(crate) fn with_detour(self, turn: Turn, routes: Routes) -> Pipeline {
        let router = TowerToHyperService::new(routes.served_by(&self.app));
        Pipeline { detour: Some((turn, router)), ..self }
    }

    /// Answers a request of another site or member. `admitted` takes the place of the guard.
    pub(crate) async fn answer_peer(
        &self,
        request: Request,
        caller: &Caller,
        from: SocketAddr,
        admitted: Result<(), ApiError>,
    ) -> Response {
        let (head, body) = request.into_parts();
        let audited = Audited::begin(&self.app.audit, &head, caller, from);
        let answer = self.handle(&head, body, caller);
        // The empty secret is anonymous. Without one, the agent would send its own token.
        let secret = self.app.acl().and_then(|acl| match caller.is_other_site() {
            true => acl.secret_of_other_sites(),
            false => acl.secret_to_send(Some(b"")),
        });
        let answer = tidings_consensus::access::for_client(secret, answer);
        let mut response = match admitted.and_then(|()| (self.check)(&head)) {
            Ok(()) => answer.await,
            Err(refusal) => refusal.into_response(),
        };
        if caller.is_filtered() {
            response.headers_mut().insert(FILTERED, HeaderValue::from_static("true"));
        }
        if let Some(mut audited) = audited {
            audited.answered(&response);
        }
        response
    }

    /// The boxes keep the future small, which is copied several times for every request.
    pub async fn answer<B>(&self, request: Request<B>, from: SocketAddr) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let (mut head, body) = request.into_parts();
        let counted = self.traffic.as_ref().map(|traffic| traffic.begin(&head));
        if let Err(refusal) = check_head(&head) {
            if let Some(counted) = &counted {
                counted.answered(refusal.status);
            }
            return refusal.into_response();
        }
        // An extension costs allocations, and only prepared queries need this one.
        if head.uri.path().starts_with("/v1/query/") {
            head.extensions.insert(from);
        }
        let app = &*self.app;
        let terms = counted.as_ref().and_then(|it| it.route).map(|route| self.terms[route]);
        let is_own = matches!(terms, Some(Terms { claim: Claim::Own, .. }));
        // The join brings the ACLs, so the wait precedes the look at the caller.
        if claims::is_joining(app) {
            Box::pin(await_join(app, terms.map(|it| it.claim), &mut head)).await;
        }
        let may_lack_policy = is_own && app.acl.is_some() && !*app.knows_policy.borrow();
        let acl = app.acl();
        let mut caller = guard::identify(app, acl, &head).await;
        if may_lack_policy && acl.is_none() {
            caller = guard::unchecked(&caller, &head);
        }
        work::note_token(caller.token().filter(|_| caller.has_token()));
        let audited = Audited::begin(&app.audit, &head, &caller, from);
        let max_stale = staleness::limit_of(&head.uri).filter(|_| is_read(&head.method, &head.uri));
        let is_stranger = acl.is_some() && !caller.has_token();
        let may_miss_items = is_stranger && strangers::may_miss_items(&caller, &head.uri);
        let changes_host = is_own || is_command_to_agent(&head);

        let mut response = match (self.at_once(acl, terms, &head, &caller, from), acl) {
            (Ok(Some(response)), _) => response,
            (Ok(None), None) => {
                Box::pin(self.route(head, Body::new(body), &mut caller, from)).await
            }
            (Ok(None), Some(acl)) => {
                let secret = acl.secret_to_send(caller.secret());
                let answer = Box::pin(self.route_under(acl, head, Body::new(body), &mut caller));
                let answer = tidings_consensus::access::for_client(secret, answer);
                answer.await
            }
            (Err(refusal), _) => Box::pin(guard::refuse(refusal, Body::new(body))).await,
        };

        if let Some(limit) = max_stale {
            response = staleness::within(limit, response);
        }
        if may_miss_items {
            response.headers_mut().insert(NEEDS_TOKEN, HeaderValue::from_static("true"));
        }
        if changes_host {
            name_node(app, &caller, &mut response);
        }
        if let Some(acl) = app.acl() {
            add_acl_headers(acl, &caller, &mut response);
        }
        if let Some(mut audited) = audited {
            audited.answered(&response);
        }
        if let Some(counted) = &counted {
            counted.answered(response.status());
        }
        response
    }

    /// Refuses a request, answers it, or leaves it to the router.
    fn at_once(
        &self,
        acl: Option<&Arc<Acl>>,
        terms: Option<Terms>,
        head: &Parts,
        caller: &Caller,
        from: SocketAddr,
    ) -> Result<Option<Response>, ApiError> {
        guard::check(&self.app, acl, head, caller, from)?;
        (self.check)(head)?;
        terms.map_or(Ok(()), |terms| terms.check_parameters(&head.uri))?;
        // In any other state, only the router knows what the route may claim.
        Ok((head.method == Method::GET && !is_early(head) && claims::is_connected(&self.app))
            .then(|| (self.shortcut)(&self.app, caller, &head.uri))
            .flatten())
    }

    /// A request that was let in without ACLs must not get the data that arrives with them.
    async fn route(
        &self,
        mut head: Parts,
        body: Body,
        caller: &mut Caller,
        from: SocketAddr,
    ) -> Response {
        let (app, is_read) = (&self.app, is_read(&head.method, &head.uri));
        // A write that has begun gets its answer, but one that waits for the join has not begun.
        let is_interruptible = is_read || is_early(&head) && !caller.is_unchecked();
        let answered = {
            let answer =
                pin!(guard::pass(app, &head).cover(is_read, self.handle(&head, body, caller)));
            match is_interruptible {
                true => pass::unless(acls_begin(app), answer).await,
                false => Some(answer.await),
            }
        };

        if let Some(response) = answered.filter(|_| !is_read || app.acl().is_none()) {
            let app = Arc::clone(app);
            let response = error::explain_method(&head.method, head.uri.path(), response);
            return pass::cut_off(response, async move { acls_begin(&app).await });
        }
        let Some(acl) = app.acl().filter(|_| is_read) else {
            let why = "ACLs have been turned on at this agent meanwhile: repeat the request";
            return ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why).into_response();
        };

        *caller = guard::identify(app, Some(acl), &head).await;
        head.uri = without_blocking(&head.uri);
        match guard::check(app, Some(acl), &head, caller, from) {
            Ok(()) => Box::pin(self.route_under(acl, head, Body::empty(), caller)).await,
            Err(refusal) => refusal.into_response(),
        }
    }

    fn handle(&self, head: &Parts, body: Body, caller: &Caller) -> impl Future<Output = Response> {
        let detour = self.detour.as_ref().filter(|(turn, _)| turn(&self.app, head));
        let router = detour.map_or(&self.router, |(_, router)| router);
        self.budget.limit(head, body, move |mut request| {
            if !caller.is_trusted() {
                request.extensions_mut().insert(caller.clone());
            }
            router.call(request)
        })
    }

    /// If the rights change while a read waits, it is answered at once with the new ones.
    async fn route_under(
        &self,
        acl: &Arc<Acl>,
        mut head: Parts,
        mut body: Body,
        caller: &mut Caller,
    ) -> Response {
        let response = loop {
            let answered = {
                let answer = pin!(self.handle(&head, body, caller));
                match is_read(&head.method, &head.uri) && !caller.is_unknown() {
                    true => {
                        pass::unless(acl.changed(caller.token(), caller.rights()), answer).await
                    }
                    false => Some(answer.await),
                }
            };
            if let Some(response) = answered {
                break response;
            }
            *caller = caller.now_known_as(acl.resolve_aside(caller.token()).await);
            (head.uri, body) = (without_blocking(&head.uri), Body::empty());
        };
        let response = error::explain_method(&head.method, head.uri.path(), response);
        let (acl, caller) = (Arc::clone(acl), caller.clone());
        pass::cut_off(response, async move { acl.changed(caller.token(), caller.rights()).await })
    }
}

/// Marks the request if the agent is still joining afterwards.
async fn await_join(app: &App, claim: Option<Claim>, head: &mut Parts) {
    if claim.is_some_and(Claim::waits_for_join) {
        claims::wait_briefly(app).await;
    } else if head.uri.path() == "/v1/tidings/watch"
        && guard::identify(app, app.acl(), head).await.is_unknown()
        && app.acl().is_some()
    {
        // Its token may arrive with the join, and an `EventSource` would give up after a 403.
        claims::joined(app).await;
    }
    if claims::is_joining(app) {
        head.extensions.insert(BeforeJoin);
    }
}

fn is_early(head: &Parts) -> bool {
    head.extensions.get::<BeforeJoin>().is_some()
}

fn is_command_to_agent(head: &Parts) -> bool {
    const ROUTES: [&str; 5] = [
        "/v1/agent/join/",
        "/v1/tidings/tags",
        "/v1/tidings/aggregate/",
        "/v1/tidings/leave",
        "/v1/tidings/reload",
    ];
    !head.method.is_safe() && ROUTES.iter().any(|route| head.uri.path().starts_with(route))
}

/// A client cannot ask that separately, because several agents may share one address.
fn name_node(app: &App, caller: &Caller, response: &mut Response) {
    let name = app.node.name();
    let may_read = |resource| caller.rights().may_read(resource, name);
    if response.status().is_success()
        && (may_read(Resource::Node) || may_read(Resource::Agent))
        && let Ok(name) = HeaderValue::from_bytes(name.as_bytes())
    {
        response.headers_mut().insert(NODE_HEADER, name);
    }
}

async fn acls_begin(app: &App) {
    let Some(acl) = &app.acl else { return std::future::pending().await };
    let mut changes = acl.changes();
    while !acl.is_on() && changes.changed().await.is_ok() {}
}

fn add_acl_headers(acl: &Acl, caller: &Caller, response: &mut Response) {
    const POLICY: HeaderName = HeaderName::from_static("x-consul-default-acl-policy");
    let policy = match acl.allows_by_default() {
        true => const { HeaderValue::from_static("allow") },
        false => const { HeaderValue::from_static("deny") },
    };
    response.headers_mut().insert(POLICY, policy);
    // Strangers do not learn that there is more.
    if caller.is_filtered() && caller.has_token() {
        response.headers_mut().insert(FILTERED, HeaderValue::from_static("true"));
    }
}

/// The parser applies the limit only to a head that is still incomplete after a read.
fn check_head(head: &Parts) -> Result<(), ApiError> {
    let target = head.uri.path_and_query().map_or(0, |target| target.as_str().len());
    let headers = head.headers.iter();
    let lines = headers.map(|(name, value)| name.as_str().len() + value.len() + ": \r\n".len());
    let bytes = target + lines.sum::<usize>();
    if bytes <= HEAD_BYTES_MAX {
        return Ok(());
    }
    let text = format!("URL and headers of {bytes} bytes: expected at most {HEAD_BYTES_MAX}");
    Err(ApiError::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, text))
}
