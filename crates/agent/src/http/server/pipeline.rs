//! The steps of every request: the guard, its handler within the budget, and refused methods.
//!
//! They are plain calls, because each layer of the router costs several allocations per request.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::budget::Budget;
use super::{App, error, guard};

pub(crate) struct Pipeline {
    app: Arc<App>,
    budget: Budget,
    router: TowerToHyperService<Router>,
}

impl Pipeline {
    pub(crate) fn new(app: Arc<App>, routes: Router<Arc<App>>) -> Pipeline {
        let router = TowerToHyperService::new(routes.with_state(Arc::clone(&app)));
        Pipeline { app, budget: Budget::new(), router }
    }

    pub(super) async fn answer(&self, request: Request<Incoming>) -> Response {
        let (head, body) = request.map(Body::new).into_parts();
        if let Err(refusal) = guard::check(&self.app, &head) {
            return Box::pin(guard::refuse(refusal, body)).await;
        }
        let (method, uri) = (head.method.clone(), head.uri.clone());
        let response = self.budget.limit(head, body, |request| self.router.call(request)).await;
        error::explain_method(&method, uri.path(), response)
    }
}
