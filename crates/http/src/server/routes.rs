//! Registers routes. Each names the right that it needs and what it claims about the cluster, and
//! there is no other way to add one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use axum::{Extension, Router, middleware};
use tidings::members::ConnectionState;
use tidings_server::acl::Resource;

use super::claims::{self, BeforeJoin, Claim, Review};
use super::query::Query;
use super::{ApiError, App, Caller, guard, gzip, work};

/// What a caller needs under ACLs. Without them, the guard decides by the method alone.
#[derive(Clone, Copy)]
pub(crate) enum Need {
    /// Even an unknown token passes.
    Nothing,
    /// The handler checks or filters the keys, services or nodes that the request concerns.
    ByName,
    /// The same, but a caller without any right is refused, because the answer can be costly.
    AnyRight,
    /// On the name of this agent, if the resource has names.
    Read(Resource),
    Write(Resource),
    /// Read on this agent and on all nodes and services, which the answer names in sentences.
    Cluster,
    Metrics,
    Backup,
    Restore,
}

#[derive(Debug)]
pub(crate) struct Routes {
    router: Router<Arc<App>>,
    declared: Vec<(Method, String)>,
    /// In the order of `declared`.
    claims: Vec<Claim>,
}

type Handling = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A function that answers a request.
pub(crate) trait Answering<T>: Handler<T, Arc<App>, Future = Handling> {}

impl<T, H: Handler<T, Arc<App>, Future = Handling>> Answering<T> for H {}

/// A handler behind its need and its claim. Unlike a layer, this allocates nothing.
#[derive(Clone)]
struct Checked {
    need: Need,
    claim: Claim,
    cost: Cost,
    /// With its own type, each handler would compile all of axum's routing again.
    handler: Arc<dyn Fn(Request, Arc<App>) -> Handling + Send + Sync>,
}

/// An answer that is compared with the connection state when it is ready.
struct Reviewed {
    answer: Handling,
    review: Option<(Review, Arc<App>)>,
}

/// Decides whether a handler runs on the thread of the port.
#[derive(Clone, Copy)]
enum Cost {
    /// A lock or a check depends on it, so it waits for no thread, however its body arrives.
    Urgent,
    /// It concerns one thing, unless the request is long or names a whole prefix.
    Small,
    /// Its work grows with the cluster or its data.
    Growing,
}

const SMALL_BODY_BYTES: u64 = 16 * 1024;

impl Routes {
    pub(crate) fn new() -> Routes {
        Routes { router: Router::new(), declared: Vec::new(), claims: Vec::new() }
    }

    pub(crate) fn get<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::GET, path, Checked::new(need, claim, Cost::Growing, by))
    }

    /// A read that takes microseconds, or gives its costly part to [`work::compute`].
    pub(crate) fn quick_get<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::GET, path, Checked::new(need, claim, Cost::Small, by))
    }

    pub(crate) fn urgent_put<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::PUT, path, Checked::new(need, claim, Cost::Urgent, by))
    }

    pub(crate) fn costly_put<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::PUT, path, Checked::new(need, claim, Cost::Growing, by))
    }

    pub(crate) fn put<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::PUT, path, Checked::new(need, claim, Cost::Small, by))
    }

    pub(crate) fn post<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::POST, path, Checked::new(need, claim, Cost::Small, by))
    }

    pub(crate) fn patch<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::PATCH, path, Checked::new(need, claim, Cost::Small, by))
    }

    pub(crate) fn delete<T: 'static>(
        self,
        path: &str,
        need: Need,
        claim: Claim,
        by: impl Answering<T>,
    ) -> Routes {
        self.add(Method::DELETE, path, Checked::new(need, claim, Cost::Small, by))
    }

    pub(crate) fn merge(mut self, other: Routes) -> Routes {
        self.declared.extend(other.declared);
        self.claims.extend(other.claims);
        Routes { router: self.router.merge(other.router), ..self }
    }

    /// The routes so far get this as an [`Extension`].
    pub(crate) fn sharing(self, state: impl Clone + Send + Sync + 'static) -> Routes {
        Routes { router: self.router.layer(Extension(state)), ..self }
    }

    /// The routes so far compress their long answers.
    pub(crate) fn compressed(self) -> Routes {
        Routes { router: self.router.layer(middleware::from_fn(gzip::compress)), ..self }
    }

    /// On an agent without consensus, the paths so far answer 501 to every method.
    pub(crate) fn needing_consensus(self) -> Routes {
        let router = self.router.method_not_allowed_fallback(super::strong::wrong_method);
        Routes { router, ..self }
    }

    /// Answers all other paths. The handler checks the rights.
    pub(crate) fn or_else<T: 'static>(self, claim: Claim, by: impl Answering<T>) -> Routes {
        let by = Checked::new(Need::Nothing, claim, Cost::Urgent, by);
        Routes { router: self.router.fallback(by), ..self }
    }

    pub(super) fn claims(&self) -> Vec<Claim> {
        self.claims.clone()
    }

    pub(crate) fn declared(&self) -> Vec<(Method, String)> {
        self.declared.clone()
    }

    pub(crate) fn served_by(self, app: &Arc<App>) -> Router {
        self.router.with_state(Arc::clone(app))
    }

    fn add(mut self, method: Method, path: &str, by: Checked) -> Routes {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        self.declared.push((method, path.to_owned()));
        self.claims.push(by.claim);
        Routes { router: self.router.route(path, on(filter, by)), ..self }
    }
}

