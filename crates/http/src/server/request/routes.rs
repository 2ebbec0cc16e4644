//! Registers routes. Each names the right that it needs and what it claims about the cluster, and
//! there is no other way to add one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::HttpBody;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::{Method, Uri};
use axum::response::Response;
use axum::routing::{MethodFilter, on};
use axum::{Extension, Router, middleware};
use tidings::members::ConnectionState;
use tidings_server::acl::Resource;

use crate::server::message::gzip;
use crate::server::message::query::Query;
use crate::server::request::claims::{self, BeforeJoin, Claim, Review};
use crate::server::request::guard;
use crate::server::{ApiError, App, Caller, work};

/// What a caller needs under ACLs. Without them, the guard decides by the method alone.
#[derive(Clone, Copy, Debug)]
pub enum Need {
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
    terms: Vec<Terms>,
}

/// What the pipeline knows of a route before the router finds it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terms {
    pub(crate) claim: Claim,
    need: Need,
    /// Separated by spaces. `None` if another project defines the route, whose clients send more.
    parameters: Option<&'static str>,
}

/// A route as the manual lists it.
pub struct RouteTerms {
    pub method: Method,
    pub path: String,
    pub need: Need,
    /// Without those that every route takes. Consul's routes declare theirs elsewhere.
    pub parameters: Vec<&'static str>,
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
    /// It concerns one thing, unless the request is long, or asks for a prefix or linked records.
    Small,
    /// It lists the members, which is small work in a small cluster.
    PerMember,
    /// Its work grows with the cluster or its data.
    Growing,
}

const SMALL_BODY_BYTES: u64 = 16 * 1024;
/// To list so many takes about as long as [`work::compute`] works in place.
const SMALL_CLUSTER: usize = 64;

/// Whether a request changes nothing. OpenFeature evaluates flags with POST.
pub(crate) fn is_read(method: &Method, uri: &Uri) -> bool {
    method.is_safe() || method == Method::POST && uri.path().starts_with("/ofrep/v1/evaluate/")
}

/// Defines the functions that add a route, each with its method and its cost.
macro_rules! adders {
    ($($(#[$doc:meta])* $name:ident: $method:ident, $cost:ident;)*) => {$(
        $(#[$doc])*
        pub(crate) fn $name<T: 'static>(
            self, path: &str, need: Need, claim: Claim, by: impl Answering<T>,
        ) -> Routes {
            self.add(Method::$method, path, Checked::new(need, claim, Cost::$cost, by))
        }
    )*};
}

impl Routes {
    pub(crate) fn new() -> Routes {
        Routes { router: Router::new(), declared: Vec::new(), terms: Vec::new() }
    }

    adders! {
        get: GET, Growing;
        /// A read that takes microseconds, or gives its costly part to [`work::compute`].
        quick_get: GET, Small;
        get_per_member: GET, PerMember;
        put: PUT, Small;
        urgent_put: PUT, Urgent;
        costly_put: PUT, Growing;
        post: POST, Small;
        costly_post: POST, Growing;
        patch: PATCH, Small;
        delete: DELETE, Small;
    }

    /// Names the parameters of the last route, separated by spaces. It refuses all others.
    pub(crate) fn taking(mut self, parameters: &'static str) -> Routes {
        self.terms.last_mut().expect("a route comes first").parameters = Some(parameters);
        self
    }

    pub(crate) fn merge(mut self, other: Routes) -> Routes {
        self.declared.extend(other.declared);
        self.terms.extend(other.terms);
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
        let router = self.router.method_not_allowed_fallback(crate::server::strong::wrong_method);
        Routes { router, ..self }
    }

    /// Answers all other paths. The handler checks the rights.
    pub(crate) fn or_else<T: 'static>(self, claim: Claim, by: impl Answering<T>) -> Routes {
        let by = Checked::new(Need::Nothing, claim, Cost::Urgent, by);
        Routes { router: self.router.fallback(by), ..self }
    }

    pub(crate) fn terms(&self) -> Vec<Terms> {
        self.terms.clone()
    }

    pub(crate) fn declared(&self) -> Vec<(Method, String)> {
        self.declared.clone()
    }

    pub(crate) fn listed(self) -> Vec<RouteTerms> {
        let listed = |((method, path), terms): (_, Terms)| {
            let parameters = terms.known_parameters().into_iter().flatten().collect();
            RouteTerms { method, path, need: terms.need, parameters }
        };
        self.declared.into_iter().zip(self.terms).map(listed).collect()
    }

    pub(crate) fn served_by(self, app: &Arc<App>) -> Router {
        self.router.with_state(Arc::clone(app))
    }

    fn add(mut self, method: Method, path: &str, by: Checked) -> Routes {
        let filter = MethodFilter::try_from(method.clone()).expect("a standard method");
        self.declared.push((method, path.to_owned()));
        let parameters = path.starts_with("/v1/tidings/").then_some("");
        self.terms.push(Terms { claim: by.claim, need: by.need, parameters });
        Routes { router: self.router.route(path, on(filter, by)), ..self }
    }
}

impl Terms {
    /// A misspelt filter or condition would otherwise widen the request without a word.
    pub(crate) fn check_parameters(self, uri: &Uri) -> Result<(), ApiError> {
        let (Some(own), Some(query)) = (self.known_parameters(), uri.query()) else {
            return Ok(());
        };
        let known = || own.clone().chain(["pretty", "token"]);
        let Some(name) = Query::parse(query).names().find(|name| known().all(|it| it != name))
        else {
            return Ok(());
        };
        let known = Vec::from_iter(known()).join(", ");
        Err(ApiError::bad(format!("unknown parameter {name:?}: expected {known}")))
    }

    /// Its own, and those that follow from its claim.
    fn known_parameters(self) -> Option<impl Iterator<Item = &'static str> + Clone> {
        let of_claim = match self.claim {
            Claim::Replica => "consistent stale max_stale",
            _ => "",
        };
        Some(self.parameters?.split_whitespace().chain(of_claim.split_whitespace()))
    }
}

impl Checked {
    fn new<T>(need: Need, claim: Claim, cost: Cost, by: impl Answering<T>) -> Checked {
        let handler = Arc::new(move |request, app| by.clone().call(request, app));
        Checked { need, claim, cost, handler }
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
        match cost.is_small_for(&app, &request) {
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
    fn is_small_for(self, app: &App, request: &Request) -> bool {
        let is_wide = |query: Query| ["recurse", "keys", "expanded"].iter().any(|it| query.has(it));
        let is_short =
            request.body().size_hint().upper().is_some_and(|bytes| bytes <= SMALL_BODY_BYTES);
        match self {
            Cost::Urgent => true,
            Cost::Small => {
                is_short && !request.uri().query().map(Query::parse).is_some_and(is_wide)
            }
            Cost::PerMember => app.node.members().len() <= SMALL_CLUSTER,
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
