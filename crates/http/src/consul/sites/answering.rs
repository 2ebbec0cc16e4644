//! Answers the requests of other sites with the ordinary routes.
//!
//! They get what `wan_access` grants, narrowed by the policy `wan-access` if this site has ACLs.
//! They never act with a token or a role of this gateway.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use axum::response::{IntoResponse, Response};
use tidings::sites::{ANSWER_BYTES_MAX, Inquiry, Origin, Visibility};
use tidings_server::acl::{Kind, Reading, Resource, Rights, WAN_POLICY};
use tidings_server::config::sites::WanAccess;
use tidings_server::config::tokens::Access;
use tidings_server::document::Fields;
use tidings_server::prepared::Definition;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::forwarding::without;
use super::keeping;
use super::message::{Answered, Forwarded};
use super::target::Target;
use crate::server::crossings::Outcome;
use crate::server::message::staleness;
use crate::server::request::pipeline::Pipeline;
use crate::server::{ApiError, App, Caller};

pub(super) struct Host {
    pub(super) app: Arc<App>,
    /// With a budget of its own, so that other sites cannot use up that of this agent's clients.
    routes: Pipeline,
}

/// Runs until the node stops.
pub(crate) async fn serve(app: Arc<App>, mut inquiries: mpsc::Receiver<Inquiry>) {
    let (routes, check) = (crate::consul::routes(), crate::consul::check_parameters);
    let routes = Pipeline::new(Arc::clone(&app), routes, check, |_, _, _| None);
    let host = Arc::new(Host { app, routes });
    let [pool, kept] = [(); 2].map(|()| Arc::new(Semaphore::new(ANSWERED_MAX)));
    let accept = async {
        while let Some(inquiry) = inquiries.recv().await {
            let host = Arc::clone(&host);
            match inquiry {
                Inquiry::Keys { prefix, versions } => {
                    tokio::spawn(async move { keeping::feed(&host, &prefix, versions).await });
                }
                Inquiry::Call { origin, bytes, answer } => {
                    let places = if matches!(origin, Origin::Pool(_)) { &pool } else { &kept };
                    let place = Arc::clone(places).try_acquire_owned().ok();
                    crate::server::work::spawn(async move {
                        host.call(origin, bytes, answer, place).await;
                    });
                }
            }
        }
    };
    tokio::select! {
        biased;
        () = host.keep_exporting() => {}
        () = accept => {}
        _ = host.app.node.stopped() => {}
    }
}

impl Host {
    /// Answers one request of the gateway with this name.
    pub(super) async fn answer(&self, from: &str, request: Forwarded) -> Response {
        let Forwarded { method, mut uri, body, accepts } = request;
        let pool = self.app.node.pool().map(|pool| pool.members());
        let addr = pool.and_then(|members| Some(members.get(from)?.addr));
        let addr = addr.unwrap_or(SocketAddr::from(([0, 0, 0, 0], 0)));
        loop {
            let rights = self.rights();
            let mut request = Request::new(Body::from(body.clone()));
            (*request.method_mut(), *request.uri_mut()) = (method.clone(), uri.clone());
            let admitted = self.admit((&method, uri.path()), &body, rights.as_deref()).await;
            let caller = Caller::of_site(from, rights.clone().unwrap_or_else(Rights::none));
            let caller = caller.accepting(accepts);
            let answer = self.routes.answer_peer(request, &caller, addr, admitted);
            tokio::select! {
                biased;
                () = self.rights_changed(&rights), if method.is_safe() => {}
                response = answer => return self.with_age(uri.path(), response),
            }
            // A read that waits is answered at once with the new rights.
            match without(&uri, |pair| pair.has("index")) {
                Ok(at_once) => uri = at_once,
                Err(error) => return error.into_response(),
            }
        }
    }

    /// Marks an answer about health as old while the failures in it may only be a cut.
    fn with_age(&self, path: &str, mut response: Response) -> Response {
        if path.starts_with("/v1/health/")
            && let Some(age) = self.app.node.sites().in_doubt_for()
        {
            let age = age.max(staleness::stated_in(response.headers()));
            let milliseconds = (age.as_millis() as u64).max(1);
            response.headers_mut().insert("x-consul-lastcontact", milliseconds.into());
        }
        response
    }

    /// `None` while this agent cannot know them.
    pub(super) fn rights(&self) -> Option<Arc<Rights>> {
        match self.app.acl() {
            Some(acl) => acl.rights_of_other_sites(),
            None => Some(Rights::of_access(Access::Write)),
        }
    }

