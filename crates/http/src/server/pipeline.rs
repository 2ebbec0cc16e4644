//! The steps of every request: the guard, its handler within the budget, and refused methods.
//!
//! They are plain calls, because each layer of the router costs several allocations per request.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{BoxError, Router};
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;

use super::budget::Budget;
use super::{ApiError, App, error, guard};

/// The request line and the headers. If they are longer, the answer is 431.
pub(super) const HEAD_BYTES_MAX: usize = 64 * 1024;

/// Refuses a request for its parameters.
type Check = fn(&Parts) -> Result<(), ApiError>;

/// Gives a small answer to a GET without the router, if it can.
type Shortcut = fn(&App, &Uri) -> Option<Response>;

/// Answers requests, wherever they come from.
pub struct Pipeline {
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
    pub async fn answer<B>(&self, request: Request<B>, from: SocketAddr) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
    {
        let (head, body) = request.into_parts();
        if let Err(refusal) = check_head(&head) {
            return refusal.into_response();
        }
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