impl Checked {
    fn new<T>(need: Need, claim: Claim, cost: Cost, by: impl Answering<T>) -> Checked {
        Checked {
            need,
            claim,
            cost,
            handler: Arc::new(move |request, app| by.clone().call(request, app)),
        }
    }
}

impl Handler<(), Arc<App>> for Checked {
    type Future = Reviewed;

    fn call(self, request: Request, app: Arc<App>) -> Reviewed {
        let Checked { need, claim, cost, handler } = self;
        let (claim, state) = (claim.of(&app, request.uri()), app.node.connection());
        let refused = |answer| Reviewed { answer, review: None };

        // This comes before the need, because a token that is unknown so far may be valid.
        if let Some(status) = claim.refusal_while_joining()
            && (state == ConnectionState::Joining
                || request.extensions().get::<BeforeJoin>().is_some())
        {
            let body = request.into_body();
            return refused(Box::pin(
                async move { claims::refuse_joining(&app, status, body).await },
            ));
        }

        let review = match need
            .check(&app, &request)
            .and_then(|()| claim.admit(state, request.uri()))
        {
            Ok(review) => (review != Review::Nothing).then(|| (review, Arc::clone(&app))),
            Err(refusal) => return refused(Box::pin(guard::refuse(refusal, request.into_body()))),
        };
        match cost.is_small_for(&request) {
            true => Reviewed { answer: handler(request, app), review },
            false => Reviewed { answer: Box::pin(work::beside(handler(request, app))), review },
        }
    }
}

impl Future for Reviewed {
    type Output = Response;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Response> {
        let response = ready!(self.answer.as_mut().poll(cx));
        Poll::Ready(match &self.review {
            Some((review, app)) => review.apply(app.node.connection(), response),
            None => response,
        })
    }
}

impl Cost {
    fn is_small_for(self, request: &Request) -> bool {
        let names_prefix = |query: Query| query.has("recurse") || query.has("keys");
        let is_short =
            request.body().size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES);
        match self {
            Cost::Urgent => true,
            Cost::Small => {
                is_short && !request.uri().query().map(Query::parse).is_some_and(names_prefix)
            }
            Cost::Growing => false,
        }
    }
}

impl Need {
    fn check(self, app: &App, request: &Request) -> Result<(), ApiError> {
        if app.acl().is_none() {
            return Ok(());
        }
        let caller: &Caller = request.extensions().get().ok_or_else(ApiError::denied)?;
        let (rights, agent) = (caller.rights(), app.node.name());
        let name = |resource| match resource {
            Resource::Acl | Resource::Operator | Resource::Keyring => "",
            _ => agent,
        };
        let (is_met, expected) = match self {
            Need::Nothing => return Ok(()),
            _ if caller.is_unknown() => return Err(ApiError::unknown_token()),
            Need::Read(resource) => return caller.read(resource, name(resource)),
            Need::Write(resource) => return caller.write(resource, name(resource)),
            // Some handlers read the body before they can refuse, so anyone could fill the memory.
            Need::ByName if guard::is_short(request.body()) => return Ok(()),
            Need::ByName | Need::AnyRight => (!rights.is_empty(), "a policy"),
            Need::Cluster => (
                rights.may_read(Resource::Agent, agent) && caller.sees_catalog(),
                "agent read, and read on all nodes and services",
            ),
            Need::Metrics => (rights.may_scrape(agent), "agent read"),
            Need::Backup => (rights.may_back_up(), "acl write"),
            Need::Restore => (rights.may_restore(), "acl write"),
        };
        ApiError::unless(is_met, expected)
    }
}
