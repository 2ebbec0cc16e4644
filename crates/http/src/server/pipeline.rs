//! The steps of every request: the guard, its handler within the budget, and refused methods.
//!
//! They are plain calls, because each layer of the router costs several allocations per request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, Uri};
use axum::response::Response;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::budget::Budget;
use super::{ApiError, App, error, guard};

/// Refuses a request for its parameters.
type Check = fn(&Parts) -> Result<(), ApiError>;

/// Gives a small answer to a GET without the router, if it can.
type Shortcut = fn(&App, &Uri) -> Option<Response>;

pub(crate) struct Pipeline {
    app: Arc<App>,
    check: Check,
    shortcut: Shortcut,
    budget: Budget,
    router: TowerToHyperService<Router>,
}

impl Pipeline {
    pub(crate) fn new(
        app: Arc<App>,
        routes: Router<Arc<App>>,
        check: Check,
        shortcut: Shortcut,
    ) -> Pipeline {
        let router = TowerToHyperService::new(routes.with_state(Arc::clone(&app)));
        Pipeline { app, check, shortcut, budget: Budget::new(), router }
    }

    /// The boxes keep the future small, which is copied several times for every request.
    pub(super) async fn answer(&self, request: Request<Incoming>, from: SocketAddr) -> Response {
        let (head, body) = request.into_parts();
        let checked = guard::check(&self.app, &head, from).and_then(|()| (self.check)(&head));
        if let Err(refusal) = checked {
            return Box::pin(guard::refuse(refusal, Body::new(body))).await;
        }
        if head.method == Method::GET
            && let Some(response) = (self.shortcut)(&self.app, &head.uri)
        {
            return response;
        }
        Box::pin(self.route(head, Body::new(body))).await
    }

    async fn route(&self, head: Parts, body: Body) -> Response {
        let (method, uri) = (head.method.clone(), head.uri.clone());
        let pass = guard::pass(&self.app, &head);
        let answer = self.budget.limit(head, body, |request| self.router.call(request));
        let response = pass.cover(method.is_safe(), answer).await;
        error::explain_method(&method, uri.path(), response)
    }
}