    /// `place` is missing if too many requests are under way.
    async fn call(
        &self,
        origin: Origin,
        bytes: Vec<u8>,
        mut answer: oneshot::Sender<Vec<u8>>,
        place: Option<OwnedSemaphorePermit>,
    ) {
        let request = Forwarded::decode(&bytes).map_err(|error| {
            ApiError::bad(format!("a gateway cannot read the request ({error}): upgrade it"))
        });
        drop(bytes);
        let is_read = request.as_ref().is_ok_and(|request| request.method.is_safe());
        let has_crossed = matches!(origin, Origin::Pool(_));
        let busy = || {
            self.app.gateway_busy_at.send_replace(Some(tokio::time::Instant::now()));
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "a gateway is busy")
        };
        let response = async {
            match (request, origin, &place) {
                (Err(error), ..) => error.into_response(),
                (.., None) => busy().into_response(),
                (Ok(request), Origin::Pool(from), _) => self.answer(&from, request).await,
                (Ok(request), Origin::Kept(copy), _) => {
                    keeping::read(&self.app, &copy, &request).await.into_response()
                }
            }
        };
        // A write that has begun runs to its end.
        let response = tokio::select! {
            biased;
            () = answer.closed(), if is_read => return,
            response = response => response,
        };
        let answered = whole(response).await;
        if has_crossed {
            self.app.crossings.answered.add(Outcome::of_answer(answered.status));
        }
        let _ = answer.send(answered.encode()); // the other site no longer waits
    }

    async fn admit(
        &self,
        (method, path): (&Method, &str),
        body: &[u8],
        rights: Option<&Rights>,
    ) -> Result<(), ApiError> {
        let site = self.app.datacenter();
        let refuse = |why: String| Err(ApiError::denied_because(format!("site {site:?}: {why}")));
        let Some(target) = Target::of(method, path) else {
            return refuse("this route is not for other sites".to_owned());
        };
        let (needed, granted) = (target.access(body), self.app.about.wan_access);
        if needed > granted {
            let place = "in the settings of its gateways";
            return refuse(format!("its wan_access is {granted}: expected {needed} {place}"));
        }
        let Some(rights) = rights else {
            let text = format!("site {site:?}: its gateway cannot read the policy `{WAN_POLICY}`");
            return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        };
        if rights.is_empty() {
            return refuse(format!(
                "it has ACLs, and no policy `{WAN_POLICY}` that grants anything"
            ));
        }
        if needed == WanAccess::Write && self.has_roles().await? {
            return refuse("its gateway's certificate has roles, so it makes no writes".to_owned());
        }
        let has_node =
            || Fields::parse(body).and_then(|it| it.text("Node")).is_ok_and(|it| it.is_some());
        if path == "/v1/session/create" && !has_node() {
            return Err(ApiError::bad(format!(
                "a session in {site:?}: expected Node, a member or an external node there"
            )));
        }
        Ok(())
    }

    /// Voters, owners and other members would take a write for one of this gateway.
    async fn has_roles(&self) -> Result<bool, ApiError> {
        let has_roles = self.app.node.query(|view, _| {
            view.trust().is_some_and(|trust| !trust.certificate.grant.roles.is_empty())
        });
        Ok(has_roles.await?)
    }

    /// Tells the library what the copies in other sites may have.
    async fn keep_exporting(&self) {
        loop {
            let rights = self.rights();
            self.app.node.sites().export(rights.clone().map(visibility));
            self.rights_changed(&rights).await;
        }
    }

    async fn rights_changed(&self, known: &Option<Arc<Rights>>) {
        let Some(acl) = &self.app.acl else { return std::future::pending().await };
        loop {
            let subscription = acl.subscribe(Reading::Named(Kind::Policy, WAN_POLICY));
            if self.rights() != *known {
                return;
            }
            subscription.changed().await;
        }
    }
}

fn visibility(rights: Arc<Rights>) -> Visibility {
    let sees = |resource| {
        let rights = Arc::clone(&rights);
        move |name: &str| rights.may_read(resource, name)
    };
    let (sees_all, sees_name) = (rights.may_read_tree(Resource::Query, ""), sees(Resource::Query));
    let query = move |value: &[u8]| {
        sees_all || Definition::decode(value).is_some_and(|it| sees_name(&it.name))
    };
    Visibility::new(sees(Resource::Service), sees(Resource::Node), query)
}

/// Reads an answer to its end. One that is too long becomes an error.
pub(super) async fn whole(response: Response) -> Answered {
    let (head, body) = response.into_parts();
    match to_bytes(body, BODY_BYTES_MAX).await {
        Ok(body) => Answered { status: head.status, headers: head.headers, body },
        Err(error) => {
            let limit = ANSWER_BYTES_MAX >> 20;
            let text = format!("an answer for another site: {error}: expected at most {limit} MiB");
            let status = StatusCode::INTERNAL_SERVER_ERROR;
            Answered { status, headers: Default::default(), body: text.into() }
        }
    }
}

/// Requests of other sites at once, and reads of kept prefixes. Further ones get 503.
const ANSWERED_MAX: usize = 8192;
/// This leaves room for the headers.
const BODY_BYTES_MAX: usize = ANSWER_BYTES_MAX - 4096;
